"""`shoal monitor`: events, and reconnecting."""

import base64
import json
import re
from collections.abc import Sequence

import msgspec
import pytest

from shoal.cli import main
from tests.shoal.cli.conftest import Run
from tests.shoal.cli.fake_agent import ID_3, Asked, FakeAgent, Reply
from tests.shoal.cli.responses import event, stream

EVENTS = "GET /v1/cluster/events"
KINDS = ("kind", "member,user")
OPENING = b"retry: 2000\nid: 40\n\n"


@pytest.fixture(autouse=True)
def _no_pause(monkeypatch: pytest.MonkeyPatch) -> None:
    """Remove the pause before a reconnect."""
    monkeypatch.setattr("shoal.client.event_feed.EventFeed._pause", lambda *_: None)


def in_turn(agent: FakeAgent, replies: Sequence[Reply]) -> None:
    """Return a route that sends one reply after the other."""
    left = list(replies)

    def reply(_: Asked) -> Reply:
        return left.pop(0)

    agent.routes[EVENTS] = reply


def test_monitor_prints_a_line_for_each_event(agent: FakeAgent, run: Run) -> None:
    """Each event is one line, even if it came in pieces; comments are ignored."""
    whole = event(41)
    agent.routes[EVENTS] = stream(OPENING, b":\n\n", whole[:9], whole[9:], event(42, "member-reap", None), holds=True)

    result = run("monitor", "--count", "2")

    first, second = result.stdout.splitlines()
    assert result.exit_code == 0
    assert re.fullmatch(r"2023-11-1\d \d\d:\d3:20\.253", first[:23])
    assert first.endswith("  member-failed    n3  127.0.0.1:7943  failed")
    assert "removed" in second


def test_monitor_json_prints_one_object_per_line(agent: FakeAgent, run: Run) -> None:
    agent.routes[EVENTS] = stream(OPENING, event(41), b'event: gap\ndata: {"since":1,"until":2}\n\n', holds=True)

    lines = run("monitor", "--json", "--count", "2", "--index", "0").stdout.splitlines()

    assert lines[0].startswith('{"event":"member-failed","index":41,')
    assert json.loads(lines[1]) == {"event": "gap", "index": None, "since": 1, "until": 2}
    assert agent.last().params == [("index", "0")]


def test_monitor_prints_why_the_agent_ended_the_stream(agent: FakeAgent, run: Run) -> None:
    refused = Reply(401, b'{"error": "this token is not known here", "code": "UNAUTHORIZED"}')
    in_turn(agent, [stream(OPENING, event(41), b'event: end\ndata: {"reason": "it was revoked"}\n\n'), refused])

    result = run("monitor")

    assert result.exit_code == 1
    assert result.stdout.splitlines()[1].split(maxsplit=1) == ["end", "it was revoked"]
    assert "requires a token" in result.stderr


def test_monitor_resumes_after_the_last_event(agent: FakeAgent, run: Run) -> None:
    in_turn(agent, [stream(OPENING, event(41)), stream(event(42), holds=True)])

    result = run("monitor", "--count", "2")

    assert [asked.params for asked in agent.asked] == [[KINDS], [("index", "41"), KINDS]]
    assert len(result.stdout.splitlines()) == 2
    assert "closed the stream; trying again in 1 s" in result.stderr


def test_monitor_resumes_at_the_initial_index_after_an_empty_stream(agent: FakeAgent, run: Run) -> None:
    in_turn(agent, [stream(OPENING), stream(event(41), holds=True)])

    assert run("monitor", "--count", "1").exit_code == 0
    assert agent.last().params == [("index", "40"), KINDS]


def test_monitor_does_not_retry_a_rejected_request(agent: FakeAgent, run: Run) -> None:
    in_turn(agent, [stream(OPENING), Reply(403, b"Permission denied", "text/plain")])

    result = run("monitor")

    assert result.exit_code == 1
    assert "requires a token" in result.stderr


