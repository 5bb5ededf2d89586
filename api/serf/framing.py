"""The wire format: msgpack values back to back, without length prefixes.

A request is the header `{Command, Seq}`, followed by a body if the command has one. A response is the header
`{Seq, Error}`, followed by a body if the command has one, even after an error. Each record of a stream is a response
with the stream's `Seq`.

Clients disagree about msgpack's str and bin types, so both are accepted for every string. As in Go, unknown fields are
ignored, and a missing or nil field has its zero value.
"""

from collections.abc import Mapping
from itertools import count
from math import isfinite
from typing import Any, Final

import msgpack

from shoal.protocol.error import InvalidRequest, MalformedMessage

VALUE_SIZE_MAX: Final = 1 << 20
"""Bytes in one header or body."""
DECODED_SIZE_FACTOR: Final = 16
"""A decoded value takes up to this many times its encoded size, if it is an array of short strings."""
ARRAY_LENGTH_MAX: Final = 1 << 17
"""Twice the largest payload, which some clients send as an array of numbers."""
MAP_LENGTH_MAX: Final = 1_024
CONTAINERS_MAX: Final = 1_024
"""Arrays, maps and extension values in one header or body. A request needs three, and each costs 60 bytes or more."""
FEED_SIZE_MAX: Final = 1 << 14
"""Bytes per call to `Decoder.feed`."""

_MAP_TYPES: Final = frozenset((*range(0x80, 0x90), 0xDE, 0xDF))
"""The first byte of a msgpack map."""

type Record = Mapping[str, object]
"""The body of a response. It must not have the key `Seq`, by which some clients recognize a header."""


def encode_response(seq: int, body: Record | None = None, error: str = "") -> bytes:
    """Encode a header, and the body if there is one."""
    values = ({"Seq": seq, "Error": error}, body)
    return b"".join(msgpack.packb(value, unicode_errors="replace") for value in values if value is not None)


class Fields:
    """A header or a body.

    The accessors raise `MalformedMessage` if a field has the wrong type, and `InvalidRequest` if text is not UTF-8.
    """

    def __init__(self, value: object = None, encoded_size: int = 0) -> None:
        self.size = encoded_size * DECODED_SIZE_FACTOR
        """An upper estimate of the memory that the fields take."""
        self._fields: dict[bytes, Any] = _expect("a header or body", value, dict)

    def flag(self, key: str) -> bool:
        """Return a boolean."""
        return self._get(key, bool)

    def integer(self, key: str) -> int:
        """Return an integer. JavaScript clients send large ones as floats."""
        value = self._fields.get(key.encode())
        return int(value) if isinstance(value, float) and isfinite(value) else self._get(key, int)

    def seq(self, key: str) -> int:
        """Return a sequence number."""
        if not 0 <= (value := self.integer(key)) < 1 << 64:
            raise MalformedMessage(f"{key} is not an unsigned 64-bit integer")
        return value

    def data(self, key: str) -> bytes:
        """Return bytes, which may also have been sent as an array of numbers."""
        value = self._fields.get(key.encode())
        if not isinstance(value, list):
            return self._get(key, bytes)
        try:
            return bytes(value)
        except TypeError, ValueError:
            raise MalformedMessage(f"{key} is an array of something other than bytes") from None

    def text(self, key: str) -> str:
        """Return a string."""
        return _text(key, self._fields.get(key.encode()))

    def texts(self, key: str) -> list[str]:
        """Return an array of strings."""
        return [_text(key, item) for item in self._get(key, list)]

    def text_map(self, key: str) -> dict[str, str]:
        """Return a map from strings to strings."""
        return {_text(key, name): _text(key, value) for name, value in self._get(key, dict).items()}

    def _get[T](self, key: str, kind: type[T]) -> T:
        return _expect(key, self._fields.get(key.encode()), kind)


class Decoder:
    """Splits a byte stream into headers and bodies. It is unusable once it has raised `MalformedMessage`.

    msgpack allocates an array as soon as it reads the header. To keep memory proportional to the bytes received, a
    value is first scanned without building any objects, and is decoded only once it is complete.
    """

    def __init__(self) -> None:
        self.value_size_max = VALUE_SIZE_MAX
        self._pending = bytearray()
        self._restart_scanner()

    @property
    def size(self) -> int:
        """The memory that an incomplete value takes, here and in the scanner's buffer, which grows by doubling."""
        return 3 * len(self._pending)

    def _restart_scanner(self) -> None:
        self._scanner = msgpack.Unpacker(read_size=FEED_SIZE_MAX, max_buffer_size=VALUE_SIZE_MAX + FEED_SIZE_MAX)
        self._scanner.feed(self._pending)
        self._value_start = 0
        """The position of `_pending` in the scanner's stream."""

    def feed(self, data: bytes | bytearray) -> None:
        """Add up to `FEED_SIZE_MAX` bytes. Call this only after `pop` has returned None."""
        self._pending += data
        self._scanner.feed(data)

    def pop(self) -> Fields | None:
        """Return the next value, or None if it is incomplete.

        Raises:
            MalformedMessage: it is not msgpack, is neither a map nor nil, or exceeds a limit.
        """
        try:
            self._scanner.skip()
            size = self._scanner.tell() - self._value_start
            value = _decode(self._take(size))
        except msgpack.OutOfData:
            # The scanner discards the bytes of finished elements, so its own limit does not bound a whole value.
            self._check_size(len(self._pending))
            if self._pending and self._pending[0] not in _MAP_TYPES:
                raise MalformedMessage("a header or body must be a map") from None
            return None
        except (ValueError, msgpack.UnpackException) as error:
            raise MalformedMessage(f"invalid msgpack: {str(error) or type(error).__name__}") from None
        return Fields(value, size)

    def _take(self, size: int) -> bytearray:
        self._check_size(size)
        data = self._pending[:size]
        del self._pending[:size]
        self._value_start += size
        if size > FEED_SIZE_MAX:  # the scanner never shrinks its buffer
            self._restart_scanner()
        return data

    def _check_size(self, size: int) -> None:
        if size > self.value_size_max:
            raise MalformedMessage(f"a request exceeds the limit of {self.value_size_max} bytes")


def _decode(data: bytearray) -> object:
    numbers = count(1)

    def admit(container: object) -> object:
        if next(numbers) > CONTAINERS_MAX:
            raise MalformedMessage(f"a request exceeds the limit of {CONTAINERS_MAX} arrays, maps and extension values")
        return container

    return msgpack.unpackb(
        data,
        raw=True,
        max_array_len=ARRAY_LENGTH_MAX,
        max_map_len=MAP_LENGTH_MAX,
        list_hook=admit,
        object_hook=admit,
        ext_hook=lambda code, content: admit(msgpack.ExtType(code, content)),
    )


def _expect[T](what: str, value: object, kind: type[T]) -> T:
    if value is None:
        return kind()
    if type(value) is not kind:
        raise MalformedMessage(f"{what} has the type {type(value).__name__}, not {kind.__name__}")
    return value


def _text(key: str, value: object) -> str:
    try:
        return _expect(key, value, bytes).decode()
    except UnicodeDecodeError:
        raise InvalidRequest(f"{key} is not valid UTF-8") from None
