"""Every interface names the same instances, and status calls a service down exactly when clients get none.

This node is n1 in dc1. Each instance has an address of its own, which identifies it in every response.
"""

from dataclasses import dataclass
from itertools import product
from random import Random

import pytest
import trio

from shoal.embedding.instance import list_instances
from shoal.node.view.completeness import CatalogUnavailable
from shoal.protocol.catalog.check import Check, CheckStatus
from shoal.protocol.catalog.service import Service
from shoal.protocol.swim.effects import FactsMissing
from tests.api.dns.client import Client
from tests.api.http_client import fetch, fetch_consul
from tests.api.memory_node import identity
from tests.node.cut_off import lose

pytestmark = pytest.mark.slow

MEMBERS = {"n2": "dc1", "n3": "dc1", "n4": "dc2", "n5": "dc2", "n6": "dc3"}
EXTERNAL = {"x1": "dc1", "x2": "dc2", "x3": "dc3"}
DATACENTERS = ("dc1", "dc2", "dc3")
"""In the order of failover, because no distance is known."""
SEVERITY = ("passing", "warning", "critical")


@dataclass(frozen=True)
class Offered:
    address: str
    name: str
    datacenter: str
    tags: tuple[str, ...]
    status: str
    is_on_failed_member: bool


class Catalog(Client):
    def __init__(self, **settings):
        super().__init__(member_count=1, **settings)
        for name, datacenter in MEMBERS.items():
            self.node.add_member(int(name[1]), datacenter=datacenter)

    async def offer(self, node, address, name="db", tags=(), status="passing"):
        if node in MEMBERS:
            self.add(address, address, name=name, node=node, status=status, tags=tags)
            return
        service = {"ID": address, "Service": name, "Address": address, "Port": 80, "Tags": list(tags)}
        await self._register(node, Service=service, Check={"CheckID": address, "Status": status, "ServiceID": address})

    async def set_node_check(self, node, status):
        if node in MEMBERS:
            self.node.add_remote(node, None, Check("disk", "disk", CheckStatus(status)))
        else:
            await self._register(node, Check={"CheckID": "disk", "Status": status})

    async def _register(self, node, **body):
        body = {"Node": node, "Address": f"10.9.9.{node[1]}", **body}
        assert (await fetch_consul(self.node, "PUT", f"/v1/catalog/register?dc={EXTERNAL[node]}", body)).status == 200

    async def get(self, path):
        response = await fetch_consul(self.node, "GET", path)
        assert response.status == 200
        return response.json

    async def dns(self, name):
        result = await self.lookup(name)
        assert result != "SERVFAIL"
        return set() if isinstance(result, str) else set(result)

    async def native(self, name, query):
        return {one["address"] for one in (await self.get(f"/v1/cluster/services/{name}?{query}"))["instances"]}

    async def embedded(self, name, **options):
        return {one.host for one in await list_instances(self.node, name, **options)}

    async def health(self, name, query):
        return {one["Service"]["Address"] for one in await self.get(f"/v1/health/service/{name}?{query}")}

    async def execute(self, name):
        return {one["Service"]["Address"] for one in (await self.get(f"/v1/query/{name}/execute"))["Nodes"]}

    async def states(self):
        return {one["datacenter"]: one["state"] for one in (await self.get("/v1/cluster/services"))["problems"]}

    async def summaries(self):
        return " ".join(one["summary"] for one in (await self.get("/v1/cluster/status"))["findings"])


async def generate(catalog, rng):
    offered = []
    failed = rng.choice([None, None, "n2", "n4"])
    spellings = rng.choice([["db"], ["db", "DB"]])
    for node, datacenter in (MEMBERS | EXTERNAL).items():
        node_status = rng.choice(["passing"] * 4 + ["warning", "critical"])
        await catalog.set_node_check(node, node_status)
        for _ in range(rng.choice([0, 0, 1, 2])):
            address = f"10.0.0.{len(offered) + 1}"
            name, own = rng.choice(spellings), rng.choice(SEVERITY)
            tags = rng.choice([(), ("main",), ("Main", "x"), ("x",)])
            await catalog.offer(node, address, name, tags, own)
            status = "critical" if node == failed else max(own, node_status, key=SEVERITY.index)
            offered.append(Offered(address, name, datacenter, tags, status, node == failed))
    if failed:
        lose(catalog.node, int(failed[1]), has_exited=True)
    return offered


