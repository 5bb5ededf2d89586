"""Calls that behave the same in kinship 0.4.0. With KINSHIP_PACKAGE=kinship, these tests run against the original."""

import asyncio
import json
import logging
import runpy
import socket
import sys
from base64 import b64decode
from contextlib import suppress
from dataclasses import asdict
from datetime import timedelta
from importlib import import_module

import pytest

from tests.shoal.kinship.harness import KEY, NEW_KEY, PACKAGE, SOON_S, Cluster, Config, Ring, kinship, local
from tests.support.polling import wait_until

pytestmark = pytest.mark.end_to_end


@pytest.fixture
def node():
    """Run one node."""
    with Cluster(local("a")) as cluster:
        yield cluster


@pytest.mark.parametrize(
    "build",
    [
        Config,
        Config.lan,
        Config.wan,
        lambda: Config.lan(keys=[]),
        lambda: Config.local(bind="0.0.0.0:0"),
        lambda: Config.local(bind="[::]:0"),
        lambda: Config.local().replace(bind="192.0.2.1:7946"),
        lambda: Config.lan(keys=[KEY]).replace(keys=[]),
    ],
)
def test_reachable_node_needs_a_key(build):
    """No way of building a configuration yields a node that anyone can join."""
    with pytest.raises(kinship.ConfigError) as raised:
        Cluster(build()).start()
    assert raised.value.field == "keys"


@pytest.mark.skipif(PACKAGE == "kinship", reason="kinship requires the keys from the start")
@pytest.mark.parametrize("build", [Config, Config.lan, Config.wan, lambda: Config.local(bind="0.0.0.0:0")])
def test_keys_can_be_added_to_a_preset(build):
    """The key is required only when the node starts, also on asyncio."""
    assert build().replace(name="a").replace(keys=[KEY]).key_ids == Config.lan(keys=[KEY]).key_ids
    with pytest.raises(kinship.ConfigError, match="a key is required"):
        asyncio.run(kinship.Cluster(build()).start())


def test_plaintext_is_allowed_on_loopback_or_on_request():
    """Such a node has no keyring."""
    assert Config.lan(insecure_plaintext=True).key_ids == []
    with Cluster(local("a", keys=[])) as cluster:
        assert cluster.keyring.key_ids() == []
        with pytest.raises(kinship.KeyringError):
            cluster.keyring.install(KEY)


@pytest.mark.parametrize(
    ("name", "value"),
    [
        ("name", "a" * 65),
        ("bind", "example.com:1"),
        ("seeds", "a:1"),
        ("seeds", ["a:99999"]),
        ("keys", [b"short"]),
        ("meta", {"a": 1}),
        ("meta", dict.fromkeys("abc", "x" * 200)),
        ("probe_interval", 0),
        ("probe_timeout", 1.0),
        ("gossip_interval", 2.0),
    ],
)
def test_invalid_setting_is_named(name, value):
    """The presets and `replace` apply the same rules."""
    for build in (Config.lan, Config.lan(keys=[KEY]).replace):
        with pytest.raises(kinship.ConfigError) as raised:
            build(**{"keys": [KEY], name: value})
        assert raised.value.field == name


def test_timing_settings_take_effect():
    """A node probes at its configured interval, here one that is longer than the test."""
    slow = local("a", probe_interval=timedelta(days=1000))
    assert slow.probe_interval == 86_400_000
    fast = {"probe_interval": 0.05, "probe_timeout": 0.04, "gossip_interval": 0.05}
    with Cluster(slow) as first, Cluster(local("b", seeds=[first.local.addr], **fast)) as second:
        wait_until("four probes are sent", lambda: second.stats().probes_sent >= 4, SOON_S)
        assert first.stats().probes_sent <= 1
        assert first.stats().packets_received > 0


def test_timeouts_expire(node):
    """A seed that accepts the connection and stays silent makes `join` and `start` time out."""
    with socket.create_server(("127.0.0.1", 0)) as silent:
        seeds = [f"127.0.0.1:{silent.getsockname()[1]}"]
        with pytest.raises(TimeoutError):
            node.join(seeds, timeout=0.05)
        with pytest.raises(TimeoutError):
            Cluster(local("b", seeds=seeds)).start(timeout=timedelta(milliseconds=50))


def test_metadata(node):
    """`timeout` is not a key, `region` is an ordinary one, and oversized metadata changes nothing."""
    node.set_meta({"region": "eu", "dc": "x"}, timeout=SOON_S)
    node.update_meta(role="db", dc=None, timeout=SOON_S)
    with pytest.raises(kinship.MetaTooLarge):
        node.update_meta(a="x" * 250, b="x" * 250)
    with pytest.raises(ValueError, match="mapping"):
        node.set_meta({"a": 1})
    assert node.local.meta == {"region": "eu", "role": "db"}


def test_keyring_rejects_impossible_steps(node):
    """A rotation works in its proper order only."""
    keyring = node.keyring
    for step, key in ((keyring.use, NEW_KEY), (keyring.remove, KEY)):
        with pytest.raises(kinship.KeyringError):
            step(key)
    for step, key in ((keyring.install, NEW_KEY), (keyring.use, NEW_KEY), (keyring.remove, KEY)):
        step(key, timeout=SOON_S)
    assert keyring.key_ids() == Config.lan(keys=[NEW_KEY]).key_ids


