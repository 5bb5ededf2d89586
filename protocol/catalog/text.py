"""Quoting of user input in error messages."""

from typing import Final

from shoal.protocol.escape import escape, truncate
from shoal.protocol.url_mask import mask_if_url

QUOTED_LENGTH_MAX: Final = 80


def shorten(text: str) -> str:
    """Mask a URL's secrets, truncate, and escape unprintable characters so that the input fits on one line."""
    return escape(truncate(mask_if_url(text), QUOTED_LENGTH_MAX))


def quote(text: str) -> str:
    """Shorten input and put it in double quotes, like Go's %q."""
    return '"{}"'.format(shorten(text).replace('"', '\\"'))
