"""Embedding a node changes no other library, and Shoal survives the loss of each private name that it uses."""

import multiprocessing
import socket
import ssl
import subprocess
import sys
from types import SimpleNamespace

import pytest
import trio

import shoal
from shoal.api.http.quart_app import Rule
from shoal.api.http.responses import Response
from shoal.api.http.server.transport import Disconnected, TlsTransport
from shoal.embedding import process_exit
from shoal.node.process import inherited_loop
from shoal.node.transport import idle_loop
from tests.api.http_client import add_routes, fetch_app, make_app
from tests.api.memory_node import MemoryNode
from tests.support.certificate import make_certificate

EMBEDDER = """
import hashlib, multiprocessing, os, sys
import h11, msgpack, msgspec, nacl.signing, quart_trio, ssl, trio

def snapshot():
    modules = {name: one for name, one in sys.modules.items() if not name.startswith(("shoal", "__"))}
    return {(name, key): value for name, one in modules.items() for key, value in vars(one).items()
            if callable(value) or type(value).__name__ in ("Pattern", "module")} | modules

def work():
    before = snapshot()
    import shoal.blocking, shoal.agent.http, shoal.cli.root, shoal.node.services.checks.http
    with shoal.blocking.Cluster(shoal.Config.local(bind="127.0.0.1:0", http="127.0.0.1:0"), is_temporary=True,
                                serve_http=True):
        after = snapshot()
    print([key for key, value in before.items() if after.get(key, value) is not value])

worker = multiprocessing.get_context("fork").Process(target=work)
worker.start()
worker.join()
"""


@pytest.mark.slow
def test_embedded_node_replaces_nothing_in_other_modules():
    """Checked in a pool worker, where a node needs the most from its process."""
    done = subprocess.run([sys.executable, "-c", EMBEDDER], capture_output=True, text=True, timeout=120, check=True)
    assert (done.stdout, done.stderr) == ("[]\n", "")


@pytest.mark.slow
def test_nodes_join_without_the_internals_of_trio(tmp_path, monkeypatch):

    public = SimpleNamespace(**{name: value for name, value in vars(trio).items() if not name.startswith("_")})
    for module in (idle_loop, inherited_loop):
        monkeypatch.setattr(module, "trio", public)

    async def join():
        config = shoal.Config.local(name="a", bind="127.0.0.1:0", data_dir=tmp_path / "a")
        async with shoal.open_node(config) as a:
            other = config.replace(name="b", data_dir=tmp_path / "b", key_file=tmp_path / "a" / "cluster.key")
            async with shoal.open_node(other) as b:
                await b.join([str(a.address)])
                return len(b.members())

    assert trio.run(join) == 2


@pytest.mark.parametrize("has_buffer", [True, False])
async def test_failed_handshake_sends_no_alert_without_the_internals_of_trio(tmp_path, has_buffer):
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(*make_certificate(tmp_path))
    server, client = socket.socketpair()
    transport = TlsTransport(server, context)
    if not has_buffer:
        transport._stream = SimpleNamespace(do_handshake=transport._stream.do_handshake)
    with client:
        client.sendall(bytes.fromhex("16 0303 0004 01 000000"))  # an empty ClientHello
        client.shutdown(socket.SHUT_WR)
        with pytest.raises(Disconnected):
            await transport.handshake()
        transport.abort()
        assert client.recv(1) == (b"\x15" if has_buffer else b"")  # the record type of an alert


@pytest.mark.slow
async def test_routes_match_without_the_internals_of_werkzeug(monkeypatch):
    """If werkzeug stops calling the overridden method, `Rule` behaves as its base class does."""
    app = make_app(MemoryNode())
    monkeypatch.delattr(Rule, "_compile_builder")
    add_routes(app, [("/new/<name>", ("GET",), lambda _, name: Response(name.encode()))])
    assert (await fetch_app(app, "GET", "/new/web")).body == b"web"


@pytest.mark.slow
@pytest.mark.filterwarnings("ignore:.*fork:DeprecationWarning")
def test_forked_worker_runs_its_callbacks_without_the_internals_of_pools(tmp_path):

    def work():
        for library in ("multiprocessing", "billiard"):
            sys.modules[f"{library}.process"] = SimpleNamespace(current_process=object)
        process_exit.register((tmp_path / "stopped").touch)

    worker = multiprocessing.get_context("fork").Process(target=work)
    worker.start()
    worker.join(20)
    assert (worker.exitcode, (tmp_path / "stopped").exists()) == (0, True)
