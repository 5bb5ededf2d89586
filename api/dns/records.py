"""Encodes names and resource records (RFC 1035, sections 3.3 and 4.1.3)."""

import re
from collections.abc import Iterable
from dataclasses import dataclass
from struct import Struct, pack
from typing import Final, NamedTuple

from dns.rcode import Rcode
from dns.rdataclass import IN
from dns.rdatatype import AAAA, NS, SOA, SRV, TXT, A

from shoal.api.dns.query import NAME_SIZE_MAX

Labels = tuple[str, ...]
"""A name's labels from left to right, without the root."""

FIELDS: Final = Struct("!HHIH")
"""What follows a record's owner name: type, class, TTL and data length."""
SRV_PRIORITY: Final = 1
SOA_TIMERS: Final = (3600, 600, 86_400)
"""Refresh, retry and expire, as Consul reports them. They have no effect without zone transfers."""
STRING_SIZE_MAX: Final = 255

_LABEL: Final = re.compile(r"[A-Za-z0-9_-]{1,63}")


class Record(NamedTuple):
    """An encoded record."""

    wire: bytes
    target: bytes = b""
    """For SRV and NS, the name that `wire` ends with."""
    glue: tuple[bytes, ...] = ()
    """The target's address records for the additional section, without their owner name."""


@dataclass(frozen=True, slots=True)
class Answer:
    """Everything that responses to one name and type may contain."""

    rcode: Rcode = Rcode.NOERROR
    aliases: tuple[Record, ...] = ()
    """Kept in order: the CNAME records that lead to `records`, and any records from a recursor."""
    records: tuple[Record, ...] = ()
    """Shuffled for each response."""
    authority: tuple[Record, ...] = ()
    limit: int = 0
    """How many of `records` a response may have; 0 for all."""
    outside_target: bytes = b""
    """The name outside the domains that `aliases` leads to, if a recursor could complete the answer."""


def encode_name(labels: Labels) -> bytes:
    """Return a host name in wire format, or nothing if the labels do not form one."""
    if not labels or not all(map(_LABEL.fullmatch, labels)):
        return b""
    wire = b"".join(bytes([len(label)]) + label.encode() for label in labels) + b"\0"
    return wire if len(wire) <= NAME_SIZE_MAX else b""


def decode_name(wire: bytes) -> Labels:
    """Return the labels of a valid, uncompressed name."""
    labels = []
    at = 0
    while size := wire[at]:
        labels.append(wire[at + 1 : at + 1 + size].decode(errors="replace"))
        at += 1 + size
    return tuple(labels)


def pointer(offset: int) -> bytes:
    """Return a compression pointer to the name at an offset in the message."""
    return (0xC000 | offset).to_bytes(2)


def encode_record(owner: bytes, type: int, ttl: int, data: bytes) -> bytes:
    """Return a record of class IN."""
    return owner + FIELDS.pack(type, IN, ttl, len(data)) + data


def address_type(address: bytes) -> int:
    """Return the record type for a packed IP address."""
    return A if len(address) == 4 else AAAA


def encode_glue(addresses: Iterable[bytes], ttl: int) -> tuple[bytes, ...]:
    """Return `Record.glue` for packed IP addresses."""
    return tuple(encode_record(b"", address_type(address), ttl, address) for address in addresses)


def srv_record(owner: bytes, ttl: int, weight: int, port: int, target: bytes, glue: tuple[bytes, ...]) -> Record:
    """Return an SRV record. RFC 2782 forbids compressing its target."""
    return Record(encode_record(owner, SRV, ttl, pack("!3H", SRV_PRIORITY, weight, port) + target), target, glue)


def ns_record(owner: bytes, ttl: int, target: bytes, glue: tuple[bytes, ...]) -> Record:
    """Return an NS record."""
    return Record(encode_record(owner, NS, ttl, target), target, glue)


def soa_record(owner: bytes, ttl: int, server: bytes, mailbox: bytes, serial: int) -> Record:
    """Return an SOA record. Resolvers cache negative responses for `ttl` (RFC 2308)."""
    return Record(encode_record(owner, SOA, ttl, server + mailbox + pack("!5I", serial % 2**32, *SOA_TIMERS, ttl)))


def txt_record(owner: bytes, ttl: int, key: str, value: str) -> Record:
    """Return `key=value`, quoted as in RFC 1464. As in Consul, an `rfc1035-*` key gives the bare value."""
    if not key.lower().startswith("rfc1035-"):
        key = re.sub(r"\A +| +\Z", lambda spaces: "` " * len(spaces[0]), re.sub(r"[`=]", r"`\g<0>", key))
        value = f"{key}={value.replace('`', '``')}"
    text = value.encode(errors="replace")
    strings = [text[at : at + STRING_SIZE_MAX] for at in range(0, len(text) or 1, STRING_SIZE_MAX)]
    return Record(encode_record(owner, TXT, ttl, b"".join(bytes([len(one)]) + one for one in strings)))
