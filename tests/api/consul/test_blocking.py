"""Blocking queries: how long they wait, which changes end them, and what waiting costs other requests."""

from collections.abc import Awaitable, Callable
from contextlib import AsyncExitStack

import pytest
import trio
import trio.testing
from quart_trio import QuartTrio

from shoal.api.consul.catalog import listing
from shoal.api.facade.catalog import TopicWatch
from shoal.api.facade.tokens import Scope
from shoal.api.http.blocking import FOREIGN_WAIT_MAX_S, JITTER_SHARE, WAIT_DEFAULT_S, WAIT_MAX_S
from shoal.api.http.pipeline import CONCURRENCY_MAX
from shoal.protocol.catalog.check import Check
from tests.api.http_client import HttpResponse, RawClient, fetch_app, fetch_consul, make_consul_app, serving
from tests.api.memory_node import (
    MemoryNode,
    member_id,
    place,
    remote_service,
    token_of,
)
from tests.api.observe import Waiters
from tests.support.polling import wait_until

SERVICE = "/v1/health/service/web"
LISTINGS = (
    "/v1/catalog/nodes",
    "/v1/catalog/services",
    "/v1/catalog/service/web",
    "/v1/catalog/node/n2",
    "/v1/catalog/node/N2",
    "/v1/catalog/node-services/n2",
    "/v1/health/node/n2",
    "/v1/health/checks/web",
    "/v1/health/checks/WEB",
    "/v1/health/service/web",
    "/v1/health/service/Web",
    "/v1/health/state/any",
)
VACANT = (
    *("/v1/kv/x", "/v1/kv/x?recurse", "/v1/kv/?recurse", "/v1/kv/x?keys", "/v1/kv/?keys", "/v1/kv/x?raw"),
    *("/v1/session/list", "/v1/session/node/n1", "/v1/query"),
    *("/v1/session/info/c60b0e06-0bf7-4a87-a5d3-3bb9e3f4f9b0", "/v1/config/service-defaults", "/v1/config/"),
    *("/v1/config/proxy-defaults/global", "/v1/connect/intentions"),
)
"""Routes of stores that are always empty."""
MESH = ("/v1/health/connect/web", "/v1/health/ingress/web", "/v1/catalog/connect/web")
PLACES = ("/v1/coordinate/nodes", "/v1/coordinate/node/N2", "/v1/coordinate/node/nobody")


async def _asking(view: MemoryNode, target: str, change: Callable[[], Awaitable[object]]) -> tuple[HttpResponse, float]:
    """Send a request, call `change` once it waits, and return the response and its time."""
    answers: list[HttpResponse] = []
    app = make_consul_app(view)
    began = trio.current_time()

    async def ask() -> None:
        answers.append(await fetch_app(app, "GET", target))

    async with trio.open_nursery() as nursery:
        nursery.start_soon(ask)
        await trio.testing.wait_all_tasks_blocked()
        await change()
    return answers[0], trio.current_time() - began


def _index(view: MemoryNode) -> int:
    """Return the current index of `SERVICE`."""
    return view.catalog.index(TopicWatch("service", "web"))


async def _nothing() -> None:
    """Change nothing."""


@pytest.mark.parametrize("path", LISTINGS)
async def test_blocking_query_returns_on_a_change(path: str, autojump_clock: trio.testing.MockClock) -> None:
    view = MemoryNode()
    waiters = Waiters(view)
    view.add_remote("n2", remote_service("web"))
    index = int((await fetch_consul(view, "GET", path)).headers["x-consul-index"])

    async def change() -> None:
        assert waiters.count == 1
        view.change_member(2, tags={"rack": "r9"})
        view.add_remote("n2", remote_service("web", tags=("new",)), Check("c", "c", service_id="web"))

    answer, waited_s = await _asking(view, f"{path}?index={index}&wait=60s", change)
    assert answer.status == 200
    assert int(answer.headers["x-consul-index"]) > index
    assert waited_s == 0
    assert waiters.count == 0


@pytest.mark.parametrize(
    ("wait", "seconds"),
    [
        ("1s", 1),
        ("120000ms", 120),
        ("10m", 600),
        ("", WAIT_DEFAULT_S),
        ("0s", WAIT_DEFAULT_S),
        ("-5s", WAIT_DEFAULT_S),
        ("11m", WAIT_MAX_S),
        ("9999h", WAIT_MAX_S),
    ],
)
async def test_blocking_query_times_out(wait: str, seconds: float, autojump_clock: trio.testing.MockClock) -> None:
    """Without a change the response is sent after `wait` and up to a sixteenth more, with the same index."""
    view = MemoryNode()
    answer, waited_s = await _asking(view, f"{SERVICE}?index={_index(view)}&wait={wait}", _nothing)
    assert (answer.status, answer.json) == (200, [])
    assert int(answer.headers["x-consul-index"]) == _index(view)
    assert seconds <= waited_s <= seconds * (1 + 1 / JITTER_SHARE)


