"""Command lines of `shoal` that are forked from a process with everything imported."""

import os
import resource
import signal
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from contextlib import nullcontext
from pathlib import Path
from typing import IO

import pytest

from shoal.node.process import parent_death
from shoal.node.version import VERSION
from shoal.simulations.processes.private_network import CURRENT, PrivateNetwork, why_no_network
from shoal.up.forked_process import ForkedProcess, ForkServer, fork_server
from tests.shoal.cli.fake_node import is_running, wait_for_end
from tests.support import programs

pytestmark = [
    pytest.mark.end_to_end,
    pytest.mark.skipif(sys.platform != "linux", reason="only Linux's libraries are known to outlive a fork"),
]

END_TIMEOUT_S = 60.0
LISTENING = b'"listening"'

DRAWING_CHILDREN = """
import os, socket, sys
from random import Random
from shoal.up.fork_server import serve
held = Random(5)
order = serve(socket.socket(fileno=os.dup(0)))
if order is not None:
    print(held.random())
"""
"""A server whose children print a random number of a generator that existed before them."""
VERSION_FROM_CHILDREN = """
import os, sys
from shoal.up.child import COMMAND, start_shoal
for executed_or_forked in (COMMAND, None):
    start_shoal(executed_or_forked, ["version"], sys.stdout, sys.stderr, os.environ).wait(60)
"""
WITHOUT_USER_DATABASE = """
import pwd
pwd.getpwuid = {}.__getitem__
"""


@pytest.fixture
def output() -> Iterator[IO[bytes]]:
    """Open a file for the output of a process."""
    with tempfile.TemporaryFile() as file:
        yield file


def _environ() -> dict[str, str]:
    return {**os.environ, parent_death.VARIABLE: str(os.getpid())}


def _start_agent(server: ForkServer, directory: Path) -> ForkedProcess:
    """Start an agent without HTTP, and wait until it listens."""
    words = ["agent", "--http", "off", "--bind", "127.0.0.1:0", "--data-dir", str(directory / "data"), "--log-json"]
    with (directory / "log").open("wb") as log:
        process = server.start(words, stdout=log, stderr=log, env=_environ())
    while LISTENING not in (directory / "log").read_bytes():
        assert process.poll() is None, (directory / "log").read_text()
        with pytest.raises(subprocess.TimeoutExpired):
            process.wait(0.02)
    return process


@pytest.mark.parametrize(
    ("word", "code", "text"), [("version", 0, VERSION), ("nonsense", 2, "unknown command 'nonsense'")]
)
def test_forked_and_executed_commands_have_the_same_output_and_exit_code(
    output: IO[bytes], word: str, code: int, text: str
) -> None:
    process = fork_server().start([word], stdout=output, stderr=output, env=_environ())
    assert (process.wait(END_TIMEOUT_S), process.poll(), process.returncode) == (code, code, code)
    output.seek(0)
    printed = output.read().decode()
    assert text in printed
    executed = programs.run(sys.executable, "-m", "shoal", word)
    assert printed == executed.stdout + executed.stderr


def test_forked_agent_has_its_own_command_line_and_inherits_the_file_limit(tmp_path: Path) -> None:
    limits = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (limits[0] - 1, limits[1]))
    try:
        process = _start_agent(fork_server(), tmp_path)
    finally:
        resource.setrlimit(resource.RLIMIT_NOFILE, limits)
    try:
        shown = Path(f"/proc/{process.pid}/cmdline").read_text().rstrip("\0").split()
        assert shown[:6] == [sys.executable, "-m", "shoal", "agent", "--http", "off"]
        assert shown[-1] == "--log-json"
        assert resource.prlimit(process.pid, resource.RLIMIT_NOFILE) == (limits[0] - 1, limits[1])
        assert os.getpgid(process.pid) == process.pid
    finally:
        process.kill()
    assert process.wait(END_TIMEOUT_S) == -signal.SIGKILL
    process.kill()  # the process is gone


def test_forked_agent_runs_in_the_network_namespace_of_the_caller(tmp_path: Path) -> None:
    if reason := why_no_network():
        pytest.skip(reason)
    server = fork_server()
    with PrivateNetwork() as network:
        for enter in (network.inside, nullcontext):
            with enter():
                process = _start_agent(server, tmp_path)
                try:
                    assert CURRENT.samefile(f"/proc/{process.pid}/ns/net")
                finally:
                    process.kill()
                    process.wait()


def test_forked_agents_end_with_their_server(tmp_path: Path, output: IO[bytes]) -> None:
    server = ForkServer()
    process = _start_agent(server, tmp_path)
    assert is_running(process.pid)
    server.close()
    assert process.wait(END_TIMEOUT_S) == -signal.SIGKILL
    wait_for_end(process.pid)
    with pytest.raises(OSError, match="Bad file descriptor"):
        server.start(["version"], stdout=output, stderr=output, env={})


def test_server_needs_no_home_directory(tmp_path: Path, output: IO[bytes], monkeypatch: pytest.MonkeyPatch) -> None:
    """A container may run as a user who has neither HOME nor an entry in the user database."""
    (tmp_path / "sitecustomize.py").write_text(WITHOUT_USER_DATABASE)
    monkeypatch.setenv("PYTHONPATH", str(tmp_path), prepend=os.pathsep)
    monkeypatch.delenv("HOME", raising=False)
    monkeypatch.delenv("XDG_DATA_HOME", raising=False)
    server = ForkServer()
    try:
        assert server.start(["version"], stdout=output, stderr=output, env=_environ()).wait(END_TIMEOUT_S) == 0
    finally:
        server.close()


def test_forked_processes_reseed_their_random_generators(output: IO[bytes], monkeypatch: pytest.MonkeyPatch) -> None:
    popen = subprocess.Popen
    monkeypatch.setattr(
        subprocess, "Popen", lambda command, **how: popen([sys.executable, "-c", DRAWING_CHILDREN, command[-1]], **how)
    )
    server = ForkServer()
    monkeypatch.undo()
    for _ in range(3):
        assert server.start([], stdout=output, stderr=output, env=_environ()).wait(END_TIMEOUT_S) == 0
    server.close()
    output.seek(0)
    assert len(set(output.read().split())) == 3


def test_signal_to_a_child_whose_exit_is_not_reported_yet_is_ignored() -> None:
    child = subprocess.Popen(["true"])
    child.wait()
    reading, writing = os.pipe()
    with os.fdopen(writing, "wb", buffering=0) as report:
        report.write(b"%d\n" % child.pid)
        process = ForkedProcess(reading)
        process.send_signal(0)
        report.write(b"0\n")
    assert process.wait() == 0


def test_children_of_an_isolated_python_ignore_the_variables_of_another(tmp_path: Path) -> None:
    """The Debian package runs `python -I`, since PYTHONHOME is meant for the host's Python."""
    done = programs.run(sys.executable, "-I", "-c", VERSION_FROM_CHILDREN, env=_environ() | {"PYTHONHOME": tmp_path})
    assert done.stdout.count(VERSION) == 2, done.stderr
