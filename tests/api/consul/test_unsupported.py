"""A parameter, header or field that changes the meaning of a request is honored or rejected, never ignored."""

import logging
from copy import deepcopy

import pytest

from shoal.api.consul.request import LOGGED_KEYS_MAX
from shoal.node.process.repeat_limit import RepeatLimit
from shoal.protocol.catalog.external import ExternalNode
from tests.api.http_client import RawClient, fetch_app, fetch_consul, make_consul_app, serving
from tests.api.memory_node import (
    MemoryNode,
)
from tests.api.observe import snapshot

NAMESPACED = [
    *(("GET", path) for path in ("agent/services", "agent/service/web", "agent/checks", "agent/health/service/id/web")),
    *(("GET", f"catalog/{path}") for path in ("services", "service/web", "node/n1", "node-services/n1", "connect/web")),
    *(("GET", path) for path in ("health/service/web", "health/checks/web", "health/node/n1", "health/state/any")),
    *(("GET", path) for path in ("kv/a", "session/list", "config/service-defaults", "connect/intentions")),
    *(("PUT", path) for path in ("agent/service/register", "agent/check/register", "agent/service/deregister/web")),
    *(("PUT", path) for path in ("agent/check/pass/a", "agent/check/update/a", "agent/service/maintenance/web")),
    *(("PUT", path) for path in ("catalog/register", "catalog/deregister")),
]
PARTITIONED = [
    *(("GET", path) for path in ("agent/members", "catalog/nodes", "coordinate/nodes", "coordinate/node/n1")),
    *(("PUT", path) for path in ("agent/force-leave/n2", "agent/join/a", "agent/maintenance", "coordinate/update")),
]
GLOBAL = ("agent/self", "catalog/datacenters", "status/leader", "agent/metrics")
NAMESPACES = ("ns=default", "ns=*", "stale&ns=a%20b&index=1", "%6Es=team", "ns=&ns=team", "namespace=team", "ns=%FF")
OTHER_TENANTS = ("partition=team", "ap=team", "sameness-group=team", "sg=default", "peer=team")
BODY = b'{"Name": "web", "Node": "n9", "Address": "a", "TTL": "1s"}'


@pytest.mark.slow
@pytest.mark.parametrize(("method", "path"), [*NAMESPACED, *PARTITIONED])
async def test_other_tenant_is_rejected(method, path):
    view = MemoryNode()
    before = snapshot(view)
    app = make_consul_app(view)
    queries, headers = [*OTHER_TENANTS], ["X-Consul-Partition"]
    if (method, path) in NAMESPACED:
        queries += NAMESPACES
        headers.append("X-Consul-Namespace")
    if path == "health/service/web":
        queries.remove("peer=team")
    for query in queries:
        assert (await fetch_app(app, method, f"/v1/{path}?enable=1&{query}", None, BODY)).status == 400, query
    for header in headers:
        answer = await fetch_app(app, method, f"/v1/{path}?enable=1", {header: "team"}, BODY)
        assert (answer.status, header in answer.text) == (400, True)
    assert snapshot(view) == before


async def test_default_tenant_is_accepted():
    app = make_consul_app(MemoryNode())
    plain = await fetch_app(app, "GET", "/v1/catalog/services")
    for query in ("ns=", "ns", "partition=Default", "partition=&peer=&sameness-group=", "tag=ns=x"):
        assert (await fetch_app(app, "GET", f"/v1/catalog/services?{query}")).body == plain.body, query
    for value in ("", "default"):
        headers = {"X-Consul-Namespace": value, "X-Consul-Partition": value}
        assert (await fetch_app(app, "GET", "/v1/catalog/services", headers)).body == plain.body


async def test_tenant_is_accepted_where_it_changes_nothing():
    app = make_consul_app(MemoryNode())
    for path in (*GLOBAL, *(path for method, path in PARTITIONED if method == "GET" and not path.endswith("n1"))):
        assert (await fetch_app(app, "GET", f"/v1/{path}?ns=team", {"X-Consul-Namespace": "team"})).status == 200, path
    for path in GLOBAL:
        assert (await fetch_app(app, "GET", f"/v1/{path}?partition=team")).status == 200, path
    assert (await fetch_app(app, "GET", "/v1/health/nothing?ns=team")).status == 404
    assert (await fetch_app(app, "GET", "/v1/health/service/consul?peer=team")).json == []


async def test_cached_and_replayed_responses_do_not_bypass_a_header():
    async with serving(make_consul_app(MemoryNode())) as address:
        client = await RawClient.connect(address)
        async with client.stream:
            for extra, status in (("", 200), ("X-Consul-Namespace: team\r\n", 400)) * 2:
                for _ in range(3):
                    assert (await client.fetch("GET", "/v1/health/service/consul", extra)).status == status


SERVICE = {"Name": "web", "Check": {"TTL": "1s"}, "Checks": [{"TTL": "1s"}]}
EXTERNAL = {
    "Node": "n9",
    "Address": "a",
    "Service": {"Service": "web"},
    "Check": {"Name": "a"},
    "Checks": [{"Name": "b"}],
}
SERVICES = [("agent/service/register", SERVICE, ()), ("catalog/register", EXTERNAL, ("Service",))]
PLACE = {"Node": "n9", "Coord": {"Vec": [0] * 8}}
OBJECTS = [
    *SERVICES,
    *(("agent/service/register", SERVICE, keys) for keys in (("Check",), ("Checks", 0))),
    *(("catalog/register", EXTERNAL, keys) for keys in ((), ("Check",), ("Checks", 0))),
    ("agent/check/register", {"Name": "mem", "TTL": "10s"}, ()),
    ("catalog/deregister", {"Node": "n9"}, ()),
    ("coordinate/update", PLACE, ()),
]
"""Each route with a valid body, and the keys that lead to one object in it."""


