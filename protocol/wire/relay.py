"""The messages of the relay tree, which carries facts to every member (`swim.relay`)."""

from dataclasses import dataclass

PIECE_SIZE = 1_000
"""A larger fact is sent in pieces of this size, which fit a datagram even on a path with a small MTU."""
PIECES_MAX = 5
"""Enough for the largest fact."""
ACK_BITS = 64
"""The number of batches that one ack reports on."""


@dataclass(frozen=True, slots=True)
class FactBatch:
    """Hands the facts in its packet to the members whose ring positions are between `first` and `last`, inclusive."""

    number: int
    """Counts the batches from one member to another, from a random start."""
    first: int
    last: int
    wants_ack: bool


@dataclass(frozen=True, slots=True)
class FactAck:
    """Reports which batches have arrived and have been passed on."""

    number: int
    """The highest number received."""
    received: int
    """Bit i stands for the batch `number - i`."""


@dataclass(frozen=True, slots=True)
class FactPiece:
    """Part of a large fact. It follows a `FactBatch`."""

    id: int
    """The first 8 bytes of the fact's signature."""
    index: int
    count: int
    data: bytes


@dataclass(frozen=True, slots=True)
class FactRequest:
    """Asks a member for its own facts above a version, because the sender cannot sync."""

    after: int


RelayMessage = FactBatch | FactAck | FactPiece | FactRequest
