"""The catalog and status routes: which nodes and services they list, and in which order."""

from unittest.mock import ANY

import pytest
from trio.testing import MockClock

from shoal.api.http.cache import RECENT_S
from shoal.protocol.status import Status
from tests.api.http_client import fetch_app, fetch_consul, make_consul_app
from tests.api.memory_node import (
    MemoryNode,
    place,
    remote_service,
)
from tests.api.observe import count_calls

LISTINGS = (
    "/v1/catalog/nodes",
    "/v1/catalog/services",
    "/v1/catalog/service/db",
    "/v1/catalog/node/n2",
    "/v1/catalog/node-services/n2",
    "/v1/health/node/n2",
    "/v1/health/checks/db",
    "/v1/health/service/db",
    "/v1/health/state/any",
)


def _with_services() -> MemoryNode:
    """Return n1 to n4: `db` on n2 (twice) and n3, `web` on n4, which is in dc2."""
    view = MemoryNode(4)
    view.change_member(4, datacenter="dc2")
    view.add_remote("n2", remote_service("db1", "db", ("Master", "v1")))
    view.add_remote("n2", remote_service("db2", "db", ("v1",)))
    view.add_remote("n3", remote_service("db1", "db", ()))
    view.add_remote("n4", remote_service("web"))
    return view


async def test_local_datacenter_is_listed_first() -> None:
    answer = await fetch_consul(_with_services(), "GET", "/v1/catalog/datacenters")
    assert answer.json == ["dc1", "dc2"]


async def test_nodes_include_failed_but_not_left_members() -> None:
    view = _with_services()
    view.set_status(2, Status.FAILED)
    view.set_status(3, Status.LEFT)
    nodes = (await fetch_consul(view, "GET", "/v1/catalog/nodes")).json
    assert [node["Node"] for node in nodes] == ["n1", "n2"]
    assert nodes[1] == {
        "ID": nodes[1]["ID"],
        "Node": "n2",
        "Address": "127.0.0.1",
        "Datacenter": "dc1",
        "TaggedAddresses": dict.fromkeys(("lan", "lan_ipv4", "wan", "wan_ipv4"), "127.0.0.1"),
        "Meta": {"consul-network-segment": "", "rack": "r2"},
        "CreateIndex": ANY,
        "ModifyIndex": ANY,
    }


async def test_services() -> None:
    """Services are listed with their distinct tags; every node offers `consul`."""
    assert (await fetch_consul(MemoryNode(), "GET", "/v1/catalog/services")).json == {"consul": []}
    answer = await fetch_consul(_with_services(), "GET", "/v1/catalog/services")
    assert answer.json == {"consul": [], "db": ["Master", "v1"]}


async def test_services_are_listed_per_datacenter() -> None:
    view = _with_services()
    assert (await fetch_consul(view, "GET", "/v1/catalog/services?dc=dc2")).json == {"consul": [], "web": []}
    assert (await fetch_consul(view, "GET", "/v1/catalog/service/web")).json == []
    assert len((await fetch_consul(view, "GET", "/v1/catalog/service/web?dc=dc2")).json) == 1
    assert (await fetch_consul(view, "GET", "/v1/catalog/node/n4")).json is None
    assert (await fetch_consul(view, "GET", "/v1/catalog/node/n4?dc=dc2")).json["Node"]["Node"] == "n4"


@pytest.mark.parametrize("path", [*LISTINGS, "/v1/status/leader", "/v1/status/peers"])
async def test_unknown_datacenter_returns_500(path: str) -> None:
    answer = await fetch_consul(_with_services(), "GET", f"{path}?dc=dc9")
    assert (answer.status, answer.text) == (500, "No path to datacenter")


