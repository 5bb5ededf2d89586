"""Joining with a token, between real nodes on loopback."""

import json
import socket
from contextlib import asynccontextmanager, suppress
from dataclasses import replace
from functools import partial
from random import Random

import pytest
import trio

from shoal.api.facade import Facade
from shoal.node.cluster import enrollment, join_tokens
from shoal.node.config.config import Config
from shoal.node.config.inherited import inherit_settings, share_settings
from shoal.node.config.parse import ConfigError
from shoal.node.startup import bring_up, open_node
from shoal.node.storage.backup import restore_backup, write_backup
from shoal.node.storage.key_file import write_key_file
from shoal.protocol.error import InvalidRequest
from shoal.protocol.license.signing_key import format_public_key
from shoal.protocol.security.join_token import encode_join_token, parse_join_token
from shoal.protocol.status import Status
from tests.node.token_fixture import refuse_commit
from tests.support.licenses import ISSUER, make_license


@pytest.fixture
def config(tmp_path):
    def make(name, **settings):
        return Config.from_values(
            {"name": name, "data_dir": tmp_path / name, "bind": "127.0.0.1:0", **settings}, "test"
        )

    return make


@pytest.fixture
async def issuer(config):
    async with open_node(config("issuer", profile="local", acl=True)) as node:
        yield node


@asynccontextmanager
async def joined(config):
    async with open_node(config) as node:
        await Facade(node).cluster.wait_joined(30)
        assert len(node.members(Status.ALIVE)) > 1
        yield node


async def refusal(config):
    with pytest.raises(InvalidRequest) as caught:
        async with open_node(config):
            pass
    return str(caught.value)


@pytest.mark.slow
async def test_token_is_all_that_a_host_needs_and_a_restart_needs_none(config, tmp_path):
    license = make_license(expires_at_ms=None)
    (tmp_path / "license").write_text(license.text)
    settings = {"acl": True, "profile": "local", "restart_grace": "1500ms", "datacenter": "ams"}
    local_only = {"enable_script_checks": True, "event_handlers": ["true"], "tags": {"a": "b"}}
    async with open_node(config("issuer", license=tmp_path / "license", **settings, **local_only)) as issuer:
        text, _ = await issuer.join_tokens.create()
        assert parse_join_token(text).secret not in issuer.driver.keyring.all_keys().values()
        for given in ({"join_token": text}, {}, {"join_token": text}, {"join_token_file": tmp_path / "gone"}):
            async with joined(config("new", datacenter="dc1", **given)) as node:
                assert (node.config.acl, node.config.profile, node.config.restart_grace) == (True, "local", 1.5)
                assert node.config.datacenter == "dc1"  # given explicitly, although it is the default
                assert not any((node.config.enable_script_checks, node.config.event_handlers, node.config.tags))
                assert node.licensing.current == license
                node.licensing.prepare_reload(node.config)()
        assert [list(token.used_by.values()) for token in issuer.join_tokens.list()] == [["new"]]


@pytest.mark.slow
async def test_host_gets_the_keys_after_a_rotation_and_can_issue_tokens(issuer, config):
    text, _ = await issuer.join_tokens.create()
    first = issuer.driver.keyring.primary
    await issuer.keyring.rotate()
    assert issuer.driver.keyring.primary != first
    async with joined(config("second", join_token=text)) as second:
        assert second.driver.keyring.primary == issuer.driver.keyring.primary
        async with joined(config("third", join_token=(await second.join_tokens.create())[0])) as third:
            assert third.config.acl


@pytest.mark.slow
async def test_spent_tokens_get_clear_errors_and_leave_no_files(issuer, config, tmp_path):
    used, _ = await issuer.join_tokens.create(uses=2)
    for name in ("a", "b"):
        async with bring_up(config(name, join_token=used)):
            pass
    expired, _ = await issuer.join_tokens.create(expires_in_s=1e-6)
    revoked, stored = await issuer.join_tokens.create()
    assert await issuer.join_tokens.revoke(stored.id)
    valid = parse_join_token((await issuer.join_tokens.create())[0])
    cases = {
        used: "already been used",
        expired: "has expired",
        revoked: "was revoked",
        used[:-9]: "mistyped",
        "shoal-abc": "not a join token",
        encode_join_token(replace(valid, secret=bytes(32))): "does not know it",
        encode_join_token(replace(valid, issuer=bytes(16))): "is not its issuer",
    }
    for text, reason in cases.items():
        assert reason in await refusal(config("late", join_token=text))
        assert not (tmp_path / "late").exists()
    assert issuer.join_tokens.list()[-1].used_by == {}
    assert len(issuer.members()) == 1  # a token's stream never reaches the engine


@pytest.mark.slow
async def test_concurrent_hosts_share_the_uses(issuer, config):
    text, _ = await issuer.join_tokens.create(uses=2)
    admitted = []

    async def start(name):
        with suppress(InvalidRequest):
            async with bring_up(config(name, join_token=text)):
                admitted.append(name)

    async with trio.open_nursery() as nursery:
        for name in "abcd":
            nursery.start_soon(start, name)
    assert len(admitted) == 2


