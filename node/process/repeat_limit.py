"""Rate-limits the warnings that the network, the disk or a client can trigger repeatedly.

A message is logged immediately, and then once a minute with a count for as long as it recurs:

    cannot accept a stream: Too many open files
    cannot accept a stream: Too many open files (repeated 312 times in 60 s)

Messages that differ only in their arguments share a template. At most 20 per template are logged each minute, and one
more line counts the rest. Other code therefore logs every warning, and needs no limit of its own.

Structured events (`log_event`) and levels below WARNING are never suppressed.
"""

import logging
import threading
import time
from collections.abc import Callable

import msgspec

from shoal.node.process.log import FIELDS, LOGGERS
from shoal.node.process.periodic import sleep_until_due

PERIOD_S = 60.0
"""The minimum interval between identical messages."""
MESSAGES_MAX = 20
"""Per template and period. Enough to name each member behind a firewall, or each dropped service."""

_COUNTED = "is_counted"
"""Marks the summary records that this filter logs itself."""

Template = tuple[str, int, str]
"""A template: the logger's name, the level and the format string."""


class _Message(msgspec.Struct):
    """A message, and how often it has been suppressed."""

    text: str
    since: float
    """When it was last logged."""
    count: int = 0


class RepeatLimit(logging.Filter):
    """A logging filter that suppresses and counts repeated warnings. Thread-safe."""

    def __init__(self, clock: Callable[[], float] = time.monotonic) -> None:
        super().__init__()
        self._clock = clock
        self._templates: dict[Template, dict[str, _Message]] = {}
        """The recent messages. Bounded by the number of logging calls in the source."""
        self._others: dict[Template, _Message] = {}
        """The latest message that exceeded each template's limit."""
        self._lock = threading.Lock()

    def filter(self, record: logging.LogRecord) -> bool:
        """Return whether to log a record, and append the count of its suppressed repeats."""
        if record.levelno < logging.WARNING or hasattr(record, FIELDS) or hasattr(record, _COUNTED):
            return True
        try:
            text = record.getMessage()
            now = self._clock()
        except TypeError, ValueError:  # the arguments do not match the format; the handler reports that
            return True
        with self._lock:
            template = record.name, record.levelno, str(record.msg)
            key = f"{text}: {record.exc_info[0]}" if record.exc_info else text
            message = self._templates.setdefault(template, {}).get(key)
            if message is None:
                return self._admit(template, key, text, now)
            if now < message.since + PERIOD_S:
                message.count += 1
                return False
            if message.count:
                message.count += 1
                record.msg, record.args = _count_repeats(message, now), ()
            message.since = now
            message.count = 0
            return True

    def _admit(self, template: Template, key: str, text: str, now: float) -> bool:
        """Track a new message and return True, or count it among the others if its template is at the limit."""
        messages = self._templates[template]
        if len(messages) >= MESSAGES_MAX:
            for old, message in list(messages.items()):
                if not message.count and now >= message.since + PERIOD_S:
                    del messages[old]
        if len(messages) < MESSAGES_MAX:
            messages[key] = _Message(text, now)
            return True
        others = self._others.setdefault(template, _Message(text, now))
        others.text = text
        others.count += 1
        return False

    async def run(self) -> None:
        """Call `report` once a minute, so that the counts of messages that have stopped are logged too."""
        while True:
            await sleep_until_due(PERIOD_S)
            self.report()

    def report(self, *, is_last: bool = False) -> None:
        """Log the counts whose period has ended, or all of them if `is_last`, and forget inactive messages."""
        now = self._clock()
        lines: list[tuple[Template, str]] = []
        with self._lock:
            for template, messages in list(self._templates.items()):
                for key, message in list(messages.items()):
                    if not is_last and now < message.since + PERIOD_S:
                        continue
                    if message.count:
                        lines.append((template, _count_repeats(message, now)))
                        message.since = now
                        message.count = 0
                    else:
                        del messages[key]
                if template in self._others and (is_last or now >= self._others[template].since + PERIOD_S):
                    lines.append((template, _count_others(self._others.pop(template), now)))
                if not messages and template not in self._others:
                    del self._templates[template]
        for (name, level, _), text in lines:
            logging.getLogger(name).log(level, "%s", text, extra={_COUNTED: True})

    def forget(self) -> None:
        """Reset all counts."""
        with self._lock:
            self._templates.clear()
            self._others.clear()


def _count_repeats(message: _Message, now: float) -> str:
    times = "once" if message.count == 1 else f"{message.count} times"
    return f"{message.text} (repeated {times} in {now - message.since:.0f} s)"


def _count_others(others: _Message, now: float) -> str:
    more = "" if others.count == 1 else f" ({others.count - 1} others like it in {now - others.since:.0f} s)"
    return f"{others.text}{more}"


REPEATS = RepeatLimit()
"""Shared by all nodes in this process, because they share one log."""
for _name in LOGGERS:
    logging.getLogger(_name).addFilter(REPEATS)