async def assert_fields(path, body, keys, rejected, accepted):
    """Add each set of fields to one object of a body, and check that only the accepted ones change anything."""
    for fields in (*rejected, *accepted):
        view = MemoryNode(1)
        await view.external.register(ExternalNode("n9", "b", "", "dc1"), None, [], replace_node=True)
        before = snapshot(view)
        part = whole = deepcopy(body)
        for key in keys:
            part = part[key]
        part.update(fields)
        answer = await fetch_consul(view, "PUT", f"/v1/{path}", whole)
        assert (answer.status, snapshot(view) != before) == ((400, False) if fields in rejected else (200, True)), (
            fields
        )


@pytest.mark.slow
@pytest.mark.parametrize(("path", "body", "keys"), OBJECTS)
async def test_other_tenant_in_a_body_is_rejected(path, body, keys):
    names = ("Namespace", "partition", "peer_name", "SamenessGroup")
    rejected = [*({name: "team"} for name in names), {"PeerName": "default"}, {"Namespace": 1}]
    accepted = [dict.fromkeys(names, ""), dict.fromkeys(names), {"Namespace": "default", "Partition": "default"}]
    await assert_fields(path, body, keys, rejected, accepted)


@pytest.mark.slow
@pytest.mark.parametrize(("path", "body", "keys"), SERVICES)
async def test_service_that_cannot_be_represented_is_rejected(path, body, keys):
    rejected = [
        {"Kind": "connect-proxy", "Proxy": {"DestinationServiceName": "db"}},
        {"Kind": "mesh-gateway"},
        {"Ports": [{"Name": "http", "Default": True}]},
        {"Ports": [{"Port": 65_536}]},
    ]
    accepted = [
        {"Kind": "", "Proxy": None, "Connect": None, "SocketPath": "", "Ports": None, "Locality": None},
        {"Kind": "typical", "Ports": [], "Connect": {"Native": False, "SidecarService": None}},
        {"Proxy": {"Mode": "", "MeshGateway": {}, "Expose": {}, "Upstreams": []}, "Connect": {}},
    ]
    await assert_fields(path, body, keys, rejected, accepted)


@pytest.mark.parametrize(("path", "body", "keys"), SERVICES)
@pytest.mark.parametrize(
    "fields",
    [
        {"Kind": "database"},
        {"Proxy": {"DestinationServiceName": "db"}},
        {"ProxyDestination": "db"},
        {"Connect": {"Native": True}},
        {"connect": {"sidecar_service": {}}},
        {"SocketPath": ["/run/web.sock"]},
        {"Ports": [{"Name": "http", "Port": 80, "Default": True}]},
    ],
    ids=str,
)
async def test_service_is_registered_without_its_mesh_fields(path, body, keys, fields, caplog):
    await assert_fields(path, body, keys, [], [fields])
    [line] = caplog.messages
    assert next(iter(fields)) in line


@pytest.mark.parametrize(
    ("fields", "port"),
    [
        ({"Ports": [{"Port": 81}, {"Port": 82, "Default": True}]}, 82),
        ({"Port": 0, "Ports": [{"Name": "none"}, {"Port": 81}, {"Port": 82}]}, 81),
        ({"Port": 80, "Ports": [{"Port": 82, "Default": True}]}, 80),
    ],
)
async def test_ports_supply_the_default_port(fields, port):
    view = MemoryNode(1)
    await fetch_consul(view, "PUT", "/v1/agent/service/register", {"Name": "multi", **fields})
    await fetch_consul(view, "PUT", "/v1/catalog/register", EXTERNAL | {"Service": {"Service": "multi", **fields}})
    listed = await fetch_consul(view, "GET", "/v1/catalog/service/multi")
    assert [one["ServicePort"] for one in listed.json] == [port, port]


async def test_coordinate_in_a_segment_is_rejected():
    await assert_fields("coordinate/update", PLACE, (), [{"Segment": "alpha"}], [{"Segment": ""}])


async def test_datacenter_is_the_long_form_of_dc():
    app = make_consul_app(MemoryNode())
    assert (await fetch_app(app, "GET", "/v1/catalog/nodes?datacenter=dc1")).status == 200
    assert (await fetch_app(app, "GET", "/v1/catalog/nodes?datacenter=nowhere")).status == 500


@pytest.mark.parametrize(
    ("accept", "content_type"),
    [("application/openmetrics-text; version=0.0.1,*/*;q=0.1", "text/plain"), ("text/plain, */*", "application/json")],
)
async def test_accept_header_selects_the_metrics_format(accept, content_type):
    answer = await fetch_consul(MemoryNode(), "GET", "/v1/agent/metrics", headers={"Accept": accept})
    assert answer.headers["content-type"].startswith(content_type)


@pytest.mark.parametrize(("path", "body", "keys"), OBJECTS)
async def test_comment_is_accepted_and_logged(path, body, keys, caplog):
    await assert_fields(path, body, keys, [], [{}, {"Empty": ""}, {"#Colour": "secret", "_Size": 3}])
    [line] = caplog.messages
    assert ("Colour" in line, "Size" in line, "secret" in line) == (True, True, False)


async def test_log_of_ignored_keys_is_bounded(caplog, monkeypatch):
    monkeypatch.setattr(logging.getLogger("shoal.http"), "filters", [RepeatLimit()])
    body = {"Name": "web", **{f"#key\n{number}{'x' * 1_000}": 1 for number in range(10 * LOGGED_KEYS_MAX)}}
    await assert_fields("agent/service/register", body, (), [], [{}] * 3)
    [line] = caplog.messages
    assert (line.count("key\\n"), line.isprintable(), len(line) < 2_000) == (LOGGED_KEYS_MAX, True, True)
