"""ULIDs: 128-bit identifiers that sort by age, made of a 48-bit millisecond timestamp and 80 other bits."""

from typing import NewType

ULID_SIZE = 16
ULID_TEXT_LENGTH = 26
TIME_SIZE = 6
TIME_MS_MAX = (1 << 48) - 1

MemberId = NewType("MemberId", bytes)
"""16 bytes: creation time in ms, then the first 80 bits of a hash over the public key and that time."""

ClusterId = NewType("ClusterId", bytes)
"""16 bytes, a ULID whose last 80 bits are random."""

_ALPHABET = "0123456789ABCDEFGHJKMNPQRSTVWXYZ"  # Crockford's base32
_VALUES = {char: value for value, char in enumerate(_ALPHABET)}
_VALUES |= {char.lower(): value for char, value in _VALUES.items()}
_PAIRS = [first + second for first in _ALPHABET for second in _ALPHABET]
_PAIR_SHIFTS = range(120, -1, -10)


def format_ulid(raw: bytes) -> str:
    """Format 16 bytes as 26 characters of base32."""
    number = int.from_bytes(raw, "big")
    return "".join([_PAIRS[(number >> shift) & 1_023] for shift in _PAIR_SHIFTS])


def parse_ulid(text: str) -> bytes:
    """Parse 26 characters of base32, in either case.

    Raises:
        ValueError: the length is wrong, a character is not in Crockford's alphabet, or the value exceeds 128 bits.
    """
    if len(text) != ULID_TEXT_LENGTH:
        raise ValueError(f"an ID must have {ULID_TEXT_LENGTH} characters, not {len(text)}")
    number = 0
    for char in text:
        value = _VALUES.get(char)
        if value is None:
            raise ValueError(f"invalid character {char!r} in ID")
        number = number << 5 | value
    if number >> 128:
        raise ValueError("ID exceeds 128 bits: its first character must be 0 to 7")
    return number.to_bytes(ULID_SIZE, "big")


def compose_ulid(time_ms: int, tail: bytes) -> bytes:
    """Join a creation time (unix ms, 0 to 2**48 - 1) and 10 hashed or random bytes."""
    if len(tail) != ULID_SIZE - TIME_SIZE:
        raise ValueError(f"an ID's tail must be {ULID_SIZE - TIME_SIZE} bytes, not {len(tail)}")
    return time_ms.to_bytes(TIME_SIZE, "big") + tail


def ulid_time_ms(raw: bytes) -> int:
    """Return an id's creation time in unix ms. Its creator chose that time, and nothing verifies it."""
    return int.from_bytes(raw[:TIME_SIZE], "big")
