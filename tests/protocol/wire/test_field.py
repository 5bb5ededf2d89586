"""MessagePack: strict decoding that refuses invalid input at little cost."""

import tracemalloc

import pytest
from hypothesis import given
from hypothesis import strategies as st

from shoal.protocol.error import MalformedMessage
from shoal.protocol.wire.field import ARRAY_MAX, expect_bool, expect_int, expect_text, pack, unpack
from shoal.protocol.wire.packet import decode_packet
from shoal.protocol.wire.statement import decode_statement

values = st.recursive(
    st.one_of(st.booleans(), st.integers(-(1 << 63), (1 << 64) - 1), st.text(), st.binary()),
    lambda inner: st.lists(inner, max_size=5).map(tuple),
    max_leaves=20,
)


@pytest.mark.slow
@given(values)
def test_field_round_trips(value: object) -> None:
    """A value is equal after decoding; arrays become tuples."""
    assert unpack(pack(value)) == value


@given(st.binary(max_size=200))
def test_field_unpack_raises_only_malformed(data: bytes) -> None:
    try:
        unpack(data)
    except MalformedMessage:
        pass


@pytest.mark.parametrize(
    "data",
    [b"", b"\xc1", b"\x01\x01", b"\x81\x01\x02", b"\xd4\x05\x00", b"\xd6\xff" + bytes(4), b"\xa1\xff", b"\x92\x01",
     b"\xdc\xff\xff", b"\x91" * 100_000],
    ids=["nothing", "no value", "two values", "map", "extension", "timestamp", "UTF-8", "cut short", "array", "deep"],
)  # fmt: skip
def test_unpack_rejects_invalid_data(data: bytes) -> None:
    """Data that is not exactly one value, or has a map or extension, raises MalformedMessage."""
    with pytest.raises(MalformedMessage):
        unpack(data)


def test_field_unpack_accepts_the_longest_array_and_no_longer() -> None:
    """An array of 4,096 items is decoded, and a longer one is not."""
    assert len(unpack(pack((1,) * ARRAY_MAX))) == ARRAY_MAX
    with pytest.raises(MalformedMessage):
        unpack(pack((1,) * (ARRAY_MAX + 1)))


@pytest.mark.parametrize("head", [b"\xdc\x10\x00", b"\xdc\x00\x40"], ids=["4,096", "64"])
def test_field_nested_array_heads_cost_little_memory(head: bytes) -> None:
    """A datagram of nested array heads that announce missing items costs little memory (15 MB without a bound)."""
    hollow = head * 460
    tracemalloc.start()
    with pytest.raises(MalformedMessage):
        decode_packet(hollow, decode_statement)
    with pytest.raises(MalformedMessage):
        decode_statement(bytes(64) + b"\x01" + hollow[:570])
    _, peak = tracemalloc.get_traced_memory()
    tracemalloc.stop()
    assert peak < 1_000_000


@pytest.mark.parametrize("head", [b"\xdc\x10\x00", b"\xdd\x00\x00\x10\x00", b"\xdc\x00\x28", b"\x9f"], ids=bytes.hex)
@pytest.mark.parametrize(("count", "padding"), [(25, 0), (42, 0), (1_000, 0), (1_000, 5_000)])
def test_unpack_allocates_in_proportion_to_its_input(head: bytes, count: int, padding: int) -> None:
    data = head * count + bytes(padding)
    tracemalloc.start()
    with pytest.raises(MalformedMessage):
        unpack(data)
    _, peak = tracemalloc.get_traced_memory()
    tracemalloc.stop()
    assert peak < 64_000 + 2 * len(data)


@pytest.mark.parametrize("wrong", [object(), [1, [b"x" * 10_000, 1 << 64]]], ids=["type", "number"])
def test_field_pack_leaves_nothing_after_an_error(wrong: object) -> None:
    """A value that cannot be encoded leaves nothing in the shared packer."""
    with pytest.raises((TypeError, OverflowError)):
        pack(wrong)
    assert unpack(pack((1, "two"))) == (1, "two")


def test_field_distinguishes_bools_and_numbers() -> None:
    with pytest.raises(MalformedMessage):
        expect_int(True, "x", 5)
    with pytest.raises(MalformedMessage):
        expect_bool(1, "x")


@pytest.mark.parametrize("text", ["a\x00", "a\nb", "\u202e", "\ud800", "\ufffe", "x" * 6, b"x", None])
def test_text_rejects_forbidden_characters_and_excess_length(text: object) -> None:
    """A text with a control character, direction mark, surrogate or noncharacter, or beyond its length, is refused."""
    with pytest.raises(MalformedMessage):
        expect_text(text, "x", 5)
