"""The replacements for h11's patterns accept the same lines, and reject long whitespace runs in linear time."""

import re
import sys
from types import ModuleType

import pytest
from h11 import _abnf
from hypothesis import given
from hypothesis import strategies as st

from shoal.node.runtime import http_parser
from shoal.node.runtime.http_parser import LINEAR, h11, make_server_parser, use_linear_patterns

ORIGINAL = {"header_field_re": _abnf.header_field, "chunk_header_re": _abnf.chunk_header}
BLANKS = 1 << 20
"""So many would take the patterns of h11 hours."""
CHUNKED = b"Transfer-Encoding: chunked\r\n\r\n"
REFUSED = {
    "header": b"a:%b\0\r\n\r\n" % (b" " * BLANKS),
    "header with tabs": b"a:%b\0\r\n\r\n" % (b" \t" * (BLANKS // 2)),
    "folded header": b"a:\r\n%b \0\r\n\r\n" % (b" \r\n" * (BLANKS // 8)),
    "chunk": CHUNKED + b"1;%b\nx\r\n" % (b" " * BLANKS),
    "trailer": CHUNKED + b"0\r\na:%b\0\r\n\r\n" % (b" " * BLANKS),
}

LINES = st.lists(st.sampled_from([b"a", b"1", b":", b";", b" ", b"\t", b"\r", b"\n", b"\0"]), max_size=8).map(b"".join)


@pytest.mark.parametrize("name", LINEAR)
def test_pattern_is_replaced(name: str) -> None:
    """If this fails after an upgrade, h11 has changed the pattern: see whether it still needs another."""
    slow, linear = LINEAR[name]
    assert slow in ORIGINAL[name].encode()
    assert linear in getattr(h11._readers, name).pattern


@pytest.mark.slow
@pytest.mark.parametrize(
    ("name", "begin", "end"), [("header_field_re", b"a:", b""), ("chunk_header_re", b"1", b"\r\n")]
)
@given(middle=LINES)
def test_pattern_reads_what_the_original_reads(name: str, begin: bytes, end: bytes, middle: bytes) -> None:
    line = begin + middle + end
    found, wanted = getattr(h11._readers, name).fullmatch(line), re.fullmatch(ORIGINAL[name].encode(), line)
    assert (found and found.groupdict()) == (wanted and wanted.groupdict())


@pytest.mark.parametrize("is_server", [True, False])
@pytest.mark.parametrize("kind", REFUSED)
def test_whitespace_run_is_rejected_in_linear_time(kind: str, is_server: bool) -> None:
    """With h11's own patterns, this test does not finish."""
    if is_server:
        parser, first = make_server_parser(2 * BLANKS), b"PUT / HTTP/1.1\r\nHost: a\r\n"
    else:
        parser, first = h11.Connection(h11.CLIENT, 2 * BLANKS), b"HTTP/1.1 200 OK\r\n"
        parser.send(h11.Request(method="GET", target="/", headers=[("Host", "a")]))
    parser.receive_data(first + REFUSED[kind])
    with pytest.raises(h11.RemoteProtocolError, match="illegal"):
        for _ in range(3):
            parser.next_event()


def test_release_without_the_patterns_is_left_alone():
    other = ModuleType("h11")
    use_linear_patterns(other)
    assert not hasattr(other, "_readers")


def test_installed_h11_is_used_if_it_cannot_be_copied(monkeypatch):
    monkeypatch.setattr(http_parser, "_COPY", "no_copy")
    monkeypatch.setattr(http_parser, "find_spec", lambda name: None)
    monkeypatch.setitem(sys.modules, "no_copy", None)
    assert http_parser._load_copy() is sys.modules["h11"]
