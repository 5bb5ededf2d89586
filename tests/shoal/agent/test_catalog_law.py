"""Properties of blocking queries on the real catalog and both apps: no change is missed, and no client spins."""

from typing import Any

import pytest
import trio
import trio.testing
from hypothesis import HealthCheck, example, given, settings
from hypothesis import strategies as st
from quart_trio import QuartTrio

from shoal.api.facade import response_cache
from shoal.api.http import service_cache
from shoal.protocol.ulid import format_ulid
from tests.api.http_client import HttpResponse, fetch_app
from tests.shoal.agent.catalog_actions import ACTS, act, begun
from tests.shoal.agent.catalog_harness import AUTHORS, FIRST_INDEX
from tests.support.effort import examples, long_except

N2 = format_ulid(AUTHORS[1].id)
CONSUL_PATHS = (
    *("catalog/nodes?", "catalog/nodes?node-meta=rack:r1&", "catalog/services?", "catalog/services?node-meta=rack:r1&"),
    *("catalog/service/web?", "catalog/service/WEB?tag=a&", "catalog/service/consul?", "catalog/service/Consul?"),
    *("catalog/service/Web?node-meta=rack:r1&", "catalog/node/n2?", "catalog/node/N2?", f"catalog/node/{N2}?"),
    *("catalog/node/n2.eu?", "catalog/node-services/N2?", "health/node/N2?", "health/node/n2?"),
    *("health/checks/web?", "health/checks/WEB?node-meta=rack:r1&", "health/service/web?", "health/service/WEB?"),
    *("health/service/Web?passing&", "health/service/web?node-meta=rack:r1&", "health/state/any?"),
    *("health/state/critical?", "health/state/any?node-meta=rack:r1&", "coordinate/nodes?", "coordinate/node/N2?"),
    *(
        "catalog/node/ext?",
        "catalog/node/EXT?",
        "health/node/ext?",
        "health/state/passing?",
        "catalog/node-services/ext?",
    ),
    *("kv/a?", "event/list?", "config/proxy-defaults/global?"),
)
OTHER_PATHS = ("services?", "service/web?", "service/Web?", "cluster/services?", "cluster/services/web?")
PATHS = (*CONSUL_PATHS, *OTHER_PATHS)


_some_paths = st.lists(st.sampled_from(PATHS), min_size=1, max_size=8, unique=True)


def app_of(apps: tuple[QuartTrio, QuartTrio], path: str) -> QuartTrio:
    """Return the app that serves a path."""
    return apps[path in OTHER_PATHS]


def index_in(answer: HttpResponse) -> int:
    """Return a response's index, in either dialect."""
    for name in ("x-consul-index", "x-nomad-index"):
        if name in answer.headers:
            return int(answer.headers[name])
    return int(answer.json["index"])


def shown_in(answer: HttpResponse) -> Any:
    """Return what a response shows, without its index."""
    shown = answer.json if answer.headers["content-type"] == "application/json" else answer.text
    return {key: value for key, value in shown.items() if key != "index"} if isinstance(shown, dict) else shown


@pytest.mark.slow
@settings(max_examples=examples(60), deadline=None, suppress_health_check=list(HealthCheck))
@given(ACTS, _some_paths)
async def test_index_grows_with_every_change_and_never_decreases(
    monkeypatch: pytest.MonkeyPatch, acts: list[tuple[Any, ...]], paths: list[str]
) -> None:
    monkeypatch.setattr(response_cache, "ENTRIES_MAX", 0)
    monkeypatch.setattr(service_cache, "QUERY_SIZE_MAX", -1)  # no response gets a slot
    harness = begun()
    apps = harness.apps()
    before: dict[str, tuple[int, Any]] = {}
    for step in [("fail", 0), *acts]:
        act(harness, step)
        for path in paths:
            answer = await fetch_app(app_of(apps, path), "GET", f"/v1/{path}")
            assert answer.status in (200, 404), (path, answer.text)
            shown, index = shown_in(answer), index_in(answer)
            if path in before:
                assert index >= before[path][0], path
                assert shown == before[path][1] or index > before[path][0], path
            before[path] = (index, shown)
            assert index <= harness.catalog.topics.newest


