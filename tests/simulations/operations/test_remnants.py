"""A client whose node is cut off keeps all of its backends, and not just the one whose verdict comes last."""

from collections import defaultdict
from contextlib import asynccontextmanager, suppress

import pytest
import trio

from shoal.simulations.operations import simulated

pytestmark = pytest.mark.slow

APP = {"Name": "app", "Port": 80, "Tags": ["blue"], "Check": {"TTL": "720h", "Status": "passing"}}
CONSUL = (
    "/v1/health/service/app?passing",
    "/v1/health/service/app?passing&cached",
    "/v1/health/service/app?passing&tag=blue&near=_agent",
    "/v1/health/service/app?filter=not+Checks.Status==critical",
    "/v1/query/app/execute",
)
HTTP = (
    "/v1/service/app",
    "/v1/service/app?filter=Port==80",
    "/v1/cluster/services/app?passing",
    "/v1/cluster/services/app?failover",
)
DNS = (
    ("app.service.consul", "A"),
    ("blue.app.service.consul", "A"),
    ("app.query.consul", "A"),
    ("_app._tcp.service.consul", "SRV"),
    ("_app._tcp.query.consul", "SRV"),
)


async def form(cluster, size, backends):
    """The machines that are not named in `backends` have no instance."""
    for _ in range(size):
        await cluster.add()
    await cluster.converge()
    for name in backends:
        assert (await cluster[name].consul("/v1/agent/service/register", "PUT", APP)).status == 200
    await trio.sleep(10)


def count(reply):
    body = reply.json()
    return len(body if isinstance(body, list) else body.get("Nodes", body.get("instances")))


class Clients:
    """Clients of one machine that keep their last list through errors. `sizes` has every size that each was given."""

    def __init__(self, machine, backends, nursery):
        self._machine = machine
        self._backends = backends
        self.sizes = defaultdict(list)
        nursery.start_soon(self._poll)
        nursery.start_soon(self._watch)
        nursery.start_soon(self._block, machine.consul, "/v1/health/service/app?passing&", "x-consul-index")
        nursery.start_soon(self._block, machine.http, "/v1/service/app?", "x-nomad-index")

    @property
    def last(self):
        return {client: sizes[-1] for client, sizes in self.sizes.items()}

    def _record(self, client, size):
        if self.sizes[client][-1:] != [size]:
            self.sizes[client].append(size)

    async def _poll(self):
        machine = self._machine
        while True:
            for ask, targets in ((machine.consul, CONSUL), (machine.http, HTTP)):
                for target in targets:
                    reply = await ask(target)
                    assert reply.status in (200, 500, 503), reply.body
                    if reply.status == 200:
                        self._record(target, count(reply))
            for name, type in DNS:
                rcode, records = await machine.dig(name, type)
                if rcode != "SERVFAIL":
                    self._record(name, len(records))
                elif any(member.name in self._backends and member.is_live for member in machine.node.members()):
                    self._record(name, "an error before the last verdict")
            with suppress(TimeoutError):
                self._record("instances", len(await machine.node.instances("app")))
            await trio.sleep(1)

    async def _watch(self):
        async for instances in self._machine.node.watch_service("app"):
            self._record("watch_service", len(instances))

    async def _block(self, ask, target, header):
        index = "0"
        while True:
            reply = await ask(f"{target}index={index}")
            if reply.status == 200:
                self._record(f"blocking {target}", count(reply))
                index = reply.headers[header]
            else:
                await trio.sleep(1)


@asynccontextmanager
async def clients_of(cluster, size, backends):
    """Form a cluster, and yield the clients of n1 once each has a list."""
    await form(cluster, size, backends)
    async with trio.open_nursery() as nursery:
        clients = Clients(cluster["n1"], backends, nursery)
        await trio.sleep(2)
        yield clients
        nursery.cancel_scope.cancel()


def names(first, last):
    return [f"n{number}" for number in range(first, last + 1)]


async def until_failed(cluster, lost):
    await cluster.until(lambda: all(cluster["n1"].statuses()[name] == "failed" for name in lost), 200)
    await trio.sleep(2)


