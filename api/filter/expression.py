"""The parsed form of a filter: matches, and how they are joined."""

from dataclasses import dataclass
from enum import Enum


class BadFilter(ValueError):
    """A filter that is malformed, or names what does not exist. The text is the reason."""


class Operator(Enum):
    """The operators of a match; the value is the name in refusals."""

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
    """A selector, an operator and a value (None: the operator takes none)."""

    selector: tuple[str, ...]
    operator: Operator
    value: str | None


@dataclass(frozen=True, slots=True)
class Not:
    """The opposite of an expression."""

    part: "Expression"


@dataclass(frozen=True, slots=True)
class Every:
    """Expressions joined by `and`."""

    parts: tuple["Expression", ...]


@dataclass(frozen=True, slots=True)
class Some:
    """Expressions joined by `or`."""

    parts: tuple["Expression", ...]


Expression = Match | Not | Every | Some
