"""A runtime change to a tag lasts until the configuration changes that tag."""

from shoal.node.config.config import Config
from shoal.node.startup import open_node
from shoal.node.storage.store import Store


def start(directory, **tags):
    return open_node(Config.local(name="a", bind="127.0.0.1:0", data_dir=directory, tags=tags))


async def test_changed_configuration_wins_after_a_restart(tmp_path):
    async with start(tmp_path, version="1", kept="1", removed="1", deleted="1", hidden="1") as node:
        await node.set_tags(dict.fromkeys(("version", "kept", "removed", "added", "own"), "2"), ["deleted", "hidden"])
    for version in "31":
        async with start(tmp_path, version=version, kept="1", added="3", deleted="3", hidden="1") as node:
            assert node.tags() == {"version": version, "kept": "2", "added": "3", "deleted": "3", "own": "2"}


async def test_runtime_tags_of_an_earlier_release_last_until_the_next_change(tmp_path, caplog):
    with Store.open(tmp_path) as store:
        await store.save_tag_changes({"version": "2"})
    for configured, expected in ("12", "12", "33"):
        async with start(tmp_path, version=configured) as node:
            assert node.tags() == {"version": expected}
    assert caplog.text.count("override the configuration") == 1
