"""The state of one stream: its purpose, its peer and the message it expects next."""

from enum import Enum, auto

import msgspec

from shoal.protocol.address import Address
from shoal.protocol.purpose import Purpose
from shoal.protocol.swim.sync.push_pull import PushPullSync
from shoal.protocol.ulid import MemberId

JOINS = (Purpose.JOIN, Purpose.INVITE)


class Expecting(Enum):
    """The input that a stream expects next."""

    DIALLED = auto()
    """The dial has not completed yet."""
    REQUEST = auto()
    """The first message on an accepted stream."""
    JOIN_CHECK = auto()
    """The result of pinging a newcomer that sent a Join."""
    JOIN_ANSWER = auto()
    """The response to our Join."""
    PONG = auto()
    """The response to our StreamPing."""
    SYNC = auto()
    """The next message of a sync."""


class StreamState(msgspec.Struct):
    """One stream that is being dialed or has completed its handshake."""

    purpose: Purpose
    expecting: Expecting
    peer: MemberId | None
    exchange: PushPullSync | None = None
    accepted_for: Purpose | None = None
    """The purpose that the peer declared, or None if this node dialed."""
    datagrams_reach: bool = True
    address: Address | None = None
    """The address that this node dialed."""
    met: MemberId | None = None
    """The peer that authenticated on a stream that this node dialed."""
    was_live: bool = False
    comes_in: bool = False
    """Whether this node is the newcomer: it asked to join, or was alone when it invited or was invited."""
    dialed_at: float = 0.0
    """When this node began its join or invitation."""
    brings_first_list: bool = False
    """Whether this node was alone when the join began, so that the peer became its `awaited_seed`."""
    opened_at: float = 0.0
    """When the handshake completed."""
    has_joined: bool = False
    """Whether the member lists have been exchanged. The rest of the stream is an ordinary sync."""


def is_own_join(state: StreamState) -> bool:
    """Return whether a stream is an unfinished join or invitation by this node, or an invitation to it."""
    return not state.has_joined and (state.purpose in JOINS or state.accepted_for is Purpose.INVITE)
