"""A runtime change to a tag lasts until the configuration changes that tag."""

import json

import pytest

from shoal.node.config.config import Config
from shoal.node.startup import open_node
from shoal.node.storage.backup import restore_backup, write_backup
from shoal.node.storage.database import DATABASE_NAME
from shoal.node.storage.store import Store
from shoal.protocol.error import InvalidRequest
from tests.api.memory_node import MemoryNode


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
        await store.wait_saved(store.put_tag_changes({"version": "2"}))
    for configured, expected in ("12", "12", "33"):
        async with start(tmp_path, version=configured) as node:
            assert node.tags() == {"version": expected}
    assert caplog.text.count("override the configuration") == 1


async def churn(node):
    for batch in range(10):
        names = [f"job-{batch}-{number}" for number in range(20)]
        await node.set_tags(dict.fromkeys(names, "1"))
        await node.set_tags(deleted=names)


async def test_deleted_tags_do_not_accumulate():
    view = MemoryNode(1)
    await view.node.set_tags({"own": "1"})
    await churn(view.node)
    await view.node.set_tags(deleted=[*map(str, range(1_000)), "x" * 10_000])
    assert len(str(view.store.load_own().tag_changes)) < 1_000
    assert view.node.tags()["own"] == "1"


@pytest.mark.slow
async def test_deletion_of_a_configured_or_prepared_tag_outlasts_other_deletions(tmp_path):
    tags = {"configured": "1", "prepared": "1"}
    async with start(tmp_path, configured="1") as node:
        node.prepare_tags(tags)()
        await node.set_tags(deleted=list(tags))
        await churn(node)
        await node.set_tags(deleted=["prepared-later"])
    async with start(tmp_path, configured="1") as node:
        assert node.tags() == {}
        node.prepare_tags({**tags, "prepared-later": "1"})()
        assert node.tags() == {}


@pytest.mark.slow
@pytest.mark.parametrize("configured", [None, b'{"hidden":"1"}'], ids=["oldest", "0.8.0"])
async def test_deletions_that_an_earlier_release_accumulated_are_dropped(tmp_path, configured):
    old, restored = tmp_path / "old", tmp_path / "restored"
    async with start(old):
        pass
    with Store.open(old) as store:
        store.put_meta("configured_tags", configured)
        await store.wait_saved(
            store.put_tag_changes({"hidden": None, "own": "2"} | {f"job-{n:012}": None for n in range(50_000)})
        )
    write_backup(old, tmp_path / "backup")
    restore_backup(tmp_path / "backup", restored)
    for directory in (old, restored, old):
        async with start(directory, hidden="1") as node:
            assert node.tags() == {"own": "2"}
        assert (directory / DATABASE_NAME).stat().st_size < 200_000


CONFIGURED = {"role": "web", "same": "1", "plain": "1", "hidden": "1"}


async def store_overrides(directory):
    """Store runtime changes as 0.12.0 does."""
    with Store.open(directory) as store:
        store.put_meta("configured_tags", json.dumps(CONFIGURED).encode())
        await store.wait_saved(store.put_tag_changes({"role": "db", "same": "1", "hidden": None, "own": "1"}))


@pytest.mark.parametrize(("verb", "expected"), [("deleted", {}), ("reset", CONFIGURED)])
async def test_deletion_and_reset_can_be_repeated_and_survive_reloads_and_restarts(tmp_path, verb, expected):
    await store_overrides(tmp_path)
    async with start(tmp_path, **CONFIGURED) as node:
        for _ in range(2):
            assert await node.set_tags(**{verb: [*CONFIGURED, "own", "unknown"]}) == expected
            node.prepare_tags(CONFIGURED, is_reload=True)()
            assert node.tags() == expected
    async with start(tmp_path, **CONFIGURED) as node:
        assert node.tags() == expected


async def test_reset_returns_to_a_reloaded_value_and_leaves_other_changes(tmp_path):
    reloaded = {"role": "api", "rack": "a"}
    async with start(tmp_path, role="web") as node:
        node.prepare_tags(reloaded, is_reload=True)()
        await node.set_tags({"own": "1"}, ["role", "rack"])
        assert await node.set_tags(reset="role") == {"role": "api", "own": "1"}
    async with start(tmp_path, **reloaded) as node:
        assert node.tags() == {"role": "api", "own": "1"}


@pytest.mark.parametrize(
    "change",
    [
        {"reset": ["dc"]},
        {"reset": ["role"], "deleted": ["role"]},
        {"reset": ["role"], "changed": {"role": "db"}},
        {"reset": ["role"], "changed": {f"k{number}": "" for number in range(30)}},
    ],
)
async def test_invalid_reset_changes_nothing(change):
    view = MemoryNode(1)
    view.node.prepare_tags({"role": "web"})()
    before = await view.node.set_tags(deleted=list(view.node.tags()))
    with pytest.raises(InvalidRequest):
        await view.node.set_tags(**change)
    assert (view.node.tags(), view.store.load_own().tag_changes["role"]) == (before, None)
