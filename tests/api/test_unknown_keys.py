"""A key that no client of Consul sends is an error, because it may be a check that would be dropped."""

import json
from pathlib import Path

import pytest

from shoal.node.config.definitions import DefinitionReader
from tests.api.http_client import ADMIN, fetch, fetch_consul
from tests.api.memory_node import MemoryNode

SERVICE = "/v1/agent/service/register"
CHECK = "/v1/agent/check/register"
CATALOG = "/v1/catalog/register"
DEREGISTER = "/v1/catalog/deregister"
HTTP = {"HTTP": "http://127.0.0.1:1/", "Interval": "10s"}
TTL = {"TTL": "1m"}
NODE = {"Node": "db1", "Address": "127.0.0.1"}
NODE_ID = "40e4a748-2192-161a-0510-9bf59fe950b5"
DB = {"Service": "db", "Port": 5432}
FAILING = {"Name": "up", "ServiceID": "db", "Status": "critical"}
LOCALITY = {"Locality": {"Region": "eu", "Zone": "a"}}
AI = {"AI": {"Role": "mcp-server", "MCPServer": {"Path": "/mcp"}}}


async def put(node, path, body):
    response = await fetch_consul(node, "PUT", path, body, ADMIN)
    assert response.status == 200, response.body


async def get(node, path):
    return (await fetch_consul(node, "GET", path)).json


@pytest.mark.parametrize(
    ("path", "body", "key"),
    [
        (SERVICE, {"Name": "db", "HealthCheck": HTTP}, "HealthCheck"),
        (SERVICE, {"Name": "db", "Chek": HTTP}, "Chek\"; did you mean 'check'"),
        (SERVICE, {"Name": "db", " Check": HTTP}, " Check"),
        (SERVICE, {"Name": "db", **HTTP}, "HTTP"),
        (SERVICE, {"Name": "db", "Service": {"Check": HTTP}}, "Service"),
        (SERVICE, {"Name": "db", "Check": TTL | {"Check": HTTP}}, "Check"),
        (SERVICE, {"Name": "db", "Checks": [TTL, TTL | {"URL": "http://h/"}]}, "URL"),
        (SERVICE, {"Name": "db", "Weights": {"Passing": 1, "Warn": 1}}, "Warn"),
        (CHECK, {"Name": "up", "Service": "db", **HTTP}, "Service"),
        (CATALOG, NODE | {"Service": DB, "HealthCheck": FAILING}, "HealthCheck"),
        (CATALOG, NODE | {"Service": DB | {"Check": FAILING}}, "Check"),
        (CATALOG, NODE | {"Service": DB, "Check": FAILING | HTTP}, "HTTP"),
        (CATALOG, NODE | {"Service": DB, "Check": FAILING | {"Definition": {"URL": "http://h/"}}}, "URL"),
        (CATALOG, NODE | {"ServiceName": "db", "ServicePort": 5432}, "ServiceName"),
        (CATALOG, NODE | {"ServiceID": "db"}, "ServiceID"),
        (CATALOG, NODE | {"Service": DB, "ServiceTags": ["primary"]}, "ServiceTags"),
        (CHECK, {"Name": "up", "ServiceName": "db", **HTTP}, "ServiceName"),
        (CHECK, {"Name": "up", "Definition": HTTP, **TTL}, "Definition"),
        (SERVICE, {"Name": "db", "Check": HTTP | {"Definition": {"TCP": "h:1"}}}, "Definition"),
    ],
)
async def test_unknown_key_registers_nothing(path, body, key):
    node = MemoryNode()
    response = await fetch_consul(node, "PUT", path, body, ADMIN)
    assert response.status == 400
    assert response.body.decode().startswith(f'Request decode failed: json: unknown field "{key}')
    assert "db" not in await get(node, "/v1/catalog/services")
    assert await get(node, "/v1/agent/checks") == {}


async def test_native_route_rejects_an_unknown_key_of_a_check():
    node = MemoryNode()
    body = json.dumps({"name": "db", "checks": [TTL | {"url": "http://h/"}]}).encode()
    response = await fetch(node, "PUT", "/v1/cluster/registrations", ADMIN, body)
    assert (response.status, b"url" in response.body, node.services.services()) == (400, True, {})


@pytest.mark.parametrize("key", ["SeviceID", "Service", "ServiceName", "Name"])
async def test_unknown_key_does_not_deregister_the_whole_node(key):
    node = MemoryNode()
    await put(node, CATALOG, NODE | {"Service": DB})
    assert (await fetch_consul(node, "PUT", DEREGISTER, NODE | {key: "db"}, ADMIN)).status == 400
    assert await get(node, "/v1/catalog/node/db1")


