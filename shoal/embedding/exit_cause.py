"""Tells a program's errors from the ordinary ways to stop it."""

import signal
import sys

_CLEAN_STATUSES = (None, 0, 128 + signal.SIGINT, 128 + signal.SIGTERM)
"""The last two are what a signal handler conventionally passes to `sys.exit`."""


def is_error(raised: object) -> bool:
    """Return whether an exception that ends a block is an error, and not Ctrl-C, a cancellation or a clean exit."""
    if isinstance(raised, BaseExceptionGroup):
        return any(map(is_error, raised.exceptions))
    if isinstance(raised, SystemExit):
        return raised.code not in _CLEAN_STATUSES
    return isinstance(raised, Exception)


def is_exiting_on_error() -> bool:
    """Return whether an unhandled error has ended the main program."""
    is_interactive = hasattr(sys, "ps1")  # a prompt continues after an error
    return not is_interactive and is_error(getattr(sys, "last_value", None))
