"""The seals, files and marks of docs/protocol.md, written from that page alone."""

import base64
import json
import re
from datetime import datetime
from typing import Any, Final, NamedTuple

import msgpack
from nacl import bindings as sodium
from nacl.exceptions import CryptoError
from nacl.signing import SigningKey

from .codec import HELLO, RefusedError, digest, read, read_statement, require, to_x25519, unpack, verify, write

FRAME_TYPES: Final = ("data", "close", "proof", "accept", "refuse")


class Identity(NamedTuple):
    """A member's id and keys; the seed is empty for others."""

    id: bytes
    public_key: bytes
    seed: bytes = b""


class Cluster(NamedTuple):
    """A cluster's id, and the key that is used."""

    id: bytes
    key: bytes


def identity(seed: bytes, created: int) -> Identity:
    """Return the identity of a seed that was made at this time (unix ms)."""
    public_key, time = bytes(SigningKey(seed).verify_key), created.to_bytes(6)
    return Identity(time + digest(64, "shoal-member-id", public_key, time)[:10], public_key, seed)


def lock(key: bytes, nonce: bytes, header: bytes, plain: bytes) -> bytes:
    """Return the plain bytes sealed, with the header bound to them."""
    return sodium.crypto_aead_xchacha20poly1305_ietf_encrypt(plain, header, nonce, key)


def unlock(key: bytes, nonce: bytes, header: bytes, sealed: bytes) -> bytes:
    """Decrypt sealed bytes, or raise an error."""
    try:
        return sodium.crypto_aead_xchacha20poly1305_ietf_decrypt(sealed, header, nonce, key)
    except (CryptoError, ValueError) as error:
        raise RefusedError("the seal does not open") from error


# Marks


def fact_id(owner: bytes, key: bytes) -> bytes:
    """Return the id of a fact in a listing."""
    return digest(16, "shoal-fact-id", owner, key)


def mark(name: str, raw: bytes) -> bytes:
    """Return the mark of a `revocation` or a `fact`."""
    return digest(16, f"shoal-{name}", raw)


def member_mark(member: bytes, incarnation: int, record: bytes, is_accused: bool, is_gone: bool) -> bytes:
    """Return the mark of a member."""
    flags = bytes([is_accused + 2 * is_gone])
    return digest(16, "", member, incarnation.to_bytes(8), digest(16, "", record), flags)


def view_digest(marks: dict[bytes, bytes]) -> bytes:
    """Return the digest of a view that has these marks, by item id."""
    buckets = (sorted(mark for id, mark in marks.items() if id[-1] == bucket) for bucket in range(256))
    return digest(16, "shoal-view", *(digest(16, "shoal-bucket", *bucket) for bucket in buckets))


# Datagrams


def pair_key(cluster: Cluster, sender: Identity, receiver: Identity) -> bytes:
    """Return the key from sender to receiver. One of the two has a seed."""
    own, other = (sender, receiver) if sender.seed else (receiver, sender)
    secret = sodium.crypto_sign_ed25519_sk_to_curve25519(own.seed + own.public_key)
    shared = sodium.crypto_scalarmult(secret, to_x25519(other.public_key))
    ends = (sender.id, receiver.id, sender.public_key, receiver.public_key)
    return digest(32, "shoal-datagram-1", shared, *ends, cluster.id, key=cluster.key)


def key_id(key: bytes) -> bytes:
    """Return the id of a cluster key."""
    return digest(64, "shoal-key-id", key)[:4]


def keyring_digest(cluster_id: bytes, in_use: bytes, held: list[bytes]) -> bytes:
    """Return the digest of a keyring; the key in use is among those held."""
    return digest(16, "shoal-keyring", cluster_id, in_use, *sorted(held, key=key_id))


def seal_datagram(
    cluster: Cluster, sender: Identity, receiver: Identity, nonce: bytes, payload: bytes, record: bytes = b""
) -> bytes:
    """Return a sealed datagram; with a record, an introduction."""
    header = bytes([0xD1, 2 if record else 1]) + key_id(cluster.key) + sender.id
    inner = lock(pair_key(cluster, sender, receiver), nonce, header, key_id(cluster.key) + payload)
    if not record:
        return header + nonce + inner
    body = len(record).to_bytes(2) + len(inner).to_bytes(2) + record + inner
    body = body.ljust(512 - len(header) - len(nonce) - 16, b"\0")
    key = digest(32, "shoal-intro-1", cluster.id, key=cluster.key)
    return header + nonce + lock(key, nonce, header + receiver.id, body)


