"""Sample messages with their expected encodings."""

from shoal.protocol.address import Address
from shoal.protocol.ulid import MemberId
from shoal.protocol.wire.fact import encode_fact
from shoal.protocol.wire.key_change import KeyStep
from shoal.protocol.wire.link import LinkKind, LinkMessage
from shoal.protocol.wire.member_bitmap import bitmap_of
from shoal.protocol.wire.message import (
    Ack,
    Claim,
    Forgotten,
    Heartbeat,
    Join,
    JoinAnswer,
    KeyringOffer,
    KeysShown,
    Nack,
    NoSeat,
    Packet,
    Padding,
    Ping,
    PingReq,
    RecordReq,
    ShowKeys,
    StreamMessage,
    StreamPing,
    StreamPong,
    Summary,
    SyncBuckets,
    SyncClaims,
    SyncEnd,
    SyncRoot,
    SyncSummaries,
    Topic,
    TunnelPacket,
    TwinPing,
)
from shoal.protocol.wire.relay import FactAck, FactBatch, FactPiece, FactRequest
from shoal.protocol.wire.segment import LogHash
from shoal.protocol.wire.statement import Process
from tests.protocol.wire.fact_sample import sign_fact, sign_watermark
from tests.protocol.wire.sample import author

A, B = author(1), author(2)
RECORD = A.record(5, begun=4, start=7, twin=9, name="n1", tags={"dc": "dc1", "region": "global"})
MARK = bytes(range(16, 32))
KEY = bytes(range(32, 64))
KEY_ADDED = A.add_key(KEY, rotates=True)
ID = MemberId(bytes(range(16)))
ID_HEX = "000102030405060708090a0b0c0d0e0f"

STATEMENTS = {
    "record": (
        RECORD.raw[64:],
        "019fc410" "018bcfe5680100000000000000000001" "c420" + "01" * 32 + "a26e31" "c4040a000001" "cd1f0a" "05" "c2"
        "01" "07" "09" "93010101" "a131" "a0" "a0" "94" "a26463" "a3646331" "a6726567696f6e" "a6676c6f62616c",
    ),
    "accusation": (A.accuse(ID, 5).raw[64:], "0293c410" + A.id.hex() + "c410" + ID_HEX + "05"),
    "eviction": (A.evict(ID, 5, prune=True).raw[64:], "0394c410" + A.id.hex() + "c410" + ID_HEX + "05c3"),
    "revocation": (
        A.revoke(ID, 5).raw[64:], "0495c410" + A.id.hex() + "c420" + "01" * 32 + "c410" + ID_HEX + "05c3"
    ),
    "reinstatement": (
        A.revoke(ID, 1_700_000_000_000, revoked=False).raw[64:],
        "0495c410" + A.id.hex() + "c420" + "01" * 32 + "c410" + ID_HEX + "cf0000018bcfe56800" "c2",
    ),
    "fact": (
        sign_fact(A, b"web", 5, b"80").raw[64:], "0594c410" + A.id.hex() + "c403776562" + "05" + "c4023830"
    ),
    "fact with a digest": (
        encode_fact(A.id, b"web", 5, b"80", digest=9),
        "0596c410" + A.id.hex() + "c403776562" + "05" + "c4023830" + "c400" + "c4080000000000000009",
    ),
    "tombstone": (
        sign_fact(A, b"web", 1_700_000_000_000).raw[64:],
        "0594c410" + A.id.hex() + "c403776562" + "cf0000018bcfe56800" + "c400",
    ),
    "watermark": (sign_watermark(A, 5).raw[64:], "0594c410" + A.id.hex() + "c400" + "05" + "c400"),
    "key added": (
        KEY_ADDED.raw[64:], "0697c410" + A.id.hex() + "c420" + "01" * 32 + "01" "01" "c3" + "c420" + KEY.hex()
        + "c400",
    ),
    "key used": (
        A.change_key(KeyStep.USE, b"key1", 5).raw[64:],
        "0697c410" + A.id.hex() + "c420" + "01" * 32 + "02" "05" "c2" + "c4046b657931" + "c400",
    ),
    "key retired": (
        A.change_key(KeyStep.RETIRE, b"key1", 1_700_000_000_000).raw[64:],
        "0697c410" + A.id.hex() + "c420" + "01" * 32 + "03" "cf0000018bcfe56800" "c2" + "c4046b657931" + "c400",
    ),
}  # fmt: skip

