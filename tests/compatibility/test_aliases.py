"""The deprecated names of 0.1.0-build1 do what they did there."""

import dataclasses
import json
from functools import partial

import pytest
import trio
from click.testing import CliRunner

from shoal import Config, ConfigError, InvalidRequest, NodeEnded, open_node
from shoal.api.facade.metrics import measure
from shoal.cli.root import shoal
from shoal.node.config.load import load_config
from shoal.node.startup import bring_up
from shoal.node.storage.key_file import write_key_file

pytestmark = pytest.mark.filterwarnings("ignore:.* is deprecated:DeprecationWarning")

renamed = pytest.mark.parametrize(
    ("old", "new"), [("second_look", "final_probe"), ("own_look", "corroborate"), ("early_probe", "piggyback_probe")]
)


def flag(key, is_on):
    """Return the flag that turns a setting on or off."""
    return ("--" if is_on else "--no-") + key.replace("_", "-")


@renamed
def test_argument_sets_the_renamed_setting(tmp_path, old, new):
    """Every way to build a Config accepts the old name, and the engine gets the value."""
    default, off = Config.lan(data_dir=tmp_path), {old: False}
    for config in (
        Config.lan(data_dir=tmp_path, **off),
        Config.lan(data_dir=tmp_path, **off, **{new: False}),
        Config(data_dir=tmp_path, **off),
        default.replace(**off),
        dataclasses.replace(default, **off),
    ):
        assert config == default.replace(**{new: False}) != default
        assert getattr(config, old) is getattr(config.engine_settings(), new) is False
        assert dataclasses.replace(config, **{new: True}) == config.replace(**{old: True}) == default
    assert getattr(default, old) is getattr(Config.lan(**{old: None}), new) is True
    assert getattr(default.engine_settings(**off), new) is False
    with pytest.raises(ConfigError, match=old):
        Config.lan(**{old: "perhaps"})


@renamed
def test_precedence_of_sources_holds_across_both_names(tmp_path, old, new):
    """A flag overrides a variable, which overrides a file, whichever name each of them uses."""
    file = tmp_path / "shoal.toml"

    def shown(*flags, **variables):
        arguments = ["config", "show", "--json", "--config", str(file), "--data-dir", str(tmp_path / "data"), *flags]
        result = CliRunner().invoke(shoal, arguments, env=variables)
        assert result.exit_code == 0, result.output
        setting = json.loads(result.stdout)["settings"][new]
        return setting["value"], setting["source"]

    for one, other in ((old, new), (new, old)):
        file.write_text(f"{one} = false")
        variable = {f"SHOAL_{other.upper()}": "true"}
        assert shown() == (False, "file")
        assert shown(**variable) == (True, "variable")
        assert shown(flag(one, False), **variable) == (False, "flag")
        assert shown(flag(one, False), flag(other, True)) == (True, "flag")


@renamed
def test_old_key_can_be_written_as_a_table(tmp_path, old, new):
    """`second.look = false` is `second_look = false`, as for every other key."""
    (tmp_path / "shoal.toml").write_text(f"{old.replace('_', '.')} = false")
    assert getattr(load_config({"config": str(tmp_path / "shoal.toml")}, {}), new) is False


@renamed
def test_conflicting_names_in_one_source_are_rejected(tmp_path, old, new):
    """The error names both."""
    (tmp_path / "shoal.toml").write_text(f"{old} = false\n{new} = true")
    for load in (
        lambda: Config.lan(**{old: False, new: True}),
        lambda: load_config({"config": str(tmp_path / "shoal.toml")}, {}),
        lambda: load_config({}, {f"SHOAL_{old.upper()}": "false", f"SHOAL_{new.upper()}": "true"}),
    ):
        with pytest.raises(ConfigError, match=f"{old}.*{new}"):
            load()


@renamed
def test_old_flag_is_hidden(old, new):
    help = CliRunner().invoke(shoal, ["agent", "--help"]).stdout
    assert new.replace("_", "-") in help
    assert old.replace("_", "-") not in help