def open_datagram(cluster: Cluster, sender: Identity | None, receiver: Identity, raw: bytes) -> dict[str, Any]:
    """Return what a datagram holds. An introduction brings its sender's record."""
    header, nonce, sealed = raw[:22], raw[22:46], raw[46:]
    require(66 <= len(raw) <= 1400 and header[:1] == b"\xd1" and header[1] in (1, 2), "no datagram")
    require(header[2:6] == key_id(cluster.key), "another cluster key")
    found: dict[str, Any] = {"sender": header[6:], "start": int.from_bytes(nonce[:8])}
    found |= {"counter": int.from_bytes(nonce[8:16]), "record": b""}
    if header[1] == 2:
        body = unlock(digest(32, "shoal-intro-1", cluster.id, key=cluster.key), nonce, header + receiver.id, sealed)
        end = 4 + int.from_bytes(body[:2])
        found["record"], sealed = body[4:end], body[end : end + int.from_bytes(body[2:4])]
        if found["record"]:
            record = read_statement(found["record"], cluster.id)[1]
            sender = Identity(record["id"], record["public_key"])
    if sender is None or sender.id != header[6:]:
        raise RefusedError("another sender")
    plain = unlock(pair_key(cluster, sender, receiver), nonce, header, sealed)
    return found | {"newest_key": plain[:4], "payload": plain[4:]}


def seal_envelope(cluster: Cluster, sender: Identity, gateway: Identity, target: bytes, content: bytes) -> bytes:
    """Return an envelope that asks a gateway for the target."""
    front = b"\xd1\3" + key_id(cluster.key) + target
    return front + lock(pair_key(cluster, sender, gateway), content[22:46], front + content, b"") + content


def open_envelope(cluster: Cluster, sender: Identity, gateway: Identity, raw: bytes) -> tuple[bytes, bytes]:
    """Return the target and the content of an envelope whose tag is right."""
    front, tag, content = raw[:22], raw[22:38], raw[38:]
    require(front[:6] == b"\xd1\3" + key_id(cluster.key), "no envelope under this cluster key")
    require(len(content) == 46 or 66 <= len(content) <= 1400, "neither a request for a splice nor a datagram")
    require(content[6:22] == sender.id, "another sender")
    unlock(pair_key(cluster, sender, gateway), content[22:46], front + content, tag)
    return front[6:], content


# Streams


def to_frame(content: bytes) -> bytes:
    """Prefix bytes with their length."""
    return len(content).to_bytes(4) + content


def from_frame(raw: bytes, most: int = 65536) -> bytes:
    """Return the content of one frame."""
    require(int.from_bytes(raw[:4]) == len(raw) - 4 <= most, "another length")
    return raw[4:]


def write_hello(
    kind: int, cluster: Cluster, content: dict[str, Any], ephemeral: bytes, nonce: bytes, content_key: bytes
) -> bytes:
    """Return the frame of a hello under one cluster key: kind 1 from the initiator, 2 from the responder."""
    clear = b"SHOAL" + bytes([kind, 1, 1]) + sodium.crypto_scalarmult_base(ephemeral) + nonce
    clear += b"\1" + key_id(cluster.key)
    wrap = lock(digest(32, "shoal-hello-1", key=cluster.key), nonce, clear, content_key)
    return to_frame(clear + wrap + lock(content_key, nonce, clear, msgpack.packb(write(HELLO, content))))


def read_hello(cluster: Cluster, raw: bytes) -> dict[str, Any]:
    """Return what a hello says, in clear and sealed."""
    frame = from_frame(raw, 1024)
    require(len(frame) > 65 and frame[:5] == b"SHOAL" and frame[5] in (1, 2) and 1 <= frame[64] <= 8, "no hello")
    end, count = 65 + 4 * frame[64], frame[64]
    clear, nonce = frame[:end], frame[40:64]
    keys = [clear[place : place + 4] for place in range(65, end, 4)]
    require(key_id(cluster.key) in keys, "unknown_key")
    place = end + 48 * keys.index(key_id(cluster.key))
    content_key = unlock(digest(32, "shoal-hello-1", key=cluster.key), nonce, clear, frame[place : place + 48])
    content = read(HELLO, unpack(unlock(content_key, nonce, clear, frame[end + 48 * count :])))
    return {"kind": frame[5], "versions": (frame[6], frame[7]), "ephemeral": frame[8:40], "content": content}


def splice_request(cluster: Cluster, dialer: Identity, gateway: Identity, target: bytes, nonce: bytes) -> bytes:
    """Return the frame that asks a gateway for a splice."""
    return to_frame(b"SHOAL\4" + seal_envelope(cluster, dialer, gateway, target, bytes(6) + dialer.id + nonce))


def splice_answer(ticket: bytes) -> bytes:
    """Return the frame that answers a call."""
    return to_frame(b"SHOAL\5" + ticket)


