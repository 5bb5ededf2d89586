"""A shutdown lets a local write finish, but does not wait for other nodes."""

import pytest
import trio

from tests.api.http_client import fetch_app, make_consul_app
from tests.api.memory_node import MemoryNode


@pytest.mark.parametrize("method", ["GET", "PUT"])
@pytest.mark.parametrize(("command", "finishes"), [("force_leave", True), ("join", False)])
async def test_cancellation_interrupts_only_waits_for_other_nodes(method, command, finishes, monkeypatch):
    view, shutdown, finished = MemoryNode(), trio.CancelScope(), []

    async def write(*_):
        shutdown.cancel()
        await trio.lowlevel.checkpoint()
        finished.append(command)

    monkeypatch.setattr(view.cluster, command, write)
    with shutdown:
        await fetch_app(make_consul_app(view), method, f"/v1/agent/{command.replace('_', '-')}/n2")
    assert shutdown.cancel_called
    assert bool(finished) == finishes
