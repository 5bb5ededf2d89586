"""The pipeline: its concurrency limit, error mapping, metrics, and what a disconnect or a shutdown interrupts."""

from importlib import import_module

import pytest
import trio
from trio.testing import wait_all_tasks_blocked

from shoal.api.http.pipeline import CONCURRENCY_MAX, GET, REMOTE_MAX
from shoal.api.http.responses import Problem, Response, StreamingResponse
from shoal.node.runtime.scheduler import run_job
from tests.api.http.slow_writes import SlowWrites
from tests.api.http_client import RawClient, add_routes, fetch_app, make_app, make_consul_app, serving
from tests.api.memory_node import MemoryNode

TIMEOUT_S = 15.0
SLOW_REQUEST = b"POST /slow HTTP/1.1\r\nHost: localhost\r\n\r\n"

both_servers = pytest.mark.parametrize("http_server", ["h11", "hypercorn"], indirect=True)


def app_with(handler):
    app = make_app(MemoryNode())
    add_routes(app, [("/v1/cluster/test", GET, handler)])
    return app


async def test_writes_queue_at_the_limit_while_reads_and_probes_are_served() -> None:
    writes = SlowWrites()
    async with trio.open_nursery() as nursery:
        for _ in range(CONCURRENCY_MAX + 20):
            nursery.start_soon(fetch_app, writes.app, "POST", "/slow")
        await wait_all_tasks_blocked()
        assert writes.running == CONCURRENCY_MAX
        for path in ("/livez", "/v1/agent/health", "/v1/agent/members"):
            assert (await fetch_app(writes.app, "GET", path)).status == 200
        writes.release.set()
    assert writes.finished == CONCURRENCY_MAX + 20


async def test_requests_that_wait_for_other_nodes_leave_slots_for_other_writes(autojump_clock) -> None:
    view = MemoryNode()
    view.join_blocks = True
    app, join = make_app(view), "/v1/agent/join?address=127.0.0.1:1"
    async with trio.open_nursery() as nursery:
        for _ in range(REMOTE_MAX):
            nursery.start_soon(fetch_app, app, "POST", join)
        await wait_all_tasks_blocked()
        rejected = await fetch_app(app, "POST", join)
        assert (rejected.status, rejected.headers["retry-after"]) == (429, "1")
        assert (await fetch_app(app, "POST", "/v1/agent/force-leave?node=n2")).status == 200
    assert (await fetch_app(app, "POST", join)).status == 200


@both_servers
async def test_write_completes_after_its_client_disconnects() -> None:
    writes = SlowWrites()
    with trio.fail_after(TIMEOUT_S):
        async with serving(writes.app) as address:
            client = await RawClient.connect(address)
            await client.send(SLOW_REQUEST)
            await writes.started.wait()
            await client.stream.aclose()
            await wait_all_tasks_blocked(0.01)
            writes.release.set()
            await writes.ended.wait()
    assert writes.finished == 1


@both_servers
@pytest.mark.parametrize("is_graceful", [True, False])
async def test_write_is_cancelled_when_the_server_stops(monkeypatch, is_graceful: bool) -> None:
    monkeypatch.setattr(import_module("shoal.api.http.server.serve"), "GRACE_S", 0.01)
    writes, shutdown = SlowWrites(), trio.Event()
    with trio.fail_after(TIMEOUT_S), trio.CancelScope() as scope:
        async with serving(writes.app, shutdown) as address:
            client = await RawClient.connect(address)
            await client.send(SLOW_REQUEST)
            await writes.started.wait()
            (shutdown.set if is_graceful else scope.cancel)()
            await writes.ended.wait()
    assert (writes.ended.is_set(), writes.finished) == (True, 0)


