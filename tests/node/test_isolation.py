"""A node that is cut off serves what it has, and never claims that the rest of its cluster is gone."""

import sqlite3
from contextlib import asynccontextmanager, closing
from dataclasses import replace

import pytest
import trio

from shoal import Config, Service, open_node
from shoal.api.metrics.runtime import serf_group
from shoal.api.nomad.event_buffer import EventBuffer
from shoal.embedding.instance import InstanceWatch, list_instances
from shoal.node import isolation
from shoal.node.catalog_sync import GIVE_UP_S, CatalogUnavailable
from shoal.protocol.address import Address
from shoal.protocol.status import Status
from shoal.protocol.swim.effects import Contact
from tests.api.dns.client import Client
from tests.api.http_client import fetch, fetch_consul
from tests.api.memory_node import MemoryNode, identity, member_address, remote_service
from tests.node.cut_off import lose, regain


@asynccontextmanager
async def running(view):
    async with trio.open_nursery() as nursery:
        nursery.start_soon(view.catalog.sync.run)
        yield view.catalog.sync
        nursery.cancel_scope.cancel()


def restarted(member_count, *missing):
    view = MemoryNode(member_count)
    for number in missing:
        peer = identity(number)
        view.node.engine.context.book.put(Contact(peer.id, peer.public_key, f"n{number}", member_address(number), 1))
    view.node.start_catalog_sync()
    return view


async def test_dns_fails_from_the_first_loss_until_the_last_return():
    client = Client()
    client.add("web")
    assert await client.lookup("db.service.consul") == "NXDOMAIN"
    for step, number, is_isolated in ((lose, 2, False), (lose, 3, True), (regain, 3, False)):
        step(client.node, number)
        assert await client.lookup("web.service.consul") == await client.lookup("db.service.consul") == "SERVFAIL"
        assert await client.lookup("n1.node.consul") == ["127.0.0.1"]
        assert client.node.node.is_isolated == is_isolated
    regain(client.node, 2)
    assert await client.lookup("web.service.consul") == ["127.0.0.1"]
    assert await client.lookup("db.service.consul") == "NXDOMAIN"


@pytest.mark.parametrize("pretty", ["", "&pretty"])
async def test_http_serves_own_instances_and_fails_in_place_of_none(pretty):
    view = MemoryNode()
    view.add_remote("n2", remote_service("db"))
    await view.services.register_service(Service("web", "web", port=80), [], replace_checks=True)
    lose(view, 2, 3)
    for path in ("health/service/db", "catalog/node/x", "catalog/node-services/x", "coordinate/node/x"):
        assert (await fetch_consul(view, "GET", f"/v1/{path}?passing{pretty}")).status == 500, path
    for path, status in (("service/db", 500), ("cluster/services/db", 503), ("cluster/nodes/x", 503)):
        assert (await fetch(view, "GET", f"/v1/{path}?passing{pretty}")).status == status, path
    own = await fetch_consul(view, "GET", "/v1/health/service/web?passing")
    assert (len(own.json), own.headers["x-consul-knownleader"]) == (1, "false")
    assert (await fetch(view, "GET", "/v1/service/web")).headers["x-nomad-knownleader"] == "false"
    assert (await fetch(view, "GET", "/v1/cluster/services/web")).json["partial"]
    assert (await fetch(view, "GET", "/v1/cluster/members")).json["isolated"]
    assert "\nshoal_isolated 1" in (await fetch(view, "GET", "/metrics")).text
    assert (await fetch(view, "GET", "/readyz")).status == 200


async def test_watchers_learn_of_a_real_failure_only_after_the_recovery(autojump_clock):
    view = MemoryNode()
    view.add_remote("n2", remote_service("db"))
    watch, events = InstanceWatch(view, "db", False), EventBuffer(view)
    assert await anext(watch)
    await events.refresh()
    async with running(view):
        lose(view, 2, 3)
        with pytest.raises(CatalogUnavailable):
            await list_instances(view, "db")
        with pytest.raises(trio.TooSlowError), trio.fail_after(60):
            await anext(watch)
        await events.refresh()
        assert events.get(1) is None
        regain(view, 3)
        with trio.fail_after(60):
            assert await anext(watch) == []
        await events.refresh()
        assert events.get(1)


@pytest.mark.parametrize("how", ["exited", "left", "forced", "single peer"])
async def test_node_is_simply_alone(how):
    view = MemoryNode(2 if how == "single peer" else 3)
    for number in range(2, len(view.node.membership) + 1):
        view.set_status(number, Status.LEFT) if how == "left" else lose(view, number, has_exited=how == "exited")
    if how == "forced":
        await view.cluster.force_leave("n2", False)
    assert not view.node.is_partial


