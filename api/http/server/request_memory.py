"""Estimates the memory that HTTP connections and requests take, for `ClientMemory`.

The figures are the growth of an agent's resident memory with hundreds of connections, rounded up.
"""

from collections.abc import Sequence
from typing import Final

CONNECTION_SIZE: Final = 6 << 10
HYPERCORN_CONNECTION_SIZE: Final = 46 << 10
TLS_SIZE: Final = 36 << 10
"""What TLS adds to a connection."""
REQUEST_SIZE: Final = 34 << 10
"""A waiting request with an ordinary head."""

SMALL_PIECE_SIZE: Final = 16 << 10
"""TLS and Hypercorn copy a response piece by piece, and OpenSSL keeps a buffer for the largest piece until the
connection closes. The sizes above cover pieces of this size. Larger ones are faster, but need spare memory."""
PIECE_COPIES: Final = 3

INPUT_COPIES: Final = 2
"""Input stays in memory as it was read, and in the parser's buffer."""
ORDINARY_INPUT_SIZE: Final = 4 << 10
"""Input up to this size is covered by `REQUEST_SIZE`."""

HEAD_COPIES: Final = 4
"""The parser, ASGI, Quart and the handler each have the head in a form of their own."""
LINE_SIZE: Final = 700
"""The objects that hold one header in all those forms."""
ORDINARY_HEAD_MEMORY: Final = 16 << 10
"""A head that takes no more is covered by `REQUEST_SIZE`: a dozen headers with a cluster token among them."""


def head_size(target: bytes, headers: Sequence[tuple[bytes, bytes]]) -> int:
    """Return the bytes in a request's target and headers."""
    separators = len(b":\r\n") * len(headers)
    return len(target) + separators + sum([len(name) + len(value) for name, value in headers])


def input_memory(size: int) -> int:
    """Return the memory to claim for bytes that have been read from a connection."""
    return max(0, size - ORDINARY_INPUT_SIZE) * INPUT_COPIES


def head_memory(size: int, line_count: int) -> int:
    """Return the memory to claim for a parsed head, beyond `REQUEST_SIZE`."""
    return max(0, size * HEAD_COPIES + line_count * LINE_SIZE - ORDINARY_HEAD_MEMORY)
