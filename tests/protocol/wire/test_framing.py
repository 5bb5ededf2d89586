"""Frames are read from a stream in whatever chunks it arrives."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from shoal.protocol.error import MalformedMessage
from shoal.protocol.wire.framing import FRAME_SIZE_MAX, FrameBuffer, encode_frame

bodies = st.lists(st.binary(min_size=1, max_size=50), max_size=6)


@given(bodies, st.lists(st.integers(1, 20), min_size=1, max_size=40))
def test_framing_does_not_depend_on_chunks(frames: list[bytes], cuts: list[int]) -> None:
    stream = b"".join(encode_frame(body) for body in frames)
    buffer, got, place = FrameBuffer(), [], 0
    for cut in cuts:
        got += buffer.feed(stream[place : place + cut])
        place += cut
    got += buffer.feed(stream[place:])
    assert got == frames
    assert buffer.pop_remainder() == b""


@pytest.mark.parametrize("size", [0, FRAME_SIZE_MAX + 1, 0xFFFFFFFF])
def test_framing_refuses_a_length_out_of_bounds_at_its_fourth_byte(size: int) -> None:
    buffer = FrameBuffer()
    assert buffer.feed(size.to_bytes(4, "big")[:3]) == []
    with pytest.raises(MalformedMessage, match=str(FRAME_SIZE_MAX)):
        buffer.feed(size.to_bytes(4, "big")[3:])


def test_framing_accepts_the_largest_frame() -> None:
    body = bytes(FRAME_SIZE_MAX)
    assert FrameBuffer().feed(encode_frame(body)) == [body]


def test_framing_refuses_http_immediately() -> None:
    """HTTP raises MalformedMessage: its first characters read as a length beyond any bound."""
    with pytest.raises(MalformedMessage):
        FrameBuffer().feed(b"GET ")


def test_framing_returns_the_rest_once() -> None:
    """Bytes behind the last whole frame can be taken out for another reader, once."""
    buffer = FrameBuffer()
    assert buffer.feed(encode_frame(b"one") + b"\x00\x00") == [b"one"]
    assert buffer.pop_remainder() == b"\x00\x00"
    assert buffer.pop_remainder() == b""
