"""Reads responses for the command line, which meets agents of another version during a rolling upgrade.

`Client` validates a whole response and drops the fields that it does not know. Here a response keeps every field, for
`--json`, and each is validated only when it is read, so an agent may lack those that a command does not show.
Enumerations and bytes stay strings, because a newer agent may have more values.
"""

from collections.abc import Sequence
from enum import EnumType
from functools import cache
from types import UnionType
from typing import Any, Literal, Union, cast, get_args, get_origin, get_type_hints, is_typeddict

from shoal.client.typed import convert, unexpected

_field_types = cache(get_type_hints)


def read_tolerantly[T](value: object, kind: type[T]) -> T:
    """Return decoded JSON as `kind`. Reading a missing or invalid field of the result raises ClientError."""
    return cast(T, _read(value, kind, ""))


class _Fields(dict[str, Any]):
    """A JSON object that validates its fields against a TypedDict as they are read."""

    def __init__(self, fields: dict[str, Any], kind: Any) -> None:
        super().__init__(fields)
        self._types = _field_types(kind)

    def __getitem__(self, key: str) -> Any:
        if key not in self:
            raise unexpected("the field is missing", key)
        return _read(super().__getitem__(key), self._types.get(key, Any), key)

    def get(self, key: str, default: Any = None) -> Any:
        return self[key] if key in self else default


def _read(value: object, kind: Any, field: str) -> Any:
    if type(value) is kind:
        return value
    if is_typeddict(kind):
        return _Fields(convert(value, dict, field), kind)
    origin = get_origin(kind)
    if origin in (Union, UnionType):  # always `X | None`
        return None if value is None else _read(value, get_args(kind)[0], field)
    if origin is Sequence:
        return [_read(item, get_args(kind)[0], field) for item in convert(value, list, field)]
    is_text = origin is Literal or kind is bytes or isinstance(kind, EnumType)
    return convert(value, str if is_text else kind, field)