@pytest.mark.slow
async def test_blocking_query_timeouts_are_jittered(autojump_clock: trio.testing.MockClock) -> None:
    view = MemoryNode()
    ends = {(await _asking(view, f"{SERVICE}?index={_index(view)}&wait=16s", _nothing))[1] for _ in range(20)}
    assert len(ends) > 10


@pytest.mark.parametrize("query", ["", "index=0&wait=60s", "wait=60s", "index={older}&wait=60s", "index=1"])
async def test_blocking_query_without_a_current_index_returns_immediately(
    query: str, autojump_clock: trio.testing.MockClock
) -> None:
    view = MemoryNode()
    _, waited_s = await _asking(view, f"{SERVICE}?{query.format(older=_index(view) - 1)}", _nothing)
    assert waited_s == 0


@pytest.mark.slow
@pytest.mark.parametrize("path", [*LISTINGS, *VACANT, *MESH, *PLACES])
async def test_blocking_query_with_an_unknown_index_returns_immediately(
    path: str, autojump_clock: trio.testing.MockClock
) -> None:
    """The index may come from another node or an earlier run."""
    view = MemoryNode()
    joint = "&" if "?" in path else "?"
    for index in (view.catalog.newest + 1, 2**64 - 1):
        answer, waited_s = await _asking(view, f"{path}{joint}index={index}&wait=10s", _nothing)
        assert (int(answer.headers["x-consul-index"]) <= view.catalog.newest, waited_s) == (True, 0)


@pytest.mark.parametrize(("wait", "seconds"), [("1s", 1), ("10s", 10), ("60s", FOREIGN_WAIT_MAX_S)])
async def test_blocking_query_with_the_index_of_another_resource(
    wait: str, seconds: float, autojump_clock: trio.testing.MockClock
) -> None:
    """An index between the response's own and the newest waits, but only for seconds; a change ends the wait."""
    view = MemoryNode()
    view.add_remote("n2", remote_service("other"))
    view.add_remote("n2", remote_service("another"))
    for index in (_index(view) + 1, view.catalog.newest):
        answer, waited_s = await _asking(view, f"{SERVICE}?index={index}&wait={wait}", _nothing)
        assert int(answer.headers["x-consul-index"]) == _index(view)
        assert seconds <= waited_s <= seconds * (1 + 1 / JITTER_SHARE)

    async def change() -> None:
        view.add_remote("n2", remote_service("web"))

    _, waited_s = await _asking(view, f"{SERVICE}?index={view.catalog.newest}&wait={wait}", change)
    assert waited_s == 0


@pytest.mark.slow
async def test_blocking_query_for_a_large_response_is_rate_limited(
    autojump_clock: trio.testing.MockClock, monkeypatch: pytest.MonkeyPatch
) -> None:
    """No client misses the last change."""
    monkeypatch.setattr(listing, "LARGE_SIZE", 1)
    monkeypatch.setattr(listing, "REUSE_S_PER_BYTE", 0.001)
    view = MemoryNode()
    app = make_consul_app(view)
    path = "/v1/catalog/nodes"
    stands_s = len((await fetch_app(app, "GET", path)).body) * 0.001
    indexes = [1]

    async def follow() -> None:
        while True:
            answer = await fetch_app(app, "GET", f"{path}?index={indexes[-1]}&wait=60s")
            indexes.append(int(answer.headers["x-consul-index"]))

    async with trio.open_nursery() as nursery:
        nursery.start_soon(follow)
        for number in range(200):
            view.change_member(2, tags={"rack": f"r{number % 7}"})
            newest = await fetch_app(app, "GET", path) if number == 100 else None
            assert newest is None or int(newest.headers["x-consul-index"]) == view.catalog.newest
            await trio.sleep(0.05)
        assert 5 / stands_s <= len(indexes) <= 10 / stands_s + 4
        await trio.sleep(stands_s)
        assert indexes[-1] == view.catalog.newest
        assert indexes == sorted(set(indexes))
        nursery.cancel_scope.cancel()


