"""Cluster-wide reads wait for the first catalog sync, and never report an empty catalog in its place."""

from contextlib import asynccontextmanager

import pytest
import trio
import trio.testing

from shoal import Config, Service, open_node
from shoal.api.app import build_consul_app, build_http_app
from shoal.api.facade import Facade
from shoal.api.http import blocking
from shoal.embedding.instance import list_instances
from shoal.node.view import completeness
from shoal.protocol.catalog.definition import CheckDefinition
from shoal.protocol.catalog.read_policy import NOT_SYNCED
from shoal.protocol.swim import peer_table
from shoal.protocol.swim.effects import Dial
from shoal.protocol.swim.peer_table import LIVE, FirstSync
from shoal.simulations.processes.port_block import free_port
from tests.api.http_client import RawClient, serving
from tests.node.node_harness import NodeHarness

CONSUL_READS = (
    *("catalog/services", "catalog/nodes", "catalog/service/web", "catalog/node/b", "catalog/node-services/b"),
    *("catalog/datacenters", "health/service/web", "health/checks/web", "health/node/b", "health/state/any"),
    *("coordinate/nodes", "coordinate/datacenters", "status/leader", "status/peers", "health/service/web?stale"),
    *("health/service/web?cached", "health/service/web?index=7", "health/service/web?dc=dc2", "query/web/execute"),
)
NOMAD_READS = (
    *("services", "service/web", "service/web?stale", "services?index=7", "services?region=eu"),
    *("status/leader", "status/peers", "regions", "event/stream"),
)


class Agent:
    """A real node with both HTTP listeners."""

    def __init__(self, node, consul, nomad):
        self.node, self.consul, self.nomad = node, consul, nomad

    async def offer(self, id="web"):
        await self.node.services.register_service(Service(id, "web", port=80), [], replace_checks=True)


async def fetch(address, target, method="GET"):
    client = await RawClient.connect(address)
    async with client.stream:
        return await client.fetch(method, target)


@pytest.fixture
def start(tmp_path):
    ports = {name: free_port() for name in "ab"}

    @asynccontextmanager
    async def start(name, *seeds):
        shared = {} if name == "b" or not (tmp_path / "b").exists() else {"key_file": tmp_path / "b" / "cluster.key"}
        join = [f"127.0.0.1:{ports[seed]}" for seed in seeds]
        config = Config.local(name=name, data_dir=tmp_path / name, bind=f"127.0.0.1:{ports[name]}", join=join, **shared)
        async with open_node(config) as node:
            view = Facade(node)
            async with serving(build_consul_app(view)) as consul, serving(build_http_app(view)) as nomad:
                yield Agent(node, consul, nomad)

    return start


@pytest.fixture
def short_wait(monkeypatch):
    monkeypatch.setattr(completeness, "SYNC_WAIT_S", 0.01)


@pytest.mark.slow
async def test_unsynced_node_fails_cluster_reads_and_serves_local_ones(start, short_wait):
    async with start("a", "b") as a:
        await a.offer()
        for address, paths in ((a.consul, CONSUL_READS), (a.nomad, NOMAD_READS)):
            for path in paths:
                response = await fetch(address, f"/v1/{path}")
                assert (response.status, response.text) == (500, f"{blocking.NO_LEADER}: {NOT_SYNCED}"), path
            for path in ("/v1/cluster/services", "/v1/cluster/services/web", "/readyz"):
                assert (await fetch(address, path)).status == 503, path
            for path in ("/v1/agent/self", "/v1/agent/members", "/v1/cluster/members", "/livez"):
                assert (await fetch(address, path)).status == 200, path
        assert list((await fetch(a.consul, "/v1/agent/services")).json) == ["web"]
        assert (await fetch(a.consul, "/v1/agent/service/deregister/web", "PUT")).status == 200
        with pytest.raises(trio.TooSlowError), trio.fail_after(0.01):
            await a.node.completeness.require_readable()


async def write(agent, path, body):
    client = build_consul_app(Facade(agent.node)).test_client()
    response = await client.put(f"/v1/{path}", json=body, http_version="2")  # this client sends no Content-Length
    return response.status_code


@pytest.mark.slow
async def test_writes_that_build_on_the_catalog_wait_for_it(start, short_wait):
    async with start("a", "b") as a:
        for path, body in (
            ("catalog/deregister", {}),
            ("catalog/register", {"SkipNodeUpdate": True}),
            ("coordinate/update", {"Coord": {"Vec": [0] * 8, "Error": 1, "Height": 0.1}}),
        ):
            assert await write(a, path, {"Node": "db", **body}) == 500, path
        whole = {"Address": "127.0.0.2", "Service": {"Service": "db"}, "Check": {"Name": "up", "ServiceID": "db"}}
        assert await write(a, "catalog/register", {"Node": "db", **whole}) == 200