async def test_service_lists_each_instance_with_its_node() -> None:
    view = _with_services()
    instances = (await fetch_consul(view, "GET", "/v1/catalog/service/db")).json
    assert [(one["Node"], one["ServiceID"]) for one in instances] == [("n2", "db1"), ("n2", "db2"), ("n3", "db1")]
    assert instances[0] == {
        "ID": instances[0]["ID"],
        "Node": "n2",
        "Address": "127.0.0.1",
        "Datacenter": "dc1",
        "TaggedAddresses": dict.fromkeys(("lan", "lan_ipv4", "wan", "wan_ipv4"), "127.0.0.1"),
        "NodeMeta": {"consul-network-segment": "", "rack": "r2"},
        "ServiceKind": "",
        "ServiceID": "db1",
        "ServiceName": "db",
        "ServiceTags": ["Master", "v1"],
        "ServiceAddress": "",
        "ServiceWeights": {"Passing": 1, "Warning": 1},
        "ServiceMeta": {},
        "ServicePort": 9_000,
        "ServiceEnableTagOverride": False,
        "CreateIndex": ANY,
        "ModifyIndex": ANY,
    }


@pytest.mark.parametrize(
    ("query", "count"),
    [("tag=v1", 2), ("tag=v1&tag=master", 1), ("tag=MASTER", 1), ("tag=v2", 0), ("tag=v1&tag=v2", 0), ("tag=", 0)],
)
async def test_tag_filter_requires_all_tags_and_ignores_case(query: str, count: int) -> None:
    view = _with_services()
    assert len((await fetch_consul(view, "GET", f"/v1/catalog/service/db?{query}")).json) == count
    assert len((await fetch_consul(view, "GET", f"/v1/health/service/db?{query}")).json) == count


async def test_every_node_offers_the_consul_service_on_its_gossip_port() -> None:
    instances = (await fetch_consul(MemoryNode(), "GET", "/v1/catalog/service/consul")).json
    assert [(one["Node"], one["ServicePort"]) for one in instances] == [("n1", 4647), ("n2", 4648), ("n3", 4649)]
    entries = (await fetch_consul(MemoryNode(), "GET", "/v1/health/service/consul?passing")).json
    assert [entry["Checks"][0]["CheckID"] for entry in entries] == ["serfHealth"] * 3


async def test_service_name_may_need_escaping() -> None:
    view = MemoryNode()
    view.add_remote("n2", remote_service("1", "a#b/c d"))
    for path in ("catalog/service", "health/service"):
        assert len((await fetch_consul(view, "GET", f"/v1/{path}/a%23b%2Fc%20d")).json) == 1


async def test_node() -> None:
    """A node is shown with its services by ID; an unknown one is null."""
    view = _with_services()
    answer = (await fetch_consul(view, "GET", "/v1/catalog/node/n2")).json
    assert answer["Node"]["Node"] == "n2"
    assert set(answer["Services"]) == {"consul", "db1", "db2"}
    assert answer["Services"]["db1"] == {
        "ID": "db1",
        "Service": "db",
        "Tags": ["Master", "v1"],
        "Meta": {},
        "Port": 9_000,
        "Address": "",
        "Weights": {"Passing": 1, "Warning": 1},
        "EnableTagOverride": False,
        "CreateIndex": ANY,
        "ModifyIndex": ANY,
    }
    unknown = await fetch_consul(view, "GET", "/v1/catalog/node/n9")
    assert (unknown.status, unknown.body) == (200, b"null")
    assert int(unknown.headers["x-consul-index"]) > 0


async def test_node_services() -> None:
    """A node is shown with a list of its services, filtered; for an unknown one both are null."""
    view = _with_services()
    answer = (await fetch_consul(view, "GET", "/v1/catalog/node-services/N2")).json
    by_id = (await fetch_consul(view, "GET", "/v1/catalog/node/n2")).json
    assert answer == {"Node": by_id["Node"], "Services": list(by_id["Services"].values())}
    filtered = (await fetch_consul(view, "GET", "/v1/catalog/node-services/n2?filter=ID==db2")).json
    assert [service["ID"] for service in filtered["Services"]] == ["db2"]
    assert (await fetch_consul(view, "GET", "/v1/catalog/node-services/n2?filter=ID==x")).json["Services"] == []
    for path in ("n9", "n2?dc=dc2"):
        unknown = await fetch_consul(view, "GET", f"/v1/catalog/node-services/{path}")
        assert (unknown.status, unknown.json) == (200, {"Node": None, "Services": None})
        assert int(unknown.headers["x-consul-index"]) > 0


