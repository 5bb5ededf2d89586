"""What an agent does while it is importing Quart."""

import os
import re
import signal
import socket
import sys
from contextlib import closing
from pathlib import Path
from types import SimpleNamespace

import pytest

from tests.support.http import connect
from tests.support.polling import wait_until
from tests.support.programs import running

GATED_AGENT = """
import gc, os, sys

class Gate:
    def find_spec(self, name, *_):
        if name == "quart":
            os.write(2, f"importing Quart, gc={gc.isenabled()}\\n".encode())
            if os.read(0, 1) != b"y":
                raise ImportError("no Quart")

sys.meta_path.insert(0, Gate())
from shoal.cli import main
main()
"""


@pytest.fixture
def agent(tmp_path, short_tmp_path):
    """An agent whose import of Quart is blocked until a byte arrives on stdin."""
    log, data_dir, (gate, stdin) = tmp_path / "log", tmp_path / "agent", socket.socketpair()
    with gate, stdin, socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager:
        manager.bind(str(short_tmp_path / "n"))
        manager.settimeout(30)
        command = [
            *(sys.executable, "-c", GATED_AGENT, "agent", "--data-dir", data_dir, "--bind", "127.0.0.1:0"),
            *("--http", "127.0.0.1:0", "--consul-http", "127.0.0.1:0"),
        ]
        with running(
            command, log=log, stdin=stdin, env=os.environ | {"NOTIFY_SOCKET": manager.getsockname()}
        ) as process:
            wait_until("it imports Quart", lambda: "importing Quart" in log.read_text(), 60)
            yield SimpleNamespace(process=process, log=log, data_dir=data_dir, gate=gate, manager=manager)


@pytest.mark.slow
def test_import_precedes_the_node_and_survives_a_hangup(agent):
    assert "gc=False" in agent.log.read_text()
    assert not agent.data_dir.exists()
    agent.process.send_signal(signal.SIGHUP)
    agent.gate.send(b"y")
    assert b"READY=1" in agent.manager.recv(1024)
    wait_until("it logs its address", lambda: " http=" in agent.log.read_text())
    with closing(connect(re.search(r" http=(\S+)", agent.log.read_text())[1])) as connection:
        connection.request("GET", "/livez")
        assert connection.getresponse().status == 200


@pytest.mark.slow
@pytest.mark.parametrize("number", [signal.SIGUSR1, signal.SIGUSR2])
def test_user_signal_is_survived_but_not_ignored_for_children(agent, number):
    agent.process.send_signal(number)
    agent.gate.send(b"y")
    assert b"READY=1" in agent.manager.recv(1024)
    if sys.platform == "linux":  # children inherit these two masks
        masks = re.findall(r"^Sig(?:Ign|Blk):\s*(\w+)", Path(f"/proc/{agent.process.pid}/status").read_text(), re.M)
        assert [int(mask, 16) >> (number - 1) & 1 for mask in masks] == [0, 0]
    agent.process.send_signal(number)
    agent.process.terminate()
    assert agent.process.wait(30) == 0


@pytest.mark.slow
@pytest.mark.parametrize(("number", "code"), [(signal.SIGTERM, -signal.SIGTERM), (signal.SIGINT, 130)])
def test_signal_ends_the_agent_without_waiting_for_the_import(agent, number, code):
    agent.process.send_signal(number)
    assert agent.process.wait(30) == code
    assert "Traceback" not in agent.log.read_text()
    assert not agent.data_dir.exists()


@pytest.mark.slow
def test_failed_import_stops_the_agent(agent):
    agent.gate.send(b"n")
    assert agent.process.wait(30) == 1
    [_, error] = agent.log.read_text().splitlines()
    assert "cannot load the HTTP API: no Quart" in error
