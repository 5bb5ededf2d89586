"""Describes and logs the internal error that has ended a node."""

import logging
import sys
import traceback
from typing import Final

from shoal.node.process import log
from shoal.protocol.error import first_error

MESSAGE: Final = "the node has crashed: %s; please report this bug"

_log = logging.getLogger("shoal.node")


def describe_crash(error: BaseException) -> str:
    """Return an error's class and the innermost line of Shoal that it passed through.

    The error's message may quote a secret, so only the log has that.
    """
    error = first_error(error)
    place = ""
    for frame, line in traceback.walk_tb(error.__traceback__):
        module = frame.f_globals.get("__name__", "")
        if module.startswith("shoal."):
            place = f" in {module.removeprefix('shoal.')}:{line}"
    return f"{type(error).__name__}{place}"


def log_crash(error: BaseException) -> None:
    """Log an error with its traceback. If the program has not configured logging, write it to standard error."""
    cause = describe_crash(error)
    if has_output(_log):
        _log.error(MESSAGE, cause, exc_info=error, extra={log.FIELDS: {}})  # exempt from the repeat limit
    elif sys.stderr is not None:
        trace = "".join(traceback.format_exception(error)).rstrip()
        log.print_error(f"shoal: {MESSAGE % cause}\n{trace}")


def has_output(logger: logging.Logger) -> bool:
    """Like `Logger.hasHandlers`, but ignore null handlers. `dictConfig` disables existing loggers by default."""
    if logger.disabled:
        return False
    current: logging.Logger | None = logger
    while current is not None:
        if any(not isinstance(handler, logging.NullHandler) for handler in current.handlers):
            return True
        current = current.parent if current.propagate else None
    return False
