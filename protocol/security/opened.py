"""The result of receiving a datagram: its payload, or the reason it was dropped."""

from enum import Enum
from typing import NamedTuple

from shoal.protocol.ulid import MemberId
from shoal.protocol.wire.statement import Record


class DropReason(Enum):
    """Why a datagram was dropped. The value is the metric's label."""

    TOO_SHORT = "too_short"
    TOO_LONG = "too_long"
    VERSION = "version"
    OWN_ECHO = "own_echo"
    """It has our own id as its sender, so it was reflected or sent by a clone."""
    MUTED = "muted"
    REVOKED = "revoked"
    UNKNOWN_KEY = "unknown_key"
    UNKNOWN_SENDER = "unknown_sender"
    NOT_OPENED = "not_opened"
    """Authentication failed: it is forged, damaged, for another node, or from another cluster with the same key."""
    REPLAYED = "replayed"
    INTRODUCTION_BUDGET = "introduction_budget"
    BAD_SIGNATURE = "bad_signature"
    MALFORMED = "malformed"


class Opened(NamedTuple):
    """An authenticated datagram that is not a replay.

    This is a named tuple because one is created per packet, at a third of the cost of a frozen dataclass.
    """

    sender: MemberId
    payload: bytes
    introduction: Record | None
    """The sender's verified record, when it introduced itself."""
    newest_key_id: bytes


class Unwrapped(NamedTuple):
    """An authenticated envelope that is not a replay."""

    sender: MemberId
    target: MemberId
    datagram: bytes
    """Sealed for the target."""
