"""Reads the names, dates and key identifiers of an X.509 certificate, as RFC 5280 lays them out in section 4.1.

A host with its own certificate needs only these fields, to report when its chain expires. `cryptography` would add
11 MiB to that host, and the `ssl` module does not expose key identifiers. Nothing here checks a signature, so the
result must never decide whom to trust.

DER encodes each element as a tag, a length and its content. The content of a sequence or a set is further elements.
"""

import re
import ssl
from datetime import datetime
from typing import Final

import msgspec

type Name = tuple[tuple[bytes, str], ...]
"""The attributes of a distinguished name, each as its object identifier in DER and its value."""
type _Element = tuple[int, bytes]
"""A tag and its content."""

_UTC_TIME: Final = 0x17
_KEY_IDENTIFIER: Final = 0x80
_VERSION: Final = 0xA0
_EXTENSIONS: Final = 0xA3
_LONG_LENGTH: Final = 0x80
"""With this bit, the rest of a length's first byte counts the bytes that hold the length."""

_ENCODINGS: Final = frozendict({0x14: "latin-1", 0x1C: "utf-32-be", 0x1E: "utf-16-be"})
"""By tag: TeletexString, UniversalString and BMPString. The other string types are UTF-8 or subsets of it."""
_TIME: Final = re.compile(r"([0-9]{8})([0-9]{6}Z)")

_SUBJECT_KEY_ID: Final = b"\x55\x1d\x0e"
_AUTHORITY_KEY_ID: Final = b"\x55\x1d\x23"
_LABELS: Final = frozendict(
    {b"\x55\x04\x03": "CN", b"\x55\x04\x06": "C", b"\x55\x04\x0a": "O", b"\x55\x04\x0b": "OU"},
)


class Fields(msgspec.Struct, frozen=True):
    """What path building needs of a certificate. The key identifiers are optional in X.509."""

    subject: Name
    key_id: bytes | None
    issuer: Name
    issuer_key_id: bytes | None
    valid_from: float
    expires_at: float


def read_fields(pem: str) -> Fields:
    """Parse one certificate. Raises `ValueError` if these fields, or the structure around them, are malformed."""
    (certificate,) = _contents(ssl.PEM_cert_to_DER_cert(pem))
    signed, _algorithm, _signature = _contents(certificate)
    elements = _elements(signed)
    required = [content for tag, content in elements if tag != _VERSION]
    _serial, _algorithm, issuer, validity, subject, *_ = required
    valid_from, expires_at = map(_time, _elements(validity))
    extensions = _extensions(dict(elements).get(_EXTENSIONS))

    key_id = issuer_key_id = None
    if _SUBJECT_KEY_ID in extensions:
        (key_id,) = _contents(extensions[_SUBJECT_KEY_ID])
    if _AUTHORITY_KEY_ID in extensions:
        (references,) = _contents(extensions[_AUTHORITY_KEY_ID])
        issuer_key_id = dict(_elements(references)).get(_KEY_IDENTIFIER)
    return Fields(_name(subject), key_id, _name(issuer), issuer_key_id, valid_from, expires_at)


def format_name(name: Name) -> str:
    """Return the attributes by which people know a CA, with the most specific one first, as in "CN=R3,O=Example"."""
    return ",".join(f"{_LABELS[kind]}={value}" for kind, value in reversed(name) if kind in _LABELS)


def _name(content: bytes) -> Name:
    """Decode the values, because a CA and the certificates that it issues may use different string types."""
    attributes = []
    for group in _contents(content):
        for attribute in _contents(group):
            (_, kind), (tag, value) = _elements(attribute)
            attributes.append((kind, value.decode(_ENCODINGS.get(tag, "utf-8"), errors="replace")))
    return tuple(attributes)


def _time(element: _Element) -> float:
    tag, content = element
    text = content.decode("ascii")
    if tag == _UTC_TIME:  # its two-digit years run from 1950 to 2049
        text = ("19" if text >= "50" else "20") + text
    parts = _TIME.fullmatch(text)
    if parts is None:
        raise ValueError("a date is malformed")
    return datetime.fromisoformat(f"{parts[1]}T{parts[2]}").timestamp()


def _extensions(content: bytes | None) -> dict[bytes, bytes]:
    """Return the value of each extension by its object identifier."""
    if content is None:
        return {}
    (extensions,) = _contents(content)
    return {kind: value for kind, *_is_critical, value in map(_contents, _contents(extensions))}


def _contents(data: bytes) -> list[bytes]:
    return [content for _, content in _elements(data)]


def _elements(data: bytes) -> list[_Element]:
    """Split consecutive elements, without looking into them."""
    elements = []
    end = 0
    while end < len(data):
        start = end + 2
        tag, length = data[end:start]
        if length & _LONG_LENGTH:
            length_size = length - _LONG_LENGTH
            length = int.from_bytes(data[start : start + length_size])
            start += length_size
        end = start + length
        if end > len(data):
            raise ValueError("an element is truncated")
        elements.append((tag, data[start:end]))
    return elements
