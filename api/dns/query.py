"""Parses queries (RFC 1035, section 4.1) and their EDNS record (RFC 6891).

Nearly every query is one uncompressed question with an optional OPT record, which is parsed here in a few microseconds.
dnspython parses the rest.
"""

from struct import Struct
from typing import Final, NamedTuple

import dns.exception
import dns.message
import trio

HEADER: Final = Struct("!6H")
"""The ID, the flags, and the number of entries in each of the four sections."""
QR: Final = 0x8000
OPCODE: Final = 0x7800
LABEL_SIZE_MAX: Final = 63
NAME_SIZE_MAX: Final = 255
QUERY_SIZE_MAX: Final = 2_048
"""Enough for the longest name with cookies and padding. It bounds the time that dnspython spends on a query."""

_TYPE_AND_CLASS: Final = Struct("!HH")
_OPT: Final = Struct("!3sHxBHH")
"""The root name and type, the payload size, the version, the flags and the length of the options."""
_OPT_START: Final = b"\x00\x00\x29"


class Edns(NamedTuple):
    """The fields of a query's OPT record. Its options are ignored."""

    payload_size: int
    version: int
    flags: int


class DnsQuery(NamedTuple):
    """A query. If it is malformed, only `id` and `flags` are set."""

    id: int
    flags: int
    question: bytes = b""
    """The encoded question. A response repeats it verbatim, because resolvers randomize its case."""
    name: bytes = b""
    """In wire format and lowercase."""
    type: int = 0
    record_class: int = 0
    edns: Edns | None = None
    packet: bytes = b""


async def receive_message(stream: trio.SocketStream) -> bytes:
    """Read a message from TCP, where two bytes with its size precede it. Raises EOFError if the stream ends."""
    received = bytearray()
    while missing := 2 + (int.from_bytes(received[:2]) if len(received) >= 2 else 0) - len(received):
        if not (part := await stream.receive_some(missing)):
            raise EOFError
        received += part
    return bytes(received[2:])


def parse_query(packet: bytes) -> DnsQuery | None:
    """Parse a packet, or return None if it must be ignored: it has no complete header, or is itself a response."""
    if len(packet) < HEADER.size:
        return None
    id, flags, questions, answers, authorities, additional = HEADER.unpack_from(packet)
    if flags & QR:
        return None
    if questions != 1 or len(packet) > QUERY_SIZE_MAX:
        return DnsQuery(id, flags)
    name_end = _find_name_end(packet)
    end = name_end + _TYPE_AND_CLASS.size
    if not name_end or end > len(packet):
        return DnsQuery(id, flags)
    edns = _read_opt(packet, end) if additional == 1 else None
    is_plain = not (answers or authorities) and (edns is not None or (not additional and end == len(packet)))
    if not is_plain:
        try:
            message = dns.message.from_wire(packet)
        except dns.exception.DNSException, NotImplementedError:  # the latter for an unknown TSIG algorithm
            return DnsQuery(id, flags)
        edns = None if message.edns < 0 else Edns(message.payload, message.edns, message.ednsflags & 0xFFFF)
    name = packet[HEADER.size : name_end].lower()  # no label is long enough for its length to be a capital letter
    type, record_class = _TYPE_AND_CLASS.unpack_from(packet, name_end)
    return DnsQuery(id, flags, packet[HEADER.size : end], name, type, record_class, edns, packet)


def _find_name_end(packet: bytes) -> int:
    """Return the offset after the question's name, or 0 if it is invalid. The first name has nothing to point to."""
    at = HEADER.size
    limit = min(len(packet), HEADER.size + NAME_SIZE_MAX)
    while at < limit and (size := packet[at]) <= LABEL_SIZE_MAX:
        at += 1 + size
        if not size:
            return at
    return 0


def _read_opt(packet: bytes, at: int) -> Edns | None:
    """Return the OPT record at an offset, if it is well formed and ends the packet."""
    if len(packet) < at + _OPT.size:
        return None
    start, payload_size, version, flags, length = _OPT.unpack_from(packet, at)
    at += _OPT.size
    if start != _OPT_START or at + length != len(packet):
        return None
    while at < len(packet):
        at += 4 + int.from_bytes(packet[at + 2 : at + 4])
    return Edns(payload_size, version, flags) if at == len(packet) else None
