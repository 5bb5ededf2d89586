"""docs/protocol.md shows the bytes and bounds of the code."""

import re
from hashlib import blake2b
from pathlib import Path

import pytest

from shoal.protocol.security.identity import StatementSigner
from shoal.protocol.swim.facts.store import FACTS_MAX, FACTS_SIZE_MAX, FACTS_TOTAL_MAX, FACTS_TOTAL_SIZE_MAX, Facts
from shoal.protocol.swim.gossip.gossiper import FACT_BROADCAST_SIZE_MAX
from shoal.protocol.swim.members.view_hash import ViewHash
from shoal.protocol.wire.fact import FACT_KEY_SIZE_MAX, FACT_SIZE_MAX, Fact, encode_fact, fact_id
from shoal.protocol.wire.statement import decode_statement
from shoal.protocol.wire.text import REFUSED
from tests.protocol.security.golden import cluster, identities
from tests.protocol.wire.test_golden import PACKETS, STREAM

PAGE = Path(__file__).parents[3] / "docs/protocol.md"
IN_TABLES = [
    *(("packet", name) for name, (packet, _) in PACKETS.items() if packet.messages),
    *(("stream", name) for name in ("stream ping", "stream pong", "sync root", "sync summaries", "sync end")),
]


@pytest.mark.parametrize(("where", "name"), IN_TABLES)
def test_protocol_page_shows_the_golden_bytes(where: str, name: str) -> None:
    """The table row of a message has its name and its golden bytes."""
    expected = PACKETS[name][1] if where == "packet" else STREAM[name][1]
    rows = [line for line in PAGE.read_text().splitlines() if line.startswith(f"| {name},")]
    assert any(f"`{expected}`" in row for row in rows)


def shown(name: str) -> bytes:
    """Return the bytes of an example."""
    found = re.search(rf"^```hex {name}\n(.*?)^```$", PAGE.read_text(), re.MULTILINE | re.DOTALL)
    return bytes.fromhex(found.group(1)) if found else b""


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


def test_protocol_page_has_the_bounds_of_facts() -> None:
    """The bounds of facts in the document are those of the code."""
    page = " ".join(PAGE.read_text().split())
    assert f"a fact {FACT_SIZE_MAX:,}" in page
    assert f"key (at most {FACT_KEY_SIZE_MAX} bytes)" in page
    assert f"at most {FACTS_MAX:,} facts of one owner, of {FACTS_SIZE_MAX >> 20} MiB together" in page
    assert f"Of all members a node keeps {FACTS_TOTAL_SIZE_MAX >> 20} MiB" in page
    assert f"a fact counts as {FACTS_TOTAL_SIZE_MAX // FACTS_TOTAL_MAX:,} bytes at least" in page
    assert f"A fact of more than {FACT_BROADCAST_SIZE_MAX:,} bytes travels in syncs alone" in page


def test_protocol_page_lists_the_refused_letters() -> None:
    """The document lists all refused letters, but for the noncharacters at the end of each plane after the first."""
    rows = re.findall(r"^\| (U\+[^|]+) \| ([^|]+) \|$", PAGE.read_text(), re.MULTILINE)
    shown = [(part, meaning) for parts, meaning in rows for part in parts.split(", ")]
    expected = [
        (f"U+{one.first:04X}" + (f"\N{EN DASH}U+{one.last:04X}" if one.last > one.first else ""), one.meaning)
        for one in REFUSED
        if one.first <= 0xFFFF or one.meaning != "noncharacter"
    ]
    assert sorted(shown) == sorted(expected)
