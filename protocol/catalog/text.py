"""Quoting of user input in error messages."""

from typing import Final

from shoal.protocol.escape import escape, truncate

QUOTED_LENGTH_MAX: Final = 80


def shorten(text: str) -> str:
    """Truncate input, and escape unprintable characters so that it fits on one line."""
    return escape(truncate(text, QUOTED_LENGTH_MAX))


def quote(text: str) -> str:
    """Shorten input and put it in double quotes, like Go's %q."""
    return '"{}"'.format(shorten(text).replace('"', '\\"'))
