"""A cluster's license: a signed document that sets a member limit and an expiry date.

    {"payload": base64 of the payload's exact bytes, "issuer": base64 of an Ed25519 public key (32 bytes),
     "signature": base64 of 64 bytes over "shoal license 1\\0" and those payload bytes}
    payload: {"license_id": text, "max_nodes": int, "issued_at": RFC 3339 in UTC with Z, "expires_at": the same or null}

The signature covers the payload's exact bytes, so no canonical encoding is needed. Unknown payload keys are ignored for
forward compatibility. The envelope allows no extra keys, because they would be unsigned. The issuer and the license id
form the `identity`, and a later `issued_at` with the same identity is a renewal.
"""

import json
import re
from base64 import b64encode
from binascii import a2b_base64
from collections.abc import Collection
from dataclasses import dataclass, field
from hashlib import blake2b
from typing import Any, Final

from shoal.protocol.error import InvalidRequest
from shoal.protocol.escape import truncate
from shoal.protocol.license.signing_key import PUBLIC_KEY_SIZE, SigningKey, format_public_key
from shoal.protocol.license.utc_time import format_utc, parse_utc
from shoal.protocol.security.verifier import is_signed
from shoal.protocol.wire.statement import SIGNATURE_SIZE

LICENSE_SIZE_MAX: Final = 8_192
"""Maximum characters in a license file. One takes 420 today, and the rest allows for future fields."""
LICENSE_MAX_NODES: Final = 16_384
"""The largest supported cluster."""
LICENSE_ID_PATTERN: Final = re.compile(r"[A-Za-z0-9][A-Za-z0-9._-]{0,39}\Z")

_DOMAIN = b"shoal license 1\x00"
_PERSON = b"shoal-license-id"
_ISSUER_TAG_SIZE = 8
_FIELDS = {"payload", "issuer", "signature"}
_PAYLOAD_FIELDS = {"license_id", "max_nodes", "issued_at", "expires_at"}
_SHOWN_MAX = 60
"""How much of an invalid value an error quotes."""
_DEPTH_MAX = 32
"""Maximum JSON nesting. Python's own limit varies by version, and all members must agree on whether a license is
valid."""
_DIGITS_MAX = 640
"""Maximum digits in a number: the lowest limit that `PYTHONINTMAXSTRDIGITS` can set."""


@dataclass(frozen=True, slots=True)
class License:
    """A verified license. Equality ignores the formatting of the file."""

    text: str = field(compare=False, repr=False)
    """The exact content of the file."""
    license_id: str
    """1 to 40 letters, digits, '.', '_' and '-'."""
    issuer: bytes
    """Ed25519 public key, 32 bytes."""
    max_nodes: int
    """1 to 16,384."""
    issued_at_ms: int
    """Unix time in ms, like `expires_at_ms`."""
    expires_at_ms: int | None
    """None if the license never expires."""

    @property
    def identity(self) -> str:
        """The string that records and handshakes carry: the id, "@" and a hash of the issuer, up to 57 characters.

        The hash is 16 hex digits of BLAKE2b over the issuer's key (digest size 8, person "shoal-license-id").
        """
        tag = blake2b(self.issuer, digest_size=_ISSUER_TAG_SIZE, person=_PERSON).hexdigest()
        return f"{self.license_id}@{tag}"

    def describe_expiry(self) -> str:
        """Return "expires 2027-01-01T00:00:00Z" or "never expires"."""
        return "never expires" if self.expires_at_ms is None else f"expires {format_utc(self.expires_at_ms)}"


def issue_license(
    key: SigningKey, *, license_id: str, max_nodes: int, issued_at_ms: int, expires_at_ms: int | None
) -> License:
    """Sign a license. Its `text` is the file to distribute.

    Raises:
        InvalidRequest: `open_license` would reject one of the values.
    """
    payload = {
        "license_id": license_id,
        "max_nodes": max_nodes,
        "issued_at": format_utc(issued_at_ms),
        "expires_at": None if expires_at_ms is None else format_utc(expires_at_ms),
    }
    raw = json.dumps(payload, separators=(",", ":")).encode()
    envelope = {
        "payload": b64encode(raw).decode(),
        "issuer": format_public_key(key.public_key),
        "signature": b64encode(key.sign(_DOMAIN + raw)).decode(),
    }
    return open_license(json.dumps(envelope, indent=2) + "\n", ())


def open_license(text: str, trusted: Collection[bytes]) -> License:
    """Parse and verify a license file. `trusted` lists the accepted issuer keys, and if empty accepts any.

    Raises:
        InvalidRequest: the file is not a license, is damaged, has an untrusted issuer or has invalid values.
    """
    if len(text) > LICENSE_SIZE_MAX:
        raise InvalidRequest(f"the license is too large: {len(text)} characters (the limit is {LICENSE_SIZE_MAX})")
    envelope = _read_object(text, "the license")
    if envelope.keys() != _FIELDS:
        raise InvalidRequest("not a license: expected exactly the fields payload, issuer and signature")
    raw = _read_base64(envelope["payload"], "payload", None)
    issuer = _read_base64(envelope["issuer"], "issuer", PUBLIC_KEY_SIZE)
    signature = _read_base64(envelope["signature"], "signature", SIGNATURE_SIZE)
    if not is_signed(signature, _DOMAIN + raw, issuer):
        raise InvalidRequest("the license is damaged or was edited: invalid signature")
    if trusted and issuer not in trusted:
        raise InvalidRequest(
            f"the license is signed by {format_public_key(issuer)}, which is not one of the trusted license_issuers"
        )
    return _read_payload(text, raw, issuer)


