"""Packs an answer into a response of limited size."""

from random import sample
from struct import Struct
from typing import Final

from dns.rcode import Rcode

from shoal.api.dns.query import HEADER, OPCODE, QR, DnsQuery
from shoal.api.dns.records import Answer, Record, pointer

AA: Final = 0x0400
TC: Final = 0x0200
RD: Final = 0x0100
RA: Final = 0x0080
COPIED_FLAGS: Final = OPCODE | RD | 0x0010
"""The opcode, RD and CD."""
DNSSEC_OK: Final = 0x8000

UDP_SIZE_MIN: Final = 512
UDP_SIZE_MAX: Final = 8_192
"""HAProxy accepts this much, and never retries a truncated SRV response over TCP."""
TCP_SIZE_MAX: Final = 65_535
POINTER_MAX: Final = 0x3FFF
RECORD_SIZE_MIN: Final = 13
"""A TXT record with an empty string."""

_OPT: Final = Struct("!xHHBxHxx")
"""The type, the payload size, the upper bits of the response code, and the flags."""
_OPT_TYPE: Final = 41


def udp_size(query: DnsQuery) -> int:
    """Return the size limit of a response over UDP."""
    return UDP_SIZE_MIN if query.edns is None else max(UDP_SIZE_MIN, min(query.edns.payload_size, UDP_SIZE_MAX))


def rcode_of(response: bytes) -> int:
    """Return the response code in the header."""
    return response[3] & 0xF


def is_answer(response: bytes) -> bool:
    """Return whether a response says what a name has, instead of reporting an error."""
    return rcode_of(response) in (Rcode.NOERROR, Rcode.NXDOMAIN)


def is_truncated(response: bytes) -> bool:
    """Return whether TC is set."""
    return bool(response[2] & TC >> 8)


def encode_opt(payload_size: int, rcode: int, flags: int) -> bytes:
    """Return an OPT record without options."""
    return _OPT.pack(_OPT_TYPE, payload_size, rcode >> 4, flags)


class _Body:
    """The sections of a response after its question. A record is added together with its glue, or not at all."""

    def __init__(self, offset: int, size_max: int) -> None:
        self.records: list[bytes] = []
        self.additional: list[bytes] = []
        self._offset = offset
        self._free = size_max - offset
        self._targets: set[bytes] = set()
        self._parents: dict[bytes, bytes] = {}
        """Pointers to the parent domains of targets, for targets that are too far into the message to point to."""

    def add(self, record: Record) -> bool:
        """Add a record if it fits."""
        wire, target, glue = record
        size = len(wire)
        end = self._offset + len(wire)
        if glue and target not in self._targets:
            owner = self._compress(target, end - len(target))
            additional = [owner + one for one in glue]
            size += sum(map(len, additional))
            if size > self._free:
                return False
            self.additional += additional
            self._targets.add(target)
            if end <= POINTER_MAX and (parent := target[1 + target[0] :]) not in self._parents:
                self._parents[parent] = pointer(end - len(parent))
        elif size > self._free:
            return False
        self.records.append(wire)
        self._offset, self._free = end, self._free - size
        return True

    def _compress(self, target: bytes, offset: int) -> bytes:
        if offset <= POINTER_MAX:
            return pointer(offset)
        label = target[: 1 + target[0]]
        parent = target[1 + target[0] :]
        return label + self._parents.get(parent, parent)


def pack_response(query: DnsQuery, answer: Answer, size_max: int, *, flags: int, truncate: bool) -> tuple[bytes, bool]:
    """Return a response with a random selection of the records that fit, and whether any did not.

    Args:
        flags: Header flags to set.
        truncate: Whether to set TC if a record does not fit.
    """
    opt = b""
    if query.edns is not None:
        opt = encode_opt(UDP_SIZE_MAX, answer.rcode, query.edns.flags & DNSSEC_OK)
    body = _Body(HEADER.size + len(query.question), size_max - len(opt))
    wanted = min(answer.limit or len(answer.records), len(answer.records))
    if all(map(body.add, answer.aliases)):  # the records that follow an alias point into it
        for record in sample(answer.records, min(wanted, size_max // RECORD_SIZE_MIN)):
            body.add(record)
    answers = len(body.records)
    is_cut = answers < len(answer.aliases) + wanted
    for record in () if is_cut else answer.authority:
        body.add(record)
    flags |= QR | query.flags & COPIED_FLAGS | answer.rcode & 0xF | (TC if is_cut and truncate else 0)
    counts = (bool(query.question), answers, len(body.records) - answers, len(body.additional) + bool(opt))
    header = HEADER.pack(query.id, flags, *counts)
    return b"".join((header, query.question, *body.records, *body.additional, opt)), is_cut
