"""MessagePack encoding and decoding, and the validation of each field that is read from the wire.

`unpack` and the `expect_*` functions raise only MalformedMessage.
"""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial
from ipaddress import ip_address
from typing import Any

import msgpack

from shoal.protocol.characters import find_refused
from shoal.protocol.error import InvalidRequest, MalformedMessage
from shoal.protocol.ulid import ULID_SIZE, MemberId

U32_MAX = (1 << 32) - 1
U63_MAX = (1 << 63) - 1
"""Largest counter or incarnation: fits SQLite's signed integer."""
U64_MAX = (1 << 64) - 1
INCARNATION_MAX = U63_MAX - 1
"""One below the largest value, so that the next incarnation can always be encoded."""

ARRAY_MAX = 4_096
"""Longest array in one message: a sync frame of 64 KiB holds at most some 3,000 ids."""


FIELDS_MAX = 64
"""Fields per value, including any that later versions append."""
ADDED_TYPES = frozenset((int, bool, type(None), float, str, bytes))
"""The types allowed in fields that later versions append, and in arrays of them."""
ADDED_DEPTH_MAX = 16
"""The maximum nesting of arrays in an appended field."""
PACK_BUFFER_SIZE = 4_096
"""The packer's initial buffer size. It grows as needed; msgpack's default is 256 KiB."""
SCAN_SIZE_MIN = 128
"""Shorter input cannot make msgpack allocate more than the 40 KiB that scanning it would take."""
REUSED_SCANNER_SIZE = 2_048
"""Scanners are reused for input up to this size, because creating one costs half as much as decoding a datagram."""

_idle_scanners: list[msgpack.Unpacker] = []
"""At most one for each thread that decodes. A scanner is put back only after valid input, which leaves it empty."""

pack: Callable[[object], bytes] = msgpack.Packer(use_bin_type=True, buf_size=PACK_BUFFER_SIZE).pack
"""Encode lists, tuples, ints, bools, strings and bytes deterministically.

The packer is shared because creating one costs as much as packing a ping. It resets itself after an error.
"""


def unpack(data: bytes, array_max: int = ARRAY_MAX) -> Any:
    """Decode exactly one value. Arrays become tuples of at most `array_max` items.

    Memory is proportional to the size of the data. msgpack allocates an array as soon as it reads the header, so a
    first pass, which builds no objects, checks that every announced item is present.

    Raises:
        MalformedMessage: the data is invalid, exceeds a bound, or contains a map or an extension type.
    """
    size = len(data)
    scanner = None
    try:
        if size >= SCAN_SIZE_MIN:
            scanner = _take_scanner() if size <= REUSED_SCANNER_SIZE else msgpack.Unpacker(max_buffer_size=size)
            scanner.feed(data)
            scanner.skip()
        value = msgpack.unpackb(
            data,
            use_list=False,
            raw=False,
            max_str_len=size,
            max_bin_len=size,
            max_array_len=array_max if array_max < size else size,
            max_map_len=0,
            max_ext_len=0,
        )
    except (ValueError, TypeError, msgpack.UnpackException, RecursionError) as error:
        raise MalformedMessage(f"invalid or oversized msgpack value: {str(error) or type(error).__name__}") from None
    if scanner is not None and size <= REUSED_SCANNER_SIZE:
        _idle_scanners.append(scanner)
    return value


def _take_scanner() -> msgpack.Unpacker:
    try:
        return _idle_scanners.pop()
    except IndexError:
        return msgpack.Unpacker(max_buffer_size=REUSED_SCANNER_SIZE)


@contextmanager
def as_request(what: str, prefix: str = "") -> Iterator[None]:
    """Raise InvalidRequest if a local value cannot be encoded, or if other members would reject it."""
    try:
        yield
    except UnicodeEncodeError:
        raise InvalidRequest(f"{what} contains invalid Unicode") from None
    except OverflowError:
        raise InvalidRequest(f"{what} contains a number that is out of range") from None
    except MalformedMessage as error:
        raise InvalidRequest(f"{prefix}{error}") from None


def expect_tuple(value: Any, what: str, size: int) -> tuple[Any, ...]:
    """Accept an array of exactly `size` items."""
    if type(value) is not tuple or len(value) != size:
        raise MalformedMessage(f"{what} must be an array of {size} items")
    return value


def expect_array(value: Any, what: str, size_max: int) -> tuple[Any, ...]:
    """Accept an array of at most `size_max` items."""
    if type(value) is not tuple or len(value) > size_max:
        raise MalformedMessage(f"{what} must be an array of at most {size_max} items")
    return value


def expect_fields(value: Any, what: str, count: int) -> tuple[Any, ...]:
    """Accept an array of at least `count` items, and return the first ones: later versions add fields at the end."""
    if type(value) is not tuple or len(value) < count:
        raise MalformedMessage(f"{what} must be an array of at least {count} fields")
    if len(value) > count:
        _check_added(value[count:], what, ADDED_DEPTH_MAX)
    return value[:count]


