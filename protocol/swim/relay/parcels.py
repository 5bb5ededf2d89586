"""What waits on a link, and how it is packed into datagrams."""

from collections import deque
from collections.abc import Iterable
from math import ceil
from typing import NamedTuple

import msgspec

from shoal.protocol.status import Status
from shoal.protocol.swim.context import Context
from shoal.protocol.ulid import MemberId
from shoal.protocol.wire.claim import encoded_claim_size
from shoal.protocol.wire.fact import Fact
from shoal.protocol.wire.message import Claim
from shoal.protocol.wire.relay import PIECE_SIZE, FactPiece

PIECE_OVERHEAD = 16
NEWCOMER_INTERVALS = 2
"""Probe intervals for which a new member's record goes with its facts. They outrun gossip, and cannot be verified
without it."""


class Parcel(NamedTuple):
    """A whole fact, or one piece of it."""

    fact: Fact
    content: Claim | FactPiece
    size: int


class Load(msgspec.Struct):
    """The contents of one datagram."""

    parcels: list[Parcel] = msgspec.field(default_factory=list)
    claims: list[Claim] = msgspec.field(default_factory=list)
    pieces: list[FactPiece] = msgspec.field(default_factory=list)


def to_parcels(facts: Iterable[Fact], whole_size_max: int = PIECE_SIZE) -> list[Parcel]:
    """Wrap facts, and split those that do not fit a datagram."""
    parcels = []
    for fact in facts:
        if len(fact.raw) <= whole_size_max:
            claim = Claim(fact)
            parcels.append(Parcel(fact, claim, encoded_claim_size(claim)))
            continue
        id = int.from_bytes(fact.raw[:8])
        count = ceil(len(fact.raw) / PIECE_SIZE)
        for index in range(count):
            data = fact.raw[index * PIECE_SIZE : (index + 1) * PIECE_SIZE]
            parcels.append(Parcel(fact, FactPiece(id, index, count, data), len(data) + PIECE_OVERHEAD))
    return parcels


def pop_load(context: Context, now: float, queue: deque[Parcel], capacity: int) -> Load:
    """Take one datagram's worth from a queue. Facts that were replaced while they waited are discarded."""
    load = Load()
    owners = {context.own_id}
    store = context.membership.facts
    while queue:
        fact, content, size = queue[0]
        if store.get(fact.owner, fact.key) is not fact and store.beats(fact) is not None:
            queue.popleft()
            continue
        record = None if fact.owner in owners else _record_if_new(context, now, fact.owner)
        record_size = 0 if record is None else encoded_claim_size(record)
        fits = size + record_size <= capacity
        if load.parcels and not fits:
            break
        if record is not None and fits:
            load.claims.append(record)
        owners.add(fact.owner)
        capacity -= size + record_size
        load.parcels.append(queue.popleft())
        if isinstance(content, Claim):
            load.claims.append(content)
        else:
            load.pieces.append(content)
    return load


def _record_if_new(context: Context, now: float, id: MemberId) -> Claim | None:
    member = context.membership.get(id)
    if member is None or now - member.first_seen >= NEWCOMER_INTERVALS * context.settings.probe_interval_s:
        return None
    needs_no_age = member.status is Status.ALIVE and not member.record.stop_grace_s
    return Claim(member.record) if needs_no_age else None