@pytest.mark.parametrize(("side", "size"), [pytest.param(1, 6, marks=pytest.mark.long), (2, 7), (1, 3)])
@simulated()
async def test_cut_off_clients_keep_every_backend(cluster, side, size):
    backends = names(side + 1, size)
    async with clients_of(cluster, size, backends) as clients:
        cluster.links.split(*names(1, side))
        await until_failed(cluster, backends)
        assert clients.sizes == {client: [len(backends)] for client in clients.sizes}
        assert len(clients.sizes) == len(CONSUL + HTTP + DNS) + 4
        cluster.links.heal()
        await trio.sleep(30)
        assert set(clients.last.values()) == {len(backends)}


@pytest.mark.parametrize(
    ("size", "backends", "dead"),
    [
        pytest.param(5, names(2, 5), names(4, 5), id="a minority", marks=pytest.mark.long),
        pytest.param(5, names(2, 5), names(3, 5), id="a rack with the majority"),
        pytest.param(4, names(1, 4), names(2, 4), id="all but the local instance"),
        pytest.param(3, names(2, 3), ["n3"], id="one of three"),
        pytest.param(2, names(1, 2), ["n2"], id="one of two"),
    ],
)
@simulated()
async def test_dead_backends_go_at_once_if_another_responds(cluster, size, backends, dead):
    async with clients_of(cluster, size, backends) as clients:
        for name in dead:
            await cluster[name].lose()
        await until_failed(cluster, dead)
        assert set(clients.last.values()) == {len(backends) - len(dead)}


@pytest.mark.long
@simulated()
async def test_service_that_died_with_its_rack_is_empty_after_the_doubt(cluster):
    backends = names(3, 5)
    async with clients_of(cluster, 5, backends) as clients:
        for name in backends:
            await cluster[name].lose()
        await until_failed(cluster, backends)
        await trio.sleep(45)
        assert set(clients.last.values()) == {0}


@simulated()
async def test_withheld_list_arrives_when_its_backend_responds_again(cluster):
    """No instance changes then: only a suspicion ends."""
    backends = names(3, 7)
    async with clients_of(cluster, 7, backends) as clients:
        for name in names(3, 6):
            await cluster[name].lose()
        await trio.sleep(3)
        await cluster["n7"].pause()
        members = cluster["n1"].node.members
        await cluster.until(lambda: any(member.status.value == "failed" for member in members()))
        await trio.sleep(0.1)
        assert {member.name: member.status.value for member in members()}["n7"] == "suspect"
        cluster["n7"].resume()
        await until_failed(cluster, names(3, 6))
        assert set(clients.last.values()) == {1}


@simulated()
async def test_former_list_has_no_instance_whose_own_check_fails(cluster):
    await form(cluster, 5, names(2, 5))
    assert (await cluster["n2"].consul("/v1/agent/check/fail/service:app", "PUT")).status == 200
    await trio.sleep(2)
    healthy = sorted(cluster[name].address for name in names(3, 5))
    cluster.links.split("n1")
    while any(cluster["n1"].statuses()[name] != "failed" for name in names(3, 5)):
        assert sorted((await cluster["n1"].dig("app.service.consul")).records) == healthy
        await trio.sleep(0.5)


@simulated()
async def test_nomad_api_follows_critical_checks(cluster):
    await form(cluster, 2, ["n2"])
    proxy = cluster["n1"]

    async def block(target, index, replies):
        replies[target] = await proxy.http(f"{target}?index={index}&wait=60s")

    for verb, is_listed in (("fail", False), ("warn", True)):
        replies = {}
        with trio.fail_after(5):
            async with trio.open_nursery() as nursery:
                for target in ("/v1/services", "/v1/service/app"):
                    nursery.start_soon(block, target, (await proxy.http(target)).headers["x-nomad-index"], replies)
                await trio.sleep(1)
                assert not replies
                await cluster["n2"].consul(f"/v1/agent/check/{verb}/service:app", "PUT")
        assert [b'"app"' in reply.body for reply in replies.values()] == [is_listed] * 2


@pytest.mark.parametrize(
    ("size", "settings"), [(4, {"isolation_grace": 0.1}), pytest.param(16, {}, marks=pytest.mark.long)], ids=str
)
def test_no_client_gets_a_remnant_after_the_grace_period(size, settings):
    """A node that is cut off from many members declares the last one failed after its grace period."""

    @simulated(**settings)
    async def run(cluster):
        backends = names(2, min(size, 6))
        async with clients_of(cluster, size, backends) as clients:
            cluster.links.split("n1")
            await until_failed(cluster, backends)
            assert {size for sizes in clients.sizes.values() for size in sizes} == {len(backends), 0}

    run()
