"""`OfferedApp` tells an app that is broken from one without a lifespan, and never leaves its server waiting."""

import os
import socket
import sys
from contextlib import asynccontextmanager
from functools import partial

import pytest
import trio
from fastapi import FastAPI, Request
from fastapi.middleware.gzip import GZipMiddleware
from fastapi.testclient import TestClient
from quart import Quart

import shoal
from shoal import aio, blocking
from shoal.discovery import Offer, OfferedApp
from tests.support.polling import wait_until

PATIENCE_S = 20
COMPLETE = ["lifespan.startup.complete", "lifespan.shutdown.complete"]
FAILED = ["lifespan.startup.failed"]


class Server:
    """The lifespan of a server. It shuts down only after a startup that has succeeded."""

    def __init__(self):
        self.sent = []
        self._has_begun = False

    @property
    def types(self):
        return [message["type"] for message in self.sent]

    async def run(self, app):
        with trio.fail_after(PATIENCE_S):
            await app({"type": "lifespan", "state": {}}, self._receive, self._send)

    async def _receive(self):
        if not self._has_begun:
            self._has_begun = True
            return {"type": "lifespan.startup"}
        assert self.types == COMPLETE[:1], "the app would wait forever"
        return {"type": "lifespan.shutdown"}

    async def _send(self, message):
        assert message["type"].startswith("lifespan.")
        self.sent.append(message)


@pytest.fixture
def started(monkeypatch):
    offers = []

    def start(offer):
        offers.append(offer)

    monkeypatch.setattr(Offer, "start", start)
    return offers


@pytest.fixture
def offer(closed_address):
    return partial(OfferedApp, source=shoal.Client(f"http://{closed_address}"), name="web", port=8000)


def with_middleware(middleware, **options):
    api = FastAPI()
    api.add_middleware(middleware, **options)
    return api


def copying_the_scope(app):
    return lambda scope, receive, send: app({**scope}, receive, send)


def misconfigured(app):
    raise ValueError("the scope of the key is wrong")


async def imports_lazily(scope, receive, send):
    import no_such_module  # noqa: F401, PLC0415 (the app must fail when it is called)


async def builds_lazily(scope, receive, send):
    GZipMiddleware(None, minimum=1)


async def reads_the_environment(scope, receive, send):
    return os.environ["NO_SUCH_VARIABLE"]


class WithoutCall:
    def __init__(self, app):
        self.app = app


async def fails_in_a_task(scope, receive, send):
    async with trio.open_nursery() as nursery:
        nursery.start_soon(builds_lazily, scope, receive, send)


@pytest.mark.parametrize(
    ("app", "shown"),
    [
        (with_middleware(GZipMiddleware, minimum=1), "minimum"),
        (with_middleware(misconfigured), "the key"),
        (copying_the_scope(with_middleware(misconfigured)), "the key"),
        (imports_lazily, "no_such_module"),
        (builds_lazily, "minimum"),
        (fails_in_a_task, "minimum"),
        (with_middleware(WithoutCall), "not callable"),
        (reads_the_environment, "NO_SUCH_VARIABLE"),
    ],
)
async def test_broken_app_fails_the_startup(offer, started, app, shown):
    server = Server()
    with pytest.raises((TypeError, ValueError, ImportError, KeyError, ExceptionGroup)):
        await server.run(offer(app))
    assert server.types == FAILED
    assert shown in server.sent[0]["message"]
    assert not started


async def test_fastapi_command_finds_the_app_inside_other_wrappers(offer, started, monkeypatch):
    monkeypatch.setattr(sys, "argv", ["fastapi", "run"])
    api = FastAPI()
    offer(GZipMiddleware(api))
    await Server().run(api)
    assert started


def raising(error):
    async def app(scope, receive, send):
        raise error

    return app


async def returns(scope, receive, send):
    pass


async def reads_and_returns(scope, receive, send):
    await receive()


async def responds(scope, receive, send):
    await send({"type": "http.response.start", "status": 200})