@pytest.mark.slow
async def test_start_that_fails_after_the_handover_can_be_retried(issuer, config):
    text, _ = await issuer.join_tokens.create()
    with socket.create_server(("127.0.0.1", 0)) as taken:
        await refusal(config("new", join_token=text, bind=f"127.0.0.1:{taken.getsockname()[1]}"))
    assert issuer.join_tokens.list()[0].used_by
    async with joined(config("new", join_token=text)):
        pass


@pytest.mark.slow
async def test_lost_handover_is_requested_again(issuer, config, monkeypatch):
    monkeypatch.setattr(enrollment, "RETRY_EVERY_S", 0)
    text, _ = await issuer.join_tokens.create()
    redeem = issuer.streams._redeem

    async def lose(peer):
        await redeem(peer)
        issuer.streams._redeem = redeem
        for connection in issuer.streams._connections.values():
            connection.scope.cancel()
        await trio.lowlevel.checkpoint()

    issuer.streams._redeem = lose
    async with joined(config("new", join_token=text)):
        pass


@pytest.mark.slow
async def test_identity_that_may_have_spent_the_token_survives_a_later_rejection(issuer, config, monkeypatch):
    monkeypatch.setattr(enrollment, "RETRY_EVERY_S", 0)
    text, _ = await issuer.join_tokens.create()
    fetch, outcomes = enrollment._fetch, [enrollment.TokenRejected("another program responded"), EOFError()]

    async def fail(*arguments):
        await fetch(*arguments)
        raise outcomes.pop()

    with monkeypatch.context() as patch:
        patch.setattr(enrollment, "_fetch", fail)
        await refusal(config("new", join_token=text))
    async with joined(config("new", join_token=text)):
        pass


async def test_token_that_was_revoked_after_a_backup_is_not_restored(config, tmp_path):
    async with bring_up(config("issuer")) as issuer:
        address = str(issuer.address)
        text, token = await issuer.join_tokens.create()
        write_backup(tmp_path / "issuer", tmp_path / "backup")
        await issuer.join_tokens.revoke(token.id)
    restore_backup(tmp_path / "backup", tmp_path / "restored")
    async with bring_up(config("restored", bind=address)) as restored:
        assert "create another" in await refusal(config("new", join_token=text))
        assert restored.join_tokens.list() == ()
        async with bring_up(config("new", join_token=(await restored.join_tokens.create())[0])):
            pass


@pytest.mark.slow
async def test_uses_and_revocations_survive_the_issuers_restart(config):
    async with bring_up(config("issuer")) as issuer:
        address = str(issuer.address)
        used, valid, revoked = [(await issuer.join_tokens.create())[0] for _ in range(3)]
        await issuer.join_tokens.revoke(parse_join_token(revoked).id)
        async with bring_up(config("a", join_token=used)):
            pass
    async with bring_up(config("issuer", bind=address)):
        assert "already been used" in await refusal(config("b", join_token=used))
        assert "was revoked" in await refusal(config("b", join_token=revoked))
        async with joined(config("b", join_token=valid)):
            pass


@pytest.mark.slow
async def test_host_that_left_rejoins_only_while_it_has_a_token(issuer, config, tmp_path):
    text, _ = await issuer.join_tokens.create()
    for _ in range(2):
        async with joined(config("new", join_token=text)) as node:
            await node.leave(stay=True)
    async with bring_up(config("new", join_token_file=tmp_path / "deleted")) as node:
        assert node.is_waiting


@pytest.mark.slow
async def test_new_token_restores_the_settings_after_both_copies_were_lost(issuer, config, tmp_path):
    async with joined(config("new", join_token=(await issuer.join_tokens.create())[0])):
        pass
    for name in ("state.db", "inherited.json"):
        (tmp_path / "new" / name).unlink()
    async with joined(config("new", join=[str(issuer.address)])) as node:
        assert not node.config.acl
    async with joined(config("new", join_token=(await issuer.join_tokens.create())[0])) as node:
        assert node.config.acl


async def test_token_given_as_a_seed_is_rejected_without_being_quoted(issuer):
    text, _ = await issuer.join_tokens.create()
    with pytest.raises(ConfigError) as caught:
        Config.lan(join=[text])
    assert "--join-token" in str(caught.value)
    assert text[20:40] not in str(caught.value)


async def test_use_that_cannot_be_stored_hands_over_nothing(issuer, config, monkeypatch):
    text, _ = await issuer.join_tokens.create()

    monkeypatch.setattr(issuer._state.store, "_commit", partial(refuse_commit, None))
    assert "cannot write" in await refusal(config("new", join_token=text))


