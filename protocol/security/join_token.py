"""Join tokens, with which a new host obtains the cluster keys from one member.

token    = "shoal-join-" base32(msgpack [cluster id, issuer id, issuer address, secret] || checksum (4))
handover = msgpack ["", key file, license, settings], or [rejection]

The new host runs the ordinary stream handshake with the secret in place of a cluster key, and expects the issuer's ID,
which commits to its public key. The issuer then sends one frame, the handover, and closes the stream. Such a stream
never reaches the engine: the new host joins afterward, like any node that has a key file.
"""

from base64 import b32decode, b32encode
from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import Enum
from hashlib import blake2b

from shoal.protocol.error import MalformedMessage
from shoal.protocol.security.aead import KEY_SIZE
from shoal.protocol.security.channel import CHANNEL_TEXT_MAX
from shoal.protocol.security.key_source import KeySource
from shoal.protocol.ulid import ULID_SIZE, ClusterId, MemberId
from shoal.protocol.wire.field import (
    FIELDS_MAX,
    expect_any_text,
    expect_bytes,
    expect_fields,
    expect_id,
    expect_text,
    pack,
    unpack,
)
from shoal.protocol.wire.key_change import derive_key_id

PREFIX = "shoal-join-"
ADDRESS_LENGTH_MAX = 260
"""The longest DNS name, and a port."""
TOKEN_LENGTH_MAX = 1_024
"""A token with the longest address has about 560 characters."""

_CHECK_PERSON = b"shoal-join-token"
_CHECK_SIZE = 4


@dataclass(frozen=True, slots=True)
class JoinToken:
    """The content of a join token."""

    cluster_id: ClusterId
    issuer: MemberId
    address: str
    """The issuer's gossip address, as host:port."""
    secret: bytes = field(repr=False)

    @property
    def id(self) -> str:
        """8 hex digits: the key ID of the secret."""
        return derive_key_id(self.secret).hex()


class Rejection(Enum):
    """Why an issuer did not hand over the keys. The value is sent on the wire."""

    USED = "used"
    EXPIRED = "expired"
    REVOKED = "revoked"
    NODE_REVOKED = "node_revoked"
    ISSUER_LEFT = "issuer_left"
    NOT_STORED = "not_stored"


@dataclass(frozen=True, slots=True)
class Handover:
    """What an issuer gives to a new host."""

    key_file: str = field(repr=False)
    license: str
    """The text of the license file, or empty for the open license."""
    settings: str
    """A JSON object."""


def encode_join_token(token: JoinToken) -> str:
    """Return a token's text."""
    body = pack((token.cluster_id, token.issuer, token.address, token.secret))
    return PREFIX + b32encode(body + _check(body)).decode().rstrip("=").lower()


def parse_join_token(text: str) -> JoinToken:
    """Parse a token's text. Whitespace is ignored, because terminals and mail break long lines.

    Raises:
        MalformedMessage: the text is not a join token, or was changed. The message does not quote it.
    """
    text = "".join(text.split()).lower()
    if not text.startswith(PREFIX) or len(text) > TOKEN_LENGTH_MAX:
        raise MalformedMessage(f"not a join token, which is one word that begins with {PREFIX!r}")
    digits = text.removeprefix(PREFIX)
    try:
        raw = b32decode(digits + "=" * (-len(digits) % 8), casefold=True)
    except ValueError:
        raw = b""
    body = raw[:-_CHECK_SIZE]
    if raw[-_CHECK_SIZE:] != _check(body):
        raise MalformedMessage("the join token is mistyped or incomplete: copy it again")
    cluster_id, issuer, address, secret = expect_fields(unpack(body, FIELDS_MAX), "join token", 4)
    return JoinToken(
        ClusterId(expect_bytes(cluster_id, "cluster id", ULID_SIZE)),
        expect_id(issuer),
        expect_text(address, "address", ADDRESS_LENGTH_MAX),
        expect_bytes(secret, "secret", KEY_SIZE),
    )


def _check(body: bytes) -> bytes:
    return blake2b(body, digest_size=_CHECK_SIZE, person=_CHECK_PERSON).digest()


def encode_handover(result: Handover | Rejection) -> bytes:
    """Return the plaintext of the issuer's frame."""
    if isinstance(result, Rejection):
        return pack((result.value,))
    return pack(("", result.key_file, result.license, result.settings))


def decode_handover(data: bytes) -> Handover | Rejection:
    """Parse the plaintext of the issuer's frame.

    Raises:
        MalformedMessage: it is invalid, or gives a reason that this version does not know.
    """
    value = unpack(data, FIELDS_MAX)
    if reason := expect_text(expect_fields(value, "handover", 1)[0], "rejection", 32):
        try:
            return Rejection(reason)
        except ValueError:
            raise MalformedMessage(f"unknown rejection {reason!r}") from None
    texts = expect_fields(value, "handover", 4)[1:]
    return Handover(*(expect_any_text(text, "handover field", CHANNEL_TEXT_MAX) for text in texts))


class TokenKeys:
    """The `KeySource` of a handshake that may use the secret of a join token.

    An issuer passes its keyring too, and must treat every stream whose key ID is in `secrets` as a token's.
    """

    generation = 0
    newest_key_id = primary = b""
    """Only datagrams use these three."""

    def __init__(self, cluster_id: ClusterId, secrets: Mapping[bytes, bytes], keyring: KeySource | None = None) -> None:
        self.cluster_id = cluster_id
        self._keyring = keyring
        taken = {} if keyring is None or not secrets else keyring.all_keys()
        self.secrets = {key_id: secret for key_id, secret in secrets.items() if key_id not in taken}
        """By key ID. A secret that has the ID of a cluster key is left out, so that members can still connect."""

    def key_for(self, key_id: bytes, peer: MemberId | None = None) -> bytes | None:
        """Return a secret, or a cluster key that the peer may use."""
        if key_id in self.secrets or self._keyring is None:
            return self.secrets.get(key_id)
        return self._keyring.key_for(key_id, peer)

    def keys_for(self, peer: MemberId | None) -> dict[bytes, bytes]:
        """Return the secrets, which are all that a new host can offer."""
        return dict(self.secrets)

    def all_keys(self) -> dict[bytes, bytes]:
        """Return the cluster keys and then the secrets, by ID."""
        return ({} if self._keyring is None else self._keyring.all_keys()) | self.secrets
