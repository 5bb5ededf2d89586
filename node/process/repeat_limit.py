"""One limit for all warnings that can repeat: those that the network, the disk or a client can cause.

A sentence is logged at once, and then once a minute for as long as it comes, with a count:

    cannot accept a stream: Too many open files
    cannot accept a stream: Too many open files (repeated 312 times in 60 s)

Sentences that differ only in their arguments (a member, an address) are of one kind, and of a kind at most 20 are
logged a minute; the last of them then counts the others. So a flood causes some lines a minute, whatever its source,
and no other code limits warnings: it logs each one.

Events (`log_event`) and lower levels are never held back.
"""

import logging
import threading
import time
from collections.abc import Callable
from dataclasses import dataclass, field

from shoal.node.process.log import FIELDS, LOGGERS
from shoal.node.process.periodic import sleep_until_due

PERIOD_S = 60.0
"""Between two lines of one sentence."""
SENTENCES_MAX = 20
"""Of one kind within a period: enough to name each member behind a firewall, or each service that is dropped."""

_COUNTED = "is_counted"
"""The attribute of a record that this filter created."""

Kind = tuple[str, int, str]
"""Logger, level, and the sentence without its arguments."""


@dataclass(slots=True)
class _Sentence:
    """One sentence that was logged, or, for those beyond the bound, the last that was not."""

    text: str
    since: float
    """When it was last logged."""
    count: int = 0
    """How often it was held back since."""


@dataclass(slots=True)
class _Repeated:
    """What was logged of one kind."""

    sentences: dict[str, _Sentence] = field(default_factory=dict)
    others: _Sentence | None = None


class RepeatLimit(logging.Filter):
    """Holds back repeated warnings, and counts them. Safe for several threads."""

    def __init__(self, clock: Callable[[], float] = time.monotonic) -> None:
        super().__init__()
        self._clock = clock
        self._kinds: dict[Kind, _Repeated] = {}
        """As many as there are calls in the source."""
        self._lock = threading.Lock()

    def filter(self, record: logging.LogRecord) -> bool:
        """Return whether a record is logged; one that was held back before gets a count."""
        if record.levelno < logging.WARNING or hasattr(record, FIELDS) or hasattr(record, _COUNTED):
            return True
        try:
            text, now = record.getMessage(), self._clock()
        except (TypeError, ValueError):  # arguments that do not fit: the handler reports them
            return True
        with self._lock:
            repeated = self._kinds.setdefault((record.name, record.levelno, str(record.msg)), _Repeated())
            key = text if record.exc_info is None else f"{text}: {record.exc_info[0]}"
            held = repeated.sentences.get(key)
            if held is None:
                return self._admit(repeated, key, text, now)
            if now < held.since + PERIOD_S:
                held.count += 1
                return False
            if held.count:
                held.count += 1
                record.msg, record.args = _count_repeats(held, now), ()
            held.since, held.count = now, 0
            return True

    def _admit(self, repeated: _Repeated, key: str, text: str, now: float) -> bool:
        """Add a sentence that was not logged within the period, if there is room."""
        if len(repeated.sentences) >= SENTENCES_MAX:
            for old, held in list(repeated.sentences.items()):
                if not held.count and now >= held.since + PERIOD_S:
                    del repeated.sentences[old]
        if len(repeated.sentences) < SENTENCES_MAX:
            repeated.sentences[key] = _Sentence(text, now)
            return True
        if repeated.others is None:
            repeated.others = _Sentence(text, now)
        repeated.others.text = text
        repeated.others.count += 1
        return False

    # --- reports --------------------------------------------------------------------------------

    async def run(self) -> None:
        """Log the counts of sentences that have stopped, once a minute, until cancelled."""
        while True:
            await sleep_until_due(PERIOD_S)
            self.report()

    def report(self, *, is_last: bool = False) -> None:
        """Log the counts whose period is over, or at the end all of them, and remove sentences that have stopped."""
        now = self._clock()
        lines: list[tuple[Kind, str]] = []
        with self._lock:
            for kind, repeated in list(self._kinds.items()):
                for key, held in list(repeated.sentences.items()):
                    if not is_last and now < held.since + PERIOD_S:
                        continue
                    if held.count:
                        lines.append((kind, _count_repeats(held, now)))
                        held.since, held.count = now, 0
                    else:
                        del repeated.sentences[key]
                if repeated.others is not None and (is_last or now >= repeated.others.since + PERIOD_S):
                    lines.append((kind, _count_others(repeated.others, now)))
                    repeated.others = None
                if not repeated.sentences and repeated.others is None:
                    del self._kinds[kind]
        for (name, level, _), text in lines:
            logging.getLogger(name).log(level, "%s", text, extra={_COUNTED: True})

    def forget(self) -> None:
        """Remove all that was counted."""
        with self._lock:
            self._kinds.clear()


def _count_repeats(held: _Sentence, now: float) -> str:
    times = "once" if held.count == 1 else f"{held.count} times"
    return f"{held.text} (repeated {times} in {now - held.since:.0f} s)"


def _count_others(others: _Sentence, now: float) -> str:
    more = "" if others.count == 1 else f" ({others.count - 1} others like it in {now - others.since:.0f} s)"
    return f"{others.text}{more}"


REPEATS = RepeatLimit()
"""The limit of this process: its nodes share one log."""
for _name in LOGGERS:
    logging.getLogger(_name).addFilter(REPEATS)
