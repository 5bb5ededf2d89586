"""The `monitor` command, which streams the log in Serf's line format."""

import logging
import time
from typing import Final

import trio

from shoal.api.facade.log import LOG_LEVELS, LogFollower, LogHistory, TextLine, attach_to_log
from shoal.api.serf.cluster import Rejected
from shoal.api.serf.connection import Connection
from shoal.protocol.catalog.text import shorten

LEVELS: Final = {"ERR" if name == "error" else name.upper(): level for name, level in LOG_LEVELS.items()}


class SerfLine(TextLine):
    """Formats as `2026/12/26 14:01:11 [INFO] agent: text`, in local time."""

    def format(self, record: logging.LogRecord) -> str:
        """Return the line, without a newline."""
        _, mark, text = super().format(record).split(maxsplit=2)
        moment = time.strftime("%Y/%m/%d %H:%M:%S", time.localtime(record.created))
        return f"{moment} {mark.replace('ERROR', 'ERR')} {text.removeprefix('shoal.')}"


def parse_level(name: str) -> int:
    """Return the level for one of Serf's names, in any case."""
    if name.upper() not in LEVELS:
        raise Rejected(f"Unknown log level: {shorten(name).upper()}")
    return LEVELS[name.upper()]


async def follow_log(
    connection: Connection, seq: int, history: LogHistory, level: int, task_status: trio.TaskStatus[None]
) -> None:
    """Send the earlier lines, then each new one."""
    follower = LogFollower(level, SerfLine())
    lines = list(map(follower.format, history.records(level)))
    with attach_to_log(follower):
        await connection.begin_stream(seq, task_status)
        while True:
            for line in lines:
                await connection.send(seq, {"Log": line})
            await follower.wait()
            lines = follower.pop().split("\n")[:-1]
