"""Follow the node's log, in the line format of Consul and Nomad (hclog): as text or as one JSON object per line.

An event such as `member-join` is a log record whose `fields` attribute holds the event's name and its
details. Unprintable characters are escaped, so every record is one line. A follower sees nothing below the node's own
log level. If it reads too slowly, lines are dropped and a warning says how many.
"""

import json
import logging
import re
from collections import deque
from contextlib import ExitStack, suppress
from copy import copy
from math import isfinite
from typing import Any, Final

import trio

from shoal.api.facade.moments import format_moment
from shoal.node.process.log import FIELDS, headline
from shoal.protocol.escape import escape, escape_json, fit, quote

LINES_MAX: Final = 512
"""Lines buffered for a follower that reads more slowly than the node logs."""
TEXT_LENGTH_MAX: Final = 1_024
"""Characters per message or field value. Truncating a whole line instead would break its JSON."""

LOG_LEVELS: Final = {
    "trace": logging.DEBUG,
    "debug": logging.DEBUG,
    "info": logging.INFO,
    "warn": logging.WARNING,
    "error": logging.ERROR,
}
TEMPLATE: Final = "template"
"""The attribute of a retained record that holds its message with `***` in place of each argument."""
LOST: Final = "log lines were dropped because the client read them too slowly"

_LEVEL_NAMES: Final = {level: name for name, level in LOG_LEVELS.items()} | {logging.CRITICAL: "error"}
_PLACEHOLDER: Final = re.compile(r"%[-#0-9.]*[a-z]")
_MARK_WIDTH: Final = len("[ERROR] ")


def attach_to_log(handler: logging.Handler) -> ExitStack:
    """Pass the records of all the node's loggers to a handler, until the result is closed."""
    logger = logging.getLogger("shoal")
    attachment = ExitStack()
    logger.addHandler(handler)
    attachment.callback(logger.removeHandler, handler)
    return attachment


class LogFollower(logging.Handler):
    """Buffers the log for one client. Records may arrive on any thread; the client reads them on the Trio thread."""

    never_blocks = True
    """Tells the node's logging to call this handler directly instead of through a queue and a thread."""

    def __init__(self, level: int, formatter: logging.Formatter) -> None:
        super().__init__(level)
        self.setFormatter(formatter)
        self._lines: list[str] = []
        self._lost_count = 0
        self._has_lines = trio.Event()
        self._loop = trio.lowlevel.current_trio_token()

    def emit(self, record: logging.LogRecord) -> None:
        """Buffer a record, or count it as lost if the buffer is full."""
        try:
            line = self.format(record)
        except ValueError, TypeError:  # the arguments do not fit the message, which logging itself reports
            return
        with suppress(trio.RunFinishedError):
            self._loop.run_sync_soon(self._add, line)

    def _add(self, line: str) -> None:
        if len(self._lines) < LINES_MAX:
            self._lines.append(line)
        else:
            self._lost_count += 1
        self._has_lines.set()

    async def wait(self) -> None:
        """Wait until there are lines."""
        await self._has_lines.wait()

    def pop(self) -> str:
        """Remove and return all buffered lines, each ending in a newline."""
        self._has_lines = trio.Event()
        lines, self._lines = self._lines, []
        if self._lost_count:
            lines.append(self.format(stream_record(logging.WARNING, LOST, count=self._lost_count)))
            self._lost_count = 0
        return "".join(f"{line}\n" for line in lines)


class LogHistory(logging.Handler):
    """The latest log records."""

    never_blocks = True

    def __init__(self) -> None:
        super().__init__()
        self._records: deque[logging.LogRecord] = deque(maxlen=LINES_MAX)

    def emit(self, record: logging.LogRecord) -> None:
        """Keep a copy that refers to no live objects, such as a traceback. This may be called on any thread."""
        kept = copy(record)
        try:
            kept.msg = fit(headline(record), TEXT_LENGTH_MAX)
        except ValueError, TypeError:  # the arguments do not fit the message, which logging itself reports
            return
        kept.args = kept.exc_info = kept.exc_text = None
        is_event = "event" in getattr(record, FIELDS, {})
        setattr(kept, TEMPLATE, kept.msg if is_event else _PLACEHOLDER.sub("***", str(record.msg)))
        setattr(kept, FIELDS, {key: _value(value) for key, value in _fields(record).items()})
        self._records.append(kept)

    def records(self, level: int = logging.NOTSET) -> list[logging.LogRecord]:
        """Return the records at or above a level, oldest first."""
        return [record for record in self._records.copy() if record.levelno >= level]


class TextLine(logging.Formatter):
    """Formats as `2026-12-01T02:38:15.059Z [INFO]  shoal.member: member-join: name=n2 address=192.0.2.7:7946`."""

    def format(self, record: logging.LogRecord) -> str:
        """Return time, level, logger and message, then each field as key=value."""
        mark = f"[{_level(record).upper()}] "
        message = escape(fit(headline(record), TEXT_LENGTH_MAX))
        line = f"{format_moment(record.created)} {mark:{_MARK_WIDTH}}{record.name}: {message}"
        fields = "".join(f" {key}={quote(fit(str(value), TEXT_LENGTH_MAX))}" for key, value in _fields(record).items())
        return f"{line}:{fields}" if fields else line


class JsonLine(logging.Formatter):
    """Formats as one object with @level, @message, @module and @timestamp, and each field under its own name."""

    def format(self, record: logging.LogRecord) -> str:
        """Return the object. Numbers and booleans keep their type; other values become strings."""
        entry = {
            "@level": _level(record),
            "@message": _value(headline(record)),
            "@module": record.name,
            "@timestamp": format_moment(record.created, "microseconds"),
        }
        entry.update({key: _value(value) for key, value in _fields(record).items() if key not in entry})
        return escape_json(json.dumps(entry, separators=(",", ":")))


def describe_record(record: logging.LogRecord) -> dict[str, Any]:
    """Return a record as the native API shows it."""
    return {
        "time": format_moment(record.created),
        "level": _level(record),
        "logger": record.name,
        "message": _value(headline(record)),
        "fields": {key: _value(value) for key, value in _fields(record).items()},
    }


def stream_record(level: int, message: str, **fields: Any) -> logging.LogRecord:
    """Return a record about the stream itself, which only its own client sees."""
    record = logging.LogRecord("shoal.http", level, "", 0, message, None, None)
    setattr(record, FIELDS, fields)
    return record


def _fields(record: logging.LogRecord) -> dict[str, Any]:
    fields = {key: value for key, value in getattr(record, FIELDS, {}).items() if key != "event"}  # repeats the message
    if record.exc_info and record.exc_info[1] is not None:
        fields["error"] = f"{type(record.exc_info[1]).__name__}: {record.exc_info[1]}"
    return fields


def _level(record: logging.LogRecord) -> str:
    return _LEVEL_NAMES.get(record.levelno, "info")


def _value(value: Any) -> Any:
    if value is None or isinstance(value, int) or (isinstance(value, float) and isfinite(value)):
        return value
    return fit(str(value), TEXT_LENGTH_MAX).encode(errors="replace").decode()