class Follower:
    """A blocking client. It sends the index of its last response, or 0 if the index went backward."""

    def __init__(self, app: QuartTrio, path: str, index: int) -> None:
        self._app = app
        self._path = path
        self._index = index
        self.count = 0
        self.shown: Any = None

    async def follow(self) -> None:
        """Repeat the request forever."""
        while True:
            answer = await fetch_app(self._app, "GET", f"/v1/{self._path}index={self._index}&wait=60s")
            self.count += 1
            self.shown = shown_in(answer)
            index = index_in(answer)
            self._index = 0 if index < self._index else index


RENAMED_AS_IT_LEFT: list[tuple[Any, ...]] = [("member", 1, "web", {}), ("remove_service", 1, "a"), ("leave", 1, "n2")]
"""The rename frees a name for another member, whose services are then listed under it."""


@pytest.mark.slow
@settings(max_examples=examples(40), deadline=None, suppress_health_check=list(HealthCheck))
@given(ACTS, st.integers(0, 2**40), _some_paths)
@example(RENAMED_AS_IT_LEFT, 0, ["catalog/service/web?"])
async def test_blocking_client_misses_nothing_and_does_not_spin(
    autojump_clock: trio.testing.MockClock, acts: list[tuple[Any, ...]], index: int, paths: list[str]
) -> None:
    """From any index, a client catches up with two initial requests and one more per change."""
    harness = begun()
    apps = harness.apps()
    followers = [Follower(app_of(apps, path), path, index) for path in paths]
    async with trio.open_nursery() as nursery:
        for follower in followers:
            nursery.start_soon(follower.follow)
        await trio.testing.wait_all_tasks_blocked()
        for step in acts:
            act(harness, step)
            await trio.testing.wait_all_tasks_blocked()
        fresh = harness.apps()
        for path, follower in zip(paths, followers, strict=True):
            answer = await fetch_app(app_of(fresh, path), "GET", f"/v1/{path}")
            assert follower.shown == shown_in(answer) or not follower.count, path
            # a step may be two changes, and an unknown index makes the client start over
            assert follower.count <= 2 * len(acts) + 3, path
        nursery.cancel_scope.cancel()


@pytest.mark.slow
@pytest.mark.parametrize("path", long_except(PATHS, *PATHS[::3]))
async def test_idle_blocking_client_sends_one_request_per_wait(
    path: str, autojump_clock: trio.testing.MockClock
) -> None:
    for index in (0, 1, 2, FIRST_INDEX, FIRST_INDEX + 1, FIRST_INDEX + 2, FIRST_INDEX + 3, 2**63, 2**64 - 1):
        harness = begun()
        follower = Follower(app_of(harness.apps(), path), path, index)
        with trio.move_on_after(180):
            await follower.follow()
        assert 2 <= follower.count <= 6, index


@pytest.mark.parametrize(
    ("before", "after", "paths"),
    [
        (("fail", 1), ("member", 1, "n2", {"rack": "r9"}), ("health/state/any?", "catalog/nodes?")),
        (
            ("fail", 0),
            ("put_service", 1, "a", "Web", "b"),
            ("health/state/any?", "health/checks/web?", "health/node/n2?"),
        ),
        (("fail", 0), ("fail", 1), ("health/state/critical?", "catalog/node/n2?", "health/service/web?")),
        (
            ("fail", 0),
            ("member", 1, "n2", {"dc": "dc2"}),
            ("catalog/services?", "health/checks/web?", "health/state/any?", "coordinate/nodes?"),
        ),
        (("fail", 0), ("set_coordinate", 1, 0.05), ("coordinate/nodes?", "coordinate/node/N2?")),
    ],
    ids=["returns with other tags", "service with other tags", "fails", "other data centre", "other coordinate"],
)
async def test_change_raises_the_index_of_every_list_that_shows_it(
    before: tuple[Any, ...], after: tuple[Any, ...], paths: tuple[str, ...]
) -> None:
    harness = begun()
    app = harness.apps()[0]
    act(harness, before)
    first = {path: index_in(await fetch_app(app, "GET", f"/v1/{path}")) for path in paths}
    act(harness, after)
    for path in paths:
        assert index_in(await fetch_app(app, "GET", f"/v1/{path}")) > first[path], path
