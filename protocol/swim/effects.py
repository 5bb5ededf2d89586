"""What the engine asks its shell to do: values, in the order in which they are to be done."""

from dataclasses import dataclass
from enum import Enum

from shoal.protocol.address import Address
from shoal.protocol.purpose import Purpose
from shoal.protocol.refusal import Refusal
from shoal.protocol.status import Status
from shoal.protocol.swim.detector.evidence import Evidence
from shoal.protocol.ulid import MemberId
from shoal.protocol.wire.fact import Fact
from shoal.protocol.wire.key_change import KeyChange
from shoal.protocol.wire.message import Packet, StreamMessage, light_value
from shoal.protocol.wire.statement import Record, Revocation


@light_value
class Send:
    """Seal the packet for `to` and send it as one datagram; `introduce` first if it may not know us."""

    to: MemberId
    address: Address
    packet: Packet
    introduce: bool = False
    is_answer: bool = False
    """To an address that is not proven: it costs as many bytes of what came from there."""
    is_plain: bool = False
    """Without an introduction, whether `to` knows this node or not."""


@dataclass(frozen=True, slots=True)
class Dial:
    """Open a stream and shake hands; answer with handle_stream_opened or handle_stream_closed."""

    stream: int
    to: MemberId | None
    """Who must answer; None when only an address is known."""
    address: Address
    purpose: Purpose


@dataclass(frozen=True, slots=True)
class StreamVerdict:
    """Go on with a handshake that was proposed, or end it with a reason."""

    stream: int
    refusal: Refusal | None


@dataclass(frozen=True, slots=True)
class StreamSend:
    """Send a message on an open stream."""

    stream: int
    message: StreamMessage
    has_more: bool = False
    """Whether more follows: call `Engine.handle_stream_sent` when this one is on its way."""


@dataclass(frozen=True, slots=True)
class StreamClose:
    """Close a stream; the engine has forgotten it already."""

    stream: int


@dataclass(frozen=True, slots=True)
class JoinEnded:
    """A join ended: `peer` was reached and synced with, or `reason` says why not."""

    stream: int
    peer: MemberId | None
    refusal: Refusal | None = None
    reason: str = ""
    datagrams_reach: bool = True
    own_echo: bool = False
    """The address is this node's own."""
    met: MemberId | None = None
    """Who proved itself there, though nothing came of it."""
    was_live: bool = False
    """Whether that one was a live member already when hands were shaken."""


@dataclass(frozen=True, slots=True)
class Synced:
    """This node holds the members and facts of `peer`; emitted only while `Context.reports_syncs` is set."""

    peer: MemberId


@dataclass(frozen=True, slots=True)
class PersistReserve:
    """Store that incarnations below this one may have been used; the next start begins at it or later."""

    incarnation: int


@dataclass(frozen=True, slots=True)
class PersistPresence:
    """Store whether this node has left."""

    left: bool


@light_value
class Contact:
    """A peer as the address book keeps it, longer than the list does."""

    id: MemberId
    public_key: bytes
    name: str
    address: Address
    incarnation: int
    member_s: float = 0.0
    """For how long it was on this node's list, at most, in seconds; noted when it fails, and of old acquaintances."""

    @classmethod
    def of(cls, record: Record, member_s: float = 0.0) -> "Contact":
        """Keep of a record what it takes to find its author again."""
        return cls(record.id, record.public_key, record.name, record.address, record.incarnation, member_s)


@light_value
class PersistContact:
    """Store a contact, replacing an older one of the same id."""

    contact: Contact


@dataclass(frozen=True, slots=True)
class ForgetContact:
    """Drop a contact from the store."""

    id: MemberId


@dataclass(frozen=True, slots=True)
class RevocationMerged:
    """Store a revocation, or a reinstatement; drop what is held of a revoked peer."""

    revocation: Revocation
    member_s: float | None = None
    """For how long its subject was on this node's list; None if it never was. To be stored with it."""


@dataclass(frozen=True, slots=True)
class RevocationDropped:
    """Remove the stored revocation of an id: others displaced it."""

    id: MemberId


@light_value
class FactMerged:
    """Store or publish a member's new fact; without `fact`, the member is gone with all its facts."""

    owner: MemberId
    fact: Fact | None


@dataclass(frozen=True, slots=True)
class FactDropped:
    """A fact is gone, without a tombstone."""

    fact: Fact


@dataclass(frozen=True, slots=True)
class Expelled:
    """This node itself was revoked. It sends nothing more until it is invited or joins."""

    revocation: Revocation


@dataclass(frozen=True, slots=True)
class SteppedDown:
    """Another newcomer, of a smaller id, has the license's last seat: this node is leaving."""


class ChangeKind(Enum):
    """What happened to a member; the value is the event's name in logs and streams."""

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
    """What an accepted statement, or a timer, did to the list."""

    kind: ChangeKind
    id: MemberId
    name: str
    """As shown at that moment."""
    address: Address
    incarnation: int
    status: Status
    at: float
    evidence: Evidence | None = None


@light_value
class Changed:
    """Publish a change of the member list."""

    change: Change


@dataclass(frozen=True, slots=True)
class Traced:
    """Log a routine step, for who debugs; emitted only while `Context.traces` is set."""

    step: str
    """What was done: `probe`, `gossip`, `sync`, `refute`, `reconnect`."""
    about: MemberId | None
    fields: tuple[tuple[str, object], ...]
    """Names and values, in the order of the log line; times in seconds end in `_s`."""


@dataclass(frozen=True, slots=True)
class DatagramsBlocked:
    """A member answers on streams, and no datagram passes between it and this node."""

    id: MemberId


@dataclass(frozen=True, slots=True)
class KeyChangeReceived:
    """Merge a change of the cluster's keys, which is verified, if its issuer may make one (`KeySharing.accepts`)."""

    sender: MemberId
    change: KeyChange
    sealed_with: bytes | None = None
    """Id of the cluster key that its message was sealed with: the shell sets it (`key_intake.tag_key_changes`)."""
    beside: tuple[KeyChange, ...] = ()
    """All changes of that message that add a key."""


@dataclass(frozen=True, slots=True)
class OthersDropped:
    """All other members are off the list, with all their facts: this node left, and watches nobody.

    No change is published for each of them, for nothing happened to them.
    """


@dataclass(frozen=True, slots=True)
class LeaveEnded:
    """The leave was sent as well as it can be."""


@dataclass(frozen=True, slots=True)
class StartRaised:
    """Count datagrams anew under this incarnation: peers remember a later start of this node."""

    incarnation: int


@dataclass(frozen=True, slots=True)
class Cloned:
    """Another process runs with this node's identity, and goes on: stop, and log why."""

    address: Address | None
    """None where members reported it that did not let this node in."""


@dataclass(frozen=True, slots=True)
class Refuted:
    """This node refuted an accusation. If that happens again and again, others may not reach its address."""


@dataclass(frozen=True, slots=True)
class DuplicateFound:
    """Another process with this node's identity wants to come in, or is in; this one goes on."""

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
    | PersistContact
    | ForgetContact
    | Changed
    | Traced
    | DatagramsBlocked
    | KeyChangeReceived
    | OthersDropped
    | LeaveEnded
    | StartRaised
    | RevocationMerged
    | RevocationDropped
    | FactMerged
    | FactDropped
    | Expelled
    | SteppedDown
    | Cloned
    | DuplicateFound
    | Refuted
)
