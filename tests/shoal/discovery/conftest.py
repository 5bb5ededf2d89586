"""A node that serves the HTTP API, so that a test can use it as an embedded node and as an agent."""

import socket
from contextlib import ExitStack, closing

import pytest

import shoal
from shoal import blocking
from shoal.simulations.processes.port_block import free_address
from tests.shoal.discovery.callers import Caller
from tests.shoal.discovery.servers import Server


@pytest.fixture
def stack():
    with ExitStack() as opened:
        yield opened


@pytest.fixture
def config(tmp_path):
    return shoal.Config.local(name="a", bind="127.0.0.1:0", http=free_address(), data_dir=tmp_path / "a")


@pytest.fixture
def cluster(config, stack):
    return stack.enter_context(closing(blocking.Cluster(config, serve_http=True).start()))


@pytest.fixture(params=["embedded", "agent"])
def source(request, cluster):
    return cluster if request.param == "embedded" else shoal.Client(cluster.http_url)


@pytest.fixture
def serve(cluster, stack):
    """Return a function that starts a server and registers it."""

    def start(name="web", *, fault="", certificate=None, on=cluster, **fields):
        server = stack.enter_context(closing(Server(fault, certificate)))
        on.register(name, server.port, id=f"{name}-{server.port}", **fields)
        return server

    return start


@pytest.fixture
def add_dead(cluster, stack):
    """Return a function that registers a port which refuses connections, or with `is_silent` ignores them."""

    def add(*, is_silent=False, **fields):
        dead = stack.enter_context(socket.socket())
        dead.bind(("127.0.0.1", 0))
        if is_silent:  # Linux drops the SYNs for a full backlog
            dead.listen(0)
            stack.enter_context(socket.create_connection(dead.getsockname()))
        _, port = dead.getsockname()
        cluster.register("web", port, id=f"dead-{port}", **fields)
        return port

    return add


@pytest.fixture(params=["httpx sync embedded", "httpx asyncio agent", "httpx2 sync agent", "httpx2 trio embedded"])
def caller(request, cluster):
    library, loop, source = request.param.split()
    return Caller(library, loop, cluster if source == "embedded" else shoal.AsyncClient(cluster.http_url))
