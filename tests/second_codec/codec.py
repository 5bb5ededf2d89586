"""A second codec of the peer protocol, written from docs/protocol.md alone."""

import ipaddress
import re
from collections.abc import Callable, Mapping
from hashlib import blake2b
from typing import Any, Final, NamedTuple

import msgpack
from nacl import bindings as sodium
from nacl.exceptions import CryptoError
from nacl.signing import SigningKey, VerifyKey


class RefusedError(ValueError):
    """Raised for bytes that docs/protocol.md does not allow."""


def require(holds: object, what: str) -> None:
    """Raise an error that names what is wrong, unless it holds."""
    if not holds:
        raise RefusedError(what)


# The language of the tables


class Value(NamedTuple):
    """A value of one type, with the bounds of a number, or of a length, and a further condition."""

    type: type
    low: int = 0
    high: int = 1
    allows: Callable[[Any], object] = lambda _: True


class Many(NamedTuple):
    """An array of at most `most` items of one schema, with a further condition."""

    item: Schema
    most: int
    allows: Callable[[Any], object] = lambda _: True


class Fields(NamedTuple):
    """An array of named fields. Trailing fields that have a default may be missing."""

    fields: dict[str, Schema]
    defaults: Mapping[str, Any] = frozendict()
    grows: bool = True  # later versions may add fields
    bare: bool = False  # an array of one is written as its item
    hints: tuple[str, ...] = ()  # fields for which an invalid value counts as absent


type Schema = Value | Many | Fields


def read(schema: Schema, value: Any) -> Any:
    """Return a value that fits the schema, with arrays of fields as dicts. Unknown fields at the end are ignored."""
    if isinstance(schema, Value):
        require(type(value) is schema.type, f"{schema.type.__name__} expected")
        size = len(value) if isinstance(value, bytes | str) else value
        require(schema.low <= size <= schema.high and schema.allows(value), "a value beyond its bound")
        return value
    if isinstance(schema, Fields) and schema.bare and not isinstance(value, list):
        value = [value]
    require(isinstance(value, list), "array expected")
    if isinstance(schema, Many):
        items = [read(schema.item, item) for item in value]
        require(len(items) <= schema.most and schema.allows(items), "an array beyond its bound")
        return items
    names, defaults = list(schema.fields), schema.defaults
    require(len(names) - len(defaults) <= len(value), "a field is missing")
    require(schema.grows or len(value) <= len(names), "too many fields")
    require(all(map(_may_be_added, value[len(names) :])), "a field of a type that is never added")
    fields = dict(defaults)
    for name, item in zip(names, value, strict=False):
        if name in schema.hints and not _fits(schema.fields[name], item) and _may_be_added(item):
            continue
        absent = item is None and name in defaults and defaults[name] is None
        fields[name] = None if absent else read(schema.fields[name], item)
    return fields


def write(schema: Schema, value: Any) -> Any:
    """Return the arrays for a value that `read` returned. Defaults at the end are left out."""
    if isinstance(schema, Value):
        return read(schema, value)
    if isinstance(schema, Many):
        return [write(schema.item, item) for item in value]
    names = list(schema.fields)
    while names and names[-1] in schema.defaults and value[names[-1]] == schema.defaults[names[-1]]:
        names.pop()
    items = [None if value[name] is None else write(schema.fields[name], value[name]) for name in names]
    return items[0] if schema.bare and len(items) == 1 else items


def _fits(schema: Schema, value: Any) -> bool:
    try:
        read(schema, value)
    except RefusedError:
        return False
    return True


def _may_be_added(value: Any, depth: int = 16) -> bool:
    if isinstance(value, list):
        return depth > 0 and all(_may_be_added(item, depth - 1) for item in value)
    return type(value) in ADDED


def unpack(raw: bytes) -> Any:
    """Return the one msgpack value that the bytes hold."""
    try:
        return msgpack.unpackb(raw)
    except (ValueError, msgpack.UnpackException) as error:
        raise RefusedError(f"no msgpack value: {error}") from error


# The tables

ADDED: Final = (int, bool, type(None), float, str, bytes)
REFUSED_LETTERS: Final = re.compile(
    "[\x00-\x1f\x7f-\x9f\xad\u0600-\u0605\u06dd\u0890\u0891\u08e2\u061c\u200e\u200f\u202a-\u202e\u2066-\u2069\u070f"
    "\u180e\u200b-\u200d\u2060-\u2065\u2028\u2029\u206a-\u206f\ud800-\udfff\ufdd0-\ufdef\ufeff\ufff9-\ufffb"
    "\U000110bd\U000110cd\U00013430-\U0001343f\U0001bca0-\U0001bca3\U0001d173-\U0001d17a\U000e0000-\U000e007f]"
)


