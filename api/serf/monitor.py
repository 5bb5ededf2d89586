"""The `monitor` command, which streams the log in Serf's line format."""

import logging
import time
from collections import deque
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

import trio

from shoal.api.facade.log import LINES_MAX, LOG_LEVELS, LogFollower, TextLine
from shoal.api.serf.cluster import Rejected
from shoal.api.serf.connection import Connection

LEVELS: Final = {"ERR" if name == "error" else name.upper(): level for name, level in LOG_LEVELS.items()}


class SerfLine(TextLine):
    """Formats as `2026/12/26 14:01:11 [INFO] agent: text`, in local time."""

    def format(self, record: logging.LogRecord) -> str:
        """Return the line, without a newline."""
        _, mark, text = super().format(record).split(maxsplit=2)
        moment = time.strftime("%Y/%m/%d %H:%M:%S", time.localtime(record.created))
        return f"{moment} {mark.replace('ERROR', 'ERR')} {text.removeprefix('shoal.')}"


class LogHistory(logging.Handler):
    """The latest log lines, with which every monitor begins."""

    never_blocks = True

    def __init__(self) -> None:
        super().__init__()
        self.setFormatter(SerfLine())
        self._lines: deque[tuple[int, str]] = deque(maxlen=LINES_MAX)

    @contextmanager
    def attached(self) -> Iterator[None]:
        """Collect the records of all the node's loggers."""
        logging.getLogger("shoal").addHandler(self)
        try:
            yield
        finally:
            logging.getLogger("shoal").removeHandler(self)

    def emit(self, record: logging.LogRecord) -> None:
        """Keep a record. This may be called on any thread."""
        try:
            self._lines.append((record.levelno, self.format(record)))
        except (ValueError, TypeError):  # the arguments do not fit the message, which logging itself reports
            return

    def lines(self, level: int) -> list[str]:
        """Return the lines at or above a level, oldest first."""
        return [line for line_level, line in self._lines.copy() if line_level >= level]


def parse_level(name: str) -> int:
    """Return the level for one of Serf's names, in any case."""
    if name.upper() not in LEVELS:
        raise Rejected(f"Unknown log level: {name.upper()}")
    return LEVELS[name.upper()]


async def follow_log(
    connection: Connection, seq: int, history: LogHistory, level: int, task_status: trio.TaskStatus[None]
) -> None:
    """Send the earlier lines, then each new one."""
    follower = LogFollower(level)
    follower.setFormatter(SerfLine())
    lines = history.lines(level)
    follower.attach()
    try:
        await connection.begin_stream(seq, task_status)
        while True:
            for line in lines:
                await connection.send(seq, {"Log": line})
            await follower.wait()
            lines = follower.pop().split("\n")[:-1]
    finally:
        follower.detach()
