"""The numbers that identify message kinds, in datagrams and on streams. docs/protocol.md lists them.

Later versions may add kinds, and fields at the end of any array. A decoder ignores extra fields, returns `Unknown` for
a message of an unknown kind, and skips a statement of an unknown kind.
"""

from shoal.protocol.error import MalformedMessage
from shoal.protocol.wire.field import (
    expect_int,
)
from shoal.protocol.wire.message import (
    Unknown,
)
from shoal.protocol.wire.segment import SEGMENT_KINDS
from shoal.protocol.wire.transfer import TRANSFER_KINDS

KIND_MAX = 255
"""No protocol version uses a larger number."""

DATAGRAM_KINDS = (*range(1, 16), 30)
PING, ACK, PING_REQ, NACK, FORGOTTEN, SHOW_KEYS, NO_SEAT, TWIN_PING, KEYS_SHOWN = DATAGRAM_KINDS[:9]
HEARTBEAT, RECORD_REQ, PADDING, FACT_BATCH, FACT_ACK, FACT_PIECE, FACT_REQUEST = DATAGRAM_KINDS[9:]

STREAM_KINDS = (*range(16, 26), 34)
STREAM_PING, STREAM_PONG, JOIN, JOIN_ANSWER = STREAM_KINDS[:4]
SYNC_ROOT, SYNC_BUCKETS, SYNC_SUMMARIES, SYNC_CLAIMS, SYNC_END, KEYRING_OFFER, TUNNEL_PACKET = STREAM_KINDS[4:]


def read_unknown(kind: int) -> Unknown:
    """Return the placeholder for a message that the calling decoder has no reader for.

    Raises:
        MalformedMessage: the number is out of range, or the kind belongs on the other transport.
    """
    if kind in DATAGRAM_KINDS or kind in TRANSFER_KINDS or kind in SEGMENT_KINDS or kind in STREAM_KINDS:
        raise MalformedMessage(f"message kind {kind} is not allowed here")
    return Unknown(expect_int(kind, "message kind", KIND_MAX, 1))
