"""Shell completion of commands, and of names that the agent knows."""

import os
import shutil
import socket
import sys
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from threading import current_thread

import pytest
from click.shell_completion import ShellComplete

from shoal.cli import completion
from shoal.cli.root import COMMANDS, shoal
from shoal.client.exchange import REQUEST_TIMEOUT_S
from tests.shoal.cli.fake_agent import ID_1, ID_2, FakeAgent, Reply, three_members
from tests.support import programs

Complete = Callable[[str], list[str]]

NAMES = {
    "explain n": ["n1", "n2", "n3"],
    "force-leave n3": ["n3"],
    "members --name ": ["n1", "n2", "n3"],
    "services ": ["db", "web"],
    "services w": ["web"],
    "keys use ": ["1f2e", "9a8b"],
    "keys retire 9": ["9a8b"],
    "peers get ": ["n1", "rack-3"],
    "peers delete r": ["rack-3"],
    "peers revoke ": [ID_1, ID_2],
    "peers delete n1 --without ": [ID_1, ID_2],
    "peers reinstate ": [ID_2],
    "token revoke ": ["77", "ci"],
    "--token t token --json revoke c": ["ci"],
    "--token t me": ["members"],
    "token rev": ["revoke"],
    "me": ["members"],
    "membrs ": [],
    "membrs --": [],
    "peers dlete n": [],
}
"""The expected completions for each command line."""


@pytest.fixture
def complete(agent: FakeAgent, monkeypatch: pytest.MonkeyPatch) -> Complete:
    """Return a function that completes the arguments of `shoal`, against an agent with one name of each kind."""
    monkeypatch.setenv("SHOAL_HTTP_ADDR", agent.url)
    monkeypatch.setattr("shoal.client.token_file.default_data_dir", lambda: None)
    monkeypatch.setattr(completion, "TIMEOUT_S", 30)  # the fake agent shares the CPU with other tests
    agent.answer("GET /v1/cluster/members", three_members())
    agent.answer(
        "GET /v1/cluster/services",
        {"services": [{"name": "web"}, {"name": "db"}, {"name": "two words"}, {"name": "--all"}, {}]},
    )
    agent.answer("GET /v1/cluster/keys", {"keys": [{"id": "1f2e", "state": "primary"}, {"id": "9a8b"}]})
    agent.answer("GET /v1/cluster/tokens", {"tokens": [{"id": "77", "name": "ci"}]})
    agent.answer("GET /v1/cluster/revocations", {"revocations": [{"id": ID_2, "revoked": True}]})
    peers = [{"id": ID_1, "name": "n1"}, {"id": ID_2, "name": "rack-3"}, {"id": ID_1, "name": "$(reboot)"}]
    agent.answer("GET /v1/peers", peers)

    def complete_line(line: str) -> list[str]:
        *typed, incomplete = line.split(" ")
        found = ShellComplete(shoal, {}, "shoal", "_SHOAL_COMPLETE").get_completions(typed, incomplete)
        return [item.value for item in found]

    return complete_line


@pytest.mark.parametrize("line", NAMES)
def test_completion_offers_shell_safe_names_from_the_agent(complete: Complete, line: str) -> None:
    assert complete(line) == NAMES[line]


def test_completion_uses_earlier_options(complete: Complete, agent: FakeAgent, closed_address: str) -> None:
    complete(f"explain --http {agent.url} --token t n")
    assert agent.last().headers["Authorization"] == "Bearer t"
    assert complete(f"explain --http {closed_address} n") == []


@pytest.mark.parametrize(
    "line", ["explain --http ftp://x n", "explain --token a --token-file b n", "explain --data-dir /nowhere n"]
)
def test_completion_with_invalid_options_is_empty(
    complete: Complete, line: str, capfd: pytest.CaptureFixture[str]
) -> None:
    assert complete(line) == []
    assert capfd.readouterr() == ("", "")


@pytest.mark.parametrize(
    "reply", [Reply(403, b"Permission denied"), Reply(200, b"<html>"), Reply(200, b'{"members":3}')]
)
def test_completion_ignores_error_responses(
    complete: Complete, agent: FakeAgent, reply: Reply, capfd: pytest.CaptureFixture[str]
) -> None:
    agent.routes["GET /v1/cluster/members"] = reply
    assert complete("explain n") == []
    assert capfd.readouterr() == ("", "")


