"""Addresses as people write them."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from shoal.protocol.address import Address, canonical_host, parse_address, split_host_port


@pytest.mark.slow
@given(st.ip_addresses(), st.integers(0, 65_535))
def test_address_text_round_trips(host: object, port: int) -> None:
    """An address reads back from its text; an IPv6 address has brackets there."""
    address = Address(canonical_host(str(host)), port)
    assert parse_address(str(address)) == address


@pytest.mark.parametrize(
    ("text", "host"),
    [
        ("::ffff:10.0.0.1", "10.0.0.1"),
        ("::FFFF:a00:1", "10.0.0.1"),
        ("2001:DB8:0::1", "2001:db8::1"),
        ("fe80::1%eth0", "fe80::1%eth0"),
        ("::1", "::1"),
    ],
)
def test_address_has_one_form(text: str, host: str) -> None:
    """All ways to write one IP address give one canonical form; a zone is kept."""
    assert canonical_host(text) == host
    assert parse_address(f"[{text}]:7") == Address(host, 7)


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("10.0.0.1:7", ("10.0.0.1", 7)),
        ("[fd00::1]:7", ("fd00::1", 7)),
        ("fd00::1", ("fd00::1", 99)),
        ("[fd00::1]", ("fd00::1", 99)),
        (" db.example:0 ", ("db.example", 0)),
        ("db.example", ("db.example", 99)),
    ],
)
def test_address_splits_host_and_port(text: str, expected: tuple[str, int]) -> None:
    """A host is split from its port, or gets the default; a bare IPv6 address is not cut at its last colon."""
    assert split_host_port(text, 99) == expected


@pytest.mark.parametrize(
    "text",
    ["", ":7", "h:65536", "h:00000000099999",
     "h:000007", "h:-1", "h:+1", "h:x", "h:\u0661", "[fd00::1", "[fd00::1]7", "a b:7", "http://h:7", "h:7/x",
     "h:" + "9" * 5000],
)  # fmt: skip
def test_address_that_is_invalid_is_refused(text: str) -> None:
    with pytest.raises(ValueError, match=r"host|port|address"):
        split_host_port(text, 99)


def test_address_requires_a_port_or_a_default() -> None:
    with pytest.raises(ValueError, match="no port"):
        split_host_port("h")


def test_address_parse_refuses_a_dns_name() -> None:
    with pytest.raises(ValueError, match="example"):
        parse_address("db.example:7")


def test_address_packs_both_families() -> None:
    """An IPv4 address packs to 4 bytes, an IPv6 address to 16."""
    assert Address("10.0.0.1", 7).packed_host() == b"\x0a\x00\x00\x01"
    assert len(Address("::1", 7).packed_host()) == 16


def test_host_may_have_a_character_that_this_python_does_not_know() -> None:
    assert split_host_port("\U0001faff.example:1") == ("\U0001faff.example", 1)


@pytest.mark.parametrize("start", ["/", "[", "::"])
def test_an_error_quotes_only_the_start_of_a_long_address(start):
    with pytest.raises(ValueError, match=r"^.{,400}$"):
        split_host_port(start + "a" * 10_000)
