"""Sends the node's log to the logger that a kinship program configures."""

import logging
from copy import copy

LOGGER = logging.getLogger("kinship")


class _Forwarder(logging.Handler):
    def emit(self, record: logging.LogRecord) -> None:
        if LOGGER.isEnabledFor(record.levelno):
            renamed = copy(record)
            renamed.name = LOGGER.name
            LOGGER.handle(renamed)


_FORWARDER = _Forwarder()


def log_to_python(level: int | None = None) -> None:
    """Send Shoal's records to the `kinship` logger instead of the root logger.

    `level` is the lowest level to forward. It defaults to the `kinship` logger's current effective level.
    """
    source = logging.getLogger("shoal")
    source.setLevel(max(1, LOGGER.getEffectiveLevel() if level is None else level))  # 0 would inherit the root's level
    source.addHandler(_FORWARDER)
    source.propagate = False
