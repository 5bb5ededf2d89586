"""Intentions: the responses of a Consul 1.8.7 whose mesh is disabled."""

import pytest

from tests.api.http_client import ADMIN, fetch_consul
from tests.api.memory_node import MemoryNode

UUID = "c60b0e06-0bf7-4a87-a5d3-3bb9e3f4f9b0"


@pytest.mark.parametrize(
    ("target", "status", "text"),
    [
        ("match?by=source&name=web", 200, '{"web":null}'),
        ("match?by=destination&name=web&name=ns/db", 200, '{"web":null,"ns/db":null}'),
        ("match?by=source&name=web&index=1&wait=1h", 200, '{"web":null}'),
        ("match", 500, "required query parameter 'by' not set"),
        ("match?by=source&by=source&name=web", 500, "required query parameter 'by' not set"),
        ("match?by=x", 500, "'by' parameter must be one of 'source' or 'destination'"),
        ("match?by=source", 500, "required query parameter 'name' not set"),
        ("match?by=source&name=a/b/c", 500, "name \"a/b/c\" is invalid: input can contain at most one '/'"),
        ("match?by=source&name=web&dc=x", 500, "No path to datacenter"),
        ("check?source=a&destination=b", 200, '{"Allowed":true}'),
        ("check", 500, "required query parameter 'source' not set"),
        ("check?source=a", 500, "required query parameter 'destination' not set"),
        ("check?source=a/b/c&destination=b", 500, "source \"a/b/c\" is invalid: input can contain at most one '/'"),
        (
            "check?source=a&destination=b/c/d",
            500,
            "destination \"b/c/d\" is invalid: input can contain at most one '/'",
        ),
        ("check?source=a&destination=b&source-type=x", 500, 'unsupported SourceType: "x"'),
        (UUID, 404, "Intention not found"),
        ("", 400, "Bad request: failed intention lookup: index error: UUID must be 36 characters"),
        ("match/x", 400, "Bad request: failed intention lookup: index error: UUID must be 36 characters"),
    ],
)
async def test_intentions_are_always_empty(target: str, status: int, text: str) -> None:
    """Requests never block, and malformed ones are rejected with Consul's message."""
    answer = await fetch_consul(MemoryNode(), "GET", f"/v1/connect/intentions/{target}")
    assert (answer.status, answer.text) == (status, text)


async def test_intentions_deny_all_under_acls() -> None:
    """This matches Consul with a default deny policy."""
    answer = await fetch_consul(
        MemoryNode(), "GET", "/v1/connect/intentions/check?source=a&destination=b", headers=ADMIN, acl=True
    )
    assert answer.json == {"Allowed": False}


@pytest.mark.parametrize(("path", "allow"), [("match", "OPTIONS,GET"), (UUID, "OPTIONS,DELETE,GET,PUT")])
async def test_intention_methods(path: str, allow: str) -> None:
    """`match` and `check` are routes, not IDs, and have their own methods."""
    answer = await fetch_consul(MemoryNode(), "POST", f"/v1/connect/intentions/{path}")
    assert (answer.status, answer.headers["allow"]) == (405, allow)
