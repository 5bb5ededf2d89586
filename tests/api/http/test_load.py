"""The engine keeps running between slow responses, however many are requested at once."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from functools import partial
from itertools import pairwise
from math import inf
from typing import Any

import pytest
import trio
from trio.testing import MockClock, wait_all_tasks_blocked

from shoal.api.app import build_consul_app, build_http_app
from shoal.api.facade.catalog import TopicWatch
from shoal.api.http.pipeline import RequestCounter
from shoal.node.runtime import scheduler
from shoal.node.runtime.scheduler import DEBT_ALLOWED_S, DEBT_MAX_S
from tests.api.http_client import ADMIN, HttpResponse, fetch_app
from tests.api.memory_node import MemoryNode
from tests.shoal.agent.catalog_harness import CatalogHarness

CLIENTS = 80
TICK_S = 0.005
ROUTES = ((True, "health/service"), (False, "service"), (True, "catalog/service"), (False, "cluster/services"))
"""Of both listeners: whether it is Consul's, and the path before a service's name."""


@dataclass
class SlowNode:
    """Both listeners of a node whose every list of instances takes `build_s`."""

    clock: MockClock
    build_s: float
    harness: CatalogHarness = field(default_factory=CatalogHarness)
    built: list[str] = field(default_factory=list)
    began: list[float] = field(default_factory=list)

    def __post_init__(self) -> None:
        view: Any = MemoryNode(1)
        view.catalog, self._shown_ids = self.harness.view, self.harness.catalog.shown_ids
        self.harness.catalog.shown_ids = self._slow_shown_ids
        counter = RequestCounter()
        self._apps = build_http_app(view, None, counter), build_consul_app(view, None, counter)

    def _slow_shown_ids(self, name=None):
        if name is None:
            return self._shown_ids()
        self.built.append(name)
        self.began.append(trio.current_time())
        self.clock.jump(self.build_s)
        return self._shown_ids(name)

    async def get(self, path: str, *, is_consul: bool = True) -> HttpResponse:
        """Send one request."""
        return await fetch_app(self._apps[is_consul], "GET", path, ADMIN)

    async def change(self) -> HttpResponse:
        """Send a request that changes something."""
        return await fetch_app(self._apps[False], "PUT", "/v1/cluster/tags", ADMIN, b'{"set": {"a": "b"}}')

    async def read_service(self, client: int, *, blocks: bool = False) -> None:
        """Read the service of one client; with `blocks` after its next change."""
        is_consul, path = ROUTES[client % len(ROUTES)]
        index = self.harness.view.index(TopicWatch("service", f"s{client}")) if blocks else 0
        assert (await self.get(f"/v1/{path}/s{client}?index={index}", is_consul=is_consul)).status == 200


@asynccontextmanager
async def ticking() -> AsyncIterator[list[float]]:
    """Yield the times at which a task runs that sleeps in between, as the engine's does."""
    ticks = [trio.current_time()]

    async def tick() -> None:
        while True:
            await trio.sleep(TICK_S)
            ticks.append(trio.current_time())

    async with trio.open_nursery() as nursery:
        nursery.start_soon(tick)
        yield ticks
        ticks.append(trio.current_time())
        nursery.cancel_scope.cancel()


async def longest_gap_s(node: SlowNode, *, blocks: bool) -> float:
    """Return for how long the node did nothing but read, when all clients ask, or are woken, at one moment."""
    async with ticking() as ticks, trio.open_nursery() as clients:
        for client in range(CLIENTS):
            clients.start_soon(partial(node.read_service, client, blocks=blocks))
        if blocks:
            await wait_all_tasks_blocked()
            assert not node.built
            for client in range(CLIENTS):
                node.harness.put_service(0, str(client), f"s{client}")
    assert len(node.built) == CLIENTS
    return max(later - earlier for earlier, later in pairwise(ticks))