@pytest.mark.parametrize("path", VACANT)
async def test_blocking_query_on_an_empty_store_waits(path: str, autojump_clock: trio.testing.MockClock) -> None:
    """The index is constant and above 0, so that polling clients do not spin."""
    view = MemoryNode()
    joint = "&" if "?" in path else "?"
    first = await fetch_consul(view, "GET", path)
    index = int(first.headers["x-consul-index"])
    assert index > 0

    async def change() -> None:
        view.add_remote("n2", remote_service("web"))

    answer, waited_s = await _asking(view, f"{path}{joint}index={index}&wait=60s", change)
    assert (answer.status, answer.body, answer.headers["x-consul-index"]) == (first.status, first.body, str(index))
    assert 60 <= waited_s <= 64


@pytest.mark.parametrize("path", PLACES)
async def test_blocking_query_on_coordinates(path: str, autojump_clock: trio.testing.MockClock) -> None:
    """A request for coordinates waits until one changes; also for a node that does not exist yet."""
    view = MemoryNode()
    index = (await fetch_consul(view, "GET", path)).headers["x-consul-index"]

    async def move() -> None:
        view.set_coordinate(2, place(0.5))

    _, waited_s = await _asking(view, f"{path}?index={index}&wait=60s", _nothing)
    assert waited_s >= 60
    answer, waited_s = await _asking(view, f"{path}?index={index}&wait=60s", move)
    assert (int(answer.headers["x-consul-index"]) > int(index), waited_s) == (True, 0)


@pytest.mark.parametrize("name", ["n2", "N2", member_id(2)])
async def test_blocking_query_on_a_node_by_id_or_case_insensitive_name(
    name: str, autojump_clock: trio.testing.MockClock
) -> None:
    view = MemoryNode()
    index = (await fetch_consul(view, "GET", f"/v1/catalog/node/{name}")).headers["x-consul-index"]

    async def change() -> None:
        view.add_remote("n2", remote_service("web"))

    answer, waited_s = await _asking(view, f"/v1/catalog/node/{name}?index={index}&wait=60s", change)
    assert (waited_s, "web" in answer.json["Services"]) == (0, True)


@pytest.mark.parametrize("path", ["/v1/health/state/any", "/v1/health/checks/web", "/v1/catalog/services"])
async def test_blocking_query_on_nodes_wakes_on_a_metadata_change(
    path: str, autojump_clock: trio.testing.MockClock
) -> None:
    view = MemoryNode()
    index = (await fetch_consul(view, "GET", f"{path}?node-meta=rack:r2")).headers["x-consul-index"]

    async def change() -> None:
        view.change_member(2, tags={"rack": "r9"})

    _, waited_s = await _asking(view, f"{path}?node-meta=rack:r2&index={index}&wait=60s", change)
    assert waited_s == 0


async def test_blocking_query_is_not_woken_by_another_service(autojump_clock: trio.testing.MockClock) -> None:
    view = MemoryNode()

    async def change() -> None:
        view.add_remote("n2", remote_service("other"))

    _, waited_s = await _asking(view, f"{SERVICE}?index={_index(view)}&wait=10s", change)
    assert waited_s >= 10


async def test_blocking_query_on_a_service_that_does_not_exist_yet(autojump_clock: trio.testing.MockClock) -> None:
    view = MemoryNode()

    async def change() -> None:
        await fetch_consul(view, "PUT", "/v1/agent/service/register", {"Name": "web"})

    answer, waited_s = await _asking(view, f"{SERVICE}?index={_index(view)}&wait=10s", change)
    assert (len(answer.json), waited_s) == (1, 0)


@pytest.mark.parametrize("path", ["/v1/catalog/service/consul", "/v1/catalog/services?node-meta=rack:r2"])
async def test_blocking_query_wakes_on_a_service_or_node_change(
    path: str, autojump_clock: trio.testing.MockClock
) -> None:
    view = MemoryNode()
    waiters = Waiters(view)
    joint = "&" if "?" in path else "?"
    index = int((await fetch_consul(view, "GET", path)).headers["x-consul-index"])

    async def change() -> None:
        view.change_member(2, tags={"rack": "r9"})

    answer, waited_s = await _asking(view, f"{path}{joint}index={index}&wait=10s", change)
    assert waited_s == 0
    assert int(answer.headers["x-consul-index"]) > index
    assert waiters.count == 0