def addresses(offered):
    return {one.address for one in offered}


def as_spelled(offered, name):
    """The native API and Python tell `db` from `DB` in a datacenter that has both."""
    exact = {one.datacenter for one in offered if one.name == name}
    return {one.address for one in offered if one.name == name or one.datacenter not in exact}


@pytest.mark.parametrize("seed", range(40))
async def test_all_interfaces_agree(seed):
    rng = Random(seed)
    only_passing = rng.random() < 0.5
    catalog = Catalog(dns_only_passing=only_passing)
    offered = await generate(catalog, rng)

    for name, tag, passing in product(("db", "DB"), ("", "main"), (False, True)):
        query = "&".join(filter(None, (tag and f"tag={tag}", passing and "passing")))
        options = {"tags": [tag] if tag else [], "passing": passing}
        tagged = [one for one in offered if not tag or tag in map(str.lower, one.tags)]
        listed = [one for one in tagged if one.status == "passing" or not passing]
        usable = [one for one in listed if one.status != "critical"]
        sites = {site: [one for one in usable if one.datacenter == site] for site in DATACENTERS}
        chosen = next(filter(None, sites.values()), [])

        assert await catalog.native(name, query) == as_spelled(listed, name)
        live = [one for one in listed if not one.is_on_failed_member]
        assert await catalog.embedded(name, **options) == as_spelled(live, name)
        for site in DATACENTERS:
            at_site = [one for one in listed if one.datacenter == site]
            assert await catalog.health(name, f"dc={site}&{query}") == addresses(at_site)

        assert await catalog.native(name, f"failover&{query}") == as_spelled(chosen, name)
        assert await catalog.embedded(name, failover=True, **options) == as_spelled(chosen, name)
        if not query:
            assert await catalog.execute(name) == addresses(chosen)
        if passing == only_passing:
            assert await catalog.dns(f"_{name}._{tag or 'tcp'}.query.consul") == addresses(chosen)
            for site in DATACENTERS:
                assert await catalog.dns(f"_{name}._{tag or 'tcp'}.service.{site}.consul") == addresses(sites[site])

    states = await catalog.states()
    metrics = (await fetch(catalog.node, "GET", "/metrics")).text
    for site in {one.datacenter for one in offered}:
        is_down = not await catalog.dns(f"db.service.{site}.consul")
        assert (states.get(site) == "down") == is_down
        if site == "dc1":
            assert f'shoal_service_down{{datacenter="dc1",service="db"}} {int(is_down)}.0' in metrics


async def test_program_uses_an_external_primary_at_home():
    catalog = Catalog()
    await catalog._register("x1", Service={"Service": "db", "Port": 80})
    await catalog.offer("n4", "10.0.0.2")
    [primary] = await list_instances(catalog.node, "db", failover=True)
    assert (primary.address, primary.is_external, primary.status) == ("10.9.9.1:80", True, CheckStatus.PASSING)
    member = primary.member
    assert (member.name, member.datacenter, member.is_live, member.is_local) == ("x1", "dc1", True, False)


@pytest.mark.parametrize("address", ["db.example.test", "::1", "[::1]", "db one/a"])
async def test_program_gets_an_external_nodes_address_as_it_was_registered(address):
    catalog = Catalog()
    await catalog._register("x1", Address=address, Service={"Service": "db", "Port": 80})
    [native] = (await catalog.get("/v1/cluster/services/db"))["instances"]
    assert await catalog.embedded("db") == {native["address"].strip("[]")}


@pytest.mark.parametrize("warning_check", ["node", "service"])
@pytest.mark.parametrize("only_passing", [False, True])
async def test_service_with_nothing_but_warnings(only_passing, warning_check):
    catalog = Catalog(dns_only_passing=only_passing)
    for number, node in enumerate(("n2", "n3")):
        await catalog.offer(node, f"10.0.0.{number}", status="warning" if warning_check == "service" else "passing")
        await catalog.set_node_check(node, "warning" if warning_check == "node" else "passing")
    status = (await fetch(catalog.node, "GET", "/v1/cluster/status")).json
    assert await catalog.states() == {"dc1": "down" if only_passing else "degraded"}
    assert (status["verdict"] == "critical") == only_passing
    assert ("dns_only_passing" if only_passing else "?passing") in await catalog.summaries()


