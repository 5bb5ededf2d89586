"""Statements as bytes: round trips and bounds."""

from contextlib import suppress
from dataclasses import replace
from ipaddress import ip_address
from typing import Any

import msgpack
import pytest
from hypothesis import given
from hypothesis import strategies as st

from shoal.protocol.address import Address, PrivateAddress
from shoal.protocol.error import MalformedMessage
from shoal.protocol.wire.field import INCARNATION_MAX
from shoal.protocol.wire.statement import (
    RECORD_SIZE_MAX,
    SIGNATURE_SIZE,
    VERSION_MAX,
    Record,
    Statement,
    decode_statement,
    statement_author,
    statement_subject,
)
from tests.protocol.wire.fact_sample import sign_fact
from tests.protocol.wire.sample import author, statements

A, B = author(1), author(2)
FIELDS = (
    A.id, A.key, "n1", b"\x0a\x00\x00\x01", 7946, 5, False, 2, 1, 0, (1, 1, 1), "1", "", "", ("k", "v"),
)  # fmt: skip


def raw_record(**changes: Any) -> bytes:
    """Encode a record with some fields replaced, by index."""
    fields: list[Any] = list(FIELDS)
    for place, value in changes.items():
        fields[int(place[1:])] = value
    return bytes(64) + b"\x01" + bytes(msgpack.packb(fields, use_bin_type=True))


@pytest.mark.slow
@given(statements)
def test_statement_round_trips(statement: Statement) -> None:
    assert decode_statement(statement.raw) == statement


def test_statement_has_subject_and_author() -> None:
    """The author of a record is its subject; other statements name both."""
    assert statement_subject(A.record()) == statement_author(A.record()) == A.id
    for statement in (A.accuse(B.id), A.evict(B.id), A.revoke(B.id)):
        assert statement_author(statement) == A.id
        assert statement_subject(statement) == B.id


def test_base_record_for_the_bounds_test_is_valid() -> None:
    assert decode_statement(raw_record())


@pytest.mark.parametrize(
    "changes",
    [
        {"f0": b"short"}, {"f0": "x" * 16}, {"f1": bytes(31)}, {"f2": ""}, {"f2": "-a"}, {"f2": "a~b"},
        {"f2": "a" * 65}, {"f2": b"n1"}, {"f2": "a\n"}, {"f2": "é"}, {"f3": bytes(5)}, {"f3": "10.0.0.1"}, {"f4": 0},
        {"f4": 65_536}, {"f4": True}, {"f5": -1}, {"f5": INCARNATION_MAX + 1}, {"f5": 1.0}, {"f5": float("nan")},
        {"f6": 0},
        {"f6": None}, {"f7": 6}, {"f7": -1}, {"f8": -1}, {"f8": b"1"}, {"f9": -1}, {"f9": True},
        {"f10": (1, 1)}, {"f10": (1, 1, 256)}, {"f10": 1}, {"f11": "v" * 25},
        {"f12": "l" * 65}, {"f12": "a\x00"}, {"f13": "d" * 129}, {"f13": "é" * 129}, {"f13": "\u202e"},
        {"f14": ("k",)}, {"f14": ("", "v")}, {"f14": ("b", "1", "a", "2")}, {"f14": ("a", "1", "a", "2")},
        {"f14": ("k" * 65, "v")}, {"f14": ("k", "v" * 256)}, {"f14": ("k", 1)}, {"f14": {"k": "v"}},
        {"f14": tuple(part for i in range(63) for part in (f"{i:02}", ""))}, {"f14": ("k", "a\nb")},
    ],
)  # fmt: skip
def test_statement_refuses_a_record_out_of_bounds(changes: dict[str, Any]) -> None:
    with pytest.raises(MalformedMessage):
        decode_statement(raw_record(**changes))


@pytest.mark.parametrize(
    ("host", "error"),
    [
        ("::ffff:10.0.0.1", "an IPv4 address must be encoded in 4 bytes"),
        ("0.0.0.0", "not a usable member address"),
        ("0.0.0.1", "not a usable member address"),
        ("224.0.0.1", "not a usable member address"),
        ("::", "not a usable member address"),
        ("ff02::1", "not a usable member address"),
        ("fe80::1", "not a usable member address"),
        ("febf::1", "not a usable member address"),
    ],
)
def test_record_with_a_non_unicast_address_is_rejected(host: str, error: str) -> None:
    with pytest.raises(MalformedMessage, match=error):
        decode_statement(raw_record(f3=ip_address(host).packed))


@pytest.mark.parametrize("host", ["1.0.0.0", "127.0.0.1", "169.254.0.1", "240.0.0.1", "::1", "fd00::1", "fec0::1"])
def test_record_accepts_any_unicast_address(host: str) -> None:
    """Loopback, private and reserved addresses are accepted, and shown as they were."""
    record = decode_statement(raw_record(f3=ip_address(host).packed))
    assert isinstance(record, Record)
    assert record.address.host == host


