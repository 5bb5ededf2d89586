"""`shoal services`: tables, filters, and following changes."""

import json
import os
import pty
import re
import signal
import sys
from collections.abc import Iterator
from select import select
from time import monotonic
from typing import Any

import msgspec
import pytest

from shoal.cli import output
from shoal.cli.services import WAIT_S
from tests.shoal.cli.conftest import Run
from tests.shoal.cli.fake_agent import ID_1, ID_2, Asked, FakeAgent, Reply
from tests.shoal.cli.responses import check, instance, instances_response, service, services_response
from tests.support import ROOT, programs

SERVICES = "GET /v1/cluster/services"
WEB = "GET /v1/cluster/services/web"
PATIENCE_S = 60.0
"""For a busy machine; the run takes under a second."""


LISTING = services_response(service("db", 1), service("web", 2, 0, 1, "v1", "v2"), service("x", 0, 1, 0, "v2"), index=7)
INSTANCES = {
    "index": 9,
    "service": "web",
    "datacenters": ["dc1"],
    "instances": [
        instance(ID_1, "n1", "passing", check("serfHealth", "passing")),
        instance(
            ID_2,
            "n2",
            "critical",
            check("disk", "warning", "full"),
            check("service:web-1", "critical", "HTTP GET:\n  500 \x1b[2J"),
            address="::1",
            tags=[],
        ),
    ],
}


@pytest.fixture
def pauses(monkeypatch: pytest.MonkeyPatch) -> list[float]:
    """Record the length of each pause instead of sleeping."""
    made: list[float] = []
    monkeypatch.setattr("shoal.cli.services.sleep", made.append)
    return made


def in_turn(agent: FakeAgent, route: str, *replies: Any) -> None:
    """Return a route that sends one response after the other, then interrupts the reader."""
    left = list(replies)

    def reply(_: Asked) -> Reply:
        found = left.pop(0)
        return found if isinstance(found, Reply) else Reply(200, msgspec.json.encode(found))

    agent.routes[route] = reply


def interrupt_after(monkeypatch: pytest.MonkeyPatch, count: int) -> list[float]:
    """Interrupt in place of a pause, and return the lengths of all pauses."""
    made: list[float] = []

    def pause(seconds: float) -> None:
        made.append(seconds)
        if len(made) == count:
            raise KeyboardInterrupt

    monkeypatch.setattr("shoal.cli.services.sleep", pause)
    return made


def lines_of(text: str) -> list[str]:
    """Return the lines of a watch without their times."""
    assert all(re.match(r"\d\d:\d\d:\d\d  ", line) for line in text.splitlines())
    return [line[10:] for line in text.splitlines()]


def test_services_prints_aligned_rows_with_counts(agent: FakeAgent, run: Run) -> None:
    agent.answer(SERVICES, LISTING)

    result = run("services")

    assert result.exit_code == 0
    assert [line.split() for line in result.stdout.splitlines()] == [
        ["Service", "Instances", "Passing", "Warning", "Critical", "Tags"],
        ["db", "1", "1", "0", "0"],
        ["web", "3", "2", "0", "1", "v1,v2"],
        ["x", "1", "0", "1", "0", "v2"],
    ]
    assert "\x1b" not in result.stdout


def test_service_instances_show_their_failing_checks(agent: FakeAgent, run: Run) -> None:
    """Each instance is a line with the output of its worst check, escaped; IPv6 addresses are in brackets."""
    agent.answer(WEB, INSTANCES)

    result = run("services", "web")

    heading, first, second = result.stdout.splitlines()
    assert heading.split() == ["Node", "Address", "Id", "Tags", "Status", "Output"]
    assert first.split() == ["n1", "10.0.0.1:80", "web-1", "v2", "passing"]
    assert second.split()[:4] == ["n2", "[::1]:80", "web-1", "critical"]
    assert second.endswith(r"service:web-1: HTTP GET: 500 \x1b[2J (and 1 more)")


