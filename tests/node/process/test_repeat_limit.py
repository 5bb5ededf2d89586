"""Repeated warnings are logged at once, then once a minute with a count."""

import ast
import logging
from collections.abc import Iterator

import pytest

from shoal.node.process.log import log_event
from shoal.node.process.repeat_limit import LOGGERS, MESSAGES_MAX, PERIOD_S, REPEATS, RepeatLimit
from tests.support import ROOT

METHODS = {"warning": logging.WARNING, "error": logging.ERROR, "exception": logging.ERROR}


class Clock:
    """A clock that stands still until a test moves it."""

    def __init__(self) -> None:
        self.now = 1_000.0

    def __call__(self) -> float:
        """Return the time."""
        return self.now


class Log:
    """A logger with its own limit, and the lines that passed."""

    def __init__(self) -> None:
        self.clock = Clock()
        self.limit = RepeatLimit(self.clock)
        self.lines: list[str] = []

    def warning(self, sentence: str, *arguments: object, level: int = logging.WARNING, **more: object) -> None:
        """Log a sentence."""
        record = logging.LogRecord("shoal.x", level, __file__, 1, sentence, arguments, None)
        record.__dict__.update(more)
        if self.limit.filter(record):
            self.lines.append(record.getMessage())


@pytest.fixture
def log(monkeypatch: pytest.MonkeyPatch) -> Log:
    """Return a log without lines, which also gets the reports of its limit."""
    log = Log()

    def take(logger: logging.Logger, level: int, message: str, *arguments: object, **more: object) -> None:
        log.lines.append(message % arguments)

    monkeypatch.setattr(logging.Logger, "log", take)
    return log


def test_repeated_warning_is_logged_at_once_and_then_counted(log: Log) -> None:
    for _ in range(301):
        log.warning("cannot accept a stream: %s", "Too many open files")
        log.clock.now += 0.2
    assert log.lines == [
        "cannot accept a stream: Too many open files",
        "cannot accept a stream: Too many open files (repeated 300 times in 60 s)",
    ]


def test_warning_that_stopped_is_counted_by_the_next_report(log: Log) -> None:
    """The count of a warning that stopped is logged by the next report, after which it is logged as new."""
    for _ in range(5):
        log.warning("full")
    log.limit.report()
    assert log.lines == ["full"], "its minute is not over"
    log.clock.now += PERIOD_S
    log.limit.report()
    assert log.lines == ["full", "full (repeated 4 times in 60 s)"]
    log.clock.now += PERIOD_S
    log.limit.report()
    log.warning("full")
    assert log.lines[2:] == ["full"]


def test_last_report_logs_all_counts(log: Log) -> None:
    log.warning("full")
    log.clock.now += 2
    log.warning("full")
    log.limit.report(is_last=True)
    assert log.lines == ["full", "full (repeated once in 2 s)"]


def test_warning_every_two_minutes_is_logged_each_time(log: Log) -> None:
    for _ in range(3):
        log.warning("full")
        log.clock.now += 2 * PERIOD_S
    assert log.lines == ["full"] * 3


def test_similar_messages_are_counted_together(log: Log) -> None:
    """Twenty messages of a kind are logged per minute, and the last one counts the rest."""
    for number in range(1_000):
        log.warning("%s is muted", f"n{number}")
    log.clock.now += PERIOD_S
    log.limit.report()
    assert log.lines == [
        *(f"n{number} is muted" for number in range(MESSAGES_MAX)),
        f"n999 is muted ({1_000 - MESSAGES_MAX - 1} others like it in 60 s)",
    ]


def test_flood_of_one_warning_does_not_suppress_others(log: Log) -> None:
    for number in range(1_000):
        log.warning("%s is muted", number)
    log.warning("the disk is full")
    assert log.lines[-1] == "the disk is full"


def test_events_and_lower_levels_always_pass(log: Log) -> None:
    for _ in range(100):
        log.warning("member-failed", fields={"event": "member-failed"})
        log.warning("a token was made", level=logging.INFO)
    assert len(log.lines) == 200


def test_records_with_mismatched_arguments_pass(log: Log) -> None:
    record = logging.LogRecord("shoal.x", logging.WARNING, __file__, 1, "%d", ("x",), None)
    assert log.limit.filter(record)


def _calls() -> Iterator[tuple[str, str, str, int]]:
    """Yield each warning and error in the source: its place, its logger's name, its sentence and its arguments."""
    for file in sorted(file for folder in ("node", "api") for file in (ROOT / folder).rglob("*.py")):
        if "_log." not in (text := file.read_text()):
            continue
        tree = ast.parse(text)
        name = next(iter(_logger_names(tree)), "")
        for call in (found for found in ast.walk(tree) if isinstance(found, ast.Call)):
            match call:
                case ast.Call(ast.Attribute(ast.Name("_log"), method), [ast.Constant(str(sentence)), *rest]):
                    if method in METHODS:
                        yield f"{file.relative_to(ROOT)}:{call.lineno}", name, sentence, len(rest)


def _logger_names(tree: ast.AST) -> Iterator[str]:
    for call in ast.walk(tree):
        match call:
            case ast.Call(ast.Attribute(ast.Name("logging"), "getLogger"), [ast.Constant(str(name))]):
                yield name


@pytest.mark.slow
def test_every_warning_in_the_source_goes_through_the_limit() -> None:
    names = {name for _, name, _, _ in _calls()}
    assert "" not in names
    assert names <= set(LOGGERS)
    assert all(REPEATS in logging.getLogger(name).filters for name in LOGGERS)


@pytest.mark.slow
@pytest.mark.parametrize("changing", [False, True], ids=["same", "changing"])
def test_no_warning_in_the_source_can_flood_the_log(log: Log, changing: bool) -> None:
    """Each warning in the source, logged twice a second for three minutes, results in a few lines a minute."""
    calls = list(_calls())
    assert len(calls) > 20
    for where, _, sentence, count in calls:
        log.lines.clear()
        for number in range(360):
            log.warning(sentence, *(number if changing else 0 for _ in range(count)))
            log.clock.now += 0.5
            if number % 120 == 0:
                log.limit.report()
        log.limit.report(is_last=True)
        assert len(log.lines) <= 5 * (MESSAGES_MAX + 1 if changing else 1), where


def test_log_event_is_not_rate_limited(caplog: pytest.LogCaptureFixture) -> None:
    with caplog.at_level(logging.WARNING):
        for _ in range(3):
            log_event(logging.getLogger("shoal.member"), logging.WARNING, "member-failed", name="n1")
    assert len(caplog.records) == 3
