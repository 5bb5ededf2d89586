"""The log stream: line format, limits and termination."""

import json
import logging
import re
import sys
from typing import Any

import msgspec
import pytest
import trio
import trio.testing
from hypothesis import given
from hypothesis import strategies as st

from shoal.api.facade.log import FIELDS, LINES_MAX, JsonLine, LogFollower, TextLine
from shoal.api.facade.tokens import Scope
from shoal.api.http.log_stream import LOG_STREAMS_MAX
from shoal.node.process import log
from tests.api.http_client import RawClient, fetch_consul, make_consul_app, serving
from tests.api.memory_node import MemoryNode, token_of

_log = logging.getLogger("shoal.test")


@pytest.mark.slow
@pytest.mark.parametrize("level", ["x", "8", "information", "warning", "off"])
async def test_unknown_monitor_level_returns_400(level: str) -> None:
    answer = await fetch_consul(MemoryNode(), "GET", f"/v1/agent/monitor?loglevel={level}")
    assert (answer.status, answer.text) == (400, f"Bad request: Unknown log level: {level}")


async def _open(address: object, query: str = "") -> RawClient:
    """Open a stream; its head and first line are sent before anything is logged."""
    client = await RawClient.connect(address)  # type: ignore[arg-type]
    await client.send(f"GET /v1/agent/monitor{query} HTTP/1.1\r\nHost: localhost\r\n\r\n".encode())
    assert b"200" in await client.read_until(b"\r\n\r\n")
    first = await client.read_until(b"\n\r\n")  # each line is a separate chunk
    assert b"streaming the log" in first
    if "logjson" in query:
        assert json.loads(first.splitlines()[1])["@message"] == "streaming the log"
    return client


@pytest.mark.slow
async def test_monitor_streams_from_its_level_upwards() -> None:
    """Each record above the level is one line of the stream, and the log handler is removed with the client."""
    shutdown = trio.Event()
    before = list(logging.getLogger("shoal").handlers)
    with trio.fail_after(10):
        async with serving(make_consul_app(MemoryNode()), shutdown) as address:
            client = await _open(address, "?loglevel=WARN")
            _log.info("not this")
            await trio.to_thread.run_sync(_log.warning, "this %s", "one\nand no other line")
            assert rb"[WARN]  shoal.test: this one\nand no other line" + b"\n" in await client.read_until(b"line\n")
            shutdown.set()
    assert logging.getLogger("shoal").handlers == before


async def test_monitor_ends_when_its_token_is_revoked() -> None:
    view, token = MemoryNode(), token_of(Scope.AGENT_READ)
    with trio.fail_after(10):
        async with serving(make_consul_app(view, acl=True)) as address:
            client = await _open(address, f"?token={token}")
            view.forget_token(token)
            _log.warning("secret")
            assert b"secret" not in await client.read_until(b"0\r\n\r\n")


@pytest.mark.slow
async def test_monitor_streams_over_the_limit_get_429() -> None:
    with trio.fail_after(10):
        async with serving(make_consul_app(MemoryNode())) as address:
            clients = [await _open(address) for _ in range(LOG_STREAMS_MAX)]
            client = await RawClient.connect(address)
            assert (await client.fetch("GET", "/v1/agent/monitor")).status == 429
            await clients[0].stream.aclose()
            while (await client.fetch("GET", "/v1/agent/monitor?loglevel=x")).status != 400:
                await trio.testing.wait_all_tasks_blocked()


async def test_monitor_reports_dropped_lines_to_a_slow_client() -> None:
    lines = LogFollower(logging.INFO, TextLine())
    for number in range(LINES_MAX + 3):
        lines.emit(logging.LogRecord("shoal", logging.INFO, "", 0, "line %d", (number,), None))
    await trio.testing.wait_all_tasks_blocked()
    text = lines.pop()
    assert text.count("\n") == LINES_MAX + 1
    assert text.endswith(
        "[WARN]  shoal.http: log lines were dropped because the client read them too slowly: count=3\n"
    )


