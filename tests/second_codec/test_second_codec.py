"""Every example of docs/protocol.md, read and written by a codec that was made from that page alone."""

import ast
import base64
import re
import sys
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Any, Final

import msgpack
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from tests.support import ROOT
from tests.support.effort import examples

from . import codec, seals
from .codec import LINK, PACKET, STREAM, RefusedError
from .seals import Cluster, Identity

PAGE: Final = (ROOT / "docs/protocol.md").read_text()
FENCED: Final = dict(re.findall(r'^```\S+ title="(\S+)"\n(.*?)^```$', PAGE, re.MULTILINE | re.DOTALL))
HEX: Final = {name: bytes.fromhex(text) for name, text in FENCED.items() if re.fullmatch(r"[0-9a-f\s]+", text)}
ROWS: Final = [  # name, kind, example or ""
    (name, int(kind), example)
    for name, kind, example in re.findall(
        r"^\| ([a-z][a-z -]+), (\d+) \|.*\| (?:`([0-9a-f]+)` )?\|$", PAGE, re.MULTILINE
    )
]

TIME: Final = 1_700_000_000_000
COUNTING: Final = bytes(range(256))
ALICE: Final = seals.identity(COUNTING[:32], TIME)
BOB: Final = seals.identity(COUNTING[32:64], TIME)
CAROL: Final = seals.identity(COUNTING[96:128], TIME)
CLUSTER: Final = Cluster(TIME.to_bytes(6) + COUNTING[:10], COUNTING[10:42])
LATER_KEY: Final = COUNTING[0x40:0x60]
NODE: Final = COUNTING[:16]

MEANINGS: Final[dict[str, dict[str, Any]]] = {
    "ping": {"number": 0x01020304, "suspects": b""},
    "ack": {"number": 7, "view_hash": 0xAABBCCDDEEFF0011},
    "ping-req": {"number": 7, "target": NODE, "budget": 500},
    "nack": {"number": 7},
    "record-req": {"target": NODE, "incarnation": 5},
    "forgotten": {"subject": NODE, "incarnation": 5},
    "show keys": {},
    "heartbeat": {},
    "padding": {"filler": bytes(3)},
    "no seat": {"winner": NODE},
    "twin ping": {"number": 7, "incarnation": 5, "start": 8, "host": bytes([10, 0, 0, 1]), "port": 7946},
    "keys shown": {"key_ids": b"key1key2", "view_hash": 8},
    "segment request": {"id": NODE, "run": 1, "indexes": [5, 7]},
    "fact batch": {"number": 7, "first": 0, "last": 2**64 - 1, "wants_ack": True},
    "fact ack": {"number": 7, "mask": 0b101},
    "fact piece": {"id": 8, "index": 1, "count": 2, "data": b"hi"},
    "fact request": {"after": 5},
    "log hash": {"hash": 8},
    "log heads": {
        "heads": [{"id": NODE, "run": 1, "end": 9, "age": 20, "floor": 5, "number": 40, "floor_age": 100}],
        "wants_reply": True,
    },
    "fragment": {
        "sender": 5,
        "receiver": 8,
        "lane": 0,
        "number": 7,
        "lead": 1,
        "remaining": 5000,
        "size": 2,
        "block": 0,
        "data": b"hi",
        "nonce": 0,
    },
    "fragment ack": {"sender": 5, "lane": 0, "floor": 6, "outcomes": b"\0", "number": 7, "mask": b"\5", "nonce": 0},
    "stream ping": {"number": 7},
    "tunnel packet": {"packet": bytes.fromhex("91921c08")},
    "stream pong": {"number": 7, "view_hash": 8},
    "sync root": {"view": COUNTING[16:32], "keyring": bytes(16)},
    "sync summaries": {
        "buckets": b"\x0f",
        "begin": b"\1",
        "end": bytes(18),
        "lines": [
            {"topic": 1, "id": NODE, "version": 6, "mark": bytes(16)},
            {"topic": 0, "id": NODE, "version": 5, "mark": COUNTING[16:32]},
        ],
    },
    "sync end": {},
    "link ping": {},
    "link pong": {},
    "link datagram": {"datagram": b"hi"},
    "link call": {"ticket": COUNTING[:16]},
    "link behind": {},
}
CLAIM: Final = {"raw": HEX["accusation"], "age": 3}
WITHOUT_EXAMPLE: Final[dict[str, dict[str, Any]]] = {
    "segment push": {"segment": HEX["segment"], "age": 3, "until": NODE},
    "join": {"record": {"raw": HEX["record"], "age": 0}},
    "join answer": {"record": {"raw": HEX["record"], "age": 0}, "reached": True},
    "sync buckets": {"buckets": bytes(4096), "keyring": bytes(16)},
    "sync claims": {
        "claims": [CLAIM],
        "wanted": [{"topic": 2, "id": NODE}],
        "forgotten": [{"id": NODE, "incarnation": 5, "age": 9}],
        "last": True,
    },
    "keyring offer": {"changes": [HEX["key-added"], HEX["key-used"]]},
}
"""The page has no bytes for these messages, as they would be long. They are only written and read again."""
NOT_CHECKED: Final = {
    "eviction and revocation": "no example; written and read again",
    "marks of revocations": "no example",
    "refusals, in clear and sealed": "no example",
    "hello with several cluster keys": "no example",
}
"""What the page describes and shows no bytes of."""

