"""The fields that a filter may select, and their types.

Selectors are validated against a schema before any entry is tested, so a misspelled one is rejected even when the list
is empty. A field that the schema has but an entry lacks takes Go's zero value.
"""

from collections.abc import Container, Mapping, Sequence
from enum import Enum, auto
from typing import Any, Final, get_args, get_origin, get_type_hints, is_typeddict

import msgspec


class FieldKind(Enum):
    """The type of a field."""

    TEXT = auto()
    BOOL = auto()
    INTEGER = auto()
    TEXTS = auto()
    """A list of strings."""
    MAP = auto()
    """Any string is a valid key, and all values have one type."""
    STRUCT = auto()
    STRUCTS = auto()
    """A list of structs. A match succeeds if it succeeds for any element."""


class Field(msgspec.Struct, frozen=True):
    """A field, with its nested fields."""

    kind: FieldKind
    fields: Schema = msgspec.field(default_factory=dict)
    """The fields of a struct, or of each struct in a list."""
    value: Field | None = None
    """The type of a map's values."""

    def find(self, name: str) -> Field | None:
        """Return the nested field with this name, or None."""
        return self.value if self.kind is FieldKind.MAP else self.fields.get(name)


Schema = Mapping[str, Field]

TEXT: Final = Field(FieldKind.TEXT)
BOOL: Final = Field(FieldKind.BOOL)
INTEGER: Final = Field(FieldKind.INTEGER)
TEXTS: Final = Field(FieldKind.TEXTS)
TEXT_MAP: Final = Field(FieldKind.MAP, value=TEXT)


def struct(fields: Schema) -> Field:
    """Return the field that holds one struct."""
    return Field(FieldKind.STRUCT, fields)


def structs(fields: Schema) -> Field:
    """Return the field that holds a list of structs."""
    return Field(FieldKind.STRUCTS, fields)


def schema_of(response_type: type, omit: Container[str] = ()) -> dict[str, Field]:
    """Derive the fields from a response type, which is a TypedDict, leaving out those in `omit`."""
    return {name: _field_of(hint) for name, hint in get_type_hints(response_type).items() if name not in omit}


def _field_of(hint: Any) -> Field:
    if is_typeddict(hint):
        return struct(schema_of(hint))
    if get_origin(hint) is dict:
        return Field(FieldKind.MAP, value=_field_of(get_args(hint)[1]))
    return {str: TEXT, bool: BOOL, int: INTEGER, Sequence[str]: TEXTS}[hint]