@pytest.mark.slow
async def test_alias_of_another_node_has_no_result_before_the_sync(start):
    async with start("a", "b") as a:
        await a.offer()
        for node in "ab":
            await a.node.services.register_check(CheckDefinition(node, node, alias_node=node, alias_service="web"))
        await trio.testing.wait_all_tasks_blocked()
        assert [bool(check.output) for check in a.node.services.checks().values()] == [True, False]
        a.node.peer_feed.start(FirstSync.DONE)
        await trio.testing.wait_all_tasks_blocked()
        assert a.node.services.check("b").output


@pytest.mark.slow
async def test_embedded_read_outlasts_seeds_that_are_down(start, monkeypatch):
    monkeypatch.setattr(peer_table, "GIVE_UP_S", 0.5)
    async with start("a", "b") as a:
        await a.offer()
        assert len(await list_instances(Facade(a.node), "web")) == 1


@pytest.mark.slow
async def test_first_read_has_all_facts(start):
    async with start("b") as b:
        for number in range(40):
            await b.offer(f"web{number}")
        async with start("a", "b") as a:
            assert len(await list_instances(Facade(a.node), "web")) == 40
        async with start("a") as a:
            response = await fetch(a.consul, "/v1/health/service/web")
            assert (len(response.json), response.headers["x-consul-knownleader"]) == (40, "true")


@pytest.mark.slow
async def test_local_view_is_marked_until_a_member_responds(start, monkeypatch):
    async with start("b") as b:
        await b.offer()
        async with start("a", "b") as a:
            await a.node.completeness.require_readable()
    monkeypatch.setattr(peer_table, "GIVE_UP_S", 0.2)
    async with start("a") as a:
        assert a.node.completeness.is_partial
        assert (await fetch(a.nomad, "/v1/service/db")).status == 500
        await a.node.services.register_service(Service("db", "db", port=80), [], replace_checks=True)
        consul, nomad = await fetch(a.consul, "/v1/catalog/nodes"), await fetch(a.nomad, "/v1/service/db")
        assert consul.headers["x-consul-knownleader"] == nomad.headers["x-nomad-knownleader"] == "false"
        assert (await fetch(a.nomad, "/v1/cluster/services")).json["partial"]
        assert (await fetch(a.consul, "/v1/status/leader")).json == ""
        async with start("b"):
            with trio.fail_after(10):
                nomad = await fetch(a.nomad, f"/v1/service/db?index={nomad.headers['x-nomad-index']}")
            assert nomad.headers["x-nomad-knownleader"] == "true"
            assert "partial" not in (await fetch(a.nomad, "/v1/cluster/services")).json


@pytest.mark.parametrize("seeds", [(), ("a",)])
async def test_standalone_node_serves_cluster_reads(start, seeds):
    async with start("a", *seeds) as a:
        response = await fetch(a.consul, "/v1/catalog/services")
        assert (response.status, response.headers["x-consul-knownleader"]) == (200, "true")


@pytest.mark.slow
async def test_left_node_doubts_at_its_next_start_and_syncs_when_it_returns(start):
    async with start("b") as b:
        await b.offer()
        async with start("a", "b") as a:
            await a.node.completeness.require_readable()
            await a.node.leave(stay=True)
        async with start("a") as a:
            assert a.node.completeness.is_partial
            await a.node.join([str(b.node.address)])
            assert len(await list_instances(Facade(a.node), "web")) == 1


@pytest.mark.slow
async def test_leave_before_exit_does_not_empty_open_queries(start):
    async with start("b") as b, start("a", "b") as a:
        await b.offer()
        while not (first := await fetch(a.consul, "/v1/health/service/web")).json:
            await trio.sleep(0.01)
        async with trio.open_nursery() as nursery:
            client = await RawClient.connect(a.consul)
            nursery.start_soon(a.node.leave)
            response = await client.fetch("GET", f"/v1/health/service/web?index={first.headers['x-consul-index']}")
            await client.stream.aclose()
        assert response.status == 500
        assert (await fetch(a.nomad, "/v1/service/web")).status == 500


@pytest.mark.slow
async def test_indexes_grow_across_a_quick_restart(start):
    async with start("a") as a:
        for number in range(20):
            await a.offer(f"web{number}")
        before = a.node.catalog.topics.newest
    async with start("a") as a:
        assert a.node.catalog.topics.floor > before


async def test_remembered_member_that_appears_late_is_synced_at_once():
    a = NodeHarness("a", 1)
    b, c = NodeHarness("b", 2, a.keyring), NodeHarness("c", 3, a.keyring)
    a.engine.context.peers.start(0, {c.identity.id: LIVE}, FirstSync.RESTARTED)
    a.meet(b)
    a.meet(c)
    assert [effect.to for effect in a.effects if isinstance(effect, Dial)] == [c.identity.id]