def test_warning_points_at_the_program():
    """Python shows a DeprecationWarning by default only if it is attributed to the user's own code."""
    with pytest.warns(DeprecationWarning, match="is deprecated") as caught:
        dataclasses.replace(Config.lan(own_look=False), early_probe=False).public_view()
    assert [warning.filename for warning in caught] == [__file__] * 3


def test_public_view_is_json_without_secret_paths():
    """Unset values are None, including a listener that is off."""
    config = Config.lan(
        data_dir="/data", http="off", join=["a:1"], tags={"k": "v"}, key_file="/k", license="/l", own_look=False
    )
    view = config.public_view()
    assert json.loads(json.dumps(view)) == view
    expected = {"data_dir": "/data", "bind": "0.0.0.0:7946", "http": None, "join": ["a:1"], "tags": {"k": "v"}}
    expected |= {"key_file": "<redacted>", "license": "<redacted>", "http_tls_key": None, "reap_after": 86400.0}
    assert (expected | {"own_look": False, "second_look": True}).items() <= view.items()


def local(directory, name, **settings):
    """Return the config of a node on loopback; all nodes in one directory share a key file."""
    if not (directory / "cluster.key").exists():
        write_key_file(directory / "cluster.key")
    paths = {"data_dir": directory / name, "key_file": directory / "cluster.key"}
    return Config.local(name=name, bind="127.0.0.1:0", **paths, **settings)


@pytest.mark.slow
async def test_invite_address_and_say_still_work(tmp_path):
    """`invite_address` returns the attempt, and `say` publishes and deletes a value."""
    with trio.fail_after(60):
        async with open_node(local(tmp_path, "a")) as a, open_node(local(tmp_path, "b")) as b:
            attempt = await a.invite_address(b.address)
            assert (attempt.peer, attempt.own_echo, attempt.is_telling) == (b.local.id, False, True)
            assert (await a.invite_address(a.address)).own_echo
            for value in (b"value", None):
                a.say(b"xkey", value)
                while (fact := b.membership.facts.get(a.local.id, b"xkey")) is None or fact.value != (value or b""):
                    await trio.sleep(0.01)


async def test_runtime_tags_override_replaced_configured_tags(tmp_path):
    """Tags that are out of bounds change nothing."""
    async with open_node(local(tmp_path, "a", tags={"gone": "1", "role": "web"})) as node:
        await node.set_tags({"role": "db"})
        await node.configure_tags({"role": "cache", "rack": "a1"})
        with pytest.raises(InvalidRequest):
            await node.configure_tags({"large": "x" * 10_000})
        assert node.tags() == {"role": "db", "rack": "a1"}


async def test_raise_end_waits_and_raises_the_reason(tmp_path):
    """It blocks while the node runs."""
    async with bring_up(local(tmp_path, "a")) as node:
        with trio.move_on_after(0.01) as waiting:
            await node.raise_end()
        assert waiting.cancelled_caught
        node.end("the reason")
        with pytest.raises(NodeEnded, match="the reason"):
            await node.raise_end()


async def test_rumor_queue_is_the_broadcast_queue(tmp_path):
    """Both gauges count a pending broadcast."""
    async with open_node(local(tmp_path, "a")) as node:
        await node.set_tags({"role": "db"})
        samples = {metric.name: metric.samples for metric in measure(node)}
        assert samples["shoal_rumor_queue"] == samples["shoal_broadcast_queue"]
        assert samples["shoal_rumor_queue"][0].value > 0


@pytest.mark.parametrize("reads_hello", [True, False], ids=["closed", "reset"])
async def test_peer_that_hangs_up_may_be_an_older_version(tmp_path, nursery, reads_hello):
    """That is all a node with the wire protocol of 0.1.0-build1 does with our hello."""

    async def hang_up(stream):
        await stream.receive_some(None if reads_hello else 1)

    [listener] = await nursery.start(partial(trio.serve_tcp, hang_up, 0, host="127.0.0.1"))
    async with open_node(local(tmp_path, "a")) as node:
        [attempt] = await node.join([f"127.0.0.1:{listener.socket.getsockname()[1]}"])
    assert "older version" in attempt.reason
