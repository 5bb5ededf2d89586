"""Routes that list seeds do not reveal a command's arguments."""

import pytest

from tests.api.http_client import fetch, fetch_consul
from tests.api.memory_node import MemoryNode


@pytest.mark.parametrize("send", [fetch, fetch_consul])
async def test_agent_self_shows_only_the_program(send):
    node = MemoryNode(join=["a:1", "exec:list --token hunter2"])
    shown = str((await send(node, "GET", "/v1/agent/self")).json)
    assert str(["a:1", "exec:list ***"]) in shown
    assert "hunter2" not in shown