def test_check_output_is_truncated_to_one_line(agent: FakeAgent, run: Run) -> None:
    """Long output is cut, a check without output shows its status, and port 0 is left out."""
    long = instance(ID_1, "n1", "critical", check("a", "critical", "x\n" * 4_000), port=0)
    silent = instance(ID_2, "n2", "warning", check("b", "warning"))
    agent.answer(WEB, instances_response(long, silent))

    _, first, second = run("services", "web").stdout.splitlines()

    assert len(first) < 260
    assert first.endswith("...")
    assert " 10.0.0.1 " in first
    assert second.endswith("b: warning")


@pytest.mark.parametrize(
    ("flags", "expected"),
    [
        ([], ["db", "web", "x"]),
        (["--tag", "v2"], ["web", "x"]),
        (["--tag", "v2", "--tag", "v1"], ["web"]),
        (["--passing"], ["db", "web"]),
        (["--passing", "--tag", "v2"], ["web"]),
        (["--tag", "v3"], []),
    ],
)
def test_services_filters_by_tag_and_health(agent: FakeAgent, run: Run, flags: list[str], expected: list[str]) -> None:
    agent.answer(SERVICES, LISTING)

    found = json.loads(run("services", "--json", *flags).stdout)

    assert found == [one for one in LISTING["services"] if one["name"] in expected]  # type: ignore[attr-defined]


def test_instance_filters_are_sent_to_the_agent(agent: FakeAgent, run: Run) -> None:
    agent.routes["GET /v1/cluster/services/a%2Fb%20c"] = Reply(200, msgspec.json.encode(INSTANCES))

    result = run("services", "a/b c", "--tag", "v1", "--tag", "v 2", "--passing", "--json")

    assert json.loads(result.stdout) == INSTANCES["instances"]
    assert agent.last().params == [("tag", "v1"), ("tag", "v 2"), ("passing", "true")]


@pytest.mark.parametrize(
    ("arguments", "sentence"),
    [
        ([], "no services are registered"),
        (["--passing"], "no services match"),
        (["web", "--tag", "a"], "no instances of web match"),
    ],
)
def test_empty_service_list_prints_a_message_or_empty_json(
    agent: FakeAgent, run: Run, arguments: list[str], sentence: str
) -> None:
    agent.answer(SERVICES, services_response())
    agent.routes[WEB] = lambda asked: Reply(
        200, msgspec.json.encode(INSTANCES | ({"instances": []} if asked.params else {}))
    )

    result = run("services", *arguments)

    assert (result.exit_code, result.stdout, result.stderr) == (0, "", f"shoal: {sentence}\n")
    assert json.loads(run("services", *arguments, "--json").stdout) == []


@pytest.mark.parametrize("flags", [[], ["--tag", "a"], ["--passing"]])
def test_unknown_service_exits_1_with_a_hint(agent: FakeAgent, run: Run, flags: list[str]) -> None:
    agent.answer(WEB, instances_response())
    agent.answer(SERVICES, services_response())

    plain, as_json = run("services", "web", *flags), run("services", "web", *flags, "--json")

    assert (plain.exit_code, plain.stdout) == (1, "")
    assert plain.stderr == as_json.stderr == "shoal: no service is named 'web': `shoal services` lists them\n"
    assert (as_json.exit_code, json.loads(as_json.stdout)) == (1, [])


def test_lost_service_is_named_although_it_has_no_row(agent: FakeAgent, run: Run) -> None:
    summary = "Service web is lost."
    lost = {"name": "web", "datacenter": "dc1", "state": "down", "summary": summary, "lost_at": "2026-01-01T00:00:00Z"}
    agent.answer("GET /v1/cluster/services/Web", instances_response(service="Web"))
    agent.answer(SERVICES, services_response(problems=[lost]))

    listed, shown = run("services"), run("services", "Web")

    assert listed.exit_code == 0
    assert summary in listed.stderr
    assert (shown.exit_code, shown.stderr) == (1, f"shoal: {summary}\n")