CHECKS: Final[dict[str, Callable[[], object]]] = {}


def shows(*names: str) -> Callable[[Callable[[], None]], Callable[[], None]]:
    """Return a decorator that registers a function as the check of these examples."""

    def register(check: Callable[[], None]) -> Callable[[], None]:
        CHECKS.update(dict.fromkeys(names, check))
        return check

    return register


@shows("alice-public-key", "alice-id", "bob-id", "alice-identity", "cluster-id")
def _identities() -> None:
    assert (ALICE.public_key, ALICE.id, BOB.id) == (HEX["alice-public-key"], HEX["alice-id"], HEX["bob-id"])
    assert HEX["alice-identity"] == b"SHOALID\1" + ALICE.id + ALICE.seed
    assert HEX["cluster-id"] == CLUSTER.id


@shows("ping-with-suspects")
def _ping_with_suspects() -> None:
    bits = {int.from_bytes(NODE) // 40**place % 40 for place in range(3)}
    bitmap = sum(2**bit for bit in bits).to_bytes(5, "little")
    assert codec.read_packet(HEX["ping-with-suspects"]) == [("ping", {"number": 0x01020304, "suspects": bitmap})]


def _statement(example: str, kind: str, **values: object) -> dict[str, Any]:
    """Return the body of Alice's statement, after the check of its kind, of some values, and of the bytes."""
    name, body = codec.read_statement(HEX[example], CLUSTER.id, ALICE.public_key)
    assert (name, body["id"]) == (kind, ALICE.id)
    assert {name: body[name] for name in values} == values
    assert codec.write_statement(ALICE.seed, CLUSTER.id, name, body) == HEX[example]
    return body


@shows("accusation", "record", "fact", "fact-id", "fact-mark")
def _statements() -> None:
    _statement("accusation", "accusation", subject=BOB.id, incarnation=TIME)
    _statement("record", "record", name="alice", public_key=ALICE.public_key, incarnation=TIME, left=False)
    _statement("fact", "fact", key=b"web", value=b"80", version=TIME)
    assert seals.fact_id(ALICE.id, b"web") == HEX["fact-id"]
    assert seals.mark("fact", HEX["fact"]) == HEX["fact-mark"]


@shows("member-mark", "empty-bucket", "view-digest", "view-hash")
def _view_hash() -> None:
    assert seals.member_mark(ALICE.id, TIME, HEX["record"], False, False) == HEX["member-mark"]
    assert codec.digest(16, "shoal-bucket") == HEX["empty-bucket"]
    view = seals.view_digest({ALICE.id: HEX["member-mark"], HEX["fact-id"]: HEX["fact-mark"]})
    assert (view, view[:8]) == (HEX["view-digest"], HEX["view-hash"])


@shows("segment")
def _segment() -> None:
    body = _statement("segment", "segment", run=1, index=0, first=1, count=1, part=0)
    assert codec.unpack(body["data"]) == [[1, "deploy", b"v2", False, None]]


@shows("query", "response")
def _queries() -> None:
    for name, schema, meaning in (
        ("query", codec.QUERY, {"id": 9, "ltime": 3, "name": "load", "payload": b"?"}),
        ("response", codec.RESPONSE, {"id": 9, "payload": b"ok"}),
    ):
        assert codec.read(schema, codec.unpack(HEX[name])) == meaning
        assert msgpack.packb(codec.write(schema, meaning)) == HEX[name]


@shows("key-id", "key-added", "key-used", "key-retired", "keyring-digest")
def _cluster_keys() -> None:
    assert seals.key_id(CLUSTER.key) == HEX["key-id"]
    _statement("key-added", "key change", step=1, key=LATER_KEY, excluded=b"")
    _statement("key-used", "key change", step=2, key=seals.key_id(LATER_KEY), excluded=b"")
    _statement("key-retired", "key change", step=3, key=seals.key_id(CLUSTER.key), excluded=b"")
    assert seals.keyring_digest(CLUSTER.id, LATER_KEY, [LATER_KEY]) == HEX["keyring-digest"]


@shows("key-file")
def _key_file() -> None:
    lines = seals.read_lines("shoal-key-file", FENCED["key-file"])
    later, first = (f"{seals.key_id(key).hex()} {{}}" for key in (LATER_KEY, CLUSTER.key))
    assert lines == [
        ("shoal-key-file", "1"),
        ("cluster", seals.ulid(CLUSTER.id)),
        ("key", f"{later.format(TIME + 1000)} {LATER_KEY.hex()}"),
        ("key", f"{first.format(TIME)} {CLUSTER.key.hex()}"),
        ("primary", later.format(TIME + 2000)),
    ]
    _same_file("key-file", "shoal-key-file", lines)


@shows("signing-key")
def _signing_key() -> None:
    lines = seals.read_lines("shoal-sign-key", FENCED["signing-key"])
    public = base64.b64encode(ALICE.public_key).decode()
    assert lines == [("shoal-signing-key", "1"), ("key", ALICE.seed.hex()), ("public", public)]
    _same_file("signing-key", "shoal-sign-key", lines)


def _same_file(example: str, person: str, lines: list[tuple[str, str]]) -> None:
    """Write a file again, below the remark that the page has."""
    remark, written = FENCED[example].splitlines()[0], [f"{name}: {value}" for name, value in lines]
    assert "\n".join([remark, *written, seals.check_line(person, written), ""]) == FENCED[example]


@shows("license", "license-identity")
def _license() -> None:
    found = seals.read_license(FENCED["license"])
    issued, expires = "2023-11-14T22:13:20Z", "2027-01-15T08:00:00Z"
    assert found == {
        "identity": FENCED["license-identity"].strip(),
        "max_nodes": 5,
        "times": (seals.read_time(issued), seals.read_time(expires)),
    }
    payload = {"license_id": "acme", "max_nodes": 5, "issued_at": issued, "expires_at": expires}
    assert seals.write_license(ALICE.seed, payload) == FENCED["license"].strip()


@shows("manifest")
def _manifest() -> None:
    fields = [COUNTING[1:9], 2, 7]  # digest, critical, node stamp
    assert list(codec.unpack(HEX["manifest"])) == fields
    assert msgpack.packb(fields) == HEX["manifest"]


@shows("pair-key", "introduction", "sealed")
def _datagrams() -> None:
    sender = Identity(ALICE.id, ALICE.public_key)
    assert seals.pair_key(CLUSTER, ALICE, BOB) == seals.pair_key(CLUSTER, sender, BOB) == HEX["pair-key"]
    first = seals.open_datagram(CLUSTER, None, BOB, HEX["introduction"])
    assert (first["payload"], first["record"], first["counter"]) == (b"first words", HEX["record"], 1)
    next_one = seals.open_datagram(CLUSTER, sender, BOB, HEX["sealed"])
    assert (next_one["payload"], next_one["start"], next_one["counter"]) == (b"next words", TIME, 2)
    start = TIME.to_bytes(8)
    nonces = [start + (1).to_bytes(8) + COUNTING[:8], start + (2).to_bytes(8) + COUNTING[8:16]]
    introduction = seals.seal_datagram(CLUSTER, ALICE, BOB, nonces[0], b"first words", HEX["record"])
    assert introduction == HEX["introduction"]
    assert seals.seal_datagram(CLUSTER, ALICE, BOB, nonces[1], b"next words") == HEX["sealed"]


@shows("initiator-hello", "responder-hello")
def _hellos() -> None:
    for side, kind, who, name, purpose, random in (
        ("initiator", 1, ALICE, "alice", 1, [COUNTING[:32], COUNTING[32:56], COUNTING[56:88]]),
        ("responder", 2, BOB, "bob", 0, [COUNTING[128:160], COUNTING[128:152], COUNTING[128:160]]),
    ):
        hello = seals.read_hello(CLUSTER, HEX[f"{side}-hello"])
        content = hello["content"]
        assert (hello["kind"], hello["versions"], content["name"], content["purpose"]) == (kind, (1, 1), name, purpose)
        assert (content["id"], content["public_key"], content["cluster"]) == (who.id, who.public_key, CLUSTER.id)
        assert seals.write_hello(kind, CLUSTER, content, *random) == HEX[f"{side}-hello"]


@shows("responder-proof", "initiator-proof", "initiator-accept", "channel-data", "channel-close")
def _frames() -> None:
    hellos = seals.transcript(HEX["initiator-hello"], HEX["responder-hello"])
    alices, bobs = (seals.read_hello(CLUSTER, HEX[f"{side}-hello"])["ephemeral"] for side in ("initiator", "responder"))
    for side, who, direction, own, other in (
        ("initiator", ALICE, "i2r", COUNTING[:32], bobs),
        ("responder", BOB, "r2i", COUNTING[128:160], alices),
    ):
        key = seals.session_key(CLUSTER, own, other, hellos, direction)
        kind, proof = seals.open_frame(key, 0, HEX[f"{side}-proof"])
        assert kind == "proof"
        codec.verify(who.public_key, proof, seals.proof_text(side, CLUSTER, hellos))
        assert seals.seal_frame(key, 0, "proof", proof) == HEX[f"{side}-proof"]
    key = seals.session_key(CLUSTER, COUNTING[:32], bobs, hellos, "i2r")
    sent = [("initiator-accept", "accept", b""), ("channel-data", "data", b"hello"), ("channel-close", "close", b"")]
    for counter, (example, kind, content) in enumerate(sent, 1):
        assert seals.open_frame(key, counter, HEX[example]) == (kind, content)
        assert seals.seal_frame(key, counter, kind, content) == HEX[example]


@shows("dial-only-record", "link-hello")
def _dial_only_member() -> None:
    carol = {"id": CAROL.id, "name": "carol", "host": bytes([192, 168, 1, 20]), "port": 7946}
    alice = codec.read_statement(HEX["record"], CLUSTER.id)[1]
    record = alice | carol | {"public_key": CAROL.public_key, "capabilities": 196608, "gateways": ALICE.id + BOB.id}
    assert codec.read_statement(HEX["dial-only-record"], CLUSTER.id) == ("record", record)
    assert codec.write_statement(CAROL.seed, CLUSTER.id, "record", record) == HEX["dial-only-record"]

    alice = seals.read_hello(CLUSTER, HEX["initiator-hello"])["content"]
    hello = alice | carol | {"public_key": CAROL.public_key, "purpose": 7, "dial_only": True}
    assert seals.read_hello(CLUSTER, HEX["link-hello"])["content"] == hello
    assert seals.write_hello(1, CLUSTER, hello, COUNTING[:32], COUNTING[32:56], COUNTING[56:88]) == HEX["link-hello"]


@shows("envelope", "splice-request", "splice-answer")
def _through_a_gateway() -> None:
    sender = Identity(ALICE.id, ALICE.public_key)
    nonce = TIME.to_bytes(8) + (2).to_bytes(8) + COUNTING[8:16]
    datagram = seals.seal_datagram(CLUSTER, ALICE, CAROL, nonce, b"next words")
    assert seals.seal_envelope(CLUSTER, ALICE, BOB, CAROL.id, datagram) == HEX["envelope"]
    assert seals.open_envelope(CLUSTER, sender, BOB, HEX["envelope"]) == (CAROL.id, datagram)
    with pytest.raises(RefusedError):  # the gateway cannot read what it forwards
        seals.open_datagram(CLUSTER, sender, BOB, datagram)

    nonce = TIME.to_bytes(8) + (3).to_bytes(8) + COUNTING[16:24]
    assert seals.splice_request(CLUSTER, ALICE, BOB, CAROL.id, nonce) == HEX["splice-request"]
    assert seals.splice_answer(COUNTING[:16]) == HEX["splice-answer"]


@pytest.mark.parametrize("name", FENCED)
def test_second_codec_agrees_with_fenced_example(name: str) -> None:
    """Each fenced example of the page has a check here, and passes it."""
    assert name in CHECKS, f"docs/protocol.md has the example {name!r}, and no check here knows it"
    CHECKS[name]()


@pytest.mark.parametrize(("name", "kind", "example"), [row for row in ROWS if row[2]], ids=lambda part: str(part)[:20])
def test_second_codec_agrees_with_example_in_table(name: str, kind: int, example: str) -> None:
    """Each message that the page shows has the meaning that is written here, and is written as the same bytes."""
    raw = bytes.fromhex(example)
    table = LINK if name.startswith("link ") else PACKET if kind in PACKET else STREAM
    read = codec.read_packet(raw) if table is PACKET else [codec.read_message(table, codec.unpack(raw))]
    assert read == [(name, MEANINGS[name])]
    message = codec.write_message(table, name, MEANINGS[name])
    assert message[0] == kind
    assert msgpack.packb([message] if table is PACKET else message) == raw


def test_second_codec_forgets_no_example() -> None:
    """Every fence and every row with bytes was found, every check has its example, and every message its row."""
    assert PAGE.count("```") == 2 * len(FENCED)
    assert set(CHECKS) == set(FENCED)
    msgpack_array = re.compile("`(9[0-9a-f]{3,})`")
    in_tables = [found for line in PAGE.splitlines() if line[:1] == "|" for found in msgpack_array.findall(line)]
    assert in_tables == [example for *_, example in ROWS if example]
    assert {name for name, _, example in ROWS if not example} == set(WITHOUT_EXAMPLE)
    known = {name: kind for table in (PACKET, STREAM, LINK) for kind, (name, _) in table.items()}
    assert {name: kind for name, kind, _ in ROWS} == known


@pytest.mark.parametrize(
    ("what", "table"), [("message", PACKET | STREAM), ("link message", LINK), ("statement", codec.STATEMENTS)]
)
def test_number_registry_lists_exactly_the_known_kinds(what: str, table: codec.Table) -> None:
    (taken,) = re.findall(rf"^\| kind of {what} \| (.+?) \|", PAGE, re.MULTILINE)
    ranges = [[int(number) for number in re.findall(r"\d+", part)] for part in taken.split(",")]
    assert {number for ends in ranges for number in range(ends[0], ends[-1] + 1)} == set(table)


@pytest.mark.parametrize("name", WITHOUT_EXAMPLE)
def test_second_codec_reads_what_it_writes(name: str) -> None:
    raw = msgpack.packb(codec.write_message(PACKET | STREAM, name, WITHOUT_EXAMPLE[name]))
    assert codec.read_message(PACKET | STREAM, codec.unpack(raw)) == (name, WITHOUT_EXAMPLE[name])


def test_second_codec_reads_statements_without_an_example() -> None:
    """An eviction and a revocation are read as they were written. Nobody revokes itself."""
    eviction = {"id": ALICE.id, "subject": BOB.id, "incarnation": 5, "prune": True}
    raw = codec.write_statement(ALICE.seed, CLUSTER.id, "eviction", eviction)
    assert codec.read_statement(raw, CLUSTER.id, ALICE.public_key) == ("eviction", eviction)
    revocation = {"id": ALICE.id, "public_key": ALICE.public_key, "subject": BOB.id, "version": TIME, "revoked": True}
    raw = codec.write_statement(ALICE.seed, CLUSTER.id, "revocation", revocation)
    assert codec.read_statement(raw, CLUSTER.id) == ("revocation", revocation)
    raw = codec.write_statement(ALICE.seed, CLUSTER.id, "revocation", revocation | {"subject": ALICE.id})
    with pytest.raises(RefusedError):
        codec.read_statement(raw, CLUSTER.id)


@pytest.mark.slow
def test_second_codec_refuses_the_characters_of_the_page() -> None:
    """The table of refused characters and the codec agree on every code point."""
    refused = {code for plane in range(1, 17) for code in (plane * 0x10000 + 0xFFFE, plane * 0x10000 + 0xFFFF)}
    for row in re.findall(r"^\| (U\+.*?) \|", PAGE, re.MULTILINE):
        for first, last in re.findall(r"U\+([0-9A-F]+)(?:.U\+([0-9A-F]+))?", row):
            refused |= set(range(int(first, 16), int(last or first, 16) + 1))
    assert {code for code in range(0x110000) if not codec.is_clean(chr(code))} == refused


def test_second_codec_ignores_what_later_versions_add() -> None:
    added = [1, True, None, 0.5, "text", b"bytes", [1, "text"]]
    assert codec.read_packet(msgpack.packb([[1, 7, *added], [2, 7, None, *added], [31, *added], [200]])) == [
        ("ping", {"number": 7, "suspects": b""}),
        ("ack", {"number": 7, "view_hash": None}),
        ("unknown", {"kind": 31}),
        ("unknown", {"kind": 200}),
    ]
    assert codec.read_statement(bytes(64) + b"\xc8\x90", CLUSTER.id) == ("unknown", {"kind": 200})


@pytest.mark.parametrize(
    "raw",
    [
        b"",
        b"\x91",
        b"\x90\x90",
        b"\xc0",
        b"\x91\x91\x01",
        b"\x91\x92\x01\xa1a",
        b"\x91\x92\x01\xc3",
        b"\x91\x92\x01\xff",
    ],
    ids=["empty", "cut", "two values", "nil", "no number", "text", "boolean", "negative"],
)
def test_second_codec_refuses_what_the_page_refuses(raw: bytes) -> None:
    """Bytes behind a value, and values of another type or beyond a bound, are refused."""
    with pytest.raises(RefusedError):
        codec.read_packet(raw)


@given(st.binary(max_size=80))
@settings(max_examples=examples(50), deadline=None)
def test_second_codec_reads_or_refuses_arbitrary_bytes(raw: bytes) -> None:
    readers: list[Callable[[], object]] = [
        lambda: codec.read_packet(raw),
        lambda: codec.read_packet(b"\x91" + raw),
        lambda: codec.read_message(STREAM, codec.unpack(raw)),
        lambda: codec.read_statement(raw, CLUSTER.id, ALICE.public_key),
        lambda: seals.open_datagram(CLUSTER, ALICE, BOB, raw),
        lambda: seals.open_datagram(CLUSTER, ALICE, BOB, HEX["sealed"][:22] + raw),
        lambda: codec.read_message(LINK, codec.unpack(raw)),
        lambda: seals.open_envelope(CLUSTER, ALICE, BOB, HEX["envelope"][:60] + raw),
        lambda: seals.read_hello(CLUSTER, raw),
        lambda: seals.read_hello(CLUSTER, seals.to_frame(b"SHOAL\1" + raw)),
        lambda: seals.open_frame(CLUSTER.key, 0, seals.to_frame(raw)),
        lambda: seals.read_license(raw.decode("latin-1")),
    ]
    for reader in readers:
        with suppress(RefusedError):
            reader()


def test_second_codec_finds_any_damage() -> None:
    """A changed byte in a statement, a datagram or a frame is found."""
    for name in ("record", "key-added", "introduction"):
        for place in range(0, len(HEX[name]), 7):
            damaged = bytearray(HEX[name])
            damaged[place] ^= 1
            with pytest.raises(RefusedError):
                if name == "introduction":
                    seals.open_datagram(CLUSTER, None, BOB, bytes(damaged))
                else:
                    codec.read_statement(bytes(damaged), CLUSTER.id)


def test_second_codec_is_independent_of_shoal() -> None:
    """The codec imports the standard library, msgpack and nacl, and nothing else."""
    for file in (codec.__file__, seals.__file__):
        for node in ast.walk(ast.parse(Path(file).read_text())):
            names = [node.module or ""] if isinstance(node, ast.ImportFrom) and not node.level else []
            names += [name.name for name in node.names] if isinstance(node, ast.Import) else []
            assert {name.partition(".")[0] for name in names} <= {*sys.stdlib_module_names, "msgpack", "nacl"}