async def unpacks_the_scope(scope, receive, send):
    def route(method, path, **_):
        pass

    route(**scope)


async def imports_by_type(scope, receive, send):
    __import__(f"handlers_{scope['type']}")


def only_for_http(app):
    async def middleware(scope, receive, send):
        Request(scope)

    return middleware


@pytest.mark.parametrize(
    "app",
    [
        returns,
        reads_and_returns,
        responds,
        unpacks_the_scope,
        imports_by_type,
        raising(AssertionError()),
        raising(KeyError("path")),
        raising(NotImplementedError()),
        raising(TypeError("unknown scope type")),
        with_middleware(only_for_http),
    ],
)
async def test_app_without_a_lifespan_is_offered(offer, started, app, caplog, capsys):
    server = Server()
    await server.run(offer(app))
    assert server.types == COMPLETE
    assert started
    assert not caplog.text + capsys.readouterr().err


async def test_ambiguous_error_is_shown_and_the_app_is_offered(offer, started, caplog, capsys):
    await Server().run(offer(raising(RuntimeError("not for me"))))
    assert started
    assert "not for me" in caplog.text + capsys.readouterr().err


async def test_error_during_the_startup_is_shown(offer, started, caplog, capsys):
    async def app(scope, receive, send):
        await receive()
        raise OSError("no database")

    with pytest.raises(OSError, match="no database"):
        await Server().run(offer(app))
    assert not started
    assert "no database" in caplog.text + capsys.readouterr().err


async def test_app_that_reports_a_failure_at_once_is_not_offered(offer, started):
    async def app(scope, receive, send):
        await send({"type": "lifespan.startup.failed"})

    server = Server()
    await server.run(offer(app))
    assert server.types == FAILED
    assert not started


@pytest.mark.slow
@pytest.mark.parametrize("app", [FastAPI(), Quart("app"), returns])
def test_closed_cluster_fails_the_startup(app, tmp_path):
    cluster = blocking.Cluster(shoal.Config.local(bind="127.0.0.1:0", data_dir=tmp_path))
    cluster.start().close()
    server = Server()
    with pytest.raises(shoal.NodeEnded):
        trio.run(server.run, OfferedApp(app, cluster, "web", 8000))
    assert server.types == FAILED


@pytest.mark.slow
def test_second_test_client_raises_with_a_cluster():
    cleanups = []

    @asynccontextmanager
    async def lifespan(_):
        try:
            yield
        finally:
            cleanups.append(True)

    cluster = aio.Cluster(shoal.Config.local(bind="127.0.0.1:0"), is_temporary=True)
    app = OfferedApp(FastAPI(lifespan=lifespan), cluster, "web", 8000)
    with TestClient(app):
        pass
    with pytest.raises(shoal.NodeEnded, match="only once"), TestClient(app):
        pass
    assert len(cleanups) == 2


@pytest.mark.slow
@pytest.mark.parametrize("has_agent", [False, True])
def test_each_test_client_offers_through_a_source_that_outlives_it(tmp_path, has_agent):
    config = shoal.Config.local(bind="127.0.0.1:0", http="127.0.0.1:0", data_dir=tmp_path)
    with blocking.Cluster(config, serve_http=has_agent) as node, socket.create_server(("127.0.0.1", 0)) as listener:
        source = shoal.Client(node.http_url) if has_agent else node
        api = with_middleware(OfferedApp, source=source, name="web", port=listener.getsockname()[1])
        for _ in range(2):
            with TestClient(api):
                node.wait(service="web", timeout=PATIENCE_S)
            wait_until("it is withdrawn", lambda: not node.instances("web", passing=False))


@pytest.mark.slow
def test_test_client_gets_no_warning_about_draining(offer, caplog, capsys):
    """It cannot be drained, but it opens no port, so there is nothing to withdraw."""
    with TestClient(offer(FastAPI())) as client:
        client.get("/")
    assert not caplog.text + capsys.readouterr().err
