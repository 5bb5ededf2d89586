"""The direct messages, user events and departures that a stopping agent saved are delivered. See `write_backlog`."""

import sys
from contextlib import contextmanager
from pathlib import Path

import pytest

from shoal.benchmarks.release import releases_since
from shoal.client import Client
from shoal.simulations.processes.agent_process import COMMAND, AgentProcess
from tests.compatibility import archives
from tests.compatibility.write_backlog import BLOCKED, HANDLER
from tests.support.polling import wait_until
from tests.support.programs import run

pytestmark = pytest.mark.end_to_end

ROOT = Path(__file__).parents[2]


@pytest.fixture(scope="module")
def current(tmp_path_factory):
    """Return a directory with the archive `current-backlog`, which this checkout has written."""
    directory = tmp_path_factory.mktemp("backlog")
    writer = (sys.executable, "-m", "tests.compatibility.write_backlog")
    run(*writer, ROOT, directory / "current-backlog.tar.xz", cwd=ROOT, check=True)
    return directory


@pytest.fixture
def agent(tmp_path):
    # n1 restarts on another port, so it also reports the departure of its own old address.
    (config := tmp_path / "handlers.toml").write_text(HANDLER.format(script=f"sed /^n1/d >> {tmp_path}/out"))
    (tmp_path / "out").touch()
    return AgentProcess("n1", tmp_path, ("--profile", "local", "--acl", "--config", str(config)))


@pytest.fixture
def expected(request, monkeypatch, agent, tmp_path, release):
    if release == "current":
        monkeypatch.setattr(archives, "RELEASED", request.getfixturevalue("current"))
    return archives.unpack(f"{release}-backlog", "data directory", agent, tmp_path)


@contextmanager
def running(agent, command):
    agent.command = command
    try:
        agent.start()
        yield
    finally:
        agent.kill()


def wait_for_input(directory, words):
    wait_until("the script has run", lambda: (directory / "out").read_text().split() == words)


def check_messages(agent, expected):
    client = Client(agent.listening["http"], agent.token)
    client.send("n1", b"last")
    with client.messages() as messages:
        for sender_id, text in [*expected["messages"], [agent.id, "last"]]:
            message = next(messages)
            assert (message["sender_id"], message["payload"].decode()) == (sender_id, text)


@pytest.mark.parametrize("release", [*releases_since("0.12.0"), pytest.param("current", marks=pytest.mark.long)])
def test_backlogs_are_delivered(tmp_path, agent, expected, release):
    # A departure from the ledger is held like any member event, whereas one that 0.12.0 saved is queued already.
    order = ("departure", "events") if release == "0.12.0" else ("events", "departure")
    with running(agent, COMMAND):
        wait_for_input(tmp_path, [word for part in order for word in expected[part]])
        check_messages(agent, expected)


@pytest.mark.long
@pytest.mark.parametrize("release", ["current"])
def test_backlogs_are_delivered_after_a_rollback(tmp_path, agent, expected, released):
    with running(agent, released):
        wait_for_input(tmp_path, expected["events"] + expected["departure"])
        check_messages(agent, expected)


@pytest.mark.long
def test_what_waited_at_a_kill_is_delivered_once_after_a_rollback(tmp_path, agent, released):
    config = tmp_path / "handlers.toml"
    prompt = config.read_text()
    script = f"cd {tmp_path}; cat >> out; if grep -q v2 out; then {BLOCKED}; else sleep 2; fi"
    config.write_text(HANDLER.format(script=script))
    with running(agent, COMMAND):
        client = Client(agent.listening["http"], agent.token)
        for text in ("v1", "v2", "v3", "v4"):
            client.fire("deploy", text.encode())
            client.send("n1", text.encode())
        wait_for_input(tmp_path, ["v1", "v2"])
        with client.messages() as messages:
            assert next(messages)["payload"] == b"v1"
    config.write_text(prompt)
    with running(agent, released):
        wait_for_input(tmp_path, ["v1", "v2", "v3", "v4"])
        check_messages(agent, {"messages": [[agent.id, text] for text in ("v2", "v3", "v4")]})
