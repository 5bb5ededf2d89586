"""docs/protocol.md shows the bytes and bounds of the code."""

import re
from hashlib import blake2b

import pytest

from shoal.protocol.catalog.check import CheckStatus
from shoal.protocol.catalog.manifest import Manifest
from shoal.protocol.characters import REFUSED
from shoal.protocol.purpose import Purpose
from shoal.protocol.security.datagram import DATAGRAM_SIZE_MAX, ENVELOPE_OVERHEAD
from shoal.protocol.security.hello import HELLO_SIZE_MAX
from shoal.protocol.security.identity import StatementSigner
from shoal.protocol.swim.members.fact_store import (
    FACTS_MAX,
    FACTS_SIZE_MAX,
    FACTS_TOTAL_MAX,
    FACTS_TOTAL_SIZE_MAX,
    Facts,
)
from shoal.protocol.swim.members.merge import MemberState
from shoal.protocol.swim.members.view_hash import NO_FINGERPRINT, ViewHash, bucket_digest, entry_fingerprint
from shoal.protocol.wire.fact import FACT_KEY_SIZE_MAX, FACT_SIZE_MAX, Fact, encode_fact, fact_id
from shoal.protocol.wire.framing import FRAME_SIZE_MAX
from shoal.protocol.wire.link import TICKET_SIZE
from shoal.protocol.wire.packet import PACKET_ITEM_MAX
from shoal.protocol.wire.relay import ACK_BITS, PIECE_SIZE, PIECES_MAX
from shoal.protocol.wire.statement import ARRAY_LENGTH_MAX, GATEWAY_COUNT, RECORD_SIZE_MAX, decode_statement
from shoal.protocol.wire.stream import STREAM_MESSAGE_SIZE_MAX
from shoal.protocol.wire.sync import CLAIMS_MAX, CLAIMS_SIZE_MAX, KEY_CHANGES_MAX, SUMMARIES_MAX
from tests.protocol.security.golden import cluster, identities
from tests.protocol.wire.golden import LINK, PACKETS, STREAM
from tests.protocol.wire.protocol_page import PAGE, shown

IN_OWN_SECTION = "ping with suspects"
IN_TABLES = [
    *(("packet", name) for name, (packet, _) in PACKETS.items() if packet.messages and name != IN_OWN_SECTION),
    *(("stream", name) for name in ("stream ping", "stream pong", "sync root", "sync summaries", "sync end")),
    *(("link", name) for name in LINK),
]
LIMITS = {
    "DATAGRAM_SIZE_MAX": DATAGRAM_SIZE_MAX,
    "ENVELOPE_OVERHEAD": ENVELOPE_OVERHEAD,
    "GATEWAY_COUNT": GATEWAY_COUNT,
    "TICKET_SIZE": TICKET_SIZE,
    "PACKET_ITEM_MAX": PACKET_ITEM_MAX,
    "HELLO_SIZE_MAX": HELLO_SIZE_MAX,
    "FRAME_SIZE_MAX": FRAME_SIZE_MAX,
    "STREAM_MESSAGE_SIZE_MAX": STREAM_MESSAGE_SIZE_MAX,
    "SUMMARIES_MAX": SUMMARIES_MAX,
    "CLAIMS_MAX": CLAIMS_MAX,
    "CLAIMS_SIZE_MAX": CLAIMS_SIZE_MAX,
    "KEY_CHANGES_MAX": KEY_CHANGES_MAX,
    "RECORD_SIZE_MAX": RECORD_SIZE_MAX,
    "ARRAY_LENGTH_MAX": ARRAY_LENGTH_MAX,
    "FACT_SIZE_MAX": FACT_SIZE_MAX,
    "FACT_KEY_SIZE_MAX": FACT_KEY_SIZE_MAX,
    "PIECE_SIZE": PIECE_SIZE,
    "PIECES_MAX": PIECES_MAX,
    "ACK_BITS": ACK_BITS,
    "FACTS_MAX": FACTS_MAX,
    "FACTS_SIZE_MAX": FACTS_SIZE_MAX,
    "FACTS_TOTAL_MAX": FACTS_TOTAL_MAX,
    "FACTS_TOTAL_SIZE_MAX": FACTS_TOTAL_SIZE_MAX,
}