JOIN = {
    "event": "member-join",
    "name": "n2",
    "id": "01ARZ3NDEKTSV4RRFFQ69G5FAV",
    "address": "127.0.0.1:4648",
    "incarnation": 7,
}


@pytest.mark.slow
@pytest.mark.parametrize("query", ["?logjson", "?logjson=false&loglevel=warn"])
async def test_monitor_shows_the_fields_of_an_event_as_json(query: str) -> None:
    """With `logjson` each line is an object with Consul's keys and the event's fields, the first line too."""
    with trio.fail_after(10):
        async with serving(make_consul_app(MemoryNode())) as address:
            client = await _open(address, query)
            _log.warning("%s", "member-join", extra={FIELDS: JOIN})
            (line,) = re.findall(rb"\{.*\}", await client.read_until(b"}\n"))
    entry = json.loads(line)
    assert re.fullmatch(r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{6}Z", entry.pop("@timestamp"))
    fields = {key: value for key, value in JOIN.items() if key != "event"}
    assert entry == {"@level": "warn", "@message": "member-join", "@module": "shoal.test", **fields}


@pytest.mark.slow
async def test_monitor_shows_the_fields_of_an_event_as_text() -> None:
    """As text the event's name is followed by name, ID, address and incarnation."""
    with trio.fail_after(10):
        async with serving(make_consul_app(MemoryNode())) as address:
            client = await _open(address)
            _log.warning("%s", "member-join", extra={FIELDS: JOIN})
            text = (await client.read_until(b"incarnation=7\n")).decode()
    wanted = (
        "[WARN]  shoal.test: member-join: name=n2 id=01ARZ3NDEKTSV4RRFFQ69G5FAV address=127.0.0.1:4648 incarnation=7\n"
    )
    assert text.endswith(wanted)
    assert re.search(r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{3}Z \[WARN\]", text)


def _record(level: int, message: str, fields: dict[str, Any]) -> logging.LogRecord:
    record = logging.LogRecord("shoal", level, "", 0, message, None, None)
    setattr(record, FIELDS, fields)
    return record


def test_monitor_and_node_log_share_the_fields_attribute() -> None:
    assert FIELDS == log.FIELDS


@pytest.mark.parametrize(
    ("level", "mark", "word"),
    [
        (logging.DEBUG, "[DEBUG] shoal", "debug"),
        (logging.INFO, "[INFO]  shoal", "info"),
        (logging.WARNING, "[WARN]  shoal", "warn"),
        (logging.ERROR, "[ERROR] shoal", "error"),
        (logging.CRITICAL, "[ERROR] shoal", "error"),
    ],
)
def test_line_uses_consul_level_names(level: int, mark: str, word: str) -> None:
    record = _record(level, "x", {})
    assert mark in TextLine().format(record)
    assert json.loads(JsonLine().format(record))["@level"] == word


@pytest.mark.slow
@given(st.text(), st.dictionaries(st.text(min_size=1), st.text() | st.integers() | st.floats() | st.none()))
def test_record_is_always_one_line(message: str, fields: dict[str, Any]) -> None:
    """The JSON form must also survive a strict parser."""
    record = _record(logging.INFO, message, {f"f{number}": value for number, value in enumerate(fields.values())})
    assert TextLine().format(record).isprintable()
    line = JsonLine().format(record)
    assert line.isprintable()
    msgspec.json.decode(line)


def test_line_quotes_ambiguous_values() -> None:
    """A space, a quote or a line break in a value is escaped, so that it cannot look like the next field."""
    record = _record(logging.INFO, "e", {"a": "x b=y", "c": "l\nm", "d": "", "e": 'q"', "f": "plain"})
    assert TextLine().format(record).endswith(r': e: a="x b=y" c=l\nm d="" e="q\"" f=plain')


def test_exception_line_has_the_type_and_message() -> None:
    try:
        raise OSError("disk is full")
    except OSError:
        record = logging.LogRecord("shoal", logging.ERROR, "", 0, "cannot write", None, sys.exc_info())
    assert TextLine().format(record).endswith(': cannot write: error="OSError: disk is full"')
    assert json.loads(JsonLine().format(record))["error"] == "OSError: disk is full"
