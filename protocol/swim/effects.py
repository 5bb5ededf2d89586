"""Effects: the actions that the engine asks its driver to perform, in the order in which they are returned."""

from dataclasses import dataclass
from enum import Enum

import msgspec

from shoal.protocol.address import Address
from shoal.protocol.path_condition import PathCondition
from shoal.protocol.purpose import Purpose
from shoal.protocol.refusal import Refusal
from shoal.protocol.status import Status
from shoal.protocol.swim.values.delivery import UnicastEffect
from shoal.protocol.swim.values.event import CursorDropped, EventsDelivered, EventsLost
from shoal.protocol.swim.values.evidence import Cause, Evidence
from shoal.protocol.ulid import MemberId
from shoal.protocol.wire.fact import Fact
from shoal.protocol.wire.key_change import KeyChange
from shoal.protocol.wire.message import Packet, StreamMessage, light_value
from shoal.protocol.wire.statement import Record, Revocation


@light_value
class Send:
    """Encrypt a packet for `to` and send it as one datagram. With `introduce`, include this node's record."""

    to: MemberId
    address: Address
    packet: Packet
    introduce: bool = False
    is_answer: bool = False
    """The packet is a response to an unverified address, and is charged against the bytes received from there."""
    is_plain: bool = False
    """Never include an introduction, even if `to` may not know this node."""


class Dial(msgspec.Struct, frozen=True):
    """Open a stream and run the handshake. Report the result with `handle_stream_opened` or `handle_stream_closed`."""

    stream: int
    to: MemberId | None
    """The expected peer, or None if only the address is known."""
    address: Address
    purpose: Purpose


class StreamVerdict(msgspec.Struct, frozen=True):
    """Continue a proposed handshake, or reject it with a reason."""

    stream: int
    refusal: Refusal | None


@dataclass(frozen=True, slots=True)
class StreamSend:
    """Send a message on an open stream."""

    stream: int
    message: StreamMessage
    has_more: bool = False
    """More messages follow. Call `Engine.handle_stream_sent` once this one has been written."""


class StreamClose(msgspec.Struct, frozen=True):
    """Close a stream. The engine has already dropped its state."""

    stream: int


@dataclass(frozen=True, slots=True)
class JoinEnded:
    """A join has finished. On success `peer` is the node that was synced with; otherwise `reason` explains why."""

    stream: int
    peer: MemberId | None
    refusal: Refusal | None = None
    reason: str = ""
    datagrams_reach: bool = True
    own_echo: bool = False
    """The address is this node's own."""
    met: MemberId | None = None
    """The peer that authenticated at that address, even if the join failed."""
    was_live: bool = False
    """Whether that peer was already a live member at the time of the handshake."""


class Synced(msgspec.Struct, frozen=True):
    """This node has the members and facts of `peer`. Emitted only while `PeerTable.needs_sync`."""

    peer: MemberId


class PersistReserve(msgspec.Struct, frozen=True):
    """Store the incarnation reserve. Lower incarnations may have been used, so the next run must not reuse them."""

    incarnation: int


class PersistJoinTime(msgspec.Struct, frozen=True):
    """Store that this node is joining now, as a newcomer or after a leave. `Engine.start` takes it as `joined_at`."""

    at: float


@light_value
class PersistPresence:
    """Store whether this node has left."""

    left: bool


@light_value
class Contact:
    """An entry in the address book. It outlives the peer's entry in the member list."""

    id: MemberId
    public_key: bytes
    name: str
    address: Address
    incarnation: int
    member_s: float = 0.0
    """The longest time that the peer was on this node's list, in seconds. Updated when it fails, and periodically for
    long-lived peers."""
    missing_s: float | None = None
    """None unless the peer is known to be missing. It is 0 when the engine stores that, and the driver adds the seconds
    that have passed when it loads the contact for the next run."""

    @classmethod
    def of(cls, record: Record, member_s: float = 0.0) -> Contact:
        """Extract from a record what is needed to reconnect to its author."""
        return cls(record.id, record.public_key, record.name, record.address, record.incarnation, member_s)


@light_value
class PersistContact:
    """Store a contact, replacing any with the same ID."""

    contact: Contact


class ForgetContact(msgspec.Struct, frozen=True):
    """Drop a contact from the store."""

    id: MemberId


class RevocationMerged(msgspec.Struct, frozen=True):
    """Store a revocation or reinstatement, and drop any state kept for a revoked peer."""

    revocation: Revocation
    member_s: float | None = None
    """How long its subject was on this node's list, or None if it never was. Store it with the revocation."""


class RevocationDropped(msgspec.Struct, frozen=True):
    """Delete a stored revocation that was evicted to make space for others."""

    id: MemberId


