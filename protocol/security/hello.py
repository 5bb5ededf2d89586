"""The hello frames that open a stream: a cleartext part, and a part that only holders of a cluster key can read.

clear  "SHOAL" | type, 1 initiator, 2 responder | lowest version | highest version |
       ephemeral X25519 key (32) | nonce (24) | key count | key ids (4 each)
wraps  for each key id: AEAD(hello key of that cluster key; ad = clear; content key)   48 bytes each
sealed AEAD(content key; ad = clear; msgpack [id, public key, name, license id, cluster id,
            host (4 or 16), port, purpose, first incarnation, start, and true if the sender is dial-only])

refusal in clear  "SHOAL" | type 3 | reason as text

The initiator wraps the content key for every cluster key that it has, so a node that missed a key rotation can still
connect. The responder uses only the key that it chose. All encryptions in a hello use unrelated keys, and can therefore
share a nonce. An eavesdropper sees versions, key ids and sizes, but no identities.
"""

import struct
from collections.abc import Mapping
from dataclasses import dataclass
from hashlib import blake2b
from typing import Any

import msgspec

from shoal.protocol.address import PORT_MAX, Address, PrivateAddress
from shoal.protocol.error import MalformedMessage
from shoal.protocol.purpose import Purpose
from shoal.protocol.refusal import IN_CLEAR, Refusal
from shoal.protocol.security.aead import KEY_SIZE, NONCE_SIZE, TAG_SIZE, open_sealed, seal
from shoal.protocol.security.identity import Entropy, Identity
from shoal.protocol.ulid import ULID_SIZE, ClusterId, MemberId
from shoal.protocol.version import PROTOCOL
from shoal.protocol.wire.field import (
    FIELDS_MAX,
    INCARNATION_MAX,
    U64_MAX,
    expect_bytes,
    expect_fields,
    expect_host,
    expect_int,
    expect_text,
    pack,
    unpack,
)
from shoal.protocol.wire.key_change import KEY_COUNT_MAX, KEY_ID_SIZE
from shoal.protocol.wire.statement import LICENSE_ID_LENGTH_MAX, PUBLIC_KEY_SIZE, Process, check_name

MAGIC = b"SHOAL"
TYPE_INITIATOR = 1
TYPE_RESPONDER = 2
TYPE_REFUSAL = 3

HELLO_SIZE_MAX = 1_024
"""The largest valid hello, with eight keys and the longest name and license id, is 933 bytes."""

_WRAP_SIZE = KEY_SIZE + TAG_SIZE
_CLEAR = struct.Struct(f">5sBBB{KEY_SIZE}s{NONCE_SIZE}sB")
_HELLO_PERSON = b"shoal-hello-1"
_REFUSALS_IN_CLEAR = {refusal.value.encode(): refusal for refusal in IN_CLEAR}


@dataclass(frozen=True, slots=True)
class OwnHello:
    """The content of this node's hello, apart from its identity and cluster id."""

    name: str
    license_id: str
    address: Address
    """The advertised gossip address."""
    process: Process
    purpose: Purpose | None = None
    """The stream's purpose, or None for a responder."""
    versions: tuple[int, int] = (PROTOCOL.lowest, PROTOCOL.current)
    """Lowest and highest protocol version that this node offers."""


class PeerHello(msgspec.Struct, frozen=True):
    """The content of the peer's hello. It is authenticated once the handshake reaches `DECIDING`."""

    id: MemberId
    public_key: bytes
    name: str
    license_id: str
    cluster_id: ClusterId
    address: Address
    process: Process
    purpose: Purpose | None
    """Given by initiators only."""
    version: int
    """The highest protocol version that both sides support."""
    key_id: bytes
    """The cluster key this stream is bound to."""


class SealedHello(msgspec.Struct, frozen=True):
    """A received hello whose encrypted part has not been opened yet."""

    kind: int
    versions: tuple[int, int]
    ephemeral: bytes
    nonce: bytes
    key_ids: tuple[bytes, ...]
    clear: bytes
    sealed: bytes
    """The wrapped keys and the encrypted content."""


def encode_hello(
    kind: int,
    own: OwnHello,
    identity: Identity,
    cluster_id: ClusterId,
    keys: Mapping[bytes, bytes],
    ephemeral: bytes,
    entropy: Entropy,
) -> bytes:
    """Return the frame (without its length) of a hello that holders of any of `keys` (by id) can read."""
    nonce = entropy(NONCE_SIZE)
    content_key = entropy(KEY_SIZE)
    clear = _CLEAR.pack(MAGIC, kind, *own.versions, ephemeral, nonce, len(keys)) + b"".join(keys)
    wraps = [seal(content_key, clear, nonce, _hello_key(key)) for key in keys.values()]
    added = () if own.address.is_dialable else (True,)
    content = pack(
        (
            identity.id, identity.public_key, own.name, own.license_id, cluster_id,
            own.address.packed_host(), own.address.port, own.purpose or 0, *own.process, *added,
        )
    )  # fmt: skip
    return clear + b"".join(wraps) + seal(content, clear, nonce, content_key)


