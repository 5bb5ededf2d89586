"""py-consul, python-consul and python-consul2 against three real processes: agent, catalog, health and status.

Clients that `make clients` has not installed are skipped.
"""

from collections.abc import Iterator
from typing import Any
from urllib.parse import quote

import pytest

from shoal.simulations.processes.agent_process import AgentProcess
from shoal.simulations.processes.cluster import Cluster
from tests.clients.client_process import ClientError, ClientProcess, running_client
from tests.support.consul_cluster import consul_port, get, has_all_checks, put, running_consul_cluster
from tests.support.polling import wait_until

pytestmark = pytest.mark.end_to_end

SEEN_WITHIN_S = 10.0
"""How long a change takes at most to reach another node's catalog, with a client's time."""
CHECKED_WITHIN_S = 15.0
"""How long it takes at most until a check with an interval of one second has run."""


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """Run three nodes whose checks may be scripts."""
    with running_consul_cluster(tmp_path_factory.mktemp("clients"), 3, "--enable-script-checks") as trio:
        yield trio


@pytest.fixture(scope="module", params=["py-consul", "python-consul", "python-consul2"])
def name(request: pytest.FixtureRequest) -> str:
    """Return the name of a client."""
    return str(request.param)


@pytest.fixture(scope="module")
def client(name: str, request: pytest.FixtureRequest) -> Iterator[ClientProcess]:
    """Return a client of the first node; start no cluster where the client is not installed."""
    with running_client(name, 0):
        pass
    cluster = request.getfixturevalue("cluster")
    with running_client(name, consul_port(cluster.seed)) as process:
        yield process


@pytest.fixture(scope="module")
def reader(name: str, client: ClientProcess, cluster: Cluster) -> Iterator[ClientProcess]:
    """Return a client of the third node."""
    with running_client(name, consul_port(cluster.agent("n3"))) as process:
        yield process


@pytest.fixture(autouse=True)
def _empty(client: ClientProcess, cluster: Cluster) -> Iterator[None]:
    """Remove everything that a test registered, whether it passed or not."""
    yield
    for id in get(cluster.seed, "agent/services"):
        put(cluster.seed, f"agent/service/deregister/{quote(id, safe='')}")
    for id in get(cluster.seed, "agent/checks"):
        put(cluster.seed, f"agent/check/deregister/{quote(id, safe='')}")


def wait_for(what: str, ask: Any, is_so: Any, timeout_s: float = SEEN_WITHIN_S) -> Any:
    """Repeat a call until a condition holds for its result; return the result."""
    answers: list[Any] = []

    def asked() -> bool:
        answers.append(ask())
        return bool(is_so(answers[-1]))

    wait_until(what, asked, timeout_s)
    return answers[-1]


def checks_of(entry: dict[str, Any]) -> dict[str, str]:
    """Return the status of each check of an entry of health.service."""
    return {check["CheckID"]: check["Status"] for check in entry["Checks"]}


def test_agent_and_status_reads(client: ClientProcess, cluster: Cluster) -> None:
    """self, members of both pools, leader and peers have Consul's shapes and true values."""
    own = client.call("agent.self")
    assert {"Config", "Coord", "DebugConfig", "Member", "Meta", "Stats"} <= set(own)
    assert (own["Config"]["Datacenter"], own["Config"]["NodeName"]) == ("dc1", "n1")
    assert len(own["Coord"]["Vec"]) == 8
    members = client.call("agent.members")
    assert own["Member"] in members
    assert {(member["Name"], member["Status"]) for member in members} == {("n1", 1), ("n2", 1), ("n3", 1)}
    assert {member["Name"] for member in client.call("agent.members", wan=True)} == {"n1.dc1", "n2.dc1", "n3.dc1"}
    assert client.call("agent.services") == {}
    assert client.call("agent.checks") == {}
    leader, peers = client.call("status.leader"), client.call("status.peers")
    assert leader == own["Stats"]["consul"]["leader_addr"]
    assert sorted(peers) == sorted(agent.gossip for agent in cluster.agents)
    assert leader in peers


