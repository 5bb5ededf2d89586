"""Maintenance of the node and of its services, and the order in which a request is checked."""

import pytest

from tests.api.http_client import fetch_consul
from tests.api.memory_node import MemoryNode
from tests.api.observe import snapshot

NODE = "/v1/agent/maintenance"
SERVICE = "/v1/agent/service/maintenance"


async def _with_service() -> MemoryNode:
    view = MemoryNode()
    await fetch_consul(view, "PUT", "/v1/agent/service/register", {"Name": "web", "ID": "w/1"})
    return view


@pytest.mark.parametrize("word", ["1", "t", "T", "TRUE", "true", "True"])
async def test_maintenance_is_enabled_by_every_spelling_of_true(word: str) -> None:
    view = await _with_service()
    assert (await fetch_consul(view, "PUT", f"{NODE}?enable={word}&reason=a%20b")).status == 200
    answer = await fetch_consul(view, "PUT", f"{SERVICE}/w%2F1?enable={word}")
    assert (answer.status, answer.body) == (200, b"")
    checks = (await fetch_consul(view, "GET", "/v1/agent/checks")).json
    assert set(checks) == {"_node_maintenance", "_service_maintenance:w/1"}
    assert checks["_node_maintenance"]["Notes"] == "a b"


@pytest.mark.parametrize("word", ["0", "f", "F", "FALSE", "false", "False"])
async def test_maintenance_is_disabled_by_every_spelling_of_false(word: str) -> None:
    view = await _with_service()
    for target in (NODE, f"{SERVICE}/w%2F1"):
        assert (await fetch_consul(view, "PUT", f"{target}?enable=true")).status == 200
    assert (await fetch_consul(view, "PUT", f"{NODE}?enable={word}")).status == 200
    assert (await fetch_consul(view, "PUT", f"{SERVICE}/w%2F1?enable={word}")).status == 200
    assert view.catalog.local_checks() == {}


@pytest.mark.parametrize("acl", [False, True])
@pytest.mark.parametrize(
    ("target", "status", "text"),
    [
        (NODE, 400, "Missing value for enable"),
        (f"{NODE}?enable=", 400, 'Invalid value for enable: ""'),
        (f"{NODE}?enable=yes", 400, 'Invalid value for enable: "yes"'),
        (f"{SERVICE}/", 400, "Missing service ID"),
        (f"{SERVICE}/?enable=x", 400, "Missing service ID"),
        (f"{SERVICE}/w", 400, "Missing value for enable"),
        (f"{SERVICE}/w?enable=tRue", 400, 'Invalid value for enable: "tRue"'),
    ],
)
async def test_maintenance_checks_arguments_before_the_scope(target: str, status: int, text: str, acl: bool) -> None:
    view = await _with_service()
    before = snapshot(view)
    answer = await fetch_consul(view, "PUT", target, acl=acl)
    assert (answer.status, answer.text) == (status, text)
    assert snapshot(view) == before


@pytest.mark.parametrize("word", ["true", "false"])
async def test_maintenance_checks_the_scope_before_existence(word: str) -> None:
    """An unknown service is 404, even when disabling maintenance."""
    answer = await fetch_consul(MemoryNode(), "PUT", f"{SERVICE}/x?enable={word}", acl=True)
    assert (answer.status, answer.text) == (403, "Permission denied: Missing service:write")
    answer = await fetch_consul(MemoryNode(), "PUT", f"{SERVICE}/x?enable={word}")
    assert (answer.status, answer.text) == (404, 'No service registered with ID "x"')


async def test_maintenance_allows_only_put() -> None:
    for target in (NODE, f"{SERVICE}/", f"{SERVICE}/x?enable=true"):
        answer = await fetch_consul(MemoryNode(), "GET", target)
        assert (answer.status, answer.headers["allow"]) == (405, "OPTIONS,PUT")