async def test_service_lookup_ignores_and_preserves_case() -> None:
    view = MemoryNode()
    view.add_remote("n2", remote_service("a", "Web", ("A",)))
    view.add_remote("n2", remote_service("b", "web", ("b",)))
    view.add_remote("n3", remote_service("c", "WEB"))
    app = make_consul_app(view)
    assert (await fetch_app(app, "GET", "/v1/catalog/services")).json == {
        "WEB": [],
        "Web": ["A"],
        "consul": [],
        "web": ["b"],
    }
    for name in ("web", "Web", "WEB", "wEb"):
        services = (await fetch_app(app, "GET", f"/v1/catalog/service/{name}")).json
        assert [one["ServiceName"] for one in services] == ["Web", "web", "WEB"]
        entries = (await fetch_app(app, "GET", f"/v1/health/service/{name}")).json
        assert [one["Service"]["ID"] for one in entries] == ["a", "b", "c"]
    assert len((await fetch_app(app, "GET", "/v1/catalog/service/CONSUL")).json) == 3
    assert len((await fetch_app(app, "GET", "/v1/catalog/service/web?tag=a")).json) == 1


async def test_check_lookup_ignores_the_case_of_services_but_not_states() -> None:
    view = MemoryNode()
    await fetch_consul(view, "PUT", "/v1/agent/service/register", {"Name": "Web", "ID": "A", "Check": {"TTL": "9s"}})
    for name in ("web", "WEB"):
        checks = (await fetch_consul(view, "GET", f"/v1/health/checks/{name}")).json
        assert [(one["CheckID"], one["ServiceName"]) for one in checks] == [("service:A", "Web")]
    assert (await fetch_consul(view, "GET", "/v1/health/state/CRITICAL")).json == []
    assert (await fetch_consul(view, "GET", "/v1/agent/service/a")).status == 404


@pytest.mark.parametrize(
    "path", ["catalog/node/N2", "catalog/node-services/N2", "health/node/N2", "coordinate/node/N2"]
)
async def test_node_lookup_ignores_and_preserves_case(path: str) -> None:
    view = MemoryNode()
    view.set_coordinate(2, place(0.5))
    answer = (await fetch_consul(view, "GET", f"/v1/{path}")).json
    shown = answer["Node"] if isinstance(answer, dict) else answer[0]
    assert shown["Node"] == "n2"
    nodes = (await fetch_consul(view, "GET", "/v1/catalog/nodes?near=N2")).json
    assert nodes[0]["Node"] == "n2"


@pytest.mark.parametrize(
    ("path", "sentence"),
    [
        ("/v1/catalog/service/", "Missing service name"),
        ("/v1/catalog/node/", "Missing node name"),
        ("/v1/catalog/node-services/", "Missing node name"),
        ("/v1/health/node/", "Missing node name"),
        ("/v1/health/checks/", "Missing service name"),
        ("/v1/health/service/", "Missing service name"),
        ("/v1/health/state/", "Missing check state"),
        ("/v1/catalog/node/%ff", "the path is not percent-encoded UTF-8"),
    ],
)
async def test_missing_name_returns_400(path: str, sentence: str) -> None:
    answer = await fetch_consul(MemoryNode(), "GET", path)
    assert (answer.status, answer.text) == (400, sentence)


@pytest.fixture(scope="module")
def shared_app():
    """An app for requests that are rejected, and so change nothing."""
    return make_consul_app(MemoryNode())


@pytest.mark.slow
@pytest.mark.parametrize("path", LISTINGS)
@pytest.mark.parametrize(
    ("query", "sentence"),
    [
        ("index=-1", "Invalid index"),
        ("index=x", "Invalid index"),
        ("index=1.5", "Invalid index"),
        ("index=18446744073709551616", "Invalid index"),
        ("wait=15", "Invalid wait time"),
        ("wait=x", "Invalid wait time"),
        ("stale&consistent", "Cannot specify ?stale with ?consistent, conflicting semantics."),
        ("stale=1&consistent=1", "Cannot specify ?stale with ?consistent, conflicting semantics."),
    ],
)
async def test_all_listings_reject_malformed_options_alike(shared_app, path: str, query: str, sentence: str) -> None:
    answer = await fetch_app(shared_app, "GET", f"{path}?{query}")
    assert (answer.status, answer.text) == (400, sentence)