def test_service_with_slashes_and_unicode_in_its_id_is_found_on_another_node(
    name: str, client: ClientProcess, reader: ClientProcess
) -> None:
    id = f"web/{name}#127.0.0.1#8000"
    meta = {} if name == "python-consul" else {"meta": {"version": "2"}}
    registered = client.call(
        "agent.service.register", "web", service_id=id, address="10.9.8.7", port=8000, tags=["v1", "blue"],
        check={"$check": ["ttl", "60s"]}, enable_tag_override=True, **meta,
    )  # fmt: skip
    assert registered is True
    held = client.call("agent.services")[id]
    assert (held["Service"], held["Address"], held["Port"]) == ("web", "10.9.8.7", 8000)
    assert (sorted(held["Tags"]), held["EnableTagOverride"]) == (["blue", "v1"], True)
    assert held["Meta"] == meta.get("meta", {})
    assert client.call("agent.checks")[f"service:{id}"]["Status"] == "critical"

    wait_for("node 3 has it", lambda: reader.call("health.service", "web")[1], has_all_checks)
    index, (entry,) = reader.call("health.service", "web")
    assert int(index) > 0
    assert (entry["Node"]["Node"], entry["Service"]["ID"]) == ("n1", id)
    assert checks_of(entry) == {f"service:{id}": "critical", "serfHealth": "passing"}
    assert reader.call("health.service", "web", passing=True)[1] == []
    assert client.call("agent.check.ttl_pass", f"service:{id}", notes="well") is True
    wait_for("it passes", lambda: reader.call("health.service", "web", passing=True)[1], bool)
    assert len(reader.call("health.service", "web", tag="blue")[1]) == 1
    assert reader.call("health.service", "web", tag="red")[1] == []

    index, (row,) = reader.call("catalog.service", "web", tag="v1", near="_agent")
    assert int(index) > 0
    assert (row["Node"], row["ServiceID"], row["ServiceAddress"], row["ServicePort"]) == ("n1", id, "10.9.8.7", 8000)
    index, services = reader.call("catalog.services")
    assert (int(index) > 0, sorted(services["web"]), services["consul"]) == (True, ["blue", "v1"], [])
    index, shown = reader.call("catalog.node", "n1")
    assert (int(index) > 0, shown["Node"]["Node"], shown["Services"][id]["Port"]) == (True, "n1", 8000)
    assert [check["CheckID"] for check in reader.call("health.checks", "web")[1]] == [f"service:{id}"]
    assert client.call("agent.service.deregister", id) is True
    assert client.call("agent.services") == {}
    wait_for("node 3 has it no more", lambda: reader.call("health.service", "web")[1], lambda found: found == [])


def test_checks_of_each_kind(client: ClientProcess, cluster: Cluster, name: str) -> None:
    """TTL, HTTP, TCP and script checks are accepted as each client writes them, and run; notes and states are shown."""
    url = f"{cluster.seed.url}/livez"
    kinds: dict[str, list[Any]] = {
        "http": ["http", url, "1s"],
        "tcp": ["tcp", "127.0.0.1", int(url.split(":")[2].split("/", maxsplit=1)[0]), "1s"],
        "script": ["script", ["/bin/sh", "-c", "echo hello"], 10**9],
        "ttl": ["ttl", "2s"],
    }
    if name == "py-consul":
        kinds["http"] = ["http", url, "1s", "500ms", "10m", {"X-Its-Header": ["yes"]}]
    for id, check in kinds.items():
        assert client.call("agent.check.register", f"the {id}", check={"$check": check}, check_id=id, notes="mine")
    shown = client.call("agent.checks")
    assert {id: (shown[id]["Name"], shown[id]["Notes"]) for id in kinds} == {id: (f"the {id}", "mine") for id in kinds}
    ran = wait_for(
        "all but the TTL check pass", lambda: client.call("agent.checks"),
        lambda found: all(found[id]["Status"] == "passing" for id in ("http", "tcp", "script")), CHECKED_WITHIN_S,
    )  # fmt: skip
    assert ran["http"]["Output"].startswith(f"HTTP GET {url}: 200")
    assert ran["tcp"]["Output"].endswith(": Success")
    assert ran["script"]["Output"] == "hello\n"
    for call, status in (("ttl_warn", "warning"), ("ttl_fail", "critical"), ("ttl_pass", "passing")):
        assert client.call(f"agent.check.{call}", "ttl", notes=f"it is {status}") is True
        check = client.call("agent.checks")["ttl"]
        assert (check["Status"], check["Output"]) == (status, f"it is {status}")
    wait_for("it expires", lambda: client.call("agent.checks")["ttl"]["Status"], lambda found: found == "critical")
    for id in kinds:
        assert client.call("agent.check.deregister", id) is True
    assert client.call("agent.checks") == {}
    for call in ("agent.check.ttl_pass", "agent.check.ttl_warn", "agent.check.ttl_fail"):
        with pytest.raises(ClientError, match="does not have associated TTL"):
            client.call(call, "ttl")
    with pytest.raises(ClientError, match="ConsulException"):
        client.call("agent.check.register", "orphan", check={"$check": ["ttl", "1s"]}, service_id="nobody")