async def test_required_tag_needs_a_passing_instance_if_dns_does():
    catalog = Catalog(dns_only_passing=True)
    catalog.add("a", "10.0.0.1", name="db", status="warning", tags=("main",), required_tags=("main",))
    catalog.add("b", "10.0.0.2", name="db", node="n3", status="passing")
    assert await catalog.dns("main.db.service.consul") == set()
    assert await catalog.states() == {"dc1": "down"}


async def test_names_that_differ_in_case_choose_one_site():
    catalog = Catalog()
    await catalog.offer("n2", "10.0.0.1", "DB")
    await catalog.offer("n4", "10.0.0.2", "db")
    found = [
        await catalog.dns("db.query.consul"),
        await catalog.native("db", "failover"),
        await catalog.embedded("db", failover=True),
    ]
    assert found == [{"10.0.0.1"}] * 3


LOOKUPS = {
    "dns": lambda catalog: catalog.dns("db.query.consul"),
    "execute": lambda catalog: catalog.execute("db"),
    "native": lambda catalog: catalog.native("db", "failover"),
    "embedded": lambda catalog: catalog.embedded("db", failover=True),
    "dns at home": lambda catalog: catalog.dns("db.service.consul"),
    "health at home": lambda catalog: catalog.health("db", ""),
}


@pytest.mark.parametrize("brings_instance", [False, True])
@pytest.mark.parametrize("interface", LOOKUPS)
async def test_lookup_waits_for_the_facts_of_a_neighbor_that_has_returned(interface, brings_instance, autojump_clock):
    catalog = Catalog()
    await catalog.offer("n4", "10.0.0.2")
    catalog.node.node.driver.perform([FactsMissing(identity(2).id)])

    async def deliver_facts():
        await trio.sleep(0.5)
        if brings_instance:
            await catalog.offer("n2", "10.0.0.1")
        catalog.node.node.peer_feed.handle_synced(identity(2).id)

    began = trio.current_time()
    async with trio.open_nursery() as nursery:
        nursery.start_soon(deliver_facts)
        found = await LOOKUPS[interface](catalog)
        assert trio.current_time() - began < 0.6
    standby = set() if interface.endswith("at home") else {"10.0.0.2"}
    assert found == ({"10.0.0.1"} if brings_instance else standby)


async def test_lookup_does_not_wait_for_a_neighbor_whose_facts_are_overdue(autojump_clock):
    catalog = Catalog()
    await catalog.offer("n4", "10.0.0.2")
    catalog.node.node.driver.perform([FactsMissing(identity(2).id)])
    with trio.fail_after(2):
        assert await catalog.lookup("db.query.consul") == "SERVFAIL"
    catalog.node._tick(2)
    began = trio.current_time()
    assert await catalog.lookup("db.query.consul") == "SERVFAIL"
    assert (await fetch_consul(catalog.node, "GET", "/v1/query/db/execute")).status == 500
    with pytest.raises(CatalogUnavailable):
        await catalog.embedded("db", failover=True)
    assert trio.current_time() == began


PRIMARY, REPLICA = ("primary",), ("replica",)


@pytest.mark.parametrize(
    ("passing", "critical", "state"),
    [
        ([REPLICA], [REPLICA], "degraded"),
        ([()], [()], "degraded"),
        ([("replica", "a")], [("replica", "b")], "degraded"),
        ([("a",)], [("b",)], "degraded"),
        ([PRIMARY], [PRIMARY], "degraded"),
        ([REPLICA], [REPLICA, PRIMARY], "degraded"),
        ([REPLICA, PRIMARY], [REPLICA], "degraded"),
        ([REPLICA], [PRIMARY, PRIMARY, REPLICA], "degraded"),
        ([REPLICA], [PRIMARY], None),
        ([REPLICA, PRIMARY], [PRIMARY, REPLICA], None),
        ([("sync",)], [PRIMARY, ("async",)], None),
    ],
)
async def test_only_another_role_excuses_a_critical_instance(passing, critical, state):
    catalog = Catalog()
    catalog.node.add_remote("n3", Service("db", "db", PRIMARY, required_tags=PRIMARY))
    instances = [*product(passing, ["passing"]), *product(critical, ["critical"])]
    for number, (tags, status) in enumerate(instances):
        catalog.add(f"db{number}", name="db", status=status, tags=tags)
    assert (await catalog.states()).get("dc1") == state
