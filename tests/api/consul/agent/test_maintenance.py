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
async def test_maintenance_begins(word: str) -> None:
    """Maintenance begins with every spelling of true in Go and Python; the reason is text."""
    view = await _with_service()
    assert (await fetch_consul(view, "PUT", f"{NODE}?enable={word}&reason=a%20b")).status == 200
    answer = await fetch_consul(view, "PUT", f"{SERVICE}/w%2F1?enable={word}")
    assert (answer.status, answer.body) == (200, b"")
    checks = (await fetch_consul(view, "GET", "/v1/agent/checks")).json
    assert set(checks) == {"_node_maintenance", "_service_maintenance:w/1"}
    assert checks["_node_maintenance"]["Notes"] == "a b"


@pytest.mark.parametrize("word", ["0", "f", "F", "FALSE", "false", "False"])
async def test_maintenance_ends(word: str) -> None:
    """Maintenance ends with every spelling of false."""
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
async def test_maintenance_arguments_come_before_the_right(target: str, status: int, text: str, acl: bool) -> None:
    """Malformed arguments are refused before the right is checked."""
    view = await _with_service()
    before = snapshot(view)
    answer = await fetch_consul(view, "PUT", target, acl=acl)
    assert (answer.status, answer.text) == (status, text)
    assert snapshot(view) == before


@pytest.mark.parametrize("word", ["true", "false"])
async def test_maintenance_right_is_checked_before_existence(word: str) -> None:
    """The right is checked before the service's existence; an unknown service is 404, also to end a maintenance."""
    answer = await fetch_consul(MemoryNode(), "PUT", f"{SERVICE}/x?enable={word}", acl=True)
    assert (answer.status, answer.text) == (403, "Permission denied: Missing service:write")
    answer = await fetch_consul(MemoryNode(), "PUT", f"{SERVICE}/x?enable={word}")
    assert (answer.status, answer.text) == (404, 'No service registered with ID "x"')


async def test_maintenance_allows_put_alone() -> None:
    """GET is 405 before anything else."""
    for target in (NODE, f"{SERVICE}/", f"{SERVICE}/x?enable=true"):
        answer = await fetch_consul(MemoryNode(), "GET", target)
        assert (answer.status, answer.headers["allow"]) == (405, "OPTIONS,PUT")
