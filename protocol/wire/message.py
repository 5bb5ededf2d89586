"""The messages that members exchange: control messages, and claims that carry signed statements.

These are plain values, which the simulator can deliver without encoding. `packet` and `stream` convert them to and from
bytes.
"""

from dataclasses import dataclass
from enum import IntEnum
from typing import dataclass_transform

import msgspec

from shoal.protocol.address import Address
from shoal.protocol.ulid import MemberId
from shoal.protocol.wire.key_change import KeyChange
from shoal.protocol.wire.relay import RelayMessage
from shoal.protocol.wire.segment import SegmentMessage
from shoal.protocol.wire.statement import Process, Statement
from shoal.protocol.wire.transfer import Fragment, FragmentAck


@dataclass_transform(frozen_default=True)
def light_value[T](cls: type[T]) -> type[T]:
    """Define a dataclass that is frozen only for the type checker. Use it for values created per datagram.

    A dataclass that is frozen at runtime is two to four times slower to construct, which would be a sixth of the
    engine's CPU time.
    """
    return dataclass(slots=True, unsafe_hash=True)(cls)


# --- in datagrams -------------------------------------------------------------------------------


@light_value
class Ping:
    """A liveness check. `number` is a random 32-bit nonce that the ack repeats."""

    number: int
    suspects: bytes = b""
    """The sender's suspects as a `member_bitmap`, if it wants the accusations against other members with the ack."""


@light_value
class Ack:
    """The response to a ping. From a relay, it means that the target responded.

    `view_hash` is the first 8 bytes of the sender's view digest. It is omitted if the ack must be no larger than a
    ping.
    """

    number: int
    view_hash: int | None


@light_value
class PingReq:
    """Asks a relay to ping `target`. The sender waits for `budget_ms`, so a nack must arrive before then."""

    number: int
    target: MemberId
    budget_ms: int


class RecordReq(msgspec.Struct, frozen=True):
    """Asks `target` to prove that it is alive with a record above this incarnation. A relay forwards it."""

    target: MemberId
    incarnation: int


@light_value
class Nack:
    """A relay's report that the target did not respond (Lifeguard)."""

    number: int


class Heartbeat(msgspec.Struct, frozen=True):
    """Tells a watcher that the sender is still running. It has no response."""


class Forgotten(msgspec.Struct, frozen=True):
    """Tells a member that it was reaped, pruned or accused at this incarnation, and must publish a higher one."""

    subject: MemberId
    incarnation: int


class NoSeat(msgspec.Struct, frozen=True):
    """Tells a new member to leave, because `winner` has a lower ID and took the license's last seat."""

    winner: MemberId


class TwinPing(msgspec.Struct, frozen=True):
    """Asks whether a member is still running, because another process at `address` claims its identity."""

    number: int
    twin: Process
    address: Address


class ShowKeys(msgspec.Struct, frozen=True):
    """Asks which keys the receiver has, after it has merged the claims in the same packet."""


class KeysShown(msgspec.Struct, frozen=True):
    """The response to `ShowKeys`: the IDs of the sender's installed keys, and its view hash."""

    key_ids: tuple[bytes, ...]
    """4 bytes each, at most 8."""
    view_hash: int


class Padding(msgspec.Struct, frozen=True):
    """Follows a ping that tests the path. The response is a bare ack with the same padding."""

    size: int
    """The number of filler bytes."""


@light_value
class Claim:
    """A verified statement in transit, with its age.

    `age_s` is how long ago the subject failed, left or was accused, according to the sender. It is 0 for an alive
    record. The age is not signed, and the greater age wins. A fact has no age.
    """

    statement: Statement
    age_s: int = 0


class Unknown(msgspec.Struct, frozen=True):
    """A datagram or stream message from a later protocol version. It is counted and otherwise ignored."""

    kind: int


Message = (
    Ping
    | Ack
    | PingReq
    | RecordReq
    | Nack
    | Heartbeat
    | Forgotten
    | ShowKeys
    | KeysShown
    | NoSeat
    | TwinPing
    | Padding
    | SegmentMessage
    | Fragment
    | FragmentAck
    | RelayMessage
    | Unknown
)


@light_value
class Packet:
    """The payload of one datagram. Claims are handled before messages."""

    messages: tuple[Message, ...] = ()
    claims: tuple[Claim, ...] = ()


@light_value
class IncompleteBatch(Packet):
    """A received batch of facts from which claims were left out, because this node could not verify them."""


# --- on streams, after the handshake ------------------------------------------------------------


class StreamPing(msgspec.Struct, frozen=True):
    """A ping over TCP, the fallback for a failing probe."""

    number: int


@dataclass(frozen=True, slots=True)
class StreamPong:
    """The response to a StreamPing."""

    number: int
    view_hash: int


@light_value
class TunnelPacket:
    """A packet that travels through a tunnel instead of in a datagram."""

    packet: Packet


class Join(msgspec.Struct, frozen=True):
    """A request to join or rejoin. It carries the sender's record, and asks for a UDP reachability check."""

    record: Claim


class JoinAnswer(msgspec.Struct, frozen=True):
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


class KeyringOffer(msgspec.Struct, frozen=True):
    """Key changes that the peer may lack, in merge order."""

    changes: tuple[KeyChange, ...]


class Topic(IntEnum):
    """The kind of an entry in a sync's listing."""

    MEMBER = 0
    """A member's entry; its version is the record's incarnation."""
    REVOCATION = 1
    """The revocation or reinstatement of an ID."""
    FACT = 2
    """A fact, identified by `fact_id`."""
    WATERMARK = 3
    """An owner's watermark."""


SyncKey = tuple[Topic, MemberId]


@light_value
class Summary:
    """One entry in a sync's listing."""

    topic: Topic
    id: MemberId
    version: int
    mark: bytes
    """A 16-byte fingerprint of the entry's content."""


class SyncSummaries(msgspec.Struct, frozen=True):
    """One page of the sender's listing for some buckets, from after one position up to another."""

    buckets: bytes
    """The bucket numbers, one byte each."""
    after: bytes
    until: bytes
    summaries: tuple[Summary, ...]
    """Sorted by position."""


@dataclass(frozen=True, slots=True)
class SyncClaims:
    """Statements that the peer lacks, the entries wanted in return, and the members reaped here.

    `last` marks the end of the response to a page.
    """

    claims: tuple[Claim, ...]
    wanted: tuple[SyncKey, ...]
    forgotten: tuple[tuple[MemberId, int, int], ...]
    """(id, incarnation, age in s): reaped or pruned here at that incarnation."""
    last: bool


class SyncEnd(msgspec.Struct, frozen=True):
    """The sync is done; both sides close."""


SyncMessage = SyncRoot | SyncBuckets | SyncSummaries | SyncClaims | SyncEnd | KeyringOffer
StreamMessage = StreamPing | StreamPong | Join | JoinAnswer | SyncMessage | TunnelPacket | Unknown