@light_value
class FactMerged:
    """A member has a new fact. If `fact` is None, the member was removed along with all its facts."""

    owner: MemberId
    fact: Fact | None


class FactDropped(msgspec.Struct, frozen=True):
    """A fact was removed without a tombstone."""

    fact: Fact


class FactsMissing(msgspec.Struct, frozen=True):
    """This node lacks a value that a live member publishes, because a gap has stayed open or the catalog is full."""

    owner: MemberId


class Expelled(msgspec.Struct, frozen=True):
    """This node was revoked. It sends nothing more until it joins or is invited."""

    revocation: Revocation


class SteppedDown(msgspec.Struct, frozen=True):
    """This node is leaving because a new member with a lower ID took the license's last seat."""


class ChangeKind(str, Enum):  # noqa: UP042  # StrEnum would change what programs print
    """What happened to a member. The value is the event's name in logs and event streams."""

    JOIN = "member-join"
    SUSPECT = "member-suspect"
    ALIVE = "member-alive"
    FAILED = "member-failed"
    LEAVE = "member-leave"
    RESTART = "member-restart"
    UPDATE = "member-update"
    REAP = "member-reap"
    CONFLICT = "member-conflict"


@dataclass(frozen=True, slots=True)
class Change:
    """A change to the member list, caused by a statement or a timer."""

    kind: ChangeKind
    id: MemberId
    name: str
    """The member's name as displayed at the time of the change."""
    address: Address
    incarnation: int
    status: Status
    at: float
    evidence: Evidence | None = None

    @property
    def cause(self) -> Cause | None:
        """The cause that the evidence gives, if any."""
        return None if self.evidence is None else self.evidence.cause


@light_value
class Changed:
    """Publish a change of the member list."""

    change: Change


class Traced(msgspec.Struct, frozen=True):
    """Write a debug log line. Emitted only while `Context.traces` is set."""

    step: str
    """One of `probe`, `gossip`, `sync`, `refute` and `reconnect`."""
    about: MemberId | None
    fields: tuple[tuple[str, object], ...]
    """Names and values, in log order. The names of durations in seconds end in `_s`."""


class DatagramsBlocked(msgspec.Struct, frozen=True):
    """A member is reachable over TCP, but no datagrams get through."""

    id: MemberId


class PathChanged(msgspec.Struct, frozen=True):
    """The path to a member drops large datagrams, or has recovered. `DatagramsBlocked` reports the third condition."""

    id: MemberId
    condition: PathCondition


@dataclass(frozen=True, slots=True)
class KeyChangeReceived:
    """Pass a verified key change to `KeyUpdater.receive`, which checks whether its issuer may make it."""

    sender: MemberId
    change: KeyChange
    sealed_with: bytes | None = None
    """The ID of the cluster key that encrypted its message. The driver sets it with `tag_key_changes`."""
    adds: tuple[KeyChange, ...] = ()
    """All ADD changes in the same message."""


class OthersDropped(msgspec.Struct, frozen=True):
    """This node has left and has removed all other members and their facts.

    No `Changed` effects are emitted for them, because their state has not changed.
    """


class LeaveEnded(msgspec.Struct, frozen=True):
    """The leave has been acknowledged or has timed out."""


class RestartAnnounced(msgspec.Struct, frozen=True):
    """The announcement of a restart has been acknowledged or has timed out, so the process may exit."""


class StartRaised(msgspec.Struct, frozen=True):
    """Restart the datagram counter under this incarnation, because peers remember a later run of this node."""

    incarnation: int


class Cloned(msgspec.Struct, frozen=True):
    """Another process has this node's identity and takes precedence. Log the reason and stop."""

    address: Address | None
    """The other process's address, or None if this node only learned of it by being rejected."""


class Refuted(msgspec.Struct, frozen=True):
    """This node refuted an accusation. Frequent refutations suggest that its address is unreachable."""


class DuplicateFound(msgspec.Struct, frozen=True):
    """Another process has joined, or tried to join, with this node's identity. This node keeps running."""

    address: Address


Effect = (
    Send
    | Dial
    | StreamVerdict
    | StreamSend
    | StreamClose
    | JoinEnded
    | Synced
    | PersistReserve
    | PersistPresence
    | PersistJoinTime
    | PersistContact
    | ForgetContact
    | Changed
    | Traced
    | DatagramsBlocked
    | PathChanged
    | KeyChangeReceived
    | OthersDropped
    | LeaveEnded
    | RestartAnnounced
    | StartRaised
    | RevocationMerged
    | RevocationDropped
    | FactMerged
    | FactDropped
    | FactsMissing
    | Expelled
    | SteppedDown
    | Cloned
    | DuplicateFound
    | Refuted
    | UnicastEffect
    | EventsDelivered
    | EventsLost
    | CursorDropped
)