@pytest.mark.slow
async def test_revoked_host_cannot_fetch_new_keys_with_its_old_token(issuer, config, tmp_path):
    text, _ = await issuer.join_tokens.create()
    async with joined(config("new", join_token=text)) as node:
        id = node.local.id
    await issuer.revoker.revoke(id, revoked=True)
    for name in ("state.db", "cluster.key"):
        (tmp_path / "new" / name).unlink()
    assert "identity was revoked" in await refusal(config("new", join_token=text))


async def test_issuer_that_left_hands_over_nothing(issuer, config):
    text, _ = await issuer.join_tokens.create()
    await issuer.leave(stay=True)
    assert "has left" in await refusal(config("new", join_token=text))


async def test_unreachable_issuer_is_named(issuer, config, closed_address, monkeypatch):
    monkeypatch.setattr(enrollment, "RETRY_FOR_S", 0)
    text, _ = await issuer.join_tokens.create(address=str(closed_address))
    assert f"cannot reach the join token's issuer at {closed_address}" in await refusal(config("new", join_token=text))


@pytest.mark.slow
async def test_only_a_node_without_peers_switches_clusters(issuer, config, tmp_path):
    text, _ = await issuer.join_tokens.create(uses=5)
    async with bring_up(config("lone")):
        pass
    assert "mistyped" in await refusal(config("lone", join_token=text[:-9]))
    async with joined(config("lone", join_token=text)):
        pass
    async with bring_up(config("other")) as other:
        foreign, _ = await other.join_tokens.create()
        assert "belongs to cluster" in await refusal(config("lone", join_token=foreign))
    write_key_file(tmp_path / "key")
    assert "different clusters" in await refusal(config("new", join_token=text, key_file=tmp_path / "key"))


@pytest.mark.slow
async def test_systemd_placeholders_count_as_missing(issuer, config, tmp_path, monkeypatch):
    monkeypatch.setenv("CREDENTIALS_DIRECTORY", str(tmp_path))
    files = {"key_file": tmp_path / "cluster.key", "join_token_file": tmp_path / "join.token"}
    for path in files.values():
        path.touch(0o600)
        path.write_text("\n")
    assert "neither a key file nor a join token" in await refusal(config("new", **files))
    for text in ((await issuer.join_tokens.create())[0], ""):
        files["join_token_file"].write_text(text + "\n")
        async with joined(config("new", **files)):
            pass


async def test_full_table_drops_only_spent_tokens(issuer, monkeypatch):
    monkeypatch.setattr(join_tokens, "JOIN_TOKENS_MAX", 2)
    first, second = [(await issuer.join_tokens.create())[1] for _ in range(2)]
    with pytest.raises(InvalidRequest):
        await issuer.join_tokens.create()
    await issuer.join_tokens.revoke(second.id)
    _, third = await issuer.join_tokens.create()
    assert issuer.join_tokens.list() == (first, third)


@pytest.mark.parametrize(
    ("theirs", "own", "host"),
    [
        ({"acl": True}, {}, "0.0.0.0"),
        ({"http_allow_open": True}, {}, "127.0.0.1"),
        ({"acl": True, "http": "10.0.0.1:4646"}, {}, "127.0.0.1"),
        ({"acl": True}, {"acl": False}, "127.0.0.1"),
        ({"acl": True}, {"http": "127.0.0.1:4646"}, "127.0.0.1"),
        ({"acl": True, "http_tls_cert": "c", "http_tls_key": "k"}, {}, "127.0.0.1"),
        (
            {"acl": True, "http_tls_cert": "c", "http_tls_key": "k"},
            {"http_tls_cert": "c", "http_tls_key": "k"},
            "0.0.0.0",
        ),
    ],
)
def test_http_is_exposed_only_as_safely_as_the_issuers(theirs, own, host):
    shared = share_settings(Config.lan(**{"http": "0.0.0.0:4646", **theirs}))
    assert inherit_settings(Config.lan(**own), shared).http.host == host


def test_issuer_cannot_set_anything_else():
    hostile = {"event_handlers": ["id"], "join": ["exec:id"], "enable_script_checks": True, "key_file": "/k"}
    assert inherit_settings(Config.lan(), json.dumps(hostile)) == Config.lan()


def test_link_timeout_is_passed_on():
    inherited = inherit_settings(Config.lan(), share_settings(Config.lan(link_timeout="30s")))
    assert inherited.engine_settings().link_timeout_s == 30


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(2))
def test_invalid_settings_raise_only_config_error(seed):
    rng, config = Random(seed), Config.lan()
    key = format_public_key(ISSUER.public_key)
    good = json.loads(share_settings(Config.wan(acl=True, http="[::]:1", license_issuers=[key], host_timeout=9)))
    values = [None, True, -1, 1e400, float("nan"), 10**400, "", "\ud800", [], [1], {}, {"a": []}, *good.values()]
    for _ in range(500):
        text = json.dumps(good | {rng.choice([*good, "reap_after", "region"]): rng.choice(values)})
        with suppress(ConfigError):
            inherit_settings(config, text[: rng.choice([len(text), rng.randrange(len(text))])])