@pytest.fixture
def silent_server() -> Iterator[str]:
    """Listen on a port and never respond."""
    with socket.create_server(("127.0.0.1", 0)) as server:
        yield f"http://127.0.0.1:{server.getsockname()[1]}"


@pytest.mark.slow
def test_completion_times_out_on_an_unresponsive_agent(complete, silent_server, monkeypatch):
    monkeypatch.setattr(completion, "TIMEOUT_S", 0.3)
    begun = time.monotonic()
    assert complete(f"explain --http {silent_server} n") == []
    assert 0.3 <= time.monotonic() - begun < REQUEST_TIMEOUT_S


def test_local_setup_does_not_count_against_the_timeout(complete, monkeypatch):
    threads, connect = [], completion.connect
    monkeypatch.setattr(completion, "connect", lambda ctx: threads.append(current_thread()) or connect(ctx))
    assert complete("explain n3") == ["n3"]
    assert threads == [current_thread()]


@pytest.mark.slow
def test_bash_completion_imports_no_command(complete: Complete, agent: FakeAgent, tmp_path: Path) -> None:
    program = (
        "import sys\nfrom shoal.cli.root import run\n"
        "try:\n    run()\nfinally:\n    print('msgspec' in sys.modules, file=sys.stderr)\n"
    )

    def press_tab(line: str, setup: str = "") -> tuple[list[str], str]:
        asked = {
            "_SHOAL_COMPLETE": "bash_complete",
            "COMP_LINE": f"shoal {line}",
        }
        environ = os.environ | asked | {"HOME": str(tmp_path)}
        command = [sys.executable, "-c", setup + program]
        done = programs.run(*command, env=environ)
        return done.stdout.splitlines(), done.stderr.strip()

    patient = "from shoal.cli import completion; completion.TIMEOUT_S = 30\n"  # for a busy machine
    assert press_tab("explain n", patient) == ([f"plain,n{number}" for number in (1, 2, 3)], "True")
    assert press_tab("") == ([f"plain,{name}" for name in COMMANDS], "False")


@pytest.mark.end_to_end
@pytest.mark.skipif(not shutil.which("bash"), reason="needs bash")
@pytest.mark.parametrize(
    ("words", "replaced", "expected"),
    [
        (["--http", " 127.0.0.1", ":", "PORT", " services", " w"], "w", ["web", "web:a"]),
        (["services", " --http", "=", "http", ":", "//127.0.0.1", ":", "PORT", " "], "", ["web", "web:a"]),
        (["services", " --http", " 127.0.0.1", ":", "PORT", " web", ":"], "", ["a"]),
        (["--http", " 127.0.0.1", ":", "PORT", " wait", " --service", "=", "web", ":"], "", ["a"]),
    ],
)
def test_bash_completion_rejoins_the_words_that_bash_splits(agent, closed_address, tmp_path, words, replaced, expected):
    """`words` are as bash splits the line, and `replaced` is the text that it replaces with a completion."""
    agent.answer("GET /v1/cluster/services", {"services": [{"name": "web"}, {"name": "web:a"}]})
    patient = "from shoal.cli import completion, main; completion.TIMEOUT_S = 30; main()"
    (tmp_path / "shoal").write_text(f'#!/bin/sh\nexec "{sys.executable}" -c "{patient}" "$@"\n')
    (tmp_path / "shoal").chmod(0o700)
    words = [word.replace("PORT", agent.url.rpartition(":")[2]) for word in words]
    script = """
        eval "$(_SHOAL_COMPLETE=bash_source shoal 2>/dev/null)" 2>/dev/null
        COMP_LINE=$1 COMP_POINT=${#1} COMP_WORDS=(shoal "${@:3}") COMP_CWORD=$(($# - 2))
        _shoal_completion shoal "$2"
        printf '%s\\n' "${COMPREPLY[@]}"
    """
    path = f"{tmp_path}:{os.environ['PATH']}"
    environ = os.environ | {"PATH": path, "HOME": str(tmp_path), "SHOAL_HTTP_ADDR": str(closed_address)}
    line = f"shoal {''.join(words)}"
    done = programs.run("bash", "-c", script, "bash", line, replaced, *map(str.strip, words), env=environ)
    assert (done.stdout.split(), done.stderr) == (expected, "")