@pytest.mark.slow
@pytest.mark.parametrize("path", LISTINGS)
@pytest.mark.parametrize("query", ["", "stale=", "consistent=1", "index=0", "index=&wait=", "pretty", "dc=dc1", "dc="])
async def test_all_listings_have_the_required_headers(path: str, query: str) -> None:
    answer = await fetch_consul(MemoryNode(), "GET", f"{path}?{query}")
    assert answer.status == 200
    assert answer.headers["content-type"] == "application/json"
    assert int(answer.headers["x-consul-index"]) > 1
    assert answer.headers["x-consul-knownleader"] == "true"
    assert answer.headers["x-consul-lastcontact"] == "0"
    assert answer.headers["x-consul-effective-consistency"] == "stale"


@pytest.mark.parametrize(
    ("path", "is_cached"),
    [
        ("/v1/catalog/service/db", True),
        ("/v1/catalog/services", True),
        ("/v1/catalog/connect/db", True),
        ("/v1/health/service/db", True),
        ("/v1/health/connect/db", True),
        ("/v1/catalog/nodes", False),
        ("/v1/catalog/node-services/n1", False),
        ("/v1/health/node/n1", False),
    ],
)
async def test_cache_headers_appear_only_on_routes_that_consul_caches(path: str, is_cached: bool) -> None:
    answer = await fetch_consul(MemoryNode(), "GET", f"{path}?cached")
    wanted = ("HIT", "0") if is_cached else (None, None)
    assert (answer.headers.get("x-cache"), answer.headers.get("age")) == wanted
    plain = await fetch_consul(MemoryNode(), "GET", path)
    assert not {"x-cache", "age"} & set(plain.headers)


async def test_header_reports_no_leader_without_an_alive_member() -> None:
    view = MemoryNode(1)
    view.set_status(1, Status.LEFT)
    assert (await fetch_consul(view, "GET", "/v1/catalog/nodes")).headers["x-consul-knownleader"] == "false"


async def test_node_meta() -> None:
    """Only nodes with all the wanted metadata are listed; a pair without a colon has an empty value."""
    view = _with_services()
    view.change_member(2, tags={"rack": "r1", "ssd": "", "url": "a:b"})
    assert len((await fetch_consul(view, "GET", "/v1/catalog/nodes?node-meta=rack:r1")).json) == 2
    both = "node-meta=rack:r1&node-meta=ssd&node-meta=url:a%3Ab"
    assert [node["Node"] for node in (await fetch_consul(view, "GET", f"/v1/catalog/nodes?{both}")).json] == ["n2"]
    assert len((await fetch_consul(view, "GET", f"/v1/catalog/service/db?{both}")).json) == 2
    assert (await fetch_consul(view, "GET", "/v1/catalog/services?node-meta=rack:r3")).json == {"consul": [], "db": []}
    assert (await fetch_consul(view, "GET", "/v1/catalog/services?node-meta=rack:none")).json == {}
    shown = (await fetch_consul(view, "GET", "/v1/catalog/nodes?node-meta=consul-network-segment")).json
    assert [node["Meta"]["consul-network-segment"] for node in shown] == [""] * 3


async def _on_a_line() -> MemoryNode:
    """Return n1, n3 and n2 on a line in this order, and the external node n4, which has no coordinate."""
    view = MemoryNode()
    view.set_coordinate(2, place(0.9))
    view.set_coordinate(3, place(0.5))
    body = {"Node": "n4", "Address": "10.0.0.4", "Check": {"Name": "c"}}
    assert (await fetch_consul(view, "PUT", "/v1/catalog/register", body)).status == 200
    return view


@pytest.mark.parametrize(("near", "order"), [("n1", "n1 n3 n2 n4"), ("_agent", "n1 n3 n2 n4"), ("n2", "n2 n3 n1 n4")])
async def test_near(near: str, order: str) -> None:
    """With `near` the nearest nodes come first, those without a coordinate last."""
    view = await _on_a_line()
    nodes = (await fetch_consul(view, "GET", f"/v1/catalog/nodes?near={near}")).json
    assert " ".join(node["Node"] for node in nodes) == order
    entries = (await fetch_consul(view, "GET", f"/v1/health/service/consul?near={near}")).json
    assert " ".join(entry["Node"]["Node"] for entry in entries) == order.removesuffix(" n4")
    checks = (await fetch_consul(view, "GET", f"/v1/health/state/any?near={near}")).json
    assert " ".join(check["Node"] for check in checks) == order


