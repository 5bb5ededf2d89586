"""The messages of a reliable transfer between two members, and the bodies of queries and responses.

A transfer's body is cut into blocks of `BLOCK_SIZE` bytes. A `Fragment` carries consecutive blocks, and a `FragmentAck`
reports which blocks have arrived and how earlier transfers ended. docs/protocol.md has the tables and examples.

The decoders raise only MalformedMessage.
"""

from dataclasses import dataclass
from enum import IntEnum
from typing import Any

import msgspec

from shoal.protocol.error import MalformedMessage
from shoal.protocol.wire.field import (
    FIELDS_MAX,
    U32_MAX,
    U63_MAX,
    U64_MAX,
    expect_blob,
    expect_fields,
    expect_int,
    expect_text,
    pack,
    unpack,
)

FRAGMENT, FRAGMENT_ACK = TRANSFER_KINDS = (32, 33)

MESSAGE_PAYLOAD_MAX = 65_536
QUERY_PAYLOAD_MAX = 8_192
RESPONSE_PAYLOAD_MAX = 65_536
QUERY_NAME_SIZE_MAX = 255
"""Bytes of UTF-8."""
TIMEOUT_S_MAX = 3_600

BLOCK_SIZE = 600
"""One block fits in an introduction with the largest record, and two fit in any other datagram."""
BLOCKS_MAX = 110
"""Blocks per transfer: the largest response and its envelope."""
FRAGMENT_OVERHEAD = 64
"""The most that a packet with one fragment adds to the fragment's data."""
ACK_OVERHEAD = 60
"""The largest size of a packet with one ack, not counting its outcomes."""
TRANSFER_WINDOW = 32
"""A transfer's number is less than this far above the sender's floor."""
LANE_MAX = 127


class Lane(IntEnum):
    """What a transfer carries. Each lane is ordered separately, so a backlog of messages does not delay a query."""

    MESSAGE = 0
    QUERY = 1
    RESPONSE = 2


@dataclass(frozen=True, slots=True)
class Fragment:
    """Consecutive blocks of a transfer. Without data, it only asks for an ack."""

    sender_start: int
    receiver_start: int
    """The start IDs of both processes. A transfer does not outlive either."""
    lane: int
    number: int
    floor: int
    """The lowest number that the sender has not finished with. The receiver stops waiting for lower ones."""
    timeout_ms: int
    """The time left until the sender gives up."""
    size: int
    """The size of the whole body."""
    block: int
    """The index of the first block in `data`."""
    data: bytes
    nonce: int = 0
    """An address challenge for the ack to echo, or 0."""


class FragmentAck(msgspec.Struct, frozen=True):
    """The receiver's state of a lane. It is cumulative, so a later ack makes up for a lost one."""

    sender_start: int
    lane: int
    floor: int
    outcomes: bytes
    """One byte for each finished transfer, counting from `floor`: 0 if it was delivered, or the reason why not."""
    number: int
    blocks: int
    """A bit mask of the blocks of transfer `number` that have arrived."""
    nonce: int = 0


def block_count(size: int) -> int:
    """Return the number of blocks in a body. An empty body has one empty block."""
    return max(1, -(-size // BLOCK_SIZE))


def encode_transfer_message(message: Fragment | FragmentAck) -> tuple[object, ...]:
    """Return a message as an item of a packet's array."""
    if isinstance(message, FragmentAck):
        blocks = message.blocks.to_bytes((message.blocks.bit_length() + 7) // 8, "little")
        return (
            FRAGMENT_ACK, message.sender_start, message.lane, message.floor, message.outcomes, message.number, blocks,
            message.nonce,
        )  # fmt: skip
    return (
        FRAGMENT, message.sender_start, message.receiver_start, message.lane, message.number,
        message.number - message.floor, message.timeout_ms, message.size, message.block, message.data, message.nonce,
    )  # fmt: skip


def read_fragment(item: tuple[Any, ...]) -> Fragment:
    """Decode a fragment. Its data must be whole blocks of the body."""
    _, sender, receiver, lane, number, lead, timeout_ms, size, block, data, nonce = expect_fields(item, "fragment", 11)
    expect_int(number, "transfer number", U63_MAX)
    expect_int(size, "transfer size", BLOCKS_MAX * BLOCK_SIZE)
    expect_int(block, "block", block_count(size) - 1)
    rest = size - block * BLOCK_SIZE
    if len(expect_blob(data, "fragment data", rest)) % BLOCK_SIZE and len(data) != rest:
        raise MalformedMessage("fragment data ends inside a block")
    return Fragment(
        expect_int(sender, "start ID", U64_MAX),
        expect_int(receiver, "start ID", U64_MAX),
        expect_int(lane, "lane", LANE_MAX),
        number,
        number - expect_int(lead, "distance from the floor", min(number, TRANSFER_WINDOW - 1)),
        expect_int(timeout_ms, "timeout", TIMEOUT_S_MAX * 1000),
        size,
        block,
        data,
        expect_int(nonce, "nonce", U32_MAX),
    )


def read_fragment_ack(item: tuple[Any, ...]) -> FragmentAck:
    """Decode a fragment ack."""
    _, sender, lane, floor, outcomes, number, blocks, nonce = expect_fields(item, "fragment ack", 8)
    return FragmentAck(
        expect_int(sender, "start ID", U64_MAX),
        expect_int(lane, "lane", LANE_MAX),
        expect_int(floor, "floor", U63_MAX),
        expect_blob(outcomes, "outcomes", TRANSFER_WINDOW),
        expect_int(number, "transfer number", U63_MAX),
        int.from_bytes(expect_blob(blocks, "block mask", (BLOCKS_MAX + 7) // 8), "little"),
        expect_int(nonce, "nonce", U32_MAX),
    )


def check_query_name(name: Any) -> str:
    """Accept 1 to `QUERY_NAME_SIZE_MAX` bytes of text without forbidden characters."""
    if not 0 < len(expect_text(name, "the query's name", QUERY_NAME_SIZE_MAX).encode()) <= QUERY_NAME_SIZE_MAX:
        raise MalformedMessage(f"the query's name must have 1 to {QUERY_NAME_SIZE_MAX} bytes")
    return str(name)


def encode_query(id: int, ltime: int, name: str, payload: bytes) -> bytes:
    """Encode the body of a transfer in the query lane."""
    return pack((id, ltime, name, payload))


def decode_query(body: bytes) -> tuple[int, int, str, bytes]:
    """Return a query's ID, Lamport time, name and payload."""
    id, ltime, name, payload = expect_fields(unpack(body, FIELDS_MAX), "query", 4)
    return (
        expect_int(id, "query ID", U63_MAX),
        expect_int(ltime, "Lamport time", U63_MAX),
        check_query_name(name),
        expect_blob(payload, "query payload", QUERY_PAYLOAD_MAX),
    )


def encode_response(id: int, payload: bytes | None) -> bytes:
    """Encode the body of a transfer in the response lane. None means that the member finished without a response."""
    return pack((id, payload))


def decode_response(body: bytes) -> tuple[int, bytes | None]:
    """Return the ID of the query and the response's payload."""
    id, payload = expect_fields(unpack(body, FIELDS_MAX), "response", 2)
    if payload is not None:
        expect_blob(payload, "response payload", RESPONSE_PAYLOAD_MAX)
    return expect_int(id, "query ID", U63_MAX), payload