def test_maintenance(client: ClientProcess, reader: ClientProcess) -> None:
    """Maintenance of a service and of the node is switched with Python's True and False; its notes are the reason."""
    client.call("agent.service.register", "shop", service_id="shop-1")
    wait_for("node 3 has it", lambda: reader.call("health.service", "shop")[1], has_all_checks)
    for ask, id in (
        (("agent.service.maintenance", "shop-1"), "_service_maintenance:shop-1"),
        (("agent.maintenance",), "_node_maintenance"),
    ):
        assert client.call(*ask, True, "new shelves & paint") is True
        assert client.call("agent.checks")[id]["Notes"] == "new shelves & paint"
        entries = wait_for(
            f"node 3 has {id}", lambda: reader.call("health.service", "shop")[1],
            lambda found, id=id: id in checks_of(found[0]),
        )  # fmt: skip
        assert checks_of(entries[0])[id] == "critical"
        assert reader.call("health.service", "shop", passing=True)[1] == []
        assert client.call(*ask, False) is True
        assert id not in client.call("agent.checks")
        wait_for("it passes", lambda: reader.call("health.service", "shop", passing=True)[1], bool)
    assert client.call("agent.service.deregister", "shop-1") is True


def test_catalog_and_health_reads(client: ClientProcess, cluster: Cluster) -> None:
    """Data centres, nodes and checks are read with consistency, near and node-meta.

    An unknown name is empty or raises.
    """
    assert client.call("catalog.datacenters") == ["dc1"]
    for more in ({}, {"consistency": "stale"}, {"consistency": "consistent"}, {"near": "n2"}, {"dc": "dc1"}):
        index, nodes = client.call("catalog.nodes", **more)
        assert int(index) > 0
        assert {node["Node"] for node in nodes} == {"n1", "n2", "n3"}
    assert client.call("catalog.nodes", near="n2")[1][0]["Node"] == "n2"
    assert client.call("catalog.nodes", node_meta={"no": "such"})[1] == []
    assert client.call("catalog.services", node_meta={"no": "such"})[1] == {}
    assert client.call("catalog.services")[1] == {"consul": []}
    assert client.call("catalog.node", "nobody")[1] is None
    assert client.call("catalog.service", "nothing")[1] == []
    assert client.call("health.service", "nothing", near="_agent", node_meta={"a": "b"})[1] == []
    index, checks = client.call("health.node", "n2")
    assert (int(index) > 0, [(check["CheckID"], check["Node"]) for check in checks]) == (True, [("serfHealth", "n2")])
    assert client.call("health.node", "nobody")[1] == []
    assert client.call("health.checks", "nothing")[1] == []
    index, checks = client.call("health.state", "any")
    assert int(index) > 0
    assert sorted((check["Node"], check["CheckID"], check["ServiceID"]) for check in checks) == [
        (agent.name, "serfHealth", "") for agent in cluster.agents
    ]
    assert len(client.call("health.state", "passing", near="n3")[1]) == 3
    for state in ("warning", "critical", "unknown"):
        assert client.call("health.state", state)[1] == []
    for call, *args in (("catalog.nodes",), ("catalog.services",), ("catalog.node", "n1"), ("catalog.service", "web")):
        with pytest.raises(ClientError, match="No path to datacenter"):
            client.call(call, *args, dc="dc2")


def test_external_node_is_registered_by_clients(client: ClientProcess, reader: ClientProcess, name: str) -> None:
    """Each client registers and deregisters an external node; none can change a member through the catalog."""
    node = f"db-{name}"
    assert client.call("catalog.register", node, "10.0.0.9", {"service": "pg", "port": 5432}) is True
    wait_for("it is there", lambda: reader.call("catalog.node", node), lambda found: found[1])
    assert client.call("catalog.deregister", node) is True
    wait_for("it is gone", lambda: reader.call("catalog.node", node), lambda found: not found[1])
    for call, args in (("register", ("n2", "10.0.0.2", {"service": "web"})), ("deregister", ("n2", "web"))):
        with pytest.raises(ClientError, match="each member signs its own catalog entries") as refused:
            client.call(f"catalog.{call}", *args)
        assert f"PUT /v1/agent/service/{call}" in refused.value.text
    assert client.call("catalog.node", "n2")[1]["Node"]["Address"] == "127.0.0.1"