def test_tag_count_error_states_the_count_and_the_limit() -> None:
    tags = tuple(part for i in range(63) for part in (f"{i:02}", ""))
    with pytest.raises(MalformedMessage, match=r"too many tags: 63 \(the limit is 32\)"):
        decode_statement(raw_record(f14=tags))


def test_statement_of_the_largest_size_is_read_and_one_byte_more_is_not() -> None:
    """A record of 640 bytes, signature included, is decoded, and one of 641 is not."""
    spare = RECORD_SIZE_MAX - len(raw_record(f14=("a" * 33, "v" * 200, "b" * 33, "v" * 100)))
    exact = raw_record(f14=("a" * 33, "v" * 200, "b" * 33, "v" * (100 + spare)))
    assert len(exact) == RECORD_SIZE_MAX
    assert decode_statement(exact)
    with pytest.raises(MalformedMessage, match="640"):
        decode_statement(raw_record(f14=("a" * 33, "v" * 201, "b" * 33, "v" * (100 + spare))))


@pytest.mark.parametrize(
    "tail",
    [
        b"", b"\x01", b"\x01\xc0", b"\x04\x90", b"\x05\x90", b"\x00\x90", b"\x02\x90", b"\x03\x93\x01\x02\x03",
        b"\x02\xc1",
        b"\x02" + b"\x91" * 500, b"\x02\xdd\xff\xff\xff\xff", b"\x02\xdb\xff\xff\xff\xff", b"\x02\x81\x01\x02",
        b"\x02\x80", b"\x02\xc7\x00\x05", b"\x02\xd6\xff\x00\x00\x00\x00", b"\x02\xa2\xff\xfe", b"\x02\x90\x90",
    ],
)  # fmt: skip
def test_malformed_statement_is_rejected(tail: bytes) -> None:
    """Unknown kinds, short or deeply nested bodies, false lengths, maps, extensions and trailing bytes are refused."""
    with pytest.raises(MalformedMessage):
        decode_statement(bytes(64) + tail)


def raw_revocation(*fields: Any) -> bytes:
    """Encode a revocation with any fields."""
    return bytes(64) + b"\x04" + bytes(msgpack.packb(fields, use_bin_type=True))


def test_base_revocation_for_the_bounds_test_is_valid() -> None:
    assert decode_statement(raw_revocation(A.id, A.key, B.id, VERSION_MAX, True))


@pytest.mark.parametrize(
    "fields",
    [
        (A.id, A.key, B.id, 5), (A.id[1:], A.key, B.id, 5, True),
        (A.id, A.key[1:], B.id, 5, True), (A.id, A.key, B.id + b"x", 5, True), (A.id, "k" * 32, B.id, 5, True),
        (A.id, A.key, B.id, -1, True), (A.id, A.key, B.id, VERSION_MAX + 1, True), (A.id, A.key, B.id, True, True),
        (A.id, A.key, B.id, 5.0, True), (A.id, A.key, B.id, 5, 1), (A.id, A.key, B.id, 5, None),
        (A.id, None, B.id, 5, True),
    ],
)  # fmt: skip
def test_statement_refuses_a_revocation_out_of_bounds(fields: tuple[Any, ...]) -> None:
    with pytest.raises(MalformedMessage):
        decode_statement(raw_revocation(*fields))


@pytest.mark.parametrize("revoked", [True, False])
def test_statement_refuses_a_revocation_by_its_own_subject(revoked: bool) -> None:
    with pytest.raises(MalformedMessage, match="revocation for itself"):
        decode_statement(raw_revocation(A.id, A.key, A.id, 5, revoked))


ONE_OF_EACH_KIND = {
    "record": A.record(5, begun=3, license_id="l", display_name="é", tags={"a": "1", "b": ""}),
    "dial-only record": A.record(address=PrivateAddress.of(A.id, Address("fd00::1", 7946), (B.id,)), fact_version=9),
    "accusation": A.accuse(B.id),
    "eviction": A.evict(B.id),
    "revocation": A.revoke(B.id),
    "fact": sign_fact(A, b"key", 1, b"value"),
    "key change": A.add_key(bytes(32), rotates=True),
}


@given(st.sampled_from(list(ONE_OF_EACH_KIND)), st.binary(min_size=1, max_size=1), st.data())
def test_statement_decoder_raises_only_malformed_on_mutated_bytes(kind: str, byte: bytes, data: st.DataObject) -> None:
    """Generating a byte costs far more than decoding a statement, so each byte is tried at every position."""
    raw = ONE_OF_EACH_KIND[kind].raw
    mutants = [raw[:index] + byte + raw[index + 1 :] for index in range(SIGNATURE_SIZE, len(raw))]
    truncated = raw[: data.draw(st.integers(0, len(raw)))]
    for mutant in (*mutants, truncated, raw + byte):
        with suppress(MalformedMessage):
            decode_statement(mutant)


def test_statement_with_another_signature_is_another_statement() -> None:
    """Two signatures of the same content make two statements: they are compared as bytes."""
    one, two = A.accuse(B.id), A.accuse(B.id, salt=b"x")
    assert one != two
    assert replace(two, raw=one.raw) == one
