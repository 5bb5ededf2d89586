"""The messages of a link between a dial-only member and its gateway, and the frames that open a splice.

link    msgpack [kind, field...] in the frames of a stream with purpose 7
        1 ping, to the gateway | 2 pong | 3 datagram: bytes | 4 call: ticket (16) | 5 behind

splice  dialer -> gateway   frame: "SHOAL" | 4 | an envelope without a datagram
        member -> gateway   frame: "SHOAL" | 5 | the call's ticket, on a new connection
        gateway -> dialer   one byte: 0 spliced, 1 the member has exited; or it closes the connection
"""

from enum import IntEnum
from typing import NamedTuple

from shoal.protocol.wire.field import FIELDS_MAX, expect_blob, expect_bytes, expect_fields, expect_int, pack, unpack
from shoal.protocol.wire.packet import PACKET_SIZE_MAX

SPLICE_REQUEST = b"SHOAL\x04"
SPLICE_ANSWER = b"SHOAL\x05"
SPLICED = b"\x00"
EXITED = b"\x01"
TICKET_SIZE = 16
KIND_MAX = 255


class LinkKind(IntEnum):
    """The kind of a link's message."""

    PING = 1
    PONG = 2
    DATAGRAM = 3
    CALL = 4
    BEHIND = 5
    """The gateway is behind with its input, so datagrams for the member may be waiting there."""


class LinkMessage(NamedTuple):
    """One message of a link."""

    kind: LinkKind
    data: bytes = b""
    """A sealed datagram, or the ticket of a call."""


def encode_link_message(message: LinkMessage) -> bytes:
    """Return the text of a message's frame."""
    kind = message.kind.value
    return pack((kind, message.data) if message.data else (kind,))


def decode_link_message(text: bytes) -> LinkMessage | None:
    """Parse the text of a frame. Return None for a kind from a later version.

    Raises:
        MalformedMessage: the text is not a valid message.
    """
    value = unpack(text, FIELDS_MAX)
    kind = expect_int(expect_fields(value, "link message", 1)[0], "link message kind", KIND_MAX)
    match kind:
        case LinkKind.PING | LinkKind.PONG | LinkKind.BEHIND:
            return LinkMessage(LinkKind(kind))
        case LinkKind.DATAGRAM:
            _, datagram = expect_fields(value, "forwarded datagram", 2)
            return LinkMessage(LinkKind.DATAGRAM, expect_blob(datagram, "forwarded datagram", PACKET_SIZE_MAX))
        case LinkKind.CALL:
            _, ticket = expect_fields(value, "call", 2)
            return LinkMessage(LinkKind.CALL, expect_bytes(ticket, "ticket", TICKET_SIZE))
    return None
