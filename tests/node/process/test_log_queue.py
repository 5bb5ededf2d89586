"""A blocked log output holds up neither the caller, nor other handlers, nor the exit."""

import ast
import gc
import json
import logging
import os
import subprocess
import sys
import threading
from collections.abc import Iterator
from pathlib import Path

import pytest
import trio

from shoal.api.facade.metrics import measure
from shoal.node.config.config import Config
from shoal.node.process import log, log_queue
from shoal.node.startup import open_node
from tests.support import ROOT
from tests.support.programs import running

WITHIN_S = 20.0

_log = logging.getLogger("shoal.node")


class Gated(logging.Handler):
    """A program's handler that blocks until its gate opens."""

    def __init__(self) -> None:
        super().__init__()
        self.records: list[logging.LogRecord] = []
        self.entered, self.gate = threading.Event(), threading.Event()
        self.threads: set[threading.Thread] = set()

    def emit(self, record: logging.LogRecord) -> None:
        self.threads.add(threading.current_thread())
        self.entered.set()
        if not self.gate.wait(WITHIN_S):
            self.gate.set()
        self.records.append(record)

    def drain(self) -> list[str]:
        self.gate.set()
        log_queue.flush(WITHIN_S)
        return [record.getMessage() for record in self.records]


@pytest.fixture
def gated(caplog: pytest.LogCaptureFixture) -> Iterator[Gated]:
    """Add a blocked handler to the root logger."""
    caplog.set_level(logging.INFO, "shoal")
    handler = Gated()
    logging.getLogger().addHandler(handler)
    yield handler
    logging.getLogger().removeHandler(handler)
    handler.drain()


async def test_embedded_node_runs_while_a_handler_blocks(
    tmp_path: Path, gated: Gated, caplog: pytest.LogCaptureFixture
) -> None:
    """Other handlers get each record at once, and the blocked one gets them all later."""
    async with open_node(Config.local(name="n1", bind="127.0.0.1:0", data_dir=tmp_path)) as node:
        await node.leave(stay=True, why="a test")
        assert any("a test" in message for message in caplog.messages)
        assert gated.records == []
        assert gated.drain() == caplog.messages


