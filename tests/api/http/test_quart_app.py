"""Ordinary Quart views, hooks and error handlers work on each listener's app, with both servers."""

import pytest
import trio
from quart import abort, g, redirect, request, request_finished, request_started, url_for

from shoal.api.http.responses import StreamingResponse
from tests.api.http_client import RawClient, add_routes, fetch_app, make_app, make_consul_app, serving
from tests.api.memory_node import MemoryNode

pytestmark = pytest.mark.parametrize("http_server", ["h11", "hypercorn"], indirect=True)


@pytest.fixture(params=[make_app, make_consul_app])
def app(request):
    return request.param(MemoryNode())


@pytest.mark.slow
async def test_hooks_run_for_repeated_reads_writes_and_errors(app):
    seen = []

    @app.before_request
    async def count():
        seen.append(request.path)
        g.number = len(seen)

    @app.after_request
    async def stamp(response):
        response.headers.add("X-Number", g.number)
        return response

    requests = [("GET", "/v1/agent/members")] * 3 + [("POST", "/v1/cluster/force-leave"), ("GET", "/nothing")]
    async with serving(app) as address:
        client = await RawClient.connect(address)
        assert [(await client.fetch(*one)).headers["x-number"] for one in requests] == list("12345")
    assert seen == [path for _, path in requests]


@pytest.mark.slow
@pytest.mark.parametrize("kind", ["middleware", "teardown_appcontext", "request_started", "request_finished"])
async def test_middleware_and_signals_see_repeated_reads(kind):
    app, calls = make_app(MemoryNode()), []
    inner = app.asgi_app

    async def record(*_, **__):
        calls.append(kind)

    async def middleware(scope, receive, send):
        await record()
        await inner(scope, receive, send)

    if kind == "middleware":
        app.asgi_app = middleware
    elif kind == "teardown_appcontext":
        app.teardown_appcontext(record)
    else:
        (request_started if kind == "request_started" else request_finished).connect(record, app)
    async with serving(app) as address:
        client = await RawClient.connect(address)
        for _ in range(3):
            assert (await client.fetch("GET", "/v1/agent/members")).status == 200
    assert len(calls) == 3


@pytest.mark.slow
async def test_hook_can_reject_a_request(app):
    app.before_request(lambda: ("closed", 423))
    response = await fetch_app(app, "GET", "/livez")
    assert (response.status, response.text) == (423, "closed")


@pytest.mark.slow
async def test_view_reads_json_and_is_validated_and_counted(app):
    @app.post("/echo/<int:number>")
    async def echo(number):
        return {"body": await request.get_json(), "q": request.args["q"], "url": url_for("echo", number=number)}, 201

    headers = {"Content-Type": "application/json"}
    response = await fetch_app(app, "POST", "/echo/7?q=x", headers, b"[1]")
    assert (response.status, response.json) == (201, {"body": [1], "q": "x", "url": "/echo/7"})
    assert (await fetch_app(app, "POST", "/echo/7?q=x", headers, b"[")).status == 400
    assert (await fetch_app(app, "POST", "/echo/7", {"Origin": "http://evil.example"})).status == 403
    assert 'code="201",route="/echo/<int:number>"' in (await fetch_app(app, "GET", "/metrics")).text
    assert (await fetch_app(app, "GET", "/openapi.json")).status == 200


@pytest.mark.slow
@pytest.mark.parametrize(
    ("view", "status"),
    [(lambda: abort(410), 410), (lambda: redirect("/"), 302), (lambda: {}["x"], 409), (lambda: 1 / 0, 500)],
)
async def test_view_aborts_redirects_or_raises(app, view, status, contained_errors):
    app.add_url_rule("/view", "view", view)
    app.register_error_handler(KeyError, lambda _: ("handled", 409))
    assert (await fetch_app(app, "GET", "/view")).status == status


@pytest.mark.slow
async def test_view_streams_until_its_client_disconnects(app):
    ended = trio.Event()

    async def chunks():
        try:
            yield "first"
            await trio.sleep_forever()
        finally:
            ended.set()

    @app.get("/stream")
    async def stream():
        return chunks()

    with trio.fail_after(15):
        async with serving(app) as address:
            client = await RawClient.connect(address)
            await client.send(b"GET /stream HTTP/1.1\r\nHost: localhost\r\n\r\n")
            assert b"chunked" in await client.read_until(b"first")
            await client.stream.aclose()
            await ended.wait()


async def test_stream_is_released_if_a_hook_replaces_it(app):
    ended = trio.Event()

    async def stream(_request):
        return StreamingResponse(trio.open_memory_channel(0)[1], "text/plain", ended.set)

    add_routes(app, [("/stream", ("GET",), stream)])
    app.after_request(lambda _: app.response_class("replaced"))
    assert (await fetch_app(app, "GET", "/stream")).text == "replaced"
    assert ended.is_set()
