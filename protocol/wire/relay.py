"""The messages of the relay tree, which carries facts to every member (`swim.relay`)."""

import msgspec

PIECE_SIZE = 1_000
"""A larger fact is sent in pieces of this size, which fit a datagram even on a path with a small MTU."""
PIECES_MAX = 5
"""Enough for the largest fact."""
ACK_BITS = 64
"""The number of batches that one ack reports on."""


class FactBatch(msgspec.Struct, frozen=True):
    """Hands the facts in its packet to the members whose ring positions are between `first` and `last`, inclusive."""

    number: int
    """Counts the batches from one member to another, from a random start."""
    first: int
    last: int
    wants_ack: bool


class FactAck(msgspec.Struct, frozen=True):
    """Reports which batches have arrived and have been passed on."""

    number: int
    """The highest number received."""
    received: int
    """Bit i stands for the batch `number - i`."""


class FactPiece(msgspec.Struct, frozen=True):
    """Part of a large fact. It follows a `FactBatch`."""

    id: int
    """The first 8 bytes of the fact's signature."""
    index: int
    count: int
    data: bytes


class FactRequest(msgspec.Struct, frozen=True):
    """Asks a member for its own facts above a version, because the sender cannot sync."""

    after: int


RelayMessage = FactBatch | FactAck | FactPiece | FactRequest
