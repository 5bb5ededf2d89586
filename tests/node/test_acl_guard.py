"""ACLs are never turned off by omission. Each start is also predicted by the dry run of `shoal config check`."""

import sqlite3
from contextlib import closing

import pytest
import trio
from click.testing import CliRunner

import shoal
from shoal.agent.dry_run import check_on_this_machine
from shoal.cli.root import shoal as command
from shoal.node.config.config import Config
from shoal.node.config.parse import ConfigError
from shoal.node.startup import bring_up, open_node
from shoal.node.storage.error import StoreError
from shoal.node.storage.key_file import read_key_file, write_signing_key
from shoal.protocol.license.signing_key import format_public_key
from shoal.protocol.swim.keys.key_file import encode_key_file


@pytest.fixture
def config(tmp_path):
    def make(name="n1", **settings):
        listeners = {"bind": "127.0.0.1:0", "http": "127.0.0.1:0"}
        return Config.local(name=name, data_dir=tmp_path / name, **listeners | settings)

    return make


@pytest.fixture
def key_file(tmp_path):
    assert CliRunner().invoke(command, ["init", str(tmp_path / "prod")]).exit_code == 0
    return tmp_path / "prod/cluster.key"


@pytest.fixture
def secured(tmp_path):
    public_key = write_signing_key(tmp_path / "operator.key").public_key
    return {"acl": True, "revocation_operator_key": format_public_key(public_key)}


async def start(config):
    """Start and stop an agent's node. Return the refusal, or an empty string."""
    predicted = refusal = ""
    try:
        await trio.to_thread.run_sync(check_on_this_machine, config)
    except ConfigError as error:
        predicted = str(error)
    try:
        async with bring_up(config):
            pass
    except ConfigError as error:
        refusal = str(error)
    assert predicted == refusal
    return refusal


def lose_database(config):
    for file in config.data_dir.glob("state.db*"):
        file.unlink()


async def test_acls_stay_required_until_they_are_turned_off_once(config):
    assert not await start(config(acl=True))
    for _ in range(2):
        assert "--no-acl" in await start(config())
    assert await start(config(http="off", consul_http="127.0.0.1:0"))
    assert not await start(config(acl=False))
    assert not await start(config())


async def test_start_without_http_is_allowed_and_does_not_end_the_requirement(config):
    assert not await start(config(acl=True))
    assert not await start(config(http="off"))
    assert await start(config())


@pytest.mark.parametrize("acl", [True, False])
async def test_key_file_from_init_asks_a_new_node_to_set_acl(config, key_file, acl):
    for _ in range(2):
        assert "shoal.toml" in await start(config(key_file=key_file))
        assert not config().data_dir.exists()
    assert not await start(config(key_file=key_file, acl=acl))
    assert bool(await start(config(key_file=key_file))) == acl


async def test_key_file_still_asks_after_windows_has_saved_it(config, key_file):
    key_file.write_text(key_file.read_text(), encoding="utf-8-sig", newline="\r\n")
    assert await start(config(key_file=key_file))


async def test_key_file_that_was_copied_into_the_data_directory_asks_too(config, key_file):
    config().data_dir.mkdir(0o700)
    key_file.rename(config().data_dir / "cluster.key")
    assert await start(config())


async def test_lone_node_that_switches_to_the_cluster_is_new_to_it(config, key_file):
    assert not await start(config())
    own_keys = (config().data_dir / "cluster.key").read_text()
    for _ in range(2):
        assert await start(config(key_file=key_file))
    assert not await start(config())
    assert (config().data_dir / "cluster.key").read_text() == own_keys


async def test_member_without_acls_may_be_given_a_key_file_that_asks_for_them(config, key_file):
    asking = key_file.read_text()
    key_file.write_text(encode_key_file(read_key_file(key_file)))
    assert not await start(config(key_file=key_file))
    key_file.write_text(asking)
    assert not await start(config(key_file=key_file))


async def test_acls_of_one_host_do_not_bind_new_ones(config):
    assert not await start(config(acl=True))
    assert not await start(config("n2", key_file=config().data_dir / "cluster.key"))


async def test_members_copy_asks_after_a_rotation_and_until_acls_are_turned_off(config, secured):
    copy = config().data_dir / "cluster.key"
    async with bring_up(config(**secured)) as node:
        await node._state.save_keyring(node._state.keyring)  # as a key change does
    assert await start(config("n2", key_file=copy))
    assert not await start(config(**secured | {"acl": False}))
    assert not await start(config("n2", key_file=copy))


async def test_copy_of_a_host_that_joined_by_token_asks(config, secured):
    async with open_node(config(**secured)) as issuer:
        token, _ = await issuer.join_tokens.create()
        assert not await start(config("n2", join_token=token))
    assert await start(config("n3", key_file=config("n2").data_dir / "cluster.key"))


async def test_join_token_supplies_the_setting_that_a_key_file_asks_for(config, key_file):
    async with open_node(config(key_file=key_file, acl=True)) as issuer:
        token, _ = await issuer.join_tokens.create()
        assert not await start(config("n2", key_file=key_file, join_token=token))


async def test_lost_database_does_not_turn_acls_off(config, secured):
    assert not await start(config(**secured))
    lose_database(config())
    assert await start(config())


async def test_damaged_record_does_not_turn_acls_off(config):
    assert not await start(config(acl=True))
    with closing(sqlite3.connect(config().data_dir / "state.db")) as database, database:
        database.execute("UPDATE meta SET value = x'00' WHERE key = 'given_settings'")
    with pytest.raises(StoreError, match="damaged"):
        await start(config())


async def test_embedded_node_needs_the_setting_only_to_serve_http(config, key_file):
    async with shoal.open_node(config(key_file=key_file)):
        pass
    assert await start(config("n2", key_file=config().data_dir / "cluster.key"))
    with pytest.raises(shoal.ConfigError, match="acl"):
        async with shoal.open_node(config(), serve_http=True):
            pass
    async with shoal.open_node(config(acl=False), serve_http=True) as node:
        assert node.http_url