async def test_overflow_is_counted_and_reported_at_the_gap(
    tmp_path: Path, gated: Gated, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The oldest records are kept, and the metric and the report agree on how many were dropped."""

    def dropped() -> float:
        return next(one.samples[0].value for one in measure(node) if one.name == "shoal_log_records_dropped_total")

    logging.getLogger("shoal").propagate = False
    async with open_node(Config.local(name="n1", bind="127.0.0.1:0", data_dir=tmp_path)) as node:
        logging.getLogger("shoal").addHandler(gated)
        monkeypatch.setattr(log_queue, "RECORDS_MAX", 3)
        before = dropped()
        _log.info("first")
        assert gated.entered.wait(WITHIN_S)
        for number in range(10):
            _log.info("%d", number)
        assert dropped() - before == 7
        gated.drain()
        _log.info("last")
        assert gated.drain() == ["first", "0", "1", "2", log_queue.DROPPED % 7, "last"]


@pytest.mark.slow
async def test_stopping_a_node_flushes_its_log(tmp_path: Path, gated: Gated) -> None:
    """A program may close its handlers, or call os._exit, right after the block."""
    async with trio.open_nursery() as nursery:

        async def open_gate() -> None:
            await trio.sleep(0.2)
            gated.gate.set()

        async with open_node(Config.local(name="n1", bind="127.0.0.1:0", data_dir=tmp_path)):
            _log.info("last words")
            nursery.start_soon(open_gate)
        assert "last words" in [record.getMessage() for record in gated.records]


def test_programs_levels_and_filters_still_apply(gated: Gated) -> None:
    """The filters of loggers and handlers, and a handler's level, select records as they always do."""

    def not_secret(record: logging.LogRecord) -> bool:
        return record.msg != "secret"

    gated.setLevel(logging.WARNING)
    gated.addFilter(lambda record: record.msg != "boring")
    _log.addFilter(not_secret)
    try:
        _log.info("quiet")
        for message in ("secret", "boring", "kept"):
            _log.log(logging.WARNING, message)
    finally:
        _log.removeFilter(not_secret)
    assert gated.drain() == ["kept"]


@pytest.mark.slow
def test_thread_ends_with_its_handler() -> None:
    """A program that replaces its handlers leaks no threads."""
    logger, handler = logging.getLogger("shoal"), Gated()
    logger.handlers[:], logger.propagate = [handler], False
    _log.error("x")
    handler.drain()
    (thread,) = handler.threads
    logger.removeHandler(handler)
    del handler
    gc.collect()
    thread.join(WITHIN_S)
    assert not thread.is_alive()


@pytest.mark.parametrize("is_blocking", [True, False])
def test_unread_pipe_loses_only_what_is_reported(monkeypatch: pytest.MonkeyPatch, is_blocking: bool) -> None:
    """Once the pipe is read, it yields whole lines in order, and counts for all the missing ones."""
    monkeypatch.setattr(log_queue, "RECORDS_MAX", 50)
    reading, writing = os.pipe()
    os.set_blocking(writing, is_blocking)
    with os.fdopen(reading) as reader, os.fdopen(writing, "w") as writer:
        monkeypatch.setattr(sys, "stdout", writer)
        log.configure("info", as_json=True)
        for number in range(500):
            log.log_event(_log, logging.INFO, "numbered", number=number, padding="x" * 1_000)
        expected = reported = 0
        while expected < 500:
            entry = json.loads(reader.readline())
            if "number" in entry:
                assert entry["number"] == expected
                expected += 1
            else:
                reported = int(entry["message"].split()[1])
                expected += reported
        log_queue.flush(WITHIN_S)
    assert expected == 500
    assert reported


def test_pipe_with_capacity_needs_no_thread(monkeypatch: pytest.MonkeyPatch) -> None:
    reading, writing = os.pipe()
    with os.fdopen(reading) as reader, os.fdopen(writing, "w") as writer:
        try:
            os.pwritev(writing, [b" "], -1, os.RWF_NOWAIT)
        except OSError, AttributeError, NotImplementedError:
            pytest.skip("this system has no non-blocking write to a blocking pipe")
        monkeypatch.setattr(sys, "stdout", writer)
        log.configure("info", as_json=True)
        threads = set(threading.enumerate())
        _log.info("direct")
        assert set(threading.enumerate()) <= threads
        assert json.loads(reader.readline())["message"] == "direct"


def test_records_that_a_pipe_cannot_take_directly_keep_their_order(monkeypatch: pytest.MonkeyPatch) -> None:
    """A line above PIPE_BUF goes through the thread, and the short ones must not overtake it."""
    monkeypatch.setattr(log_queue, "WAIT_MAX_S", 0.0)
    messages = ["first", "x" * 5_000, "short", "y" * 5_000, "last"]
    reading, writing = os.pipe()
    with os.fdopen(reading) as reader, os.fdopen(writing, "w") as writer:
        monkeypatch.setattr(sys, "stdout", writer)
        log.configure("info", as_json=True)
        for message in messages:
            _log.info("%s", message)
        assert [json.loads(reader.readline())["message"] for _ in messages] == messages
        log_queue.flush(WITHIN_S)


@pytest.mark.skipif(not Path("/dev/full").exists(), reason="needs a device that is always full")
def test_failed_writes_are_reported_after_recovery(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Records that a full disk rejected count as dropped."""
    with Path("/dev/full").open("w") as stream, (tmp_path / "log").open("w") as file:
        monkeypatch.setattr(sys, "stderr", stream)
        log.configure("info", as_json=False)
        for _ in range(3):
            _log.info("lost")
        log_queue.flush(WITHIN_S)
        os.dup2(file.fileno(), stream.fileno())
        _log.info("kept")
        log_queue.flush(WITHIN_S)
    assert log_queue.DROPPED % 3 in (tmp_path / "log").read_text()


PROGRAM = """
import logging, os, sys, threading
from shoal.node.process import log
class Stuck(logging.Handler):
    def emit(self, record): threading.Event().wait()
{setup}
for number in range(300):
    logging.getLogger("shoal.node").info("%d %s", number, "x" * 1000)
"""
AGENT = "log.configure('info', as_json=False)"


@pytest.mark.slow
@pytest.mark.parametrize(
    "setup",
    [AGENT, "logging.basicConfig(level='INFO')", "logging.basicConfig(level='INFO', handlers=[Stuck()])"],
    ids=["agent", "program's stream", "program's handler"],
)
def test_process_exits_though_its_log_is_blocked(setup: str) -> None:
    """The flush at exit gives up, and the interpreter's own shutdown does not hang either."""
    with running([sys.executable, "-c", PROGRAM.format(setup=setup)], stderr=subprocess.PIPE) as process:
        assert process.wait(WITHIN_S) == 0


@pytest.mark.slow
def test_exit_flushes_also_in_a_forked_child() -> None:
    """The child starts its own thread, and a reader that starts late gets every line once."""
    setup = f"{AGENT}; logging.getLogger('shoal').info('-1')\nif os.fork(): sys.exit(os.wait()[1])"
    program = PROGRAM.format(setup=setup) + "print(flush=True)"
    with running(
        [sys.executable, "-W", "ignore", "-c", program], stdout=subprocess.PIPE, stderr=subprocess.PIPE
    ) as process:
        process.stdout.readline()
        lines = process.stderr.read().splitlines()
    assert sorted(int(line.split()[2]) for line in lines) == list(range(-1, 300))


def test_every_logger_in_the_source_is_handed_off() -> None:
    """A logger that is missing from the list would call the program's handlers on the event loop."""
    names = {
        ast.literal_eval(line.partition("getLogger(")[2].partition(")")[0])
        for folder in ("node", "api")
        for file in (ROOT / folder).rglob("*.py")
        for line in file.read_text().splitlines()
        if 'getLogger("' in line
    }
    assert "shoal.trace" in names
    assert names <= set(log.LOGGERS)