def transcript(initiator_hello: bytes, responder_hello: bytes) -> bytes:
    """Return the digest of both hellos, each with its length."""
    return digest(64, "shoal-transcript", initiator_hello, responder_hello)


def session_key(cluster: Cluster, own: bytes, other: bytes, hellos: bytes, direction: str) -> bytes:
    """Return the key of one direction, `i2r` or `r2i`, from an ephemeral secret and the other's public key."""
    shared = sodium.crypto_scalarmult(own, other)
    return digest(32, f"shoal-stream-{direction}", shared, hellos, key=cluster.key)


def seal_frame(key: bytes, counter: int, kind: str, content: bytes = b"") -> bytes:
    """Return the frame of this number in its direction."""
    return to_frame(lock(key, counter.to_bytes(24), b"", bytes([FRAME_TYPES.index(kind)]) + content))


def open_frame(key: bytes, counter: int, raw: bytes) -> tuple[str, bytes]:
    """Return the type and content of the frame of this number."""
    plain = unlock(key, counter.to_bytes(24), b"", from_frame(raw))
    require(plain and plain[0] < len(FRAME_TYPES), "unknown type of frame")
    return FRAME_TYPES[plain[0]], plain[1:]


def proof_text(side: str, cluster: Cluster, hellos: bytes) -> bytes:
    """Return what the `initiator` or the `responder` signs as its proof."""
    return f"shoal handshake 1 {side}\0".encode() + cluster.id + hellos


# Files


def read_lines(person: str, text: str) -> list[tuple[str, str]]:
    """Return the fields of a key file or a signing key's file, whose check is right."""
    lines = [line for line in text.splitlines() if line.strip() and not line.startswith("#")]
    require(lines and lines.pop() == check_line(person, lines), "the check is wrong")
    return [(name, value) for name, _, value in (line.partition(": ") for line in lines)]


def check_line(person: str, lines: list[str]) -> str:
    """Return the last line of a file."""
    return f"check: {digest(8, person, chr(10).join(lines).encode()).hex()}"


def ulid(raw: bytes) -> str:
    """Return an id as 26 characters."""
    number = int.from_bytes(raw)
    return "".join("0123456789ABCDEFGHJKMNPQRSTVWXYZ"[number >> place & 31] for place in range(125, -1, -5))


def read_time(text: str) -> int:
    """Return the unix ms of a time in a license."""
    found = re.fullmatch(r"(\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d)(?:\.(\d{1,9}))?Z", text, re.ASCII)
    if not found:
        raise RefusedError("no time in UTC")
    try:
        seconds = int(datetime.fromisoformat(f"{found[1]}+00:00").timestamp())
    except ValueError as error:
        raise RefusedError("no such time") from error
    require(seconds >= 0, "a time before 1970")
    return seconds * 1000 + int((found[2] or "").ljust(3, "0")[:3])


def _canonical(text: str) -> bytes:
    raw = base64.b64decode(text, validate=True)
    require(base64.b64encode(raw).decode() == text, "base64 in another form")
    return raw


def _object(pairs: list[tuple[str, Any]]) -> dict[str, Any]:
    require(len(dict(pairs)) == len(pairs), "a key appears twice")
    return dict(pairs)


def read_license(text: str) -> dict[str, Any]:
    """Return the payload of a license whose signature is right, and its identity."""
    require(len(text) <= 8192, "too long")
    try:
        file = json.loads(text, object_pairs_hook=_object)
        payload, issuer, signature = (_canonical(file[name]) for name in ("payload", "issuer", "signature"))
        found = json.loads(payload, object_pairs_hook=_object)
        license_id, nodes, issued, expires = (
            found[name] for name in ("license_id", "max_nodes", "issued_at", "expires_at")
        )
        times = read_time(issued), None if expires is None else read_time(expires)
    except (ValueError, KeyError, TypeError) as error:
        raise RefusedError("no license") from error
    verify(issuer, signature, b"shoal license 1\0", payload)
    require(re.fullmatch(r"[A-Za-z0-9][A-Za-z0-9._-]{0,39}", str(license_id)), "another id")
    require(type(nodes) is int and 1 <= nodes <= 16384 and (times[1] is None or times[0] < times[1]), "beyond a bound")
    return {
        "identity": f"{license_id}@{digest(8, 'shoal-license-id', issuer).hex()}",
        "max_nodes": nodes,
        "times": times,
    }


def write_license(seed: bytes, payload: dict[str, Any]) -> str:
    """Return a license's file."""
    key, content = SigningKey(seed), json.dumps(payload, separators=(",", ":")).encode()
    signature = key.sign(b"shoal license 1\0" + content).signature
    parts = {"payload": content, "issuer": bytes(key.verify_key), "signature": signature}
    return json.dumps({name: base64.b64encode(part).decode() for name, part in parts.items()}, indent=2)
