"""An expensive response is not rebuilt at once for the clients that watch it."""

from collections.abc import Callable

import pytest
import trio
from trio.testing import MockClock

from shoal.node.runtime.scheduler import BACKOFF_FACTOR, BACKOFF_MAX_S
from tests.api.http_client import fetch_app
from tests.shoal.agent.catalog_harness import CatalogHarness

BUILD_S = 1.0


@pytest.mark.parametrize(
    ("is_consul", "path"),
    [
        (True, "catalog/service/web"),
        (False, "service/web"),
        (False, "cluster/services/web"),
        (False, "cluster/services"),
    ],
)
async def test_blocking_queries_back_off_from_an_expensive_response(
    monkeypatch: pytest.MonkeyPatch, autojump_clock: MockClock, is_consul: bool, path: str
) -> None:
    """A request with an index backs off once, within its wait time; one without is answered at once."""
    harness = CatalogHarness()
    app, view = harness.apps()[not is_consul], harness.view

    def slowed(read: Callable[..., object]) -> Callable[..., object]:
        def call(*arguments: object) -> object:
            autojump_clock.jump(BUILD_S)
            return read(*arguments)

        return call

    # Each route calls one of these, once per build.
    for name in ("instances", "node_versions", "datacenters"):
        monkeypatch.setattr(view, name, slowed(getattr(view, name)))

    async def delay_s(tag: str, query: str) -> float:
        await trio.sleep(BUILD_S)  # the scheduler pauses for as long as the previous build took
        harness.put_service(0, "a", "web", tag)
        began = trio.current_time()
        assert tag.encode() in (await fetch_app(app, "GET", f"/v1/{path}?{query}")).body
        return trio.current_time() - began - BUILD_S

    assert await delay_s("first", "") == 0
    assert await delay_s("second", "index=1") == (BACKOFF_FACTOR - 1) * BUILD_S
    assert await delay_s("third", "index=1&wait=2s") == 2
    assert await delay_s("fourth", "") == 0

    async def poll() -> None:
        while True:
            await trio.sleep(BUILD_S)
            harness.put_service(0, "a", "web", "fifth", str(trio.current_time()))
            await fetch_app(app, "GET", f"/v1/{path}")
            harness.put_service(0, "a", "web", "fifth")

    async with trio.open_nursery() as nursery:
        nursery.start_soon(poll)
        assert await delay_s("fifth", "index=1") <= BACKOFF_MAX_S + BUILD_S
        nursery.cancel_scope.cancel()
