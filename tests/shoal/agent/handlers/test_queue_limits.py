"""Bytes bound a handler's queue, and no other limit drops an event on its way there or across a restart."""

from contextlib import asynccontextmanager

import pytest
import trio
import trio.testing

from shoal.agent.handlers.dispatch import Dispatcher
from shoal.node.config import handler_spec
from shoal.node.config.handlers import read_tables
from shoal.node.events import bus
from shoal.node.events.event import ServiceChange, ServiceChangeKind, UserEvent
from shoal.protocol.catalog.service import Service
from tests.api.memory_node import MemoryNode, member_id
from tests.support.polling import until

BURST = 4_400


@pytest.fixture(params=["script", "webhook"])
def table(request, monkeypatch):
    """Return a handler that never finishes an event."""
    monkeypatch.setattr("shoal.agent.handlers.webhook_courier.post", lambda *_: trio.sleep_forever())
    target = {"script": "true"} if request.param == "script" else {"url": "http://127.0.0.1:1/"}
    return {"name": "h", "events": ["user", "service-register"], **target}


@asynccontextmanager
async def stalled(directory, table):
    """Yield a node and its handler's statistics. Scripts do not start, because the agent never listens."""
    node = MemoryNode(data_dir=directory)
    async with trio.open_nursery() as nursery:
        Dispatcher(node, nursery, trio.Event(), from_start=False).configure(read_tables([table], directory))
        await trio.testing.wait_all_tasks_blocked(0.01)
        yield node, node.handler_stats["h"]
        nursery.cancel_scope.cancel()


async def burst(node, count, payload=b""):
    """Deliver user events as one batch, as a node does when it catches up."""
    for number in range(count):
        event = UserEvent(f"id-{number}", "e", payload, "n2", member_id(2), number)
        node.messaging.events.journal.record(event)
        node.events.publish(event)
    await trio.testing.wait_all_tasks_blocked()


@pytest.mark.slow
async def test_burst_of_small_events_is_kept_across_a_restart(tmp_path, table):
    async with stalled(tmp_path, table) as (node, stats):
        await burst(node, BURST)
        assert (stats.queued, stats.dropped) == (BURST, 0)
    async with stalled(tmp_path, table) as (node, stats):
        await until(lambda: stats.queued == BURST, 10)


@pytest.mark.parametrize(("payload", "most"), [(b"", 200), (bytes(8_192), 7)], ids=["empty", "largest"])
async def test_bytes_bound_the_queue(tmp_path, table, monkeypatch, payload, most):
    monkeypatch.setattr(handler_spec, "QUEUE_BYTES_MAX", 64 << 10)
    async with stalled(tmp_path, table) as (node, stats):
        await burst(node, 1_000, payload)
        assert most // 4 < stats.queued <= most
        assert stats.dropped == 1_000 - stats.queued


async def test_large_service_counts_with_its_size(tmp_path, table, monkeypatch):
    monkeypatch.setattr(handler_spec, "QUEUE_BYTES_MAX", 64 << 10)
    async with stalled(tmp_path, table) as (node, stats):
        for number in range(20):
            service = Service(f"web-{number}", "web", ("x" * 8_192,))
            node.events.publish(ServiceChange(ServiceChangeKind.REGISTERED, member_id(2), "n2", service))
        await trio.testing.wait_all_tasks_blocked()
        assert (stats.queued, stats.dropped) == (7, 13)


async def test_burst_may_exceed_the_history(tmp_path, table, monkeypatch):
    monkeypatch.setattr(bus, "RING_MAX", 5)
    monkeypatch.setattr(bus, "USER_RING_MAX", 5)
    async with stalled(tmp_path, table) as (node, stats):
        for number in range(20):
            service = Service(f"web-{number}", "web")
            node.events.publish(ServiceChange(ServiceChangeKind.REGISTERED, member_id(2), "n2", service))
        await burst(node, 20)
        assert stats.queued == 40


@pytest.mark.parametrize(
    ("keys", "queue_size"),
    [({}, None), ({"format": "alertmanager"}, None), ({"format": "slack"}, 4_096), ({"queue_size": 7}, 7)],
)
def test_only_slack_has_a_default_queue_size(tmp_path, keys, queue_size):
    [spec] = read_tables([{"url": "http://127.0.0.1:1/", **keys}], tmp_path)
    assert spec.queue_size == queue_size
