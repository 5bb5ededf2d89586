"""h11, with two of its patterns replaced by ones that accept the same lines in linear time.

Up to 0.16 it tries every way to divide a run of blanks before it refuses a header or a chunk's size: 32 KiB of them
took ten seconds, from any client of the API and any service that a check asks. h11 has no setting for that, and a run
of blanks may be part of a body, so bytes cannot be refused before it has read them.
"""

import re
from typing import Final

import h11
from h11 import _readers

ANSWER_HEAD_SIZE_MAX: Final = 16 << 10
"""The default of h11."""
LINEAR: Final = {
    "header_field_re": (rb":[ \t]*(?P<field_value>", rb":[ \t]*+(?P<field_value>"),
    "chunk_header_re": (rb"(?P<chunk_ext>;.*)?[ \t]*\r\n", rb"(?:(?P<chunk_ext>;.*)|[ \t]*)\r\n"),
}
"""By h11's name of a pattern: a part of it, and what stands there instead. A pattern without that part stays."""


def _replace_patterns() -> None:
    for name, (slow, linear) in LINEAR.items():
        if (found := getattr(_readers, name, None)) is not None:
            setattr(_readers, name, re.compile(found.pattern.replace(slow, linear)))


_replace_patterns()


def make_client_parser(head_size_max: int = ANSWER_HEAD_SIZE_MAX) -> h11.Connection:
    """Return the state of a connection that reads answers, whose heads have at most so many bytes."""
    return h11.Connection(h11.CLIENT, max_incomplete_event_size=head_size_max)


def make_server_parser(head_size_max: int) -> h11.Connection:
    """Return the state of a connection that reads requests, whose heads have at most so many bytes."""
    return h11.Connection(h11.SERVER, max_incomplete_event_size=head_size_max)