@pytest.mark.parametrize("kind", ["read", "steps", "async", "nursery"])
@pytest.mark.parametrize(
    ("error", "status", "code"), [(Problem(422, "NO", "no"), 422, "NO"), (RuntimeError("a bug"), 500, "INTERNAL")]
)
async def test_failing_handler_runs_once(caplog, contained_errors, kind, error, status, code):
    """Every kind of handler gets the same error response, and only an unexpected error is logged."""
    calls = []

    def read(request):
        calls.append(request)
        raise error

    def steps(request):
        yield
        read(request)

    async def write(request):
        read(request)

    async def in_nursery(request):
        async with trio.open_nursery():
            read(request)

    app = app_with({"read": read, "steps": steps, "async": write, "nursery": in_nursery}[kind])
    async with serving(app) as address:
        client = await RawClient.connect(address)
        responses = [await client.fetch("GET", "/v1/cluster/test") for _ in range(2)]  # the second may be a replay
    assert [(one.status, one.json["code"]) for one in responses] == [(status, code)] * 2
    assert len(calls) == 2
    assert any(record.exc_info and record.exc_info[1] is error for record in caplog.records) == (status == 500)


@pytest.mark.slow
@both_servers
async def test_stream_ends_when_its_client_disconnects() -> None:
    ended = trio.Event()

    async def chunks():
        yield b"first"
        await trio.sleep_forever()

    async def stream(_request):
        return StreamingResponse(chunks(), "text/plain", ended.set)

    with trio.fail_after(TIMEOUT_S):
        async with serving(app_with(stream)) as address:
            client = await RawClient.connect(address)
            await client.send(b"GET /v1/cluster/test HTTP/1.1\r\nHost: localhost\r\n\r\n")
            assert b"chunked" in await client.read_until(b"first")
            await client.stream.aclose()
            await ended.wait()


async def test_responses_are_counted_by_status() -> None:
    app = make_app(MemoryNode())
    await fetch_app(app, "GET", "/livez")
    await fetch_app(app, "GET", "/nothing")
    await fetch_app(app, "GET", "/livez", {"Host": "evil.example"})
    text = (await fetch_app(app, "GET", "/metrics")).text
    for code in (200, 404, 403):
        assert f'shoal_http_requests_total{{code="{code}"}} 1.0' in text


async def test_missing_trailing_slash_redirects() -> None:
    response = await fetch_app(make_app(MemoryNode()), "GET", "/v1/service?pretty")
    assert (response.status, response.headers["location"]) == (308, "/v1/service/?pretty")


@pytest.mark.parametrize("make", [make_app, make_consul_app])
def test_no_url_builders_are_compiled(make, monkeypatch) -> None:
    """Compiling them would take nine tenths of the time needed to create an app."""
    monkeypatch.setattr("tests.api.http_client.SharedMapApp.maps", {})
    monkeypatch.setattr("werkzeug.routing.Rule._compile_builder", lambda *_: pytest.fail("compiled"))
    assert len(list(make(MemoryNode()).url_map.iter_rules())) > 40


@pytest.mark.slow
@pytest.mark.parametrize("is_replayed", [False, True])
async def test_queued_read_is_dropped_only_if_its_client_disconnects(monkeypatch, is_replayed: bool) -> None:
    """A request that is pipelined behind a queued one is served too."""
    monkeypatch.setattr("shoal.api.http.server.connection.HALF_CLOSED_S", 0.0)
    request, calls, release = b"GET /v1/cluster/test HTTP/1.1\r\nHost: localhost\r\n\r\n", [], trio.Event()

    def long_job(_):
        while not release.is_set():
            yield

    app = app_with(lambda request: calls.append(request) or Response(b"ok"))
    with trio.fail_after(TIMEOUT_S):
        async with serving(app) as address, trio.open_nursery() as nursery:
            leaving, staying = await RawClient.connect(address), await RawClient.connect(address)
            for client in (leaving, staying):
                await client.fetch("GET", "/v1/cluster/test" if is_replayed else "/livez")
            calls.clear()
            nursery.start_soon(run_job, long_job, None)
            await trio.sleep(0.01)
            await leaving.send(request)
            await leaving.stream.send_eof()
            await staying.send(request)
            assert await leaving.read_until(b"never") == b""
            await staying.send(request)
            await trio.sleep(0.05)
            release.set()
            assert [(await staying.read_answer()).body for _ in range(2)] == [b"ok", b"ok"]
    assert len(calls) == 2
