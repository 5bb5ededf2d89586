"""Text of any bytes, as Go's programs accept it: what is not Unicode becomes U+FFFD where it is shown.

Until then such text has a lone surrogate for each byte that is not UTF-8 (`surrogateescape`), and for each half of a
surrogate pair that JSON escapes alone.
"""

from typing import Final

from shoal.protocol.escape import escape

QUOTED_LENGTH_MAX: Final = 80
"""Characters of an input that a sentence quotes at most."""


def shorten(text: str) -> str:
    """Return the beginning of an input on one line, with escapes for what is not printable."""
    return escape(text if len(text) <= QUOTED_LENGTH_MAX else text[:QUOTED_LENGTH_MAX] + "...")


def quote(text: str) -> str:
    """Quote a piece of an input as Go's %q does: in double quotes, on one line, and short."""
    return '"{}"'.format(shorten(text).replace('"', '\\"'))
