"""Encoding of external nodes' entries: round trips, bounds, and MalformedMessage as the only error."""

from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from shoal.protocol.catalog.check import CHECK_PREFIX
from shoal.protocol.catalog.external import ExternalEntry, ExternalKey, ExternalNode, Part, external_id, make_scope
from shoal.protocol.catalog.service import SERVICE_PREFIX
from shoal.protocol.characters import fold_name
from shoal.protocol.error import InvalidRequest, MalformedMessage
from shoal.protocol.wire.field import pack, unpack

NODE = ExternalNode("Db1", "10.0.0.9", "", "dc1", (("lan", "10.0.0.9"),), (("os", "bsd"),))
_names = st.text(min_size=1, max_size=40).filter(lambda text: "\0" not in text)


@given(_names, st.sampled_from(Part), _names)
def test_key_round_trip(node: str, part: Part, id: str) -> None:
    key = ExternalKey(fold_name(node), part, id if part in (Part.SERVICE, Part.CHECK) else "")
    assert ExternalKey.decode(key.encode()) == key


@given(st.binary(max_size=60))
def test_key_from_arbitrary_bytes_is_decoded_or_malformed(data: bytes) -> None:
    """A key that can be decoded is encoded as the same bytes."""
    try:
        key = ExternalKey.decode(b"x" + data)
    except MalformedMessage:
        return
    assert key is not None
    assert key.encode() == b"x" + data


def test_external_key_is_not_a_service_or_check_key() -> None:
    """The key of an entry is no service's or check's: versions without external nodes pass it on and show nothing."""
    key = ExternalKey("db1", Part.SERVICE, "web").encode()
    assert key == b"xsdb1\0web"
    assert not key.startswith((SERVICE_PREFIX, CHECK_PREFIX))
    assert ExternalKey.decode(b"sweb") is None


@pytest.mark.parametrize(
    "key",
    [
        ExternalKey("", Part.NODE),
        ExternalKey("a" * 129, Part.NODE),
        ExternalKey("a\0b", Part.NODE),
        ExternalKey("a", Part.SERVICE),
        ExternalKey("a", Part.SERVICE, "\N{SNOWMAN}" * 200),
        ExternalKey("\ud800", Part.NODE),
    ],
    ids=["no name", "long name", "NUL", "no id", "too many bytes", "no Unicode"],
)
def test_key_out_of_bounds_is_refused(key: ExternalKey) -> None:
    """A key out of bounds is refused before anything is stored."""
    with pytest.raises(InvalidRequest):
        key.encode()


def test_node_bytes_do_not_change() -> None:
    """The bytes of an external node do not change: members of different versions decode each other's."""
    addresses, meta = "9192a36c616ea831302e302e302e39", "9192a26f73a3627364"
    expected = "96a3446231" + "a831302e302e302e39" + "a0" + "a3646331" + addresses + meta
    assert NODE.encode().hex() == expected
    assert ExternalEntry(1, b"\x90").encode().hex() == "9201c40190"
    assert ExternalNode.decode(NODE.encode()) == NODE


@given(st.binary(max_size=100), st.sampled_from((ExternalEntry, ExternalNode)))
def test_entry_from_arbitrary_bytes_is_decoded_or_malformed(
    data: bytes, kind: type[ExternalEntry] | type[ExternalNode]
) -> None:
    try:
        kind.decode(data)
    except MalformedMessage:
        pass


@pytest.mark.slow
@given(st.integers(0, 5), st.one_of(st.none(), st.integers(-9, 9), st.text(), st.binary(), st.lists(st.integers())))
def test_node_with_a_mutated_field_is_decoded_or_malformed(index: int, value: Any) -> None:
    fields = list(unpack(NODE.encode()))
    fields[index] = value
    try:
        ExternalNode.decode(pack(fields))
    except MalformedMessage, OverflowError:  # the second from encoding a number that is too large
        pass


def test_external_id_ignores_ascii_case_only() -> None:
    assert external_id("DB1") == external_id("db1") != external_id("db2")


def test_key_preserves_non_ascii_case() -> None:
    """Characters beyond ASCII keep their case in a key: which have one depends on the version of Unicode."""
    key = ExternalKey("r\xc4ck \U00010d50", Part.NODE)
    assert ExternalKey.decode(key.encode()) == key
    with pytest.raises(MalformedMessage, match="lowercase"):
        ExternalKey.decode(b"xnDb1\0")


def test_scoped_key_has_an_uppercase_type_and_its_own_node() -> None:
    key = ExternalKey("db1", Part.SERVICE, "web", b"\0\xff\0\1")
    assert key.encode() == b"xS\0\xff\0\1db1\0web"
    assert ExternalKey.decode(key.encode()) == key
    assert key.node_id != external_id("db1")
    assert make_scope("WEST") == make_scope("west") != make_scope("west", 1)
    with pytest.raises(MalformedMessage):
        ExternalKey.decode(b"xNab\0")