PACKETS = {
    "empty": (Packet(), "90"),
    "ping": (Packet((Ping(0x01020304),)), "919201ce01020304"),
    "ping with suspects": (Packet((Ping(0x01020304, bitmap_of([ID], 5)),)), "919301ce01020304c4050080100001"),
    "ack": (Packet((Ack(7, 0xAABBCCDDEEFF0011),)), "91930207cfaabbccddeeff0011"),
    "ping-req": (Packet((PingReq(7, ID, 500),)), "91940307c410" + ID_HEX + "cd01f4"),
    "record-req": (Packet((RecordReq(ID, 5),)), "91930bc410" + ID_HEX + "05"),
    "nack": (Packet((Nack(7),)), "91920407"),
    "forgotten": (Packet((Forgotten(ID, 5),)), "919305c410" + ID_HEX + "05"),
    "heartbeat": (Packet((Heartbeat(),)), "91910a"),
    "show keys": (Packet((ShowKeys(),)), "919106"),
    "keys shown": (Packet((KeysShown((b"key1", b"key2"), 8),)), "919309c4086b6579316b65793208"),
    "no seat": (Packet((NoSeat(ID),)), "919207c410" + ID_HEX),
    "twin ping": (Packet((TwinPing(7, Process(5, 8), Address("10.0.0.1", 7946)),)), "919608070508c4040a000001cd1f0a"),
    "padding": (Packet((Padding(3),)), "91920cc403000000"),
    "fact batch": (Packet((FactBatch(7, 0, 2**64 - 1, True),)), "91950d0700cfffffffffffffffffc3"),
    "fact ack": (Packet((FactAck(7, 0b101),)), "91930e0705"),
    "fact piece": (Packet((FactPiece(8, 1, 2, b"hi"),)), "91950f080102c4026869"),
    "fact request": (Packet((FactRequest(5),)), "91921e05"),
    "claim": (Packet((), (Claim(A.accuse(B.id)),)), "91c467" + A.accuse(B.id).raw.hex()),
    "claim with age": (Packet((), (Claim(A.accuse(B.id), 90),)), "9192c467" + A.accuse(B.id).raw.hex() + "5a"),
}

LINK = {
    "link ping": (LinkMessage(LinkKind.PING), "9101"),
    "link pong": (LinkMessage(LinkKind.PONG), "9102"),
    "link datagram": (LinkMessage(LinkKind.DATAGRAM, b"hi"), "9203c4026869"),
    "link call": (LinkMessage(LinkKind.CALL, bytes(range(16))), "9204c410" + ID_HEX),
    "link behind": (LinkMessage(LinkKind.BEHIND), "9105"),
}

STREAM: dict[str, tuple[StreamMessage, str]] = {
    "stream ping": (StreamPing(7), "921007"),
    "stream pong": (StreamPong(7, 8), "93110708"),
    "join": (Join(Claim(RECORD)), "9212c4" + f"{len(RECORD.raw):02x}" + RECORD.raw.hex()),
    "join answer": (JoinAnswer(Claim(RECORD), True), "9313c4" + f"{len(RECORD.raw):02x}" + RECORD.raw.hex() + "c3"),
    "sync root": (SyncRoot(MARK, bytes(16)), "9314c410" + MARK.hex() + "c410" + "00" * 16),
    "sync buckets": (SyncBuckets(bytes(4_096), bytes(16)), "9315c51000" + "00" * 4_096 + "c410" + "00" * 16),
    "sync summaries": (
        SyncSummaries(
            b"\x0f",
            b"\x01",
            bytes(18),
            (Summary(Topic.REVOCATION, ID, 6, bytes(16)), Summary(Topic.MEMBER, ID, 5, MARK)),
        ),
        "9516c4010fc40101c412"
        + "00" * 18
        + "929401c410"
        + ID_HEX
        + "06c410"
        + "00" * 16
        + "9400c410"
        + ID_HEX
        + "05c410"
        + MARK.hex(),
    ),
    "sync summaries of a watermark": (
        SyncSummaries(b"", b"", b"", (Summary(Topic.WATERMARK, ID, 5, MARK),)),
        "9516c400c400c400919403c410" + ID_HEX + "05c410" + MARK.hex(),
    ),
    "sync claims of a fact": (
        SyncClaims((Claim(sign_fact(A, b"web", 5, b"80")),), ((Topic.FACT, ID),), (), True),
        "951791c45e" + sign_fact(A, b"web", 5, b"80").raw.hex() + "919202c410" + ID_HEX + "90c3",
    ),
    "sync claims": (
        SyncClaims((Claim(A.accuse(B.id)),), ((Topic.MEMBER, ID), (Topic.REVOCATION, ID)), ((ID, 5, 60),), False),
        "951791c467"
        + A.accuse(B.id).raw.hex()
        + "929200c410"
        + ID_HEX
        + "9201c410"
        + ID_HEX
        + "9193c410"
        + ID_HEX
        + "053cc2",
    ),
    "tunnel packet": (TunnelPacket(Packet((LogHash(8),))), "9222c40491921c08"),
    "sync end": (SyncEnd(), "9118"),
    "keyring offer": (KeyringOffer((KEY_ADDED,)), "921991c4" + f"{len(KEY_ADDED.raw):02x}" + KEY_ADDED.raw.hex()),
}