@pytest.mark.parametrize("broken", [b"id: 1\ndata: {\n\n", b"data: " + b"x" * (1 << 20) + b"\n\n"])
def test_monitor_reconnects_after_an_invalid_event(agent: FakeAgent, run: Run, broken: bytes) -> None:
    in_turn(agent, [stream(OPENING, broken), stream(event(41), holds=True)])

    result = run("monitor", "--count", "1")

    assert result.exit_code == 0
    assert "Traceback" not in result.stderr


def test_interrupted_monitor_exits_130_silently(agent: FakeAgent, run: Run, monkeypatch: pytest.MonkeyPatch) -> None:

    def interrupt(*_: object) -> None:
        raise KeyboardInterrupt

    monkeypatch.setattr("shoal.client.event_feed.EventFeed._pause", interrupt)
    agent.routes[EVENTS] = stream(OPENING)

    result = run("monitor")

    assert result.exit_code == 130
    assert result.stdout == ""


def test_interrupt_during_imports_exits_130_without_a_traceback(monkeypatch: pytest.MonkeyPatch) -> None:

    def interrupt() -> None:
        raise KeyboardInterrupt

    monkeypatch.setattr("gc.disable", interrupt)
    with pytest.raises(SystemExit) as ended:
        main()
    assert ended.value.code == 130


def test_monitor_shows_service_and_check_events(agent: FakeAgent, run: Run) -> None:
    common = {"time": "2023-11-14T22:13:20.253Z", "node": "n3", "service": "web", "service_id": "web-1"}
    events = {
        b"service-register": common | {"port": 8080, "tags": ["v1"]},
        b"check-status": common | {"check_id": "up", "previous": "passing", "status": "critical"},
    }
    pieces = [b"event: %b\ndata: %b\n\n" % (name, msgspec.json.encode(data)) for name, data in events.items()]
    agent.routes[EVENTS] = stream(OPENING, *pieces, holds=True)
    service, check = run("monitor", "--kind", "service", "--kind", "check", "--count", "2").stdout.splitlines()
    assert all(word in service for word in ("n3", "web-1", "8080", "v1"))
    assert all(word in check for word in ("n3", "web", "up", "passing", "critical"))
    assert ("kind", "service,check") in agent.asked[0].params


def test_monitor_falls_back_to_member_events(agent: FakeAgent, run: Run) -> None:
    """A token without event:read still gives member events, unless user events were requested."""
    refused = Reply(403, b'{"error": "no", "code": "FORBIDDEN"}')
    in_turn(agent, [refused, stream(OPENING, event(41), holds=True), refused])

    assert "n3" in run("monitor", "--count", "1").stdout
    assert [asked.params for asked in agent.asked] == [[KINDS], []]
    assert run("monitor", "--kind", "user").exit_code == 1


@pytest.mark.parametrize("payload", [b"\x1b[2J\nv2", bytes(range(256)) * 32])
def test_monitor_shows_a_user_event_on_one_safe_line(agent: FakeAgent, run: Run, payload: bytes) -> None:
    data = {"name": "deploy", "sender": "n3", "payload": base64.b64encode(payload).decode()}
    agent.routes[EVENTS] = stream(OPENING, b"event: user-event\ndata: %b\n\n" % msgspec.json.encode(data), holds=True)

    line = run("monitor", "--count", "1").stdout.removesuffix("\n")

    assert line.isprintable()
    assert all(word in line for word in ("deploy", "n3", "\\x1b"))


def test_monitor_adds_the_id_once_a_name_has_changed_hands(agent: FakeAgent, run: Run) -> None:
    other = ID_3[:-4] + "ZZZZ"
    agent.routes[EVENTS] = stream(OPENING, event(41), event(42).replace(ID_3.encode(), other.encode()), event(43))

    first, second, third = run("monitor", "--count", "3").stdout.splitlines()

    assert (ID_3 in first, other in second, ID_3 in third) == (False, True, True)