def is_clean(text: str) -> bool:
    """Return whether a text has none of the characters that the page refuses."""
    return not REFUSED_LETTERS.search(text) and all(ord(letter) & 0xFFFE != 0xFFFE for letter in text)


def is_host(raw: bytes) -> bool:
    """Return whether bytes are an address that a member may have."""
    host = ipaddress.ip_address(raw) if len(raw) in (4, 16) else None
    is_other = isinstance(host, ipaddress.IPv6Address) and (host.ipv4_mapped or host.is_link_local)
    return host is not None and not (is_other or host.is_unspecified or host.is_multicast)


def are_tags(tags: list[str]) -> bool:
    """Return whether texts are keys and values in turn, ascending by key."""
    keys = tags[::2]
    return len(tags) % 2 == 0 and keys == sorted(set(keys)) and all(1 <= len(key) <= 64 for key in keys)


def _bytes(low: int, high: int, each: int = 1) -> Value:
    return Value(bytes, low, high, lambda value: len(value) % each == 0)


TYPES: Final[dict[str, Schema]] = {
    **{f"u{bits}": Value(int, 0, 2**bits - 1) for bits in (8, 32, 64)},
    **{f"b{size}": _bytes(size, size) for size in (16, 32, 4096)},
    "flag": Value(bool),
    "version": Value(int, 0, 2**63 - 2),
    "budget": Value(int, 0, 600_000),
    "host": Value(bytes, 4, 16, is_host),
    "port": Value(int, 1, 65535),
    "topic": Value(int, 0, 3),
    "buckets": _bytes(0, 256),
    "place": _bytes(0, 18),
    "key_ids": _bytes(4, 32, each=4),
    "fact_key": _bytes(0, 512),
    "fact_value": _bytes(0, 4096),
    "excluded": _bytes(0, 48 * 8, each=8),
    "step": Value(int, 1, 3),
    "key_or_id": Value(bytes, 4, 32, lambda key: len(key) in (4, 32)),
    "name": Value(str, 1, 64, re.compile(r"[A-Za-z0-9][A-Za-z0-9._-]*").fullmatch),
    "software": Value(str, 0, 24, is_clean),
    "license": Value(str, 0, 64, is_clean),
    "display": Value(str, 0, 128, lambda value: is_clean(value) and len(value.encode()) <= 256),
    "tags": Many(Value(str, 0, 255, is_clean), 64, are_tags),
    "change": _bytes(66, 640),
    "claim": Fields({"raw": _bytes(66, 4096), "age": Value(int, 0, 2**64 - 1)}, {"age": 0}, bare=True),
}


def fields(words: str, **options: Any) -> Fields:
    """Return the schema of an array from `name:type` words. `[type]most` is an array of these."""
    schemas: dict[str, Schema] = {}
    for name, kind in (word.split(":") for word in words.split()):
        item, _, most = kind.removeprefix("[").partition("]")
        schemas[name] = Many(TYPES[item], int(most)) if most else TYPES[item]
    return Fields(schemas, **options)


TYPES["versions"] = fields("lowest:u8 highest:u8 current:u8", grows=False)
TYPES["line"] = fields("topic:topic id:b16 version:version mark:b16")
TYPES["want"] = fields("topic:topic id:b16")
TYPES["gone"] = fields("id:b16 incarnation:version age:u64")
TYPES["run"] = Value(int, 0, 2**63 - 1)
TYPES["position"] = Value(int, 0, 2**48)
TYPES["segment"] = _bytes(66, 1240)
TYPES["data"] = _bytes(0, 1100)
TYPES["head"] = fields("id:b16 run:run end:position age:u32 floor:position number:position floor_age:u32")
TYPES["u63"] = Value(int, 0, 2**63 - 1)
TYPES["lane"] = Value(int, 0, 127)
TYPES["lead"] = Value(int, 0, 31)
TYPES["remaining"] = Value(int, 0, 3_600_000)
TYPES["body_size"] = Value(int, 0, 66_000)
TYPES["blocks"] = _bytes(0, 66_000)
TYPES["outcomes"] = _bytes(0, 32)
TYPES["filler"] = _bytes(0, 1400)
TYPES["bitmap"] = _bytes(0, 1400)
TYPES["datagram"] = _bytes(0, 1400)
TYPES["gateways"] = _bytes(0, 32, each=16)
TYPES["packet"] = _bytes(0, 60_000)
TYPES["b8"] = _bytes(8, 8)
TYPES["piece"] = _bytes(0, 1000)
TYPES["piece_index"] = Value(int, 0, 4)
TYPES["piece_count"] = Value(int, 0, 5)
TYPES["mask"] = _bytes(0, 14)
TYPES["query_name"] = Value(str, 1, 255, lambda value: is_clean(value) and len(value.encode()) <= 255)
TYPES["query_payload"] = _bytes(0, 8192)
TYPES["response_payload"] = _bytes(0, 65_536)
QUERY: Final = fields("id:u63 ltime:u63 name:query_name payload:query_payload")
RESPONSE: Final = fields("id:u63 payload:response_payload", defaults={"payload": None})

