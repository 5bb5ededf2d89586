"""Routes that need a service mesh are rejected as by a Consul that has it disabled."""

import pytest

from shoal.api.consul.stubs import CONNECT_OFF
from tests.api.http_client import fetch_consul
from tests.api.memory_node import MemoryNode


@pytest.mark.parametrize(
    ("method", "path"),
    [
        ("GET", "/v1/agent/connect/ca/roots"),
        ("GET", "/v1/agent/connect/ca/leaf/web"),
        ("POST", "/v1/agent/connect/authorize"),
        ("GET", "/v1/connect/ca/roots"),
        ("GET", "/v1/connect/ca/configuration"),
        ("PUT", "/v1/connect/ca/configuration"),
        ("GET", "/v1/discovery-chain/web"),
        ("POST", "/v1/discovery-chain/web"),
    ],
)
async def test_mesh_is_reported_as_disabled(method: str, path: str) -> None:
    """Clients recognize a disabled mesh by this message; a 404 would mean an old Consul."""
    answer = await fetch_consul(MemoryNode(), method, path)
    assert (answer.status, answer.text) == (500, CONNECT_OFF)
