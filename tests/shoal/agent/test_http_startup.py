"""What an agent does while it is importing Quart."""

import os
import re
import select
import socket
import sys
from contextlib import closing
from types import SimpleNamespace

import pytest
import trio
import trio.testing

import shoal
from shoal.agent.http import JOIN_HEAD_START_S, Listening
from shoal.blocking import Cluster
from tests.support.http import connect
from tests.support.polling import wait_until
from tests.support.programs import running

GATED_AGENT = """
import os, sys

class Gate:
    def find_spec(self, name, *_):
        if name == "quart":
            os.write(2, b"importing Quart\\n")
            if os.read(0, 1) != b"y":
                raise ImportError("no Quart")

sys.meta_path.insert(0, Gate())
from shoal.cli import main
main()
"""


@pytest.fixture(params=["h11", "hypercorn"])
def agent(request, tmp_path):
    """An agent that has joined a seed, although its import of Quart is blocked until a byte arrives on stdin."""
    log, (gate, stdin) = tmp_path / "log", socket.socketpair()
    seed = Cluster(shoal.Config.local(name="seed", bind="127.0.0.1:0", data_dir=tmp_path / "seed"))
    with seed, gate, stdin, socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager:
        manager.bind(str(tmp_path / "n"))
        manager.setblocking(False)
        command = [
            *(sys.executable, "-c", GATED_AGENT, "agent", "--data-dir", tmp_path / "agent", "--bind", "127.0.0.1:0"),
            *("--http", "127.0.0.1:0", "--consul-http", "127.0.0.1:0", "--http-server", request.param),
            *("--join", seed.local.address, "--key-file", tmp_path / "seed" / "cluster.key"),
        ]
        with running(
            command, log=log, stdin=stdin, env=os.environ | {"NOTIFY_SOCKET": manager.getsockname()}
        ) as process:
            wait_until("it joins", lambda: len(seed.members()) == 2 and "importing Quart" in log.read_text(), 60)
            wait_until("it logs its address", lambda: " http=" in log.read_text())
            with pytest.raises(BlockingIOError):
                manager.recv(1024)
            manager.settimeout(30)
            yield SimpleNamespace(process=process, log=log, gate=gate, manager=manager)


@pytest.mark.parametrize(
    ("sync_s", "request_s", "import_s"), [(0.25, 9, 0.25), (9, 0.5, 0.5), (9, 9, JOIN_HEAD_START_S)]
)
def test_import_waits_for_a_sync_a_request_or_the_head_start(sync_s, request_s, import_s):
    imported_at = []

    async def load_apps():
        imported_at.append(trio.current_time())

    async def start():
        listening = Listening(None, None, None, load_apps, trio.Event(), url="")
        async with trio.open_nursery() as nursery:
            nursery.start_soon(listening.load_apps_after, lambda: trio.sleep(sync_s))
            await trio.sleep(request_s)
            listening.requested.set()

    trio.run(start, clock=trio.testing.MockClock(autojump_threshold=0))
    assert imported_at == [import_s]


@pytest.mark.slow
def test_requests_and_readiness_wait_for_the_import(agent):
    with closing(connect(re.search(r" http=(\S+)", agent.log.read_text())[1])) as connection:
        connection.request("GET", "/livez")
        agent.gate.send(b"y")
        assert connection.getresponse().status == 200
    assert b"READY=1" in agent.manager.recv(1024)


@pytest.mark.slow
def test_sigterm_during_the_import_exits_cleanly(agent):
    with closing(connect(re.search(r" http=(\S+)", agent.log.read_text())[1])) as connection:
        connection.request("GET", "/livez")
        assert not select.select([connection.sock], [], [], 1)[0]
        agent.process.terminate()
        assert connection.getresponse().status == 503
    assert b"STOPPING=1" in agent.manager.recv(1024)
    agent.gate.send(b"y")
    assert agent.process.wait(30) == 0
    assert "Traceback" not in agent.log.read_text()


@pytest.mark.slow
def test_failed_import_stops_the_agent(agent):
    agent.gate.send(b"n")
    assert agent.process.wait(30) == 1
    assert "cannot load the HTTP API: no Quart" in agent.log.read_text()