def _check_added(fields: tuple[Any, ...], what: str, depth: int) -> None:
    """Validate appended fields, so that all versions accept the same input whatever their recursion limit."""
    for field in fields:
        if type(field) is tuple and depth:
            _check_added(field, what, depth - 1)
        elif type(field) not in ADDED_TYPES:
            raise MalformedMessage(f"{what} has an extra field that has an unsupported type or is nested too deeply")


def expect_int(value: Any, what: str, largest: int, smallest: int = 0) -> int:
    """Accept an integer within bounds. A bool is rejected."""
    if type(value) is not int or not smallest <= value <= largest:
        raise MalformedMessage(f"{what} must be an integer from {smallest} to {largest}")
    return value


def expect_bool(value: Any, what: str) -> bool:
    """Accept a bool."""
    if type(value) is not bool:
        raise MalformedMessage(f"{what} must be true or false")
    return value


def expect_bytes(value: Any, what: str, size: int) -> bytes:
    """Accept exactly `size` bytes."""
    if type(value) is not bytes or len(value) != size:
        raise MalformedMessage(f"{what} must be {size} bytes")
    return value


def expect_blob(value: Any, what: str, size_max: int) -> bytes:
    """Accept at most `size_max` bytes."""
    if type(value) is not bytes or len(value) > size_max:
        raise MalformedMessage(f"{what} must be at most {size_max} bytes")
    return value


def expect_chunks(value: Any, what: str, size: int, count_max: int) -> tuple[Any, ...]:
    """Accept at most `count_max` concatenated items of `size` bytes, and split them."""
    if len(expect_blob(value, what, size * count_max)) % size:
        raise MalformedMessage(f"{what} are truncated: they must be {size} bytes each")
    return tuple(value[at : at + size] for at in range(0, len(value), size))


def expect_id(value: Any) -> MemberId:
    """Accept a member ID."""
    return MemberId(expect_bytes(value, "member id", ULID_SIZE))


def expect_incarnation(value: Any) -> int:
    """Accept an incarnation number."""
    return expect_int(value, "incarnation", INCARNATION_MAX)


expect_number = partial(expect_int, what="number", largest=U32_MAX)
"""Accept the nonce of a ping."""

MAPPED = bytes(10) + b"\xff\xff"
"""The prefix of an IPv4-mapped IPv6 address."""


def expect_host(value: Any) -> str:
    """Accept a unicast IP address of 4 or 16 bytes.

    Addresses are compared, so each must have one form: IPv4-mapped addresses are rejected. So are multicast addresses,
    unspecified ones, which would loop back to the sender, and IPv6 link-local ones, which need a zone.
    """
    if type(value) is not bytes or len(value) not in (4, 16):
        raise MalformedMessage("address must be 4 or 16 bytes")
    first = value[0]
    if len(value) == 4:
        is_reachable = first != 0 and not 224 <= first < 240
    elif value.startswith(MAPPED):
        raise MalformedMessage("an IPv4 address must be encoded in 4 bytes, not 16")
    else:
        is_reachable = any(value) and first != 0xFF and not (first == 0xFE and value[1] & 0xC0 == 0x80)
    if not is_reachable:
        raise MalformedMessage(f"{ip_address(value)} is not a usable member address")
    return str(ip_address(value))


def expect_text(value: Any, what: str, length_max: int) -> str:
    """Accept a string of at most `length_max` characters, none of which `text` forbids."""
    if type(value) is not str or len(value) > length_max:
        raise MalformedMessage(f"{what} must be a string of at most {length_max} characters")
    refused = find_refused(value)
    if refused is not None:
        raise MalformedMessage(f"{what} must not contain {refused}")
    return value


def expect_any_text(value: Any, what: str, length_max: int, length_min: int = 0) -> str:
    """Accept text with any characters, including line breaks."""
    if type(value) is not str or not length_min <= len(value) <= length_max:
        raise MalformedMessage(f"{what} must be a string of {length_min} to {length_max} characters")
    return value


def expect_text_id(value: str, what: str, length_max: int, size_max: int) -> str:
    """Accept nonempty Unicode text of at most `length_max` characters and `size_max` bytes."""
    try:
        size = len(expect_any_text(value, what, length_max, 1).encode())
    except UnicodeEncodeError:
        raise MalformedMessage(f"{what} is not valid Unicode") from None
    if size > size_max:
        raise MalformedMessage(f"{what} is too long: {size} bytes (the limit is {size_max})")
    return value


def expect_pairs(
    value: Any, what: str, count_max: int, key_length_max: int, text_length_max: int
) -> tuple[tuple[str, str], ...]:
    """Accept key-value pairs of any text, sorted by key and without duplicate keys."""
    pairs: list[tuple[str, str]] = []
    for pair in expect_array(value, what, count_max):
        key, text = expect_tuple(pair, what, 2)
        expect_any_text(key, f"key of {what}", key_length_max, 1)
        if pairs and key <= pairs[-1][0]:
            raise MalformedMessage(f"keys of {what} must be unique and sorted")
        pairs.append((key, expect_any_text(text, f"value of {what}", text_length_max)))
    return tuple(pairs)