def read_clear(frame: bytes, kind: int) -> SealedHello:
    """Parse the cleartext part of a hello of the expected kind.

    Raises:
        MalformedMessage: the frame is not such a hello, or exceeds a limit.
    """
    if not frame.startswith(MAGIC) or len(frame) < _CLEAR.size:
        raise MalformedMessage("not a Shoal hello frame")
    _, found, lowest, highest, ephemeral, nonce, count = _CLEAR.unpack_from(frame)
    if found != kind:
        raise MalformedMessage(f"unexpected frame type {found} (expected {kind})")
    if not 1 <= count <= KEY_COUNT_MAX:
        raise MalformedMessage(f"expected 1 to {KEY_COUNT_MAX} key IDs, got {count}")
    if lowest > highest:
        raise MalformedMessage(f"invalid version range {lowest} to {highest}")
    end = _CLEAR.size + count * KEY_ID_SIZE
    if len(frame) <= end + count * _WRAP_SIZE:
        raise MalformedMessage("hello is missing its encrypted part")
    clear = frame[:end]
    key_ids = tuple(clear[at : at + KEY_ID_SIZE] for at in range(_CLEAR.size, end, KEY_ID_SIZE))
    return SealedHello(kind, (lowest, highest), ephemeral, nonce, key_ids, clear, frame[end:])


def choose_key(hello: SealedHello, keys: Mapping[bytes, bytes]) -> tuple[bytes, bytes] | None:
    """Return the id and bytes of the first of `keys` that the hello's sender also has."""
    return next(((key_id, key) for key_id, key in keys.items() if key_id in hello.key_ids), None)


def choose_version(hello: SealedHello, own: tuple[int, int]) -> int | None:
    """Return the highest version that both ranges contain."""
    version = min(hello.versions[1], own[1])
    return version if version >= max(hello.versions[0], own[0]) else None


def open_hello(hello: SealedHello, key_id: bytes, cluster_key: bytes, version: int) -> PeerHello | None:
    """Decrypt and parse the rest of a hello. Return None if this key does not decrypt it.

    Raises:
        MalformedMessage: the plaintext is invalid.
    """
    at = hello.key_ids.index(key_id) * _WRAP_SIZE
    wrap = hello.sealed[at : at + _WRAP_SIZE]
    content = hello.sealed[len(hello.key_ids) * _WRAP_SIZE :]
    content_key = open_sealed(wrap, hello.clear, hello.nonce, _hello_key(cluster_key))
    if content_key is None:
        return None
    text = open_sealed(content, hello.clear, hello.nonce, content_key)
    if text is None:
        return None
    return _read_content(unpack(text, FIELDS_MAX), hello.kind, key_id, version)


def encode_refusal(reason: Refusal, versions: tuple[int, int] | None = None) -> bytes:
    """Return the cleartext rejection (without its length) for a hello that the responder cannot read.

    A `version` rejection includes the responder's lowest and highest `versions`.
    """
    return MAGIC + bytes((TYPE_REFUSAL,)) + reason.value.encode() + bytes(versions or ())


def read_refusal(frame: bytes) -> tuple[Refusal, tuple[int, int] | None] | None:
    """Parse a cleartext rejection into its reason and versions. Return None for any other frame.

    Raises:
        MalformedMessage: the reason is not version or unknown_key. All others must be encrypted.
    """
    if not frame.startswith(MAGIC + bytes((TYPE_REFUSAL,))):
        return None
    text = frame[len(MAGIC) + 1 :]
    prefix = Refusal.VERSION.value.encode()
    if text.startswith(prefix) and len(text) >= len(prefix) + 2:  # later versions may say more
        return Refusal.VERSION, (text[len(prefix)], text[len(prefix) + 1])
    reason = _REFUSALS_IN_CLEAR.get(text)
    if reason is None:
        raise MalformedMessage("plaintext refusal has a reason that must be sent encrypted")
    return reason, None


def _hello_key(cluster_key: bytes) -> bytes:
    """Derive the key that wraps content keys. It omits the cluster id, so that a mismatch can be reported."""
    return blake2b(key=cluster_key, person=_HELLO_PERSON, digest_size=KEY_SIZE).digest()


def _read_content(value: Any, kind: int, key_id: bytes, version: int) -> PeerHello:
    id, public_key, name, license_id, cluster_id, host, port, purpose, begun, start = expect_fields(value, "hello", 10)
    least = 1 if kind == TYPE_INITIATOR else 0
    number = expect_int(purpose, "purpose", max(Purpose) if least else 0, least)
    id = MemberId(expect_bytes(id, "member id", ULID_SIZE))
    address = Address(expect_host(host), expect_int(port, "port", PORT_MAX, 1))
    is_dial_only = any(field is True for field in value[10:11])
    return PeerHello(
        id=id,
        public_key=expect_bytes(public_key, "public key", PUBLIC_KEY_SIZE),
        name=check_name(name),
        license_id=expect_text(license_id, "license id", LICENSE_ID_LENGTH_MAX),
        cluster_id=ClusterId(expect_bytes(cluster_id, "cluster id", ULID_SIZE)),
        address=PrivateAddress.of(id, address) if is_dial_only else address,
        process=Process(expect_int(begun, "first incarnation", INCARNATION_MAX), expect_int(start, "start", U64_MAX)),
        purpose=Purpose(number) if number else None,
        version=version,
        key_id=key_id,
    )
