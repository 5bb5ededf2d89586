"""JSON objects as Consul's clients write them: keys in any case and spelling, null for a missing value.

Keys are compared in lower case and without underscores, so `ServiceID`, `serviceid` and `service_id` are one; the last
of them counts. Unknown keys are ignored, as by 0.7: later versions refuse them, which breaks clients.

Text may have any bytes, as in Go: what is not Unicode becomes U+FFFD, so that no report of a TTL check is lost for its
output. Only names and ids are strict: two of them would become one.
"""

from collections.abc import Mapping
from math import isfinite
from typing import Any, Final

from shoal.protocol.catalog.duration import DURATION_MAX, SECOND, read_duration
from shoal.protocol.catalog.text import is_unicode, replace_surrogates
from shoal.protocol.error import InvalidRequest

_INTEGER_MAX: Final = (1 << 63) - 1
PARTS_MAX: Final = 4_096
"""Objects in one list or object: as many checks as a node may have. A body has room for 340,000."""


class Undecoded(InvalidRequest):
    """A value is of another type than its field; the text begins as Consul's does."""

    def __init__(self, reason: str) -> None:
        super().__init__(f"Request decode failed: {reason}")
        self.reason = reason


class Fields:
    """One JSON object; a missing value is empty or zero. All methods that read raise InvalidRequest."""

    __slots__ = ("_values",)

    def __init__(self, values: Mapping[str, Any]) -> None:
        self._values = {key.lower().replace("_", ""): value for key, value in values.items() if value is not None}

    @property
    def is_empty(self) -> bool:
        """Whether all its values are empty or zero."""
        return not any(self._values.values())

    def text(self, name: str) -> str:
        """Return text of any bytes: what is not Unicode becomes U+FFFD."""
        return replace_surrogates(self._raw_text(name))

    def name(self, name: str) -> str:
        """Return a name or an id, which must be Unicode."""
        value = self._raw_text(name)
        if not is_unicode(value):
            raise Undecoded(f"{name} is not UTF-8, and names and ids must be")
        return value

    def first_name(self, *names: str) -> str:
        """Return the first name or id that is not empty."""
        return next((text for name in names if (text := self.name(name))), "")

    def _raw_text(self, name: str) -> str:
        value = self._values.get(name, "")
        if not isinstance(value, str):
            raise _wrong(name, "text", value)
        return value

    def flag(self, name: str) -> bool:
        """Return a boolean."""
        value = self._values.get(name, False)
        if not isinstance(value, bool):
            raise _wrong(name, "true or false", value)
        return value

    def integer(self, name: str, default: int = 0) -> int:
        """Return a whole number of 64 bits; 8000.0 is one."""
        value = self._values.get(name, default)
        if isinstance(value, float) and value.is_integer():
            value = int(value)
        if not isinstance(value, int) or isinstance(value, bool) or abs(value) > _INTEGER_MAX:
            raise _wrong(name, "a whole number", value)
        return value

    def number(self, name: str) -> float:
        """Return a number."""
        return _number(name, self._values.get(name, 0.0))

    def numbers(self, name: str) -> tuple[float, ...]:
        """Return a list of numbers."""
        value = self._values.get(name, [])
        if not isinstance(value, list):
            raise _wrong(name, "a list of numbers", value)
        return tuple(_number(name, item) for item in value)

    def duration_s(self, name: str) -> float:
        """Return a duration in seconds, written as in Go or as a number of nanoseconds."""
        value = self._values.get(name, 0)
        if isinstance(value, str):
            if not value:
                return 0.0
            try:
                return read_duration(value) / SECOND
            except ValueError as error:
                raise Undecoded(str(error)) from None
        if isinstance(value, bool) or not isinstance(value, int | float):
            raise _wrong(name, "a duration", value)
        if not isfinite(value) or abs(value) > DURATION_MAX:
            raise Undecoded(f"{name} is longer than any duration")
        return value / SECOND

    def texts(self, name: str) -> tuple[str, ...]:
        """Return a list of texts; null in it is the empty text."""
        value = self._values.get(name, [])
        if not isinstance(value, list) or not all(item is None or isinstance(item, str) for item in value):
            raise _wrong(name, "a list of text", value)
        return tuple(replace_surrogates(item or "") for item in value)

    def text_map(self, name: str) -> dict[str, str]:
        """Return an object of texts; its keys stay as they are, and null in it is the empty text."""
        value = self._values.get(name, {})
        if not isinstance(value, dict) or not all(item is None or isinstance(item, str) for item in value.values()):
            raise _wrong(name, "an object of text", value)
        return {_key(name, key): replace_surrogates(item or "") for key, item in value.items()}

    def texts_map(self, name: str) -> dict[str, tuple[str, ...]]:
        """Return an object of lists of texts; its keys stay as they are, and null is the empty list or text."""
        value = self._values.get(name, {})
        if not isinstance(value, dict):
            raise _wrong(name, "an object of lists of text", value)
        lists = {_key(name, key): items or [] for key, items in value.items()}
        for items in lists.values():
            if not isinstance(items, list) or not all(item is None or isinstance(item, str) for item in items):
                raise _wrong(name, "an object of lists of text", items)
        return {key: tuple(replace_surrogates(item or "") for item in items) for key, items in lists.items()}

    def part_map(self, name: str) -> "dict[str, Fields]":
        """Return an object of objects; its keys stay as they are, and null in it is an empty one."""
        value = self._values.get(name, {})
        if not isinstance(value, dict) or not all(item is None or isinstance(item, dict) for item in value.values()):
            raise _wrong(name, "an object of objects", value)
        _check_count(name, len(value))
        return {_key(name, key): Fields(item or {}) for key, item in value.items()}

    def part(self, name: str) -> "Fields | None":
        """Return an object inside this one; None: there is none."""
        value = self._values.get(name)
        if value is not None and not isinstance(value, dict):
            raise _wrong(name, "an object", value)
        return None if value is None else Fields(value)

    def parts(self, name: str) -> "list[Fields]":
        """Return a list of objects; null in it is skipped."""
        value = self._values.get(name, [])
        if not isinstance(value, list) or not all(item is None or isinstance(item, dict) for item in value):
            raise _wrong(name, "a list of objects", value)
        _check_count(name, len(value))
        return [Fields(item) for item in value if item is not None]


def _check_count(name: str, count: int) -> None:
    if count > PARTS_MAX:
        raise Undecoded(f"{name} has {count} objects, at most {PARTS_MAX}")


def _number(name: str, value: object) -> float:
    if isinstance(value, bool) or not isinstance(value, int | float):
        raise _wrong(name, "a number", value)
    try:
        return float(value)
    except OverflowError:
        raise Undecoded(f"{name} is too large a number") from None


def _key(name: str, key: str) -> str:
    if not is_unicode(key):
        raise Undecoded(f"a key of {name} is not UTF-8, and names must be")
    return key


def _wrong(name: str, wanted: str, value: object) -> Undecoded:
    return Undecoded(f"{name} must be {wanted}, not {kind_of(value)}")


def kind_of(value: object) -> str:
    """Return what a value is, as a refusal names it."""
    match value:
        case None:
            return "null"
        case bool():
            return "a boolean"
        case int() | float():
            return "this number"
        case str():
            return "text"
        case list():
            return "this list"
        case _:
            return "this object"
