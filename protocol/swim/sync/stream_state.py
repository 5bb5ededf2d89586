"""The state of each stream in conversation: its purpose, which side sends next, and who is let in by it."""

from dataclasses import dataclass
from enum import Enum, auto

from shoal.protocol.address import Address
from shoal.protocol.purpose import Purpose
from shoal.protocol.swim.sync.push_pull import PushPullSync
from shoal.protocol.ulid import MemberId
from shoal.protocol.wire.message import Join, StreamPing, SyncRoot

JOINS = (Purpose.JOIN, Purpose.INVITE)
FIRST_MESSAGES: dict[type, tuple[Purpose, ...]] = {
    StreamPing: (Purpose.PING,),
    SyncRoot: (Purpose.SYNC,),
    Join: JOINS,
}
"""What each purpose begins with."""


class Expecting(Enum):
    """What a stream waits for."""

    DIALLED = auto()
    """We dialled; it is not open yet."""
    REQUEST = auto()
    """Accepted: the other side's first message."""
    JOIN_CHECK = auto()
    """Accepted a Join: the newcomer is being pinged."""
    JOIN_ANSWER = auto()
    """We joined: the answer is to come."""
    PONG = auto()
    """We sent a StreamPing."""
    SYNC = auto()
    """A sync is under way."""


@dataclass(slots=True)
class StreamState:
    """One stream whose hands are shaken, or that this node dials."""

    purpose: Purpose
    expecting: Expecting
    peer: MemberId | None
    exchange: PushPullSync | None = None
    number: int = 0
    accepted_for: Purpose | None = None
    """What the peer opened it for; None for one that this node dialled."""
    datagrams_reach: bool = True
    address: Address | None = None
    """Where this node dialled."""
    met: MemberId | None = None
    """Who proved itself on a stream that we dialled."""
    was_live: bool = False
    comes_in: bool = False
    """Whether this node is the newcomer: it asked to join, or was alone when it invited or was invited."""
    opened_at: float = 0.0
    """When hands were shaken."""
    has_joined: bool = False
    """Whether the join is over: members are known, and what follows is a sync like any other."""


def is_own_join(state: StreamState) -> bool:
    """Return whether this node comes in by a stream: it dialled to join or to invite, or was invited."""
    return not state.has_joined and (state.purpose in JOINS or state.accepted_for is Purpose.INVITE)