def test_misuse_raises_the_same_errors(node):
    """Wrong arguments, a second start and a port in use are all reported."""
    for error, call in (
        (TypeError, lambda: Cluster({})),
        (TypeError, lambda: Config.local(nmae="a")),
        (RuntimeError, node.start),
        (OSError, Cluster(local("b", bind=node.local.addr)).start),
        (TypeError, lambda: node.join(node.local.addr)),
        (TypeError, lambda: node.events("1")),
        (TypeError, lambda: Ring(node, where="role")),
        (ValueError, lambda: Ring(node).replicas("key", -1)),
    ):
        with pytest.raises(error):
            call()


def test_join_skips_the_node_itself(node):
    """All nodes can share one list of seeds."""
    assert (node.join(), node.join([node.local.addr])) == (0, 0)
    with Cluster(local("b")) as other:
        assert node.join([node.local.addr, other.local.addr]) == 1


def test_restart_replaces_the_old_process(node):
    """After a crash, a process with the same name and address takes over immediately."""

    async def main():
        config = local("b", seeds=[node.local.addr])
        crashed = await kinship.Cluster(config).start()
        address = crashed.local.addr
        events = node.events(SOON_S)
        await crashed.close()
        await asyncio.sleep(0.05)  # an epoch is a time in milliseconds
        async with kinship.Cluster(config.replace(bind=address)) as restarted:
            seen = (event for event in events if event is None or event.member.epoch == restarted.local.epoch)
            assert repr(next(seen)) == "MemberJoined(b)"
            assert restarted.local.name == "b"
            assert sorted(member.name for member in node.members()) == ["a", "b"]
            assert node.member("b").epoch == restarted.local.epoch
            await restarted.close()  # a leave would wait for the crashed process
        node.close(timeout=0)

    asyncio.run(main())


def test_ring_changes_survive_a_canceled_read():
    """A program can poll the iterator with a timeout."""

    async def main():
        async with kinship.Cluster(local("a")) as cluster:
            changes = Ring(cluster).changes()
            with suppress(TimeoutError):
                await asyncio.wait_for(anext(changes), 0.01)
            async with kinship.Cluster(local("b", seeds=[cluster.local.addr])):
                return await asyncio.wait_for(anext(changes), SOON_S)

    assert [member.name for member in asyncio.run(main()).added] == ["b"]


def test_log_goes_to_the_kinship_logger(monkeypatch, request):
    """After `log_to_python`, a handler of the `kinship` logger receives the node's records."""
    records = []
    handler, source, target = logging.Handler(), logging.getLogger("shoal"), logging.getLogger("kinship")
    handler.emit = records.append
    monkeypatch.setattr(source, "handlers", [*source.handlers])
    monkeypatch.setattr(source, "propagate", source.propagate)
    monkeypatch.setattr(target, "handlers", [handler])
    for logger in (source, target):
        request.addfinalizer(lambda logger=logger, level=logger.level: logger.setLevel(level))
    target.setLevel(logging.INFO)
    kinship.log_to_python()
    with Cluster(local("a")):
        pass
    wait_until("a record is logged", lambda: records, SOON_S)
    assert records[0].name == "kinship"


def test_metrics_export_every_counter(node):
    """The text parses, and has one sample for each field of Stats and for each state."""
    text = import_module(f"{PACKAGE}.metrics").prometheus_text(node)
    families = import_module("prometheus_client.parser").text_string_to_metric_families(text)
    samples = {family.name: family.samples for family in families}
    assert samples.keys() == {f"kinship_{name}" for name in (*asdict(node.stats()), "members")}
    assert (samples["kinship_members"][0].labels, len(samples)) == ({"node": "a", "state": "alive"}, 28)


def test_keygen_prints_a_key(monkeypatch, capsys):
    """`python -m` works as in kinship."""
    monkeypatch.setattr(sys, "argv", ["kinship", "keygen"])
    with pytest.raises(SystemExit):
        runpy.run_module(PACKAGE, run_name="__main__")
    assert len(b64decode(capsys.readouterr().out)) == 32


@pytest.mark.long
def test_fastapi_integration():
    """The lifespan runs a node, which the router and the dependencies serve."""
    fastapi, contrib = import_module("fastapi"), import_module(f"{PACKAGE}.contrib.fastapi")
    app = fastapi.FastAPI(lifespan=contrib.cluster_lifespan(lambda: local("a", meta={"role": "db"})))
    app.include_router(contrib.cluster_router(metrics=True))
    ring_dependency = fastapi.Depends(contrib.get_ring({"role": "db"}))

    @app.get("/owner")
    async def owner(ring=ring_dependency):
        return ring.owner("key").name

    async def get(path):
        sent = asyncio.Queue()
        await app({"type": "http", "method": "GET", "path": path, "query_string": b"", "headers": []}, None, sent.put)
        assert sent.get_nowait()["status"] == 200
        return sent.get_nowait()["body"].decode()

    async def main():
        async with app.router.lifespan_context(app):
            assert json.loads(await get("/owner")) == "a"
            [member] = json.loads(await get("/cluster/members"))
            assert (member["name"], member["state"], member["meta"]) == ("a", "ALIVE", {"role": "db"})
            assert json.loads(await get("/cluster/stats"))["local_health"] == 0
            assert "kinship_members" in await get("/cluster/metrics")
        with pytest.raises(kinship.KinshipClosed):
            await app.state.cluster.set_meta({})

    asyncio.run(main())
