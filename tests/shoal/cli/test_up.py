"""`shoal up`, with fake agents."""

import json
import os
import pty
import re
import signal
import subprocess
import sys
from collections.abc import Callable, Iterator
from pathlib import Path
from select import select
from time import monotonic

import pytest

from shoal.client.typed import convert
from shoal.up.agent_log import read_last_line
from shoal.up.forked_process import CAN_FORK
from shoal.up.watch import AgentView, summarize
from tests.shoal.cli.fake_agent import ID_1, ID_2, member, three_members
from tests.shoal.cli.fake_node import PATIENCE_S, is_running, wait_for_end
from tests.support import ROOT, programs

Start = Callable[..., "Up"]


class Up:
    """A running `shoal up` and the lines it printed."""

    def __init__(self, process: subprocess.Popen[bytes], output: int, temp_dir: Path) -> None:
        self.process = process
        self.temp_dir = temp_dir
        self.text = ""
        self._output = output

    def read_until(self, pattern: str) -> re.Match[str]:
        """Read on until the text matches."""
        deadline = monotonic() + PATIENCE_S
        while not (found := re.search(pattern, self.text, re.MULTILINE)):
            ready, _, _ = select([self._output], [], [], deadline - monotonic())
            piece = os.read(self._output, 65_536) if ready else b""
            assert piece, f"{pattern!r} is not in {self.text!r}"
            self.text += piece.decode()
        return found

    def pid_of(self, name: str) -> int:
        """Return the process id in a node's line."""
        return int(self.read_until(rf"{name}  +\w+  \S+  +\S+  +(\d+)  +alive")[1])

    def end(self) -> int:
        """Wait for the end and return the exit code."""
        return self.process.wait(PATIENCE_S)

    def base_dirs(self) -> list[Path]:
        """Return the temporary base directories that are left."""
        return list(self.temp_dir.glob("shoal-up-*"))


@pytest.fixture
def start(tmp_path: Path) -> Iterator[Start]:
    """Return a function that starts `shoal up` with its own temporary directory."""
    running: list[Up] = []

    def start_up(*arguments: str, terminal: bool = False) -> Up:
        reading, writing = pty.openpty() if terminal else os.pipe()
        environ = os.environ | {"TMPDIR": str(tmp_path), "SHOAL_JOIN": "10.0.0.1:1", "TERM": "xterm", "COLUMNS": "200"}
        command = [sys.executable, "-m", "tests.shoal.cli.up_driver", *arguments]
        process = subprocess.Popen(command, cwd=ROOT, env=environ, stdout=writing, stderr=writing)
        os.close(writing)
        running.append(Up(process, reading, tmp_path))
        return running[-1]

    yield start_up
    for up in running:
        if up.process.poll() is None:
            up.process.kill()
            up.process.wait()


@pytest.mark.slow
def test_up_once_prints_the_table_and_cleans_up(start: Start) -> None:
    up = start("3", "-", "once")

    assert up.end() == 0
    up.read_until("n3  .*\n")
    lines = up.text.splitlines()
    assert lines[0].split("  ")[0] == "Name"
    assert [re.split(r"\s{2,}", line)[5:] for line in lines[1:4]] == [["alive 3/3", "3: degraded"]] * 3
    assert not any(is_running(int(re.split(r"\s{2,}", line)[4])) for line in lines[1:4])
    assert up.base_dirs() == []


@pytest.mark.slow
def test_up_nodes_inherit_no_shoal_variables(start: Start, tmp_path: Path) -> None:
    """All nodes but the first get a seed, all share one key file, and no SHOAL_ variable of the caller reaches them."""
    up = start("2", str(tmp_path / "base"), "once")

    assert up.end() == 0
    (first, environ), (second, _) = (
        json.loads((tmp_path / "base" / name / "arguments.json").read_text()) for name in ("n1", "n2")
    )
    key_file = str(tmp_path / "base" / "cluster.key")
    assert "--join" not in first
    assert second[second.index("--join") + 1] == "127.0.0.1:7941"
    assert all(arguments[arguments.index("--key-file") + 1] == key_file for arguments in (first, second))
    assert "--log-json" in first
    assert environ.keys() == {"SHOAL_REJOIN_AFTER_LEAVE"}


@pytest.mark.slow
def test_up_shows_a_working_restart_command_for_a_killed_node(start: Start) -> None:
    up = start("3", "-")
    pids = {name: up.pid_of(name) for name in ("n1", "n2", "n3")}

    os.kill(pids["n3"], signal.SIGKILL)
    up.read_until(r"n3  +\w+  \S+  +\S+  +killed by SIGKILL  failed 2/2")
    command = up.read_until(r"to restart it:\n((?: +\S.* \\\n)+ +[^\\\n]+)\n")[1]
    assert "agent" in command
    assert "--name n3 " in command
    assert re.search(r"--http 127\.0\.0\.1:[1-9]\d*", command)
    assert up.text.count("explain n3") == up.text.count("explain ") == 1  # the hints are still about n3
    assert f"kill -9 {pids['n2']}" not in up.text

    up.process.send_signal(signal.SIGINT)
    assert up.end() == 0
    assert not any(is_running(pid) for pid in pids.values())
    assert up.base_dirs() == []