async def test_peers_that_announced_their_stop_were_not_lost_to_silence():
    view = MemoryNode()
    for member in view.node.members()[1:]:
        member.entry = replace(member.entry, record=replace(member.record, stop_grace_s=1))
    lose(view, 2, 3)
    assert (len(view.node.members(Status.FAILED)), view.node.is_partial) == (2, False)


async def test_isolation_outlasts_reaping():
    view = MemoryNode()
    lose(view, 2, 3)
    engine = view.node.engine
    for member in view.node.members(Status.FAILED):
        engine.reaper.reap(trio.current_time(), member, member.gone_at)
    view.node.driver.perform(engine.context.drain())
    assert view.node.is_isolated
    assert await view.cluster.force_leave("n2", False)
    assert not view.node.is_isolated


async def test_member_reaped_during_isolation_is_dismissed_after_the_recovery(autojump_clock):
    view = MemoryNode()
    async with running(view):
        lose(view, 2, 3)
        engine = view.node.engine
        engine.reaper.reap(0, engine.membership.get(identity(2).id), 0)
        view.node.driver.perform(engine.context.drain())
        await trio.sleep(1)
        regain(view, 3)
        await trio.sleep(60)
        assert not view.catalog.missing()


async def test_long_silence_is_isolation_before_every_peer_has_failed(autojump_clock):
    view = MemoryNode(9)
    async with running(view) as sync:
        lose(view, 2)
        await trio.sleep(60)
        assert sync.is_isolated


async def test_restarted_node_is_isolated_until_its_peers_are_forced_to_leave(autojump_clock):
    view = restarted(1, 2, 3)
    async with running(view) as sync:
        await trio.sleep(GIVE_UP_S - 1)
        assert not sync.is_isolated
        await trio.sleep(2)
        assert sync.is_isolated
        for name in ("n2", "n3"):
            assert await view.cluster.force_leave(name, False)
        assert not sync.is_partial
    assert view.node._state.store.load_dismissed() == {identity(2).id, identity(3).id}


@pytest.mark.parametrize(
    ("member_count", "peer", "is_isolated"),
    [(2, "restarted", True), (2, "isolated", True), (2, "established", False), (3, "restarted", False)],
)
async def test_restarted_minority_is_isolated(autojump_clock, monkeypatch, member_count, peer, is_isolated):
    view = restarted(member_count, 4, 5)
    started_at = view.node.membership.get(identity(2).id).incarnation
    monkeypatch.setattr(isolation, "unix_ms", lambda: started_at + (1000 if peer == "restarted" else 3_600_000))
    if peer == "isolated":
        view.publish(2, isolation.ISOLATED_KEY, b"\x01")
    async with running(view) as sync:
        sync.handle_synced(identity(2).id)
        await sync.wait_readable()
        assert (sync.is_partial, sync.is_isolated) == (is_isolated, False)
        await trio.sleep(GIVE_UP_S + 1)
        assert sync.is_isolated == is_isolated
        assert bool(view.node.membership.facts.get(identity(1).id, isolation.ISOLATED_KEY)) == is_isolated


async def test_member_lists_and_statistics_of_the_dialects_are_marked():
    view = MemoryNode()

    async def marks():
        paths = ("/v1/agent/members", "/v1/agent/members?wan=1", "/v1/agent/members?filter=Status==1")
        found = [(await fetch_consul(view, "GET", path)).headers.get("x-consul-knownleader") for path in paths]
        found.append((await fetch(view, "GET", paths[0])).headers.get("x-nomad-knownleader"))
        return set(found), serf_group(view).get("isolated")

    lose(view, 2, 3)
    assert await marks() == await marks() == ({"false"}, "true")  # built, then cached
    regain(view, 2)
    regain(view, 3)
    assert await marks() == ({None}, None)


@pytest.mark.parametrize("is_upgrade", [False, True])
async def test_contacts_of_an_earlier_release_are_not_missing(tmp_path, is_upgrade):
    """They may have failed years ago, and would isolate every node of a cluster that is upgraded all at once."""
    first = Config(name="n1", data_dir=tmp_path / "n1", bind=Address("127.0.0.1", 0))
    second = replace(first, name="n2", data_dir=tmp_path / "n2", key_file=first.data_dir / "cluster.key")
    async with open_node(first) as node, open_node(second) as peer:
        await peer.join([str(node.address)])
    if is_upgrade:
        with closing(sqlite3.connect(second.data_dir / "state.db")) as database, database:
            database.execute("DELETE FROM meta WHERE key = 'dismissed'")
    for _ in range(2):
        async with open_node(second) as peer:
            assert [one.name for one in peer.catalog_sync.isolation.missing()] == ([] if is_upgrade else ["n1"])