type Table = dict[int, tuple[str, Fields]]
PACKET: Final[Table] = {
    1: ("ping", fields("number:u32 suspects:bitmap", defaults={"suspects": b""}, hints=("suspects",))),
    2: ("ack", fields("number:u32 view_hash:u64", defaults={"view_hash": None})),
    3: ("ping-req", fields("number:u32 target:b16 budget:budget")),
    4: ("nack", fields("number:u32")),
    5: ("forgotten", fields("subject:b16 incarnation:version")),
    6: ("show keys", fields("")),
    7: ("no seat", fields("winner:b16")),
    8: ("twin ping", fields("number:u32 incarnation:version start:u64 host:host port:port")),
    9: ("keys shown", fields("key_ids:key_ids view_hash:u64")),
    10: ("heartbeat", fields("")),
    11: ("record-req", fields("target:b16 incarnation:version")),
    12: ("padding", fields("filler:filler")),
    13: ("fact batch", fields("number:u64 first:u64 last:u64 wants_ack:flag")),
    14: ("fact ack", fields("number:u64 mask:u64")),
    15: ("fact piece", fields("id:u64 index:piece_index count:piece_count data:piece")),
    26: ("segment push", fields("segment:segment age:u32 until:b16", defaults={"until": None})),
    27: ("segment request", fields("id:b16 run:run indexes:[position]32")),
    28: ("log hash", fields("hash:u64")),
    29: ("log heads", fields("heads:[head]18 wants_reply:flag")),
    30: ("fact request", fields("after:u64")),
    32: (
        "fragment",
        fields(
            "sender:u64 receiver:u64 lane:lane number:u63 lead:lead remaining:remaining size:body_size block:u8 "
            "data:blocks nonce:u32"
        ),
    ),
    33: ("fragment ack", fields("sender:u64 lane:lane floor:u63 outcomes:outcomes number:u63 mask:mask nonce:u32")),
}
STREAM: Final[Table] = {
    16: ("stream ping", fields("number:u32")),
    17: ("stream pong", fields("number:u32 view_hash:u64")),
    18: ("join", fields("record:claim")),
    19: ("join answer", fields("record:claim reached:flag")),
    20: ("sync root", fields("view:b16 keyring:b16")),
    21: ("sync buckets", fields("buckets:b4096 keyring:b16")),
    22: ("sync summaries", fields("buckets:buckets begin:place end:place lines:[line]1200")),
    23: ("sync claims", fields("claims:[claim]512 wanted:[want]1200 forgotten:[gone]1200 last:flag")),
    24: ("sync end", fields("")),
    25: ("keyring offer", fields("changes:[change]32")),
    34: ("tunnel packet", fields("packet:packet")),
}
LINK: Final[Table] = {
    1: ("link ping", fields("")),
    2: ("link pong", fields("")),
    3: ("link datagram", fields("datagram:datagram")),
    4: ("link call", fields("ticket:b16")),
    5: ("link behind", fields("")),
}
STATEMENTS: Final[Table] = {  # `id` is who signs: subject, accuser, issuer or owner
    1: (
        "record",
        fields(
            "id:b16 public_key:b32 name:name host:host port:port incarnation:version left:flag rise:version start:u64 "
            "twin:u64 versions:versions software:software license:license display_name:display tags:tags "
            "capabilities:u64 stop_grace:u64 fact_version:u64 gateways:gateways",
            defaults={"capabilities": 0, "stop_grace": 0, "fact_version": 0, "gateways": None},
            hints=("fact_version", "gateways"),
        ),
    ),
    2: (
        "accusation",
        fields("id:b16 subject:b16 incarnation:version silent:flag", defaults={"silent": False}, hints=("silent",)),
    ),
    3: ("eviction", fields("id:b16 subject:b16 incarnation:version prune:flag")),
    4: ("revocation", fields("id:b16 public_key:b32 subject:b16 version:version revoked:flag")),
    5: (
        "fact",
        fields(
            "id:b16 key:fact_key version:version value:fact_value metadata:fact_value digest:b8",
            defaults={"metadata": b"", "digest": None},
            hints=("metadata", "digest"),
        ),
    ),
    6: (
        "key change",
        fields("id:b16 public_key:b32 step:step version:version rotation:flag key:key_or_id excluded:excluded"),
    ),
    7: ("segment", fields("id:b16 run:run index:position first:position count:u8 part:u8 data:data")),
}
HELLO: Final = fields(
    "id:b16 public_key:b32 name:name license:license cluster:b16 host:host port:port purpose:u8 incarnation:version "
    "start:u64 dial_only:flag",
    defaults={"dial_only": False},
    hints=("dial_only",),
)