async def test_blocking_query_rechecks_the_token(autojump_clock: trio.testing.MockClock) -> None:
    """A token that was revoked while its request waited gets no data."""
    view = MemoryNode()
    view.add_remote("n2", remote_service("web"))
    index = view.catalog.index(TopicWatch("service", "web"))
    app, token = make_consul_app(view, acl=True), token_of(Scope.SERVICE_READ)
    answers: list[HttpResponse] = []

    async def ask() -> None:
        answers.append(await fetch_app(app, "GET", f"{SERVICE}?index={index}&wait=10s", {"X-Consul-Token": token}))

    async with trio.open_nursery() as nursery:
        nursery.start_soon(ask)
        await trio.testing.wait_all_tasks_blocked()
        view.forget_token(token)
        view.remove_remote("n2", service_id="web")
    assert (answers[0].status, answers[0].text) == (403, "ACL not found")


@pytest.mark.slow
async def test_blocking_query_releases_its_slot(autojump_clock: trio.testing.MockClock) -> None:
    """More requests can block than there are slots. Others are served meanwhile, and a change wakes them all."""
    view = MemoryNode()
    waiters = Waiters(view)
    app = make_consul_app(view)
    answers: list[HttpResponse] = []

    index = _index(view)

    async def ask(app: QuartTrio) -> None:
        answers.append(await fetch_app(app, "GET", f"{SERVICE}?index={index}&wait=10m"))

    count = CONCURRENCY_MAX * 3
    async with trio.open_nursery() as nursery:
        for _ in range(count):
            nursery.start_soon(ask, app)
        await trio.testing.wait_all_tasks_blocked()
        assert waiters.count == count
        answer = await fetch_app(app, "PUT", "/v1/agent/service/register", body=b'{"Name": "web"}')
        assert answer.status == 200
    assert len(answers) == count
    assert {len(one.json) for one in answers} == {1}


@pytest.mark.slow
async def test_blocking_query_ends_on_disconnect() -> None:
    view = MemoryNode()
    waiters = Waiters(view)
    async with serving(make_consul_app(view)) as address:
        client = await RawClient.connect(address)
        await client.send(f"GET {SERVICE}?index={_index(view)} HTTP/1.1\r\nHost: localhost\r\n\r\n".encode())
        with trio.fail_after(10):
            while waiters.count == 0:
                await trio.testing.wait_all_tasks_blocked()
            await client.stream.aclose()
            while waiters.count:
                await trio.testing.wait_all_tasks_blocked()


class _Steps(trio.abc.Instrument):
    """Counts how often any task runs."""

    count = 0

    def before_task_step(self, task: trio.lowlevel.Task) -> None:
        self.count += 1


@pytest.mark.slow
async def test_blocking_queries_do_no_work_while_they_wait(mock_clock: trio.testing.MockClock) -> None:
    """During a minute, a server with 30 waiting connections runs its tasks no more often than one without any."""
    view, steps = MemoryNode(), _Steps()
    waiters = Waiters(view)
    trio.lowlevel.add_instrument(steps)

    async def steps_in_a_minute() -> int:
        await trio.testing.wait_all_tasks_blocked()
        before = steps.count
        for _ in range(60):
            mock_clock.jump(1)
            await trio.testing.wait_all_tasks_blocked()
        return steps.count - before

    async with serving(make_consul_app(view)) as address, AsyncExitStack() as connections:
        idle = await steps_in_a_minute()
        for _ in range(30):
            client = await RawClient.connect(address)
            await connections.enter_async_context(client.stream)
            await client.send(f"GET {SERVICE}?index={_index(view)} HTTP/1.1\r\nHost: localhost\r\n\r\n".encode())
        await trio.to_thread.run_sync(wait_until, "all queries wait", lambda: waiters.count == 30)
        assert await steps_in_a_minute() <= idle
        assert waiters.count == 30


@pytest.mark.slow
async def test_blocking_query_returns_200_on_shutdown() -> None:
    view = MemoryNode()
    waiters = Waiters(view)
    shutdown = trio.Event()
    async with serving(make_consul_app(view), shutdown) as address:
        clients = [await RawClient.connect(address) for _ in range(5)]
        for client in clients:
            await client.send(f"GET {SERVICE}?index={_index(view)} HTTP/1.1\r\nHost: localhost\r\n\r\n".encode())
        with trio.fail_after(10):
            while waiters.count < len(clients):
                await trio.testing.wait_all_tasks_blocked()
            shutdown.set()
            for client in clients:
                assert (await client.read_answer()).headers["x-consul-index"] == str(_index(view))