@pytest.mark.slow
@pytest.mark.parametrize("blocks", [False, True])
@pytest.mark.parametrize("build_s", [0.02, 0.3])
async def test_members_are_answered_between_two_slow_answers(
    autojump_clock: MockClock, monkeypatch: pytest.MonkeyPatch, build_s: float, blocks: bool
) -> None:
    """Without the scheduler, dozens are built in a row."""
    assert (
        await longest_gap_s(SlowNode(autojump_clock, build_s), blocks=blocks) <= DEBT_ALLOWED_S + build_s + 2 * TICK_S
    )
    monkeypatch.setattr(scheduler, "DEBT_ALLOWED_S", inf)
    monkeypatch.setattr(scheduler, "SLICE_S", inf)
    monkeypatch.setattr(scheduler, "BUDGET_S", inf)
    assert await longest_gap_s(SlowNode(autojump_clock, build_s), blocks=blocks) >= 20 * build_s


async def test_slow_reads_take_half_of_the_time_and_come_in_order(autojump_clock: MockClock) -> None:
    """Eight of a second each have seven pauses between them."""
    node, began = SlowNode(autojump_clock, 1.0), trio.current_time()
    async with trio.open_nursery() as clients:
        for client in range(8):
            clients.start_soon(node.read_service, client)
            await wait_all_tasks_blocked()
    assert node.built == [f"s{client}" for client in range(8)]
    assert trio.current_time() - began == pytest.approx(15 - DEBT_ALLOWED_S)


@pytest.mark.slow
async def test_probes_and_changes_do_not_wait_behind_slow_reads(autojump_clock: MockClock) -> None:
    """Health probes and writes bypass the job queue."""
    node = SlowNode(autojump_clock, 1.0)
    async with trio.open_nursery() as clients:
        for client in range(CLIENTS):
            clients.start_soon(node.read_service, client)
        await wait_all_tasks_blocked()
        began = trio.current_time()
        assert [(await node.get(path)).status for path in ("/livez", "/readyz")] == [200, 200]
        assert (await node.get("/v1/agent/health", is_consul=False)).status == 200
        assert (await node.change()).status == 200
        assert (trio.current_time(), len(node.built)) == (began, 1)


async def test_new_reads_do_not_starve_queued_ones(autojump_clock: MockClock) -> None:
    """A client that sends a request whenever a pause ends does not starve the head of the queue."""
    node = SlowNode(autojump_clock, 0.3)

    async def ask_in_time() -> None:
        for client in range(100):
            await node.read_service(client)
            await trio.sleep(0.3 - DEBT_ALLOWED_S / 2 if client == 0 else 0.3)

    async with trio.open_nursery() as nursery:
        nursery.start_soon(ask_in_time)
        await wait_all_tasks_blocked()
        assert (await node.get("/v1/catalog/datacenters")).status == 200
        assert len(node.built) <= 2
        nursery.cancel_scope.cancel()


async def test_reads_pause_also_while_other_tasks_wait_for_budget(autojump_clock: MockClock) -> None:
    """A read may have to wait for budget after its pause. The next read's pause begins after it has run."""
    node = SlowNode(autojump_clock, 1.0)

    async def work() -> None:
        await scheduler.yield_if_busy()
        autojump_clock.jump(0.02)

    async with trio.open_nursery() as nursery:
        for client in range(12):
            nursery.start_soon(node.read_service, client)
        await wait_all_tasks_blocked()
        await trio.sleep(0.9)
        for _ in range(100):
            nursery.start_soon(work)
    assert min(later - earlier for earlier, later in pairwise(node.began)) >= 2 - 2 * DEBT_ALLOWED_S


async def test_suspension_during_a_read_causes_only_a_short_pause(autojump_clock: MockClock) -> None:
    """A process that was stopped for an hour does not pause for another."""
    node = SlowNode(autojump_clock, 3_600.0)
    await node.read_service(0)
    began = trio.current_time()
    assert (await node.get("/v1/catalog/datacenters")).status == 200
    assert trio.current_time() - began == pytest.approx(DEBT_MAX_S - DEBT_ALLOWED_S)