@pytest.mark.parametrize("answer", [[], {}, {"index": 1}, {"index": 1, "services": [{"name": 5}]}, {"index": "x"}])
@pytest.mark.parametrize("flags", [[], ["--watch"]])
def test_services_rejects_a_malformed_response(agent: FakeAgent, run: Run, answer: Any, flags: list[str]) -> None:
    agent.answer(SERVICES, answer)

    result = run("services", *flags)

    assert result.exit_code == 1
    assert "unexpected response" in result.stderr
    assert result.stdout == ""


@pytest.mark.parametrize("arguments", [[""], ["web", "db"], ["--tag"]])
def test_services_usage_errors_exit_2_without_a_request(agent: FakeAgent, run: Run, arguments: list[str]) -> None:
    assert run("services", *arguments).exit_code == 2
    assert agent.asked == []


def test_services_on_a_terminal_is_colored(agent: FakeAgent, run: Run, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(output, "is_terminal", lambda: True)
    monkeypatch.setenv("FORCE_COLOR", "1")
    monkeypatch.setenv("COLUMNS", "120")
    agent.answer(SERVICES, services_response(service("web", 2, 0, 4)))
    agent.answer(WEB, INSTANCES)

    listed, instances = run("services").stdout, run("services", "web").stdout

    assert "\x1b[32m2" in listed
    assert "\x1b[31m4" in listed
    assert "\x1b[33m0" not in listed
    assert "\x1b[31mcritical" in instances
    assert "\x1b[2J" not in instances


def test_watch_prints_rows_that_changed(agent: FakeAgent, run: Run, monkeypatch: pytest.MonkeyPatch) -> None:
    later = services_response(service("db", 1), service("web", 3, 0, 0, "v1"), index=8)
    in_turn(agent, SERVICES, LISTING, LISTING, later, services_response(index=9), services_response(index=10))
    interrupt_after(monkeypatch, 5)

    result = run("services", "--watch")

    assert lines_of(result.stdout) == [
        "db  1 instance  1 passing  0 warning  0 critical",
        "web  3 instances  2 passing  0 warning  1 critical  v1,v2",
        "x  1 instance  0 passing  1 warning  0 critical  v2",
        "web  3 instances  3 passing  0 warning  0 critical  v1",
        "x  1 instance  0 passing  1 warning  0 critical  v2  gone",
        "db  1 instance  1 passing  0 warning  0 critical  gone",
        "web  3 instances  3 passing  0 warning  0 critical  v1  gone",
        "no services are registered",
    ]
    assert (result.exit_code, result.stderr) == (130, "")


def test_watch_uses_blocking_queries(agent: FakeAgent, run: Run, monkeypatch: pytest.MonkeyPatch) -> None:
    in_turn(agent, WEB, INSTANCES, INSTANCES, INSTANCES | {"index": 12}, INSTANCES)
    interrupt_after(monkeypatch, 4)

    run("services", "web", "--tag", "v1", "--watch")

    assert [asked.params for asked in agent.asked] == [
        [("tag", "v1")],
        *([("tag", "v1"), ("index", index), ("wait", f"{WAIT_S * 1000}ms")] for index in ("9", "9", "12")),
    ]


def test_watch_is_rate_limited(agent: FakeAgent, run: Run, monkeypatch: pytest.MonkeyPatch) -> None:
    """If the agent responds immediately, the limit is four requests a second, or one while nothing changes."""
    made = interrupt_after(monkeypatch, 3)
    in_turn(agent, SERVICES, LISTING, LISTING, LISTING | {"index": 8})

    run("services", "--watch")

    assert made == [0.25, 1.0, 0.25]


def test_watch_json_prints_one_line_per_update(agent: FakeAgent, run: Run, monkeypatch: pytest.MonkeyPatch) -> None:
    in_turn(agent, SERVICES, LISTING, LISTING | {"index": 8})
    interrupt_after(monkeypatch, 2)

    lines = run("services", "--watch", "--json", "--tag", "v1").stdout.splitlines()

    web = [LISTING["services"][1]]  # type: ignore[index]
    assert [json.loads(line) for line in lines] == [{"index": 7, "services": web}, {"index": 8, "services": web}]


def test_watch_reconnects_with_backoff(agent: FakeAgent, run: Run, monkeypatch: pytest.MonkeyPatch) -> None:
    """It discards its index, because the agent may have restarted."""
    in_turn(agent, SERVICES, LISTING, LISTING | {"index": 3})
    interrupt_after(monkeypatch, 4)
    asked = agent.routes[SERVICES]
    assert callable(asked)
    calls: list[int] = []

    def drop_two(one: Asked) -> Reply:
        calls.append(1)
        if len(calls) in (2, 3):
            raise TimeoutError  # at which the server ends the connection without an answer
        return asked(one)

    agent.routes[SERVICES] = drop_two

    result = run("services", "--watch")

    assert "trying again in 1 s" in result.stderr
    assert "trying again in 2 s" in result.stderr
    assert [len(one.params) for one in agent.asked] == [0, 2, 0, 0]
    assert "Traceback" not in result.stderr
    assert result.exit_code == 130


def test_watch_exits_if_the_first_connection_fails(run: Run, closed_address: str) -> None:
    result = run("services", "--watch", "--http", closed_address)

    assert result.exit_code == 1
    assert "nothing is listening" in result.stderr


def test_watch_does_not_retry_a_rejected_request(agent: FakeAgent, run: Run, pauses: list[float]) -> None:
    in_turn(agent, SERVICES, LISTING, Reply(403, b"Permission denied", "text/plain"))

    result = run("services", "--watch")

    assert result.exit_code == 1
    assert "requires a token" in result.stderr
    assert pauses == [0.25]


@pytest.fixture
def terminal() -> Iterator[tuple[int, int]]:
    """Open a pseudo-terminal."""
    reading, writing = pty.openpty()
    yield reading, writing
    os.close(reading)


@pytest.mark.slow
def test_watch_redraws_in_place_and_restores_the_cursor(agent: FakeAgent, terminal: tuple[int, int]) -> None:
    reading, writing = terminal
    in_turn(agent, SERVICES, LISTING, services_response(service("later", 5), index=8), Reply(holds=True))
    environ = os.environ | {"SHOAL_HTTP_ADDR": agent.url, "TERM": "xterm", "COLUMNS": "120", "LINES": "40"}
    command = [sys.executable, "-m", "shoal", "services", "--watch", "--token", "t"]
    with programs.running(
        command, cwd=ROOT, env=environ, stdout=writing, stderr=writing, start_new_session=True
    ) as process:
        os.close(writing)
        text = _read_until(reading, "", r"later.*Ctrl-C")
        process.send_signal(signal.SIGINT)
        assert process.wait(PATIENCE_S) == 130
        text = _read_rest(reading, text)

    assert "web" in text.partition("later")[0]
    assert text.rindex("\x1b[?25h") > text.rindex("\x1b[?25l")
    assert "Traceback" not in text


def _read_until(reading: int, text: str, pattern: str) -> str:
    deadline = monotonic() + PATIENCE_S
    while not re.search(pattern, text, re.DOTALL):
        ready, _, _ = select([reading], [], [], max(0.0, deadline - monotonic()))
        assert ready, f"{pattern!r} is not in {text!r}"
        text += os.read(reading, 65_536).decode()
    return text


def _read_rest(reading: int, text: str) -> str:
    while select([reading], [], [], 0.2)[0]:
        try:
            piece = os.read(reading, 65_536)
        except OSError:  # the end of a terminal whose other end is closed
            break
        text += piece.decode()
    return text