async def test_node_is_nearest_to_itself() -> None:
    """A node is the nearest to itself, though its height counts twice and an adjustment may be negative."""
    view = MemoryNode(3)
    view.set_coordinate(2, place(0.0, 0.001))
    view.set_coordinate(3, place(0.0, 0.001, -0.0005))
    nodes = (await fetch_consul(view, "GET", "/v1/catalog/nodes?near=n2")).json
    assert nodes[0]["Node"] == "n2"


@pytest.mark.parametrize("near", ["nobody", "n4", ""])
async def test_near_a_node_without_a_coordinate_sorts_by_name(near: str) -> None:
    view = await _on_a_line()
    nodes = (await fetch_consul(view, "GET", f"/v1/catalog/nodes?near={near}")).json
    assert [node["Node"] for node in nodes] == ["n1", "n2", "n3", "n4"]


async def test_near_is_cached_only_briefly(mock_clock: MockClock, monkeypatch: pytest.MonkeyPatch) -> None:
    """Coordinates change without raising the index."""
    view = await _on_a_line()
    app = make_consul_app(view)
    assert [node["Node"] for node in (await fetch_app(app, "GET", "/v1/catalog/nodes?near=n1")).json][1] == "n3"
    monkeypatch.setattr(type(view.node.engine), "coordinate", place(2.0))
    mock_clock.jump(RECENT_S)
    assert [node["Node"] for node in (await fetch_app(app, "GET", "/v1/catalog/nodes?near=n1")).json][1] == "n2"


async def test_responses_are_cached_until_the_index_changes() -> None:
    view = _with_services()
    app = make_consul_app(view)
    first = await fetch_app(app, "GET", "/v1/catalog/service/db")
    builds = count_calls(view.catalog, "instances")
    assert (await fetch_app(app, "GET", "/v1/catalog/service/db")).body == first.body
    assert builds == []
    for other in ("?tag=v1", "?pretty", "?dc=dc2", "?filter=ServicePort==1", "?node-meta=rack:r2"):
        assert (await fetch_app(app, "GET", f"/v1/catalog/service/db{other}")).body != first.body
    view.add_remote("n3", remote_service("db1", "db", port=1))
    assert [one["ServicePort"] for one in (await fetch_app(app, "GET", "/v1/catalog/service/db")).json] == [
        9_000,
        9_000,
        1,
    ]


async def test_every_listing_applies_its_filter() -> None:
    view = _with_services()
    cases = {
        "catalog/nodes?filter=Meta.rack==r2": ["n2"],
        "catalog/service/db?filter=Master%20in%20ServiceTags": ["n2"],
        "catalog/services?filter=ServiceName==db": ["db"],
        "health/service/db?filter=Service.ID==db2": ["n2"],
        "health/state/any?filter=Node==n3": ["n3"],
        "health/node/n2?filter=CheckID==x": [],
    }
    for target, wanted in cases.items():
        answer = (await fetch_consul(view, "GET", f"/v1/{target}")).json
        if isinstance(answer, dict):
            assert list(answer) == wanted
            continue
        names = [one["Node"]["Node"] if isinstance(one["Node"], dict) else one["Node"] for one in answer]
        assert names == wanted, target
    assert (await fetch_consul(view, "GET", "/v1/catalog/nodes?filter=(")).status == 500


async def test_status() -> None:
    """The leader is the alive member with the smallest ID, the peers are the alive members; neither has an index."""
    view = MemoryNode()
    answer = await fetch_consul(view, "GET", "/v1/status/leader")
    assert answer.json == "127.0.0.1:4647"
    assert "x-consul-index" not in answer.headers
    view.add_member(0)
    assert (await fetch_consul(view, "GET", "/v1/status/leader")).json == "127.0.0.1:4646"
    view.set_status(0, Status.FAILED)
    view.set_status(2, Status.FAILED)
    assert (await fetch_consul(view, "GET", "/v1/status/leader")).json == "127.0.0.1:4647"
    assert (await fetch_consul(view, "GET", "/v1/status/peers")).json == ["127.0.0.1:4647", "127.0.0.1:4649"]
