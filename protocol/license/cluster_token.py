"""Cluster tokens: API tokens that the operator key signs, so that every node of one cluster can verify them.

    grant  = signature (64) || [digest of the secret (32), name, [scope, ...], created, expires]
    token  = "shoal-cluster." || base64url(secret (32) || grant), without padding
    record = [grant, revoked]

The signature covers a domain separator, the cluster ID and the array. Members replicate records, so that any of them
can list and revoke a token. A record has only the digest of the secret, so no member can turn it into a token.
"""

import hmac
from base64 import b64decode, urlsafe_b64encode
from collections.abc import Sequence
from dataclasses import dataclass
from hashlib import blake2b
from typing import Final, Self

import msgspec

from shoal.protocol.characters import is_printable
from shoal.protocol.error import InvalidRequest, MalformedMessage
from shoal.protocol.license.signing_key import SigningKey
from shoal.protocol.security.identity import Entropy
from shoal.protocol.security.verifier import is_signed
from shoal.protocol.ulid import ClusterId
from shoal.protocol.wire.field import (
    expect_any_text,
    expect_blob,
    expect_bool,
    expect_bytes,
    expect_fields,
    expect_int,
    expect_tuple,
    pack,
    unpack,
)
from shoal.protocol.wire.statement import SIGNATURE_SIZE

TOKEN_PREFIX: Final = "shoal-cluster."
"""The secret of a local token never contains a dot."""
RECORD_PREFIX: Final = b"\x00token"
"""The start of the key of a record's fact. The token's ID follows."""
SECRET_SIZE: Final = 32
ID_SIZE: Final = 8
NAME_LENGTH_MAX: Final = 64
SCOPES_MAX: Final = 32
SCOPE_LENGTH_MAX: Final = 32
GRANT_SIZE_MAX: Final = 700
"""Enough for the longest name with every scope, and small enough for a record to be gossiped in a datagram."""
TOKEN_LENGTH_MAX: Final = 1_024
"""Characters. The largest grant takes 990."""
LIFETIME_MAX_MS: Final = 3_650 * 86_400_000
"""Ten years, as for a local token. It is checked when a token is created."""
TIME_MAX_MS: Final = 253_402_214_400_000
"""The last day of the year 9999, beyond which dates cannot be formatted."""

_DOMAIN = b"shoal cluster token 1\x00"
_DIGEST_SIZE = 32


class Grant(msgspec.Struct, frozen=True):
    """The public part of a cluster token. Times are Unix milliseconds."""

    raw: bytes
    digest: bytes
    name: str
    scopes: tuple[str, ...]
    created_ms: int
    expires_ms: int

    @classmethod
    def decode(cls, raw: bytes) -> Self:
        """Decode a grant without verifying its signature, or raise MalformedMessage.

        Extra fields are rejected, because ignoring one could lift a restriction that a later release adds.
        """
        body = unpack(expect_blob(raw, "a grant", GRANT_SIZE_MAX)[SIGNATURE_SIZE:], SCOPES_MAX)
        digest, name, scopes, created_ms, expires_ms = expect_tuple(body, "a grant", 5)
        if not is_printable(expect_any_text(name, "a token's name", NAME_LENGTH_MAX, 1)):
            raise MalformedMessage("a token's name must be printable")
        if type(scopes) is not tuple or not scopes:
            raise MalformedMessage("a token needs at least one scope")
        return cls(
            raw,
            expect_bytes(digest, "the digest of a secret", _DIGEST_SIZE),
            name,
            tuple(expect_any_text(scope, "a scope", SCOPE_LENGTH_MAX, 1) for scope in scopes),
            expect_int(created_ms, "the creation time", TIME_MAX_MS),
            expect_int(expires_ms, "the expiry", TIME_MAX_MS, created_ms + 1),
        )

    @property
    def id(self) -> str:
        """The token's ID: 16 hex digits."""
        return self.digest[:ID_SIZE].hex()

    def is_signed_by(self, operator_key: bytes, cluster_id: ClusterId) -> bool:
        """Return whether this public key signed the grant for this cluster."""
        return is_signed(self.raw[:SIGNATURE_SIZE], _DOMAIN + cluster_id + self.raw[SIGNATURE_SIZE:], operator_key)


@dataclass(frozen=True, slots=True)
class TokenRecord:
    """What members replicate about a token. Records with the same ID merge to the one that is revoked, if any."""

    grant: Grant
    is_revoked: bool = False

    @classmethod
    def decode(cls, value: bytes) -> Self:
        """Decode a record without verifying its grant's signature, or raise MalformedMessage."""
        raw, is_revoked = expect_fields(unpack(value), "a token record", 2)
        return cls(Grant.decode(raw), expect_bool(is_revoked, "revoked"))

    def encode(self) -> bytes:
        """Return the value of the record's fact."""
        return pack((self.grant.raw, self.is_revoked))

    @property
    def key(self) -> bytes:
        """The key of the record's fact."""
        return RECORD_PREFIX + self.grant.digest[:ID_SIZE]


def issue_token(
    key: SigningKey,
    cluster_id: ClusterId,
    name: str,
    scopes: Sequence[str],
    *,
    created_ms: int,
    expires_ms: int,
    entropy: Entropy,
) -> tuple[str, Grant]:
    """Return a new token and its grant.

    Raises:
        InvalidRequest: the name, the scopes or the times are out of range.
    """
    secret = entropy(SECRET_SIZE)
    try:
        body = pack((_digest(secret), name, tuple(dict.fromkeys(scopes)), created_ms, expires_ms))
        grant = Grant.decode(key.sign(_DOMAIN + cluster_id + body) + body)
    except (MalformedMessage, UnicodeEncodeError, OverflowError) as error:
        raise InvalidRequest(f"cannot create the token: {error}") from None
    return _format(secret + grant.raw), grant


def parse_token(token: str) -> Grant:
    """Return a token's grant, without verifying its signature. Each token has exactly one valid spelling.

    Raises:
        MalformedMessage: the text is not a cluster token, or its secret does not match its grant.
    """
    if len(token) > TOKEN_LENGTH_MAX:
        raise MalformedMessage("the cluster token is too long")
    # `urlsafe_b64decode` would do the same, but it prints a warning about a mistyped `+` or `/`.
    standard = token.removeprefix(TOKEN_PREFIX).replace("-", "+").replace("_", "/")
    try:
        raw = b64decode(standard + "==")
    except ValueError:
        raw = b""
    if _format(raw) != token:
        raise MalformedMessage("not a cluster token")
    grant = Grant.decode(raw[SECRET_SIZE:])
    if not hmac.compare_digest(grant.digest, _digest(raw[:SECRET_SIZE])):
        raise MalformedMessage("the secret of the cluster token does not match its grant")
    return grant


def _format(raw: bytes) -> str:
    return TOKEN_PREFIX + urlsafe_b64encode(raw).decode().rstrip("=")


def _digest(secret: bytes) -> bytes:
    return blake2b(secret, digest_size=_DIGEST_SIZE, person=b"shoal-grant").digest()