@pytest.mark.parametrize("node_id", ["", NODE_ID])
@pytest.mark.parametrize("service_id", ["db", "0b7e2f4a-7b42-46c3-98de-5f0c1d9e3510"])
async def test_id_of_a_service_does_not_deregister_the_whole_node(node_id, service_id):
    node = MemoryNode()
    await put(node, CATALOG, NODE | {"ID": node_id, "Service": DB | {"ID": service_id}})
    response = await fetch_consul(node, "PUT", DEREGISTER, NODE | {"ID": service_id}, ADMIN)
    assert (response.status, b"ServiceID" in response.body) == (400, True)
    assert service_id in (await get(node, "/v1/catalog/node/db1"))["Services"]


async def test_node_is_deregistered_with_its_own_id_and_that_can_be_repeated():
    node = MemoryNode()
    await put(node, CATALOG, NODE | {"ID": NODE_ID, "Service": DB})
    for _ in range(2):
        await put(node, DEREGISTER, NODE | {"ID": NODE_ID.upper()})
        assert await get(node, "/v1/catalog/node/db1") is None


@pytest.mark.parametrize(
    ("path", "body"),
    [
        (SERVICE, {"Name": "db", "#Check": HTTP, "_comment": "x", "//": "x", "Check": TTL | {"#": "x"}}),
        (SERVICE, {"Name": "db", "Later": False, "Nothing": None, "Empty": {"List": []}}),
        (SERVICE, {"Name": "db", "Token": "t", "Connect": {"Native": True}, "Ports": [{"Port": 1}], **LOCALITY}),
        (SERVICE, {"Name": "db", "Check": {"Interval": "0s", "Timeout": "0s", "TTL": "0s"}}),
        (SERVICE, {"Name": "db", "Check": TTL | {"ID": "a", "ServiceID": "db", "Shell": "sh", "H2PingUseTLS": True}}),
        (SERVICE, {"Name": "db", "Check": TTL | {"Args": ["a"], "ScriptArgs": ["a"], "Script": "a"}}),
        (CHECK, {"Name": "up", "Token": "t", "Shell": "sh", **HTTP}),
        (CATALOG, NODE | {"WriteRequest": {"Token": "t"}, "Service": DB | LOCALITY, **LOCALITY}),
        (CATALOG, NODE | {"Check": {"Name": "up", "Definition": {"TCP": "h:1", "IntervalDuration": "10s"}}}),
        (CATALOG, NODE | {"Check": {"Name": "up", "ExposedPort": 1, "Interval": "10s", "Timeout": "1s"}}),
        (CATALOG, NODE | {"Check": {"Name": "up", "Definition": {"Notes": "x", "Status": "passing"}}}),
        (CATALOG, NODE | {"Check": {"Name": "up", "Definition": HTTP | {"Notes": "x", "Owner": "ops"}}}),
        (CATALOG, NODE | {"Service": DB | AI, "ServiceName": "", "ServicePort": 0}),
        (SERVICE, {"Name": "db", **AI}),
        (CHECK, {"Name": "up", "Definition": HTTP, **HTTP}),
        (DEREGISTER, NODE | {"WriteRequest": {"Token": "t"}}),
    ],
)
async def test_comments_blank_values_and_fields_of_real_clients_are_accepted(path, body):
    await put(MemoryNode(), path, body)


async def test_what_a_client_reads_can_be_written_back():
    node = MemoryNode()
    await put(node, SERVICE, {"Name": "web", "Tags": ["a"], "Port": 80, "Check": TTL | {"CheckID": "c"}})
    await put(node, "/v1/agent/check/pass/c?note=fine", None)
    await put(node, SERVICE, await get(node, "/v1/agent/service/web") | {"Name": "web"})
    check = (await get(node, "/v1/agent/checks"))["c"] | TTL
    await put(node, CHECK, check)
    await put(node, SERVICE, (await get(node, "/v1/agent/services"))["web"] | {"Name": "web", "Check": check})

    service = DB | {"Tags": ["a"], "Meta": {"a": "b"}, "TaggedAddresses": {"lan": {"Address": "h", "Port": 1}}}
    await put(
        node, CATALOG, NODE | {"NodeMeta": {"a": "b"}, "Service": service, "Check": FAILING | {"Definition": HTTP}}
    )
    [entry] = await get(node, "/v1/health/service/db")
    [instance] = await get(node, "/v1/catalog/service/db")
    await put(node, CATALOG, entry["Node"] | {"Service": entry["Service"], "Checks": entry["Checks"]})
    assert (await fetch_consul(node, "PUT", CATALOG, instance, ADMIN)).status == 400
    for body in (entry["Checks"][0], instance, entry["Node"]):
        await put(node, DEREGISTER, body)
    assert await get(node, "/v1/catalog/node/db1") is None


def test_file_may_have_the_fields_and_settings_of_current_consul():
    reader = DefinitionReader()
    reader.read(Path("consul.json"), {"service": {"name": "db", "ai": AI["AI"]}, "raft_prevote_disabled": True})
    defined = reader.finish(scripts_enabled=False)
    assert ([service.name for service in defined.services], len(defined.warnings)) == (["db"], 2)