@pytest.mark.slow
def test_up_tracks_and_stops_a_manually_restarted_node(start: Start, tmp_path: Path) -> None:
    up = start("2", str(tmp_path / "base"))
    os.kill(up.pid_of("n2"), signal.SIGKILL)
    typed = up.read_until(r"to restart it:\n((?: +\S.* \\\n)+ +[^\\\n]+)\n")[1]
    command = typed.replace("\\\n", "").partition("agent ")[2]

    restart = [sys.executable, "-m", "tests.shoal.cli.fake_node", "agent", *command.split()]
    with programs.running(restart, cwd=ROOT) as by_hand:
        up.read_until(rf"n2  .*  {by_hand.pid} \(manual\)  alive 2/2")
        (tmp_path / "base" / "n2" / "admin.token").write_text("token")
        up.process.send_signal(signal.SIGTERM)
        up.read_until(r"n2  .*  manual +left")
        up.read_until("all 2 nodes have left")
        assert up.end() == 0


@pytest.mark.slow
def test_killing_up_ends_all_nodes_even_stopped_ones(start: Start) -> None:
    up = start("2", "-")
    pids = [up.pid_of("n1"), up.pid_of("n2")]
    os.kill(pids[1], signal.SIGSTOP)

    up.process.kill()

    up.end()
    for pid in pids:
        wait_for_end(pid)


@pytest.mark.end_to_end
@pytest.mark.skipif(not CAN_FORK, reason="nodes are forked on Linux alone")
def test_forked_agents_show_their_command_line_and_die_with_up(start: Start) -> None:
    up = start("2", "-", "real")
    pids = [up.pid_of("n1"), up.pid_of("n2")]
    shown = [Path(f"/proc/{pid}/cmdline").read_bytes().rstrip(b"\0").split() for pid in pids]
    assert [words[1:6] for words in shown] == [[b"-m", b"shoal", b"agent", b"--name", name] for name in (b"n1", b"n2")]
    up.process.kill()
    up.end()
    for pid in pids:
        wait_for_end(pid)


@pytest.mark.slow
def test_second_signal_kills_the_remaining_nodes(start: Start, tmp_path: Path) -> None:
    (tmp_path / "base").mkdir()
    (tmp_path / "base" / "trouble").write_text("deaf n2")
    up = start("2", str(tmp_path / "base"))
    pids = [up.pid_of("n1"), up.pid_of("n2")]

    up.process.send_signal(signal.SIGINT)
    up.read_until("leaving")
    wait_for_end(pids[0])
    up.process.send_signal(signal.SIGINT)

    up.read_until("1 of 2 nodes have left; stopped without leaving: n2")
    assert up.end() == 0
    assert not is_running(pids[1])


@pytest.mark.slow
def test_up_prints_the_log_of_a_node_that_fails_to_start(start: Start, tmp_path: Path) -> None:
    (tmp_path / "base").mkdir()
    (tmp_path / "base" / "trouble").write_text("broken n2")
    up = start("2", str(tmp_path / "base"))

    assert up.end() == 1
    up.read_until("n2 exited with code 1 before it was ready: failed the port is taken")
    assert not is_running(json.loads((tmp_path / "base" / "n1" / "fake.json").read_text())["pid"])


@pytest.mark.slow
def test_up_keeps_its_directory_with_keep(start: Start) -> None:
    up = start("1", "-", "once", "keep")

    assert up.end() == 0
    kept = up.read_until(r"data is in (\S+)")[1]
    assert (Path(kept) / "n1" / "agent.log").exists()


@pytest.mark.slow
def test_up_on_a_terminal_draws_a_table(start: Start) -> None:
    up = start("2", "-", terminal=True)
    up.read_until("Awareness")
    up.read_until("\x1b\\[32malive 2/2")
    up.read_until("Ctrl-C to stop")
    up.read_until("degraded: the node is missing acks")

    up.process.send_signal(signal.SIGINT)

    assert up.end() == 0
    assert up.base_dirs() == []


def test_last_log_line_is_summarized(tmp_path: Path) -> None:
    log, arguments = tmp_path / "agent.log", []
    for content in ("", '{"time":1,"event":"x","reason":"why"}\n\n', '{"message":"why"}', "Traceback\nError: why\n"):
        log.write_text(content)
        arguments.append(read_last_line(log))

    assert arguments == ["its log is empty", "x reason=why", "why", "Error: why"]


def test_summary_counts_each_reported_status() -> None:
    three = convert(three_members(), AgentView)
    two = convert({"members": [member(ID_1, "n1", "suspect")]}, AgentView)

    assert summarize(ID_1, [three]) == ("alive 1/1", True)
    assert summarize(ID_1, [three, two]) == ("alive 1, suspect 1 of 2", False)
    assert summarize(ID_2, [three, two]) == ("alive 1, unknown 1 of 2", False)
    assert summarize("", [three]) == ("not listed", False)
    assert summarize(ID_1, []) == ("no responses", False)


@pytest.mark.slow
def test_up_lists_external_members(start: Start, tmp_path: Path) -> None:
    up = start("2", str(tmp_path / "base"))
    up.pid_of("n2")
    (tmp_path / "base" / "n5").mkdir()
    entry = {"id": "01HF7YAT00J5H9TKGZ2Q3W8X45", "name": "n5", "pid": os.getpid()}
    (tmp_path / "base" / "n5" / "fake.tmp").write_text(json.dumps(entry))

    (tmp_path / "base" / "n5" / "fake.tmp").rename(tmp_path / "base" / "n5" / "fake.json")

    up.read_until(r"n5  +01HF7YAT00J5H9TKGZ2Q3W8X45  127.0.0.1:7945  +-  +external  alive 2/2")
    up.process.send_signal(signal.SIGINT)
    assert up.end() == 0
