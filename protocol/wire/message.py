"""Messages between members: control messages, and claims that carry signed statements.

In memory these are objects; the simulator passes them as they are. `protocol.wire.codec` turns them into bytes and
back.
"""

from dataclasses import dataclass
from enum import IntEnum
from typing import TypeVar, dataclass_transform

from shoal.protocol.address import Address
from shoal.protocol.ulid import MemberId
from shoal.protocol.wire.key_change import KeyChange
from shoal.protocol.wire.statement import Process, Statement

T = TypeVar("T")


@dataclass_transform(frozen_default=True)
def light_value(cls: type[T]) -> type[T]:
    """Make a dataclass that is frozen for the type checker alone, for the values made with each datagram.

    One that is frozen as it runs takes two to four times as long to make: a sixth of all the time of an engine.
    """
    return dataclass(slots=True, unsafe_hash=True)(cls)


# --- in datagrams -------------------------------------------------------------------------------


@light_value
class Ping:
    """Are you there? `number` (32 random bits) matches the answer."""

    number: int


@light_value
class Ack:
    """I am here; or, from a relay: the one you asked me about is.

    `view_hash` is the first 8 bytes of the sender's view digest; left out where an answer may be no larger than a ping.
    """

    number: int
    view_hash: int | None


@light_value
class PingReq:
    """Ping `target` for the sender, which waits `budget_ms` more: a nack must arrive before that."""

    number: int
    target: MemberId
    budget_ms: int


@dataclass(frozen=True, slots=True)
class RecordReq:
    """Have `target` prove that it lives, by a record above this incarnation. A relay passes it on to the target."""

    target: MemberId
    incarnation: int


@light_value
class Nack:
    """I, the relay, am alive, but your target did not answer me."""

    number: int


@dataclass(frozen=True, slots=True)
class Forgotten:
    """To a subject: it was reaped or pruned here at this incarnation, or is accused at it. It has to rise above it."""

    subject: MemberId
    incarnation: int


@dataclass(frozen=True, slots=True)
class NoSeat:
    """To a newcomer: while you joined, this one of a smaller id took the license's last seat. Step down."""

    winner: MemberId


@dataclass(frozen=True, slots=True)
class TwinPing:
    """Asks a member whether it runs, for another process, at `address`, claims its identity."""

    number: int
    twin: Process
    address: Address


@dataclass(frozen=True, slots=True)
class ShowKeys:
    """Which keys do you hold, now that you have read what came with this?"""


@dataclass(frozen=True, slots=True)
class KeysShown:
    """The answer to ShowKeys: the ids of the keys that the sender holds, and its view hash, as in an Ack."""

    key_ids: tuple[bytes, ...]
    """4 bytes each, at most 8."""
    view_hash: int


@light_value
class Claim:
    """A verified statement as a relay passes it on, with the age of what it states.

    `age_s` is how long, by the sender, the subject has been failed or left, or the accusation stood; 0 for an alive
    record. It is claimed by the sender alone; the larger age wins.
    """

    statement: Statement
    age_s: int = 0


@dataclass(frozen=True, slots=True)
class Unknown:
    """A message of a kind that only later versions know: it is counted, and nothing else. Also on streams."""

    kind: int


Message = Ping | Ack | PingReq | RecordReq | Nack | Forgotten | ShowKeys | KeysShown | NoSeat | TwinPing | Unknown


@light_value
class Packet:
    """What one datagram carries. Claims are handled before messages."""

    messages: tuple[Message, ...] = ()
    claims: tuple[Claim, ...] = ()


# --- on streams, after the handshake ------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class StreamPing:
    """Asks by a stream whether the process of a failing probe answers."""

    number: int


@dataclass(frozen=True, slots=True)
class StreamPong:
    """The answer to a StreamPing."""

    number: int
    view_hash: int


@dataclass(frozen=True, slots=True)
class Join:
    """A newcomer, or one that returns, shows its record and asks to be checked by datagram."""

    record: Claim


@dataclass(frozen=True, slots=True)
class JoinAnswer:
    """The responder's record, and whether the newcomer answered a ping at its advertised address."""

    record: Claim
    datagrams_reach: bool


@dataclass(frozen=True, slots=True)
class SyncRoot:
    """Opens a sync: the digests of the view and of the keyring, 16 bytes each."""

    view_digest: bytes
    keyring_digest: bytes


@dataclass(frozen=True, slots=True)
class SyncBuckets:
    """256 digests of 16 bytes, one for each value of an id's last byte, in order (4,096 bytes)."""

    digests: bytes
    keyring_digest: bytes


@dataclass(frozen=True, slots=True)
class KeyringOffer:
    """Changes of the cluster's keys that the other side may lack, in the order in which they are to be merged."""

    changes: tuple[KeyChange, ...]


class Topic(IntEnum):
    """What a line of a sync's listing is about."""

    MEMBER = 0
    """A member's entry; its version is the record's incarnation."""
    REVOCATION = 1
    """What is signed about an id's being out or in."""
    FACT = 2
    """A member's own data under a key; the id is made of both (`fact_id`)."""
    WATERMARK = 3
    """The fact under the empty key, below which all others of its owner are gone."""


SyncKey = tuple[Topic, MemberId]


@light_value
class Summary:
    """One line of a sync's listing."""

    topic: Topic
    id: MemberId
    version: int
    mark: bytes
    """16 bytes: equal marks, equal content."""


@dataclass(frozen=True, slots=True)
class SyncSummaries:
    """What the sender holds in some buckets, behind one place of the listing and up to another."""

    buckets: bytes
    """Their numbers, a byte each."""
    after: bytes
    until: bytes
    summaries: tuple[Summary, ...]
    """In order of places."""


@dataclass(frozen=True, slots=True)
class SyncClaims:
    """Statements the other side lacks, what is wanted in return, and ages of what was forgotten here.

    `last` ends the answer to a stretch.
    """

    claims: tuple[Claim, ...]
    wanted: tuple[SyncKey, ...]
    forgotten: tuple[tuple[MemberId, int, int], ...]
    """(id, incarnation, age in s): reaped or pruned here at that incarnation."""
    last: bool


@dataclass(frozen=True, slots=True)
class SyncEnd:
    """The sync is done; both sides close."""


SyncMessage = SyncRoot | SyncBuckets | SyncSummaries | SyncClaims | SyncEnd | KeyringOffer
StreamMessage = StreamPing | StreamPong | Join | JoinAnswer | SyncMessage | Unknown