def renews(held: License, fresh: License) -> None:
    """Check that `fresh` may replace `held` in a running cluster.

    Raises:
        InvalidRequest: it has a different identity, or was not issued later.
    """
    if fresh.identity != held.identity:
        raise InvalidRequest(
            f"different license: this node uses {held.identity}, and switching to {fresh.identity} requires "
            "restarting all nodes"
        )
    if fresh.issued_at_ms <= held.issued_at_ms:
        raise InvalidRequest(
            f"this license (issued at {format_utc(fresh.issued_at_ms)}) is not newer than the current license "
            f"{held.license_id} (issued at {format_utc(held.issued_at_ms)})"
        )


def _read_payload(text: str, raw: bytes, issuer: bytes) -> License:
    try:
        written = raw.decode()
    except UnicodeDecodeError:
        raise InvalidRequest("the license's payload is not UTF-8") from None
    payload = _read_object(written, "the license's payload")
    missing = sorted(_PAYLOAD_FIELDS - payload.keys())
    if missing:
        raise InvalidRequest(f"the license's payload is missing {', '.join(missing)}")
    license_id = payload["license_id"]
    max_nodes = payload["max_nodes"]
    if not (isinstance(license_id, str) and LICENSE_ID_PATTERN.match(license_id)):
        raise InvalidRequest(
            f"invalid license_id {_quote(license_id)}: must be 1 to 40 letters, digits, '.', '_' or '-', beginning "
            "with a letter or digit"
        )
    if type(max_nodes) is not int or not 1 <= max_nodes <= LICENSE_MAX_NODES:  # True is an int to isinstance
        raise InvalidRequest(f"invalid max_nodes {_quote(max_nodes)}: must be an integer from 1 to {LICENSE_MAX_NODES}")
    issued_at_ms = _read_time(payload["issued_at"], "issued_at")
    expires_at = payload["expires_at"]
    expires_at_ms = None if expires_at is None else _read_time(expires_at, "expires_at")
    if expires_at_ms is not None and expires_at_ms <= issued_at_ms:
        raise InvalidRequest(
            f"the license expires at {format_utc(expires_at_ms)}, which is not after its issue time, "
            f"{format_utc(issued_at_ms)}"
        )
    return License(text, license_id, issuer, max_nodes, issued_at_ms, expires_at_ms)


def _read_object(text: str, noun: str) -> dict[str, Any]:
    """Parse a JSON object, rejecting duplicate keys, NaN and Infinity."""
    try:
        value = json.loads(text, object_pairs_hook=_unique, parse_constant=int, parse_int=_read_int)
    except KeyError as duplicate:
        raise InvalidRequest(f"{noun} has a duplicate key {_quote(duplicate.args[0])}") from None
    except RecursionError:
        raise InvalidRequest(f"{noun} is nested too deeply") from None
    except ValueError:  # JSONDecodeError, a number that is too long, and `int` of NaN or Infinity
        raise InvalidRequest(f"{noun} is not JSON") from None
    if _is_deeper(value, _DEPTH_MAX):
        raise InvalidRequest(f"{noun} is nested too deeply")
    if not isinstance(value, dict):
        raise InvalidRequest(f"{noun} is not a JSON object")
    return value


def _unique(pairs: list[tuple[str, Any]]) -> dict[str, Any]:
    found: dict[str, Any] = {}
    for key, value in pairs:
        if key in found:
            raise KeyError(key)
        found[key] = value
    return found


def _is_deeper(value: object, depth: int) -> bool:
    """Return whether objects and arrays are nested more than `depth` levels deep."""
    level = [value]
    for _ in range(depth):
        containers = [one for one in level if isinstance(one, dict | list)]
        level = [item for one in containers for item in (one.values() if isinstance(one, dict) else one)]
    return any(isinstance(one, dict | list) for one in level)


def _read_int(digits: str) -> int:
    if len(digits) > _DIGITS_MAX:
        raise ValueError("number has too many digits")
    return int(digits)


def _read_base64(value: object, noun: str, size: int | None) -> bytes:
    """Decode base64, accepting only the canonical encoding."""
    try:
        raw = a2b_base64(value, strict_mode=True) if isinstance(value, str) else None
    except ValueError:
        raw = None
    if raw is None or b64encode(raw).decode() != value:
        raise InvalidRequest(f"the license's {noun} is not base64")
    if size is not None and len(raw) != size:
        raise InvalidRequest(f"the license's {noun} must be {size} bytes, not {len(raw)}")
    return raw


def _read_time(value: object, noun: str) -> int:
    if not isinstance(value, str):
        raise InvalidRequest(f"invalid {noun} {_quote(value)}: expected a time such as 2027-01-01T00:00:00Z")
    try:
        return parse_utc(value)
    except ValueError as error:
        raise InvalidRequest(f"{noun}: {error}") from None


def _quote(value: object) -> str:
    shown = ascii(value)
    return truncate(shown, _SHOWN_MAX)