@pytest.mark.parametrize(("where", "name"), IN_TABLES)
def test_protocol_page_shows_the_golden_bytes(where: str, name: str) -> None:
    """The table row of a message has its name and its golden bytes."""
    expected = {"packet": PACKETS, "stream": STREAM, "link": LINK}[where][name][1]
    rows = [line for line in PAGE.read_text().splitlines() if line.startswith(f"| {name},")]
    assert any(f"`{expected}`" in row for row in rows)


def test_protocol_page_shows_a_ping_with_suspects() -> None:
    assert shown("ping-with-suspects") == bytes.fromhex(PACKETS[IN_OWN_SECTION][1])


def test_protocol_page_shows_a_fact_with_its_id_and_mark() -> None:
    """The example of a fact, its id, its digest and the view hash of a store with it alone are as computed."""
    alice, _ = identities()
    body = encode_fact(alice.id, b"web", 1_700_000_000_000, b"80")
    raw = StatementSigner(alice, cluster().cluster_id).sign(body) + body
    assert shown("fact") == raw
    assert shown("fact-id") == fact_id(alice.id, b"web")
    assert shown("fact-id") == blake2b(alice.id + b"web", digest_size=16, person=b"shoal-fact-id").digest()
    fact, hash = decode_statement(raw), ViewHash()
    assert isinstance(fact, Fact)
    Facts(hash).merge(fact)
    mark = shown("fact-mark")
    assert mark == blake2b(raw, digest_size=16, person=b"shoal-fact").digest()
    buckets = [blake2b(b"", digest_size=16, person=b"shoal-bucket").digest()] * 256
    buckets[shown("fact-id")[-1]] = blake2b(mark, digest_size=16, person=b"shoal-bucket").digest()
    assert hash.digest == blake2b(b"".join(buckets), digest_size=16, person=b"shoal-view").digest()


def test_protocol_page_shows_a_view_hash() -> None:
    """The example of a view with Alice's record and her fact has the digests that the code computes."""
    alice = MemberState(decode_statement(shown("record")))
    view = ViewHash()
    view.replace(alice.record.id, NO_FINGERPRINT, entry_fingerprint(alice))
    Facts(view).merge(decode_statement(shown("fact")))
    assert shown("member-mark") == entry_fingerprint(alice)
    assert shown("empty-bucket") == bucket_digest(())
    assert shown("view-digest") == view.digest
    assert shown("view-hash") == view.hint.to_bytes(8, "big")


def test_protocol_page_shows_a_manifest() -> None:
    """The example of a manifest is encoded and decoded as shown."""
    manifest = Manifest(0x0102030405060708, CheckStatus.CRITICAL, 7)
    assert (manifest.encode(), Manifest.decode(shown("manifest"))) == (shown("manifest"), manifest)


def test_protocol_page_has_the_limits_of_the_code() -> None:
    """Each row of the table of limits has the value of the constant that it names."""
    rows = re.findall(r"\| ([\d,]+)( MiB)? \| `([A-Z_]+)` \|$", PAGE.read_text(), re.MULTILINE)
    documented = {name: int(value.replace(",", "")) << (20 if mib else 0) for value, mib, name in rows}
    assert documented == LIMITS


def test_protocol_page_assigns_every_stream_purpose() -> None:
    assert f"| stream purpose | 1\N{EN DASH}{max(Purpose):d} |" in PAGE.read_text()


def test_protocol_page_lists_the_forbidden_characters() -> None:
    """The table has every forbidden range, except the noncharacters that end each plane after the first."""
    cells = re.findall(r"^\| (U\+[^|]+) \|", PAGE.read_text(), re.MULTILINE)
    ranges = re.findall(r"U\+([0-9A-F]+)(?:\N{EN DASH}U\+([0-9A-F]+))?", " ".join(cells))
    documented = {(int(first, 16), int(last or first, 16)) for first, last in ranges}
    plane_ends = {(plane << 16 | 0xFFFE, plane << 16 | 0xFFFF) for plane in range(1, 17)}
    assert documented | plane_ends == {(one.first, one.last) for one in REFUSED}
