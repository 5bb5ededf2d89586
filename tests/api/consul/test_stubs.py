"""Stores that Consul has and Shoal does not: reads return empty results, writes are rejected with an alternative."""

import pytest

from tests.api.http_client import fetch_consul
from tests.api.memory_node import MemoryNode
from tests.api.observe import snapshot

UUID = "c60b0e06-0bf7-4a87-a5d3-3bb9e3f4f9b0"
CONFLICT = "Cannot specify ?stale with ?consistent, conflicting semantics."


@pytest.mark.slow
@pytest.mark.parametrize(
    ("path", "status", "body"),
    [
        ("kv/x", 404, ""),
        ("kv/a%2Fb/c", 404, ""),
        ("kv/x?raw", 404, ""),
        ("kv/x?recurse", 404, ""),
        ("kv/x?recurse=true", 404, ""),
        ("kv/x?keys", 404, ""),
        ("kv/x?keys&separator=/", 404, ""),
        ("kv/x?stale", 404, ""),
        ("kv/x?dc=dc1&filter=((", 404, ""),
        ("kv/?recurse", 404, ""),
        ("kv/?keys", 200, "[]"),
        ("session/list", 200, "[]"),
        ("session/node/n1", 200, "[]"),
        (f"session/info/{UUID}", 200, "[]"),
        ("query", 200, "[]"),
        ("config/service-defaults", 200, "[]"),
        ("config/", 200, "[]"),
        ("config/proxy-defaults/global", 404, 'Config entry not found for "proxy-defaults" / "global"'),
        ("config/service-defaults/", 404, 'Config entry not found for "service-defaults" / ""'),
        ("connect/intentions", 200, "[]"),
    ],
)
async def test_reads_match_an_empty_consul_store(path: str, status: int, body: str) -> None:
    answer = await fetch_consul(MemoryNode(), "GET", f"/v1/{path}")
    assert (answer.status, answer.text, answer.headers["x-consul-index"]) == (status, body, "1")
    assert answer.headers["x-consul-knownleader"] == "true"
    assert answer.headers["x-consul-lastcontact"] == "0"


@pytest.mark.parametrize("path", ["kv/x", "session/list", "session/node/n1", "query", "config/service-defaults"])
@pytest.mark.parametrize(
    ("query", "status", "sentence"),
    [
        ("index=x", 400, "Invalid index"),
        ("index=-1", 400, "Invalid index"),
        ("wait=15", 400, "Invalid wait time"),
        ("stale&consistent", 400, CONFLICT),
        ("dc=dc9", 500, "No path to datacenter"),
    ],
)
async def test_malformed_options_are_rejected(path: str, query: str, status: int, sentence: str) -> None:
    answer = await fetch_consul(MemoryNode(), "GET", f"/v1/{path}?{query}")
    assert (answer.status, answer.text) == (status, sentence)


@pytest.mark.parametrize(
    ("path", "status", "sentence"),
    [
        ("kv/", 400, "Missing key name"),
        ("kv/?raw", 400, "Missing key name"),
        ("kv/%ff", 400, "the path is not percent-encoded UTF-8"),
        ("session/node/", 400, "Missing node name"),
        ("session/info/", 400, "Missing session"),
        ("session/info/x", 500, "failed session lookup: index error: UUID must be 36 characters"),
        (f"session/info/z{UUID[1:]}", 500, "failed session lookup: index error: Invalid UUID"),
        ("query/x", 500, "failed prepared query lookup: index error: UUID must be 36 characters"),
        (f"query/{UUID}", 404, "Query not found"),
        ("config/nothing", 500, "invalid config entry kind: nothing"),
        ("config/nothing/x", 500, "invalid config entry kind: nothing"),
        ("acl/tokens", 401, "ACL support disabled"),
        ("acl/token/self", 401, "ACL support disabled"),
    ],
)
async def test_malformed_read_is_rejected_with_the_consul_message(path: str, status: int, sentence: str) -> None:
    answer = await fetch_consul(MemoryNode(), "GET", f"/v1/{path}")
    assert (answer.status, answer.text) == (status, sentence)


@pytest.mark.parametrize(
    ("method", "path", "instead"),
    [
        ("PUT", "kv/x", "PUT /v1/cluster/tags"),
        ("PUT", "kv/x?cas=0&acquire=y", "PUT /v1/agent/service/register"),
        ("DELETE", "kv/x?recurse", "PUT /v1/cluster/tags"),
        ("PUT", "kv/", "PUT /v1/cluster/tags"),
        ("PUT", "txn", "agent, with PUT /v1/agent/service/register"),
        ("PUT", "session/create", "a TTL check"),
        ("PUT", "session/destroy/x", "a TTL check"),
        ("PUT", "session/renew/x", "a TTL check"),
        ("POST", "query", "/execute"),
        ("PUT", "query/x", "/execute"),
        ("DELETE", "query/x", "/execute"),
        ("PUT", "config", "Meta"),
        ("DELETE", "config/service-defaults/x", "nothing to delete"),
        ("POST", "connect/intentions", "no service mesh"),
    ],
)
async def test_write_is_rejected_with_an_alternative(method: str, path: str, instead: str) -> None:
    view = MemoryNode()
    before = snapshot(view)
    answer = await fetch_consul(view, method, f"/v1/{path}", b"value")
    assert (answer.status, snapshot(view)) == (400, before)
    assert instead in answer.text
    assert "\n" not in answer.text


@pytest.mark.parametrize(
    ("method", "path", "allow"),
    [
        ("POST", "kv/x", {"GET", "PUT", "DELETE"}),
        ("PUT", "event/list", {"GET"}),
        ("DELETE", "session/list", {"GET"}),
        ("GET", "txn", {"PUT"}),
        ("GET", "session/create", {"PUT"}),
        ("HEAD", "kv/x", {"GET", "PUT", "DELETE"}),
    ],
)
async def test_wrong_method_returns_405_with_the_allowed_methods(method: str, path: str, allow: set[str]) -> None:
    answer = await fetch_consul(MemoryNode(), method, f"/v1/{path}")
    assert answer.status == 405
    assert set(answer.headers["allow"].split(",")) == {"OPTIONS", *allow}


async def test_kv_root_without_a_slash_is_redirected() -> None:
    answer = await fetch_consul(MemoryNode(), "GET", "/v1/kv?recurse")
    assert (answer.status, answer.headers["location"]) == (301, "/v1/kv/?recurse")


async def test_acl_routes_point_to_the_token_routes() -> None:
    answer = await fetch_consul(MemoryNode(), "PUT", "/v1/acl/policy", {}, acl=True)
    assert answer.status == 404
    assert "/v1/cluster/tokens" in answer.text