def test_watch_loop_sees_every_change(client: ClientProcess, reader: ClientProcess, name: str) -> None:
    indexes = [int(reader.call("health.service", "clock")[0])]

    def change(call: str, *args: Any, shows: str | None, **options: Any) -> None:
        """Make a change and watch until it shows. A service and its check may reach the reader one at a time."""
        expected = [] if shows is None else [{"service:clock": shows, "serfHealth": "passing"}]
        reader.begin("health.service", "clock", index=indexes[-1], wait="10s")
        client.call(call, *args, **options)
        while True:
            index, entries = reader.finish()
            assert int(index) > indexes[-1], f"{call} did not wake the query: {entries}"
            indexes.append(int(index))
            if [checks_of(entry) for entry in entries] == expected:
                return
            reader.begin("health.service", "clock", index=index, wait="10s")

    change("agent.service.register", "clock", check={"$check": ["ttl", "60s"]}, shows="critical")
    for verb, status in (("pass", "passing"), ("warn", "warning"), ("fail", "critical"), ("pass", "passing")):
        change(f"agent.check.ttl_{verb}", "service:clock", notes=f"{name} {len(indexes)}", shows=status)
    change("agent.service.deregister", "clock", shows=None)
    assert indexes[0] > 0
    unchanged, _ = reader.call("health.service", "clock", index=indexes[-1], wait="50ms")
    assert int(unchanged) == indexes[-1]


def test_join_and_force_leave(client: ClientProcess, cluster: Cluster, name: str, closed_address: str) -> None:
    """A join by any HTTP method adds a node, or raises with the reason; force_leave changes a failed member to left."""
    newcomer: AgentProcess = cluster.other(f"{name}-joins")
    newcomer.start()
    try:
        assert client.call("agent.join", newcomer.gossip) is True
        wait_until("n1 sees it", lambda: cluster.seed.sees(newcomer.name, "alive"))
        with pytest.raises(ClientError, match="Failed to join"):
            client.call("agent.join", closed_address)
        assert client.call("agent.force_leave", "nobody") is True
    finally:
        newcomer.kill()
    wait_until("it failed", lambda: cluster.seed.sees(newcomer.name, "failed"))
    assert client.call("agent.force_leave", newcomer.name) is True
    wait_until("it left", lambda: cluster.seed.sees(newcomer.name, "left"))
    statuses = {member["Name"]: member["Status"] for member in client.call("agent.members")}
    assert statuses[newcomer.name] == 3
    assert client.call("catalog.node", newcomer.name)[1] is None
    cluster.seed.ask("PUT", "/v1/agent/force-leave", {"node": newcomer.name, "prune": "true"})
    wait_until("it is forgotten", lambda: cluster.seed.sees(newcomer.name, ""))


def test_py_consul_calls_of_later_versions(name: str, client: ClientProcess, cluster: Cluster) -> None:
    """py-consul's further calls work: filters, several checks, the mesh, metrics, reload, monitor, tokens."""
    if name != "py-consul":
        pytest.skip("these calls are py-consul's")
    more = [{"$check": ["ttl", "30s"]}, {"$check": ["ttl", "40s"]}]
    client.call("agent.service.register", "many", check={"$check": ["ttl", "20s"]}, extra_checks=more, tags=["keep"])
    assert sorted(client.call("agent.checks")) == [f"service:many:{number}" for number in (1, 2, 3)]
    client.call("agent.service.register", "many", check={"$check": ["ttl", "20s"]}, replace_existing_checks=True)
    assert sorted(client.call("agent.checks")) in (["service:many:1"], ["service:many"])
    assert set(client.call("agent.services", filter_expr='Service == "many"')) == {"many"}
    assert client.call("agent.services", filter_expr='"red" in Tags') == {}
    assert client.call("agent.checks", filter_expr="Status == `passing`") == {}
    assert client.call("catalog.nodes", filter_expr='Node == "n2"')[1][0]["Node"] == "n2"
    with pytest.raises(ClientError, match="ConsulException"):
        client.call("catalog.nodes", filter_expr="not a filter((")
    held = client.call("agent.service_definition", "many")
    assert (held["ID"], held["Service"], held["Tags"]) == ("many", "many", [])
    assert held["ContentHash"]
    assert client.call("agent.service.deregister", "many") is True
    assert client.call("agent.service_definition", "many") is None  # how this client shows a 404
    for call in ("catalog.connect", "health.connect", "health.ingress"):
        index, entries = client.call(call, "many")
        assert (int(index) > 0, entries) == (True, [])
    assert client.call("catalog.gateway_services", "many") == []
    assert {"Timestamp", "Gauges", "Counters"} <= set(client.call("agent.metrics"))
    assert "shoal_members" in client.call("agent.metrics", format_prometheus=True)
    with pytest.raises(ClientError, match="BadRequest"):
        client.call("agent.monitor", loglevel="not-a-level")
    with pytest.raises(ClientError, match="ACL support disabled"):
        client.call("agent.token.set_default", "secret")
    assert client.call("agent.reload") is True
    assert get(cluster.seed, "status/leader") == client.call("status.leader")
