"""The syntax tree of a filter: matches, combined with `and`, `or` and `not`."""

from dataclasses import dataclass
from enum import Enum

import msgspec


class BadFilter(ValueError):
    """The filter is malformed or selects an unknown field."""


class Operator(Enum):
    """The operators of a match; the value is the name used in error messages."""

    EQUAL = "Equal"
    NOT_EQUAL = "Not Equal"
    IN = "In"
    NOT_IN = "Not In"
    EMPTY = "Is Empty"
    NOT_EMPTY = "Is Not Empty"
    MATCHES = "Matches"
    NOT_MATCHES = "Not Matches"


@dataclass(frozen=True, slots=True)
class Match:
    """A selector, an operator and a value (None for a unary operator)."""

    selector: tuple[str, ...]
    operator: Operator
    value: str | None


class Not(msgspec.Struct, frozen=True):
    """The negation of an expression."""

    part: Expression


class And(msgspec.Struct, frozen=True):
    """Expressions joined by `and`."""

    parts: tuple[Expression, ...]


class Or(msgspec.Struct, frozen=True):
    """Expressions joined by `or`."""

    parts: tuple[Expression, ...]


Expression = Match | Not | And | Or
