"""Joins the parts of a CNAME chain, which may cross between the catalog and the recursors, into one answer."""

import struct
from collections.abc import Callable, Iterator
from dataclasses import replace
from typing import Final, NamedTuple

import dns.exception
import dns.name
import dns.rdata
from dns.rcode import Rcode
from dns.rdatatype import ANY, CNAME

from shoal.api.dns.query import HEADER, DnsQuery
from shoal.api.dns.records import FIELDS, Answer, Record, encode_record, pointer
from shoal.api.dns.response import POINTER_MAX, is_truncated, rcode_of
from shoal.node.runtime.scheduler import Steps, gather

LINKS_MAX: Final = 16
"""CNAME records that are followed in one reply. Resolvers give up at about this length."""

_ANSWER: Final = 0
_AUTHORITY: Final = 1
_POINTER_SIZE: Final = 2


class _Located(NamedTuple):
    """A record in a reply."""

    section: int
    owner: dns.name.Name
    type: int
    at: int
    """The offset of its `FIELDS`."""


class Chain:
    """The answer to one query so far. Only owner names are compressed.

    The methods that take a reply raise `DNSException` or `struct.error` if it is malformed.
    """

    def __init__(self, query: DnsQuery, is_own: Callable[[dns.name.Name], bool]) -> None:
        self.name = query.name
        """Where the chain ends, in wire format and lowercase."""
        self._follows_aliases = query.type not in (CNAME, ANY)
        self._is_own = is_own
        self._records: list[Record] = []
        self._end = HEADER.size + len(query.question)
        self._pointers = {query.name: pointer(HEADER.size)}

    def concerns_catalog(self, reply: bytes) -> Steps[bool]:
        """Return whether a reply has a record in the agent's domains, or an alias for a name in them."""
        for record in _find_records(reply):
            if self._is_own(record.owner) or (record.type == CNAME and self._is_own(_target(reply, record))):
                return True
            yield
        return False

    def add_local(self, local: Answer) -> Steps[Answer]:
        """Append the catalog's answer for `name`, and return the whole answer."""
        for alias in local.aliases:
            _, _, ttl, _ = FIELDS.unpack_from(alias.wire, _POINTER_SIZE)
            target = alias.wire[_POINTER_SIZE + FIELDS.size :]
            self._append(self.name, CNAME, ttl, target)
            self.name = target.lower()
        records = yield from gather(map(self._move, local.records))
        return replace(local, aliases=tuple(self._records), records=tuple(records))

    def add_reply(self, reply: bytes) -> Steps[Answer | None]:
        """Append a recursor's reply for `name`. Return the whole answer, or None if the catalog must continue it."""
        records: list[_Located] = []
        for record in _find_records(reply):
            if not self._is_own(record.owner):
                records.append(record)
            yield
        names = yield from self._follow(reply, records)
        leads_to_catalog = self._is_own(names[-1])
        # What the recursor found beyond that point is void. Parent names stay, for their DNAME records.
        owners = set((yield from gather(_with_parents(names))))
        authority: list[Record] = []
        for record in records:
            yield
            if record.section == _ANSWER and (record.owner in owners or not leads_to_catalog):
                self._append(record.owner.to_digestable(), record.type, *_read(reply, record))
            elif record.section == _AUTHORITY and not leads_to_catalog:
                owner = self._compress(record.owner.to_digestable())
                authority.append(Record(encode_record(owner, record.type, *_read(reply, record))))
        self.name = names[-1].to_digestable()
        if leads_to_catalog:
            return None
        return Answer(Rcode.make(rcode_of(reply)), tuple(self._records), authority=tuple(authority))

    def _follow(self, reply: bytes, records: list[_Located]) -> Steps[list[dns.name.Name]]:
        """Return `name`, and the names that the reply's aliases lead through."""
        targets = {}
        for record in records if self._follows_aliases else ():
            if record.section == _ANSWER and record.type == CNAME:
                targets[record.owner] = _target(reply, record)
            yield
        names = [dns.name.from_wire(self.name, 0)[0]]
        while names[-1] in targets and len(names) <= LINKS_MAX:
            names.append(targets.pop(names[-1]))
        return names

    def _append(self, owner: bytes, type: int, ttl: int, data: bytes) -> None:
        wire = encode_record(self._compress(owner), type, ttl, data)
        self._records.append(Record(wire))
        self._end += len(wire)
        if type == CNAME and data and self._end <= POINTER_MAX:
            self._pointers[data.lower()] = pointer(self._end - len(data))

    def _compress(self, name: bytes) -> bytes:
        return self._pointers.get(name, name)

    def _move(self, record: Record) -> Record:
        """The owner of a record from the catalog may be a pointer, which is only valid in a response of its own."""
        if record.wire[:_POINTER_SIZE] < pointer(0):
            return record
        return record._replace(wire=self._compress(self.name) + record.wire[_POINTER_SIZE:])


def has_answer(reply: bytes, wanted: int) -> bool:
    """Return whether a reply has a record of a type, as opposed to only aliases. A truncated one promises records."""
    if is_truncated(reply):
        return True
    try:
        return any(one.section == 0 and wanted in (one.type, ANY) for one in _find_records(reply))
    except dns.exception.DNSException, struct.error:
        return False


def _find_records(reply: bytes) -> Iterator[_Located]:
    at = HEADER.size + dns.name.from_wire(reply, HEADER.size)[1] + 4
    for section, count in enumerate(HEADER.unpack_from(reply)[3:]):
        for _ in range(count):
            owner, owner_size = dns.name.from_wire(reply, at)
            type, _, _, data_size = FIELDS.unpack_from(reply, at + owner_size)
            yield _Located(section, owner, type, at + owner_size)
            at += owner_size + FIELDS.size + data_size


def _target(reply: bytes, alias: _Located) -> dns.name.Name:
    return dns.name.from_wire(reply, alias.at + FIELDS.size)[0]


def _read(reply: bytes, record: _Located) -> tuple[int, bytes]:
    """Return a record's TTL, and its data without compression."""
    type, record_class, ttl, size = FIELDS.unpack_from(reply, record.at)
    data = size and dns.rdata.from_wire(record_class, type, reply, record.at + FIELDS.size, size).to_wire()
    return ttl, data or b""


def _with_parents(names: list[dns.name.Name]) -> Iterator[dns.name.Name]:
    for name in names:
        for start in range(len(name)):
            yield dns.name.Name(name[start:])