def read_message(table: Table, value: Any) -> tuple[str, dict[str, Any]]:
    """Return the name and the fields of a message, or `unknown` for a kind that a later version added."""
    require(isinstance(value, list) and value and type(value[0]) is int, "a message begins with its kind")
    if value[0] in table:
        name, schema = table[value[0]]
        return name, read(schema, value[1:])
    lowest = 0 if table is LINK else 26
    require(lowest <= value[0] <= 255 or (table is PACKET and value[0] == 10), "a kind of message out of place")
    return "unknown", {"kind": value[0]}


def write_message(table: Table, name: str, values: dict[str, Any]) -> list[Any]:
    """Return a message as an array."""
    kind, schema = next((kind, schema) for kind, (known, schema) in table.items() if known == name)
    return [kind, *write(schema, values)]


def read_packet(raw: bytes) -> list[tuple[str, dict[str, Any]]]:
    """Return the messages and claims of a packet."""
    items = unpack(raw)
    require(isinstance(items, list) and len(items) <= 64, "a packet is an array of at most 64 items")
    return [
        ("claim", read(TYPES["claim"], item))
        if isinstance(item, bytes) or (isinstance(item, list) and item and isinstance(item[0], bytes))
        else read_message(PACKET, item)
        for item in items
    ]


# Statements


def digest(size: int, person: str, *parts: bytes, key: bytes = b"") -> bytes:
    """Return BLAKE2b of the joined parts, for one purpose."""
    return blake2b(b"".join(parts), digest_size=size, person=person.encode(), key=key).digest()


def to_x25519(public_key: bytes) -> bytes:
    """Return the X25519 key of an Ed25519 key, or raise an error for a key that has none."""
    try:
        return bytes(sodium.crypto_sign_ed25519_pk_to_curve25519(public_key))
    except (CryptoError, RuntimeError) as error:
        raise RefusedError("no such key") from error


def verify(public_key: bytes, signature: bytes, *signed: bytes) -> None:
    """Raise an error unless the signature is right."""
    try:
        VerifyKey(public_key).verify(b"".join(signed), signature)
    except (CryptoError, ValueError) as error:
        raise RefusedError("bad signature") from error


def read_statement(raw: bytes, cluster_id: bytes, public_key: bytes = b"") -> tuple[str, dict[str, Any]]:
    """Return the kind and body of a statement whose signature is right. Some kinds bring their key."""
    require(len(raw) >= 66 and raw[64] > 0, "no statement")
    name, schema = STATEMENTS.get(raw[64], ("unknown", None))
    require(len(raw) <= {"fact": 4096, "segment": 1240}.get(name, 640), "too long")
    if schema is None:
        return name, {"kind": raw[64]}
    body: dict[str, Any] = read(schema, unpack(raw[65:]))
    if key := body.get("public_key"):
        require(body["id"][6:] == digest(64, "shoal-member-id", key, body["id"][:6])[:10], "the id has another key")
        to_x25519(key)
    require(name != "revocation" or body["id"] != body["subject"], "a revocation of its issuer")
    require(name != "key change" or len(body["key"]) == (32 if body["step"] == 1 else 4), "a key, or its id")
    verify(key or public_key, raw[:64], f"shoal {name} 1\0".encode(), cluster_id, raw[64:])
    return name, body


def write_statement(seed: bytes, cluster_id: bytes, name: str, body: dict[str, Any]) -> bytes:
    """Return a signed statement."""
    kind, *values = write_message(STATEMENTS, name, body)
    content = bytes([kind]) + msgpack.packb(values)
    signed = f"shoal {name} 1\0".encode() + cluster_id + content
    return bytes(SigningKey(seed).sign(signed).signature + content)
