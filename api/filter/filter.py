"""Filters of lists, in Consul's language: which entries a listing keeps.

    Service == web and "v1" in Tags
    not (Checks.Status == critical or Node.Meta["rack"] != r1)

A filter is parsed (`grammar`), checked against the fields of the listing (`schema`), and compiled into a test of one
entry. A match inside a list of structs is true if it is true of any of them, with negated operators too: `Checks.Status
!= passing` keeps what has a check that is not passing. A key that a map lacks differs from everything: only `==`, `in`
and `contains` are false for it. `matches` needs an extra package (`regexp`).
"""

import operator
from collections.abc import Callable, Mapping
from typing import Any, Final

from shoal.api.filter.expression import BadFilter, Every, Expression, Match, Not, Operator, Some
from shoal.api.filter.grammar import parse_filter
from shoal.api.filter.literal import INVALID, parse_integer
from shoal.api.filter.regexp import BadRegexp, Regexp, TimeSpent
from shoal.api.filter.schema import Field, FieldKind, Schema
from shoal.api.http.query import parse_bool
from shoal.protocol.catalog.text import quote

FILTER_LENGTH_MAX: Final = 1_024

Filter = Callable[[Mapping[str, Any]], bool]
_Test = Callable[[Any], bool]
"""Of a field's value; None: the entry does not show it."""

_EQUALITY: Final = frozenset({Operator.EQUAL, Operator.NOT_EQUAL})
_PRESENCE: Final = frozenset({Operator.IN, Operator.NOT_IN})
_EMPTINESS: Final = frozenset({Operator.EMPTY, Operator.NOT_EMPTY})
_OPERATORS: Final = {
    FieldKind.TEXT: _EQUALITY | _PRESENCE | {Operator.MATCHES, Operator.NOT_MATCHES},
    FieldKind.BOOL: _EQUALITY,
    FieldKind.INTEGER: _EQUALITY,
    FieldKind.TEXTS: _PRESENCE | _EMPTINESS,
    FieldKind.MAP: _PRESENCE | _EMPTINESS,
    FieldKind.STRUCT: frozenset[Operator](),
    FieldKind.STRUCTS: _EMPTINESS,
}
"""The operators of each kind of field."""

_OPPOSITES: Final = {
    Operator.NOT_EQUAL: Operator.EQUAL,
    Operator.NOT_IN: Operator.IN,
    Operator.NOT_EMPTY: Operator.EMPTY,
    Operator.NOT_MATCHES: Operator.MATCHES,
}
_FALSE_WITHOUT_KEY: Final = frozenset({Operator.EQUAL, Operator.IN, Operator.NOT_EMPTY})
"""False for a key that a map lacks; all other operators are true, `matches` too."""

_ZEROS: Final[dict[FieldKind, Any]] = {
    FieldKind.TEXT: "",
    FieldKind.BOOL: False,
    FieldKind.INTEGER: 0,
    FieldKind.TEXTS: (),
    FieldKind.MAP: {},
}
"""The value of a field that an entry does not show."""


def keep_all(_shape: Mapping[str, Any]) -> bool:
    """Keep everything: the filter of a request without one."""
    return True


def read_expression(text: str) -> Expression:
    """Parse a filter, without a schema.

    Raises:
        BadFilter: it is too long, or malformed.
    """
    if len(text) > FILTER_LENGTH_MAX:
        raise BadFilter(f"it has {len(text)} characters, at most {FILTER_LENGTH_MAX}")
    return parse_filter(text)


def bind_filter(expression: Expression, schema: Schema) -> Filter:
    """Compile an expression into a test of entries with the fields of a schema.

    Raises:
        BadFilter: an unknown selector, an operator that its field does not have, or a value of another type, in the
            words of go-bexpr; the first from left to right.
    """
    return _bind(expression, schema, TimeSpent())


def _bind(expression: Expression, schema: Schema, spent: TimeSpent) -> Filter:
    match expression:
        case Match():
            return _bind_match(expression, Field(FieldKind.STRUCT, schema), spent)
        case Not(part):
            kept = _bind(part, schema, spent)
            return lambda shape: not kept(shape)
        case Every(parts):
            every = [_bind(part, schema, spent) for part in parts]
            return lambda shape: all(keep(shape) for keep in every)
        case Some(parts):
            some = [_bind(part, schema, spent) for part in parts]
            return lambda shape: any(keep(shape) for keep in some)


def _bind_match(match: Match, whole: Field, spent: TimeSpent) -> Filter:
    fields = [whole]
    for position, name in enumerate(match.selector, 1):
        found = fields[-1].find(name)
        if found is None:
            raise BadFilter(f"Selector {_quoted(match.selector[:position])} is not valid")
        fields.append(found)
    kind = fields.pop().kind
    if match.operator not in _OPERATORS[kind]:
        operator_name = quote(match.operator.value)
        raise BadFilter(f"Invalid match operator {operator_name} for selector {_quoted(match.selector)}")
    test = _bind_test(match, kind, spent)
    without_key = match.operator not in _FALSE_WITHOUT_KEY
    for field, name in zip(reversed(fields), reversed(match.selector), strict=True):
        test = _inside(field.kind, name, test, without_key)
    return test


def _quoted(selector: tuple[str, ...]) -> str:
    return quote(".".join(selector))


def _inside(kind: FieldKind, name: str, test: _Test, without_key: bool) -> _Test:
    """Wrap the test of a field into one of the struct or map that contains it."""
    if kind is FieldKind.MAP:
        return lambda held: test(held[name]) if held and name in held else without_key
    if kind is FieldKind.STRUCTS:
        return lambda held: any(test(one.get(name)) for one in held or ())
    return lambda held: test(held.get(name) if held else None)


def _bind_test(match: Match, kind: FieldKind, spent: TimeSpent) -> _Test:
    applied = _OPPOSITES.get(match.operator, match.operator)
    test = _bind_plain_test(applied, "" if match.value is None else match.value, kind, match.selector, spent)
    return test if applied is match.operator else lambda held: not test(held)


def _bind_plain_test(
    applied: Operator, value: str, kind: FieldKind, selector: tuple[str, ...], spent: TimeSpent
) -> _Test:
    if applied is Operator.EMPTY:
        return operator.not_
    zero = _ZEROS[kind]
    if applied is Operator.IN:
        return lambda held: value in (held or zero)
    if applied is Operator.EQUAL:
        wanted = _coerce(value, kind, selector)
        return lambda held: (zero if held is None else held) == wanted
    try:
        regexp = Regexp(value, spent)
    except BadRegexp as error:
        raise BadFilter(str(error)) from None
    return lambda held: regexp.is_in(held or "")


def _coerce(value: str, kind: FieldKind, selector: tuple[str, ...]) -> str | bool | int:
    """Convert a value to the type of its field; refuse it in the words of Go."""
    try:
        if kind is FieldKind.INTEGER:
            return parse_integer(value)
        if kind is FieldKind.BOOL:
            return parse_bool(value)
    except ValueError as error:
        reader, why = ("ParseInt", str(error)) if kind is FieldKind.INTEGER else ("ParseBool", INVALID)
        reason = f"strconv.{reader}: parsing {quote(value)}: {why}"
        sentence = f"Failed to coerce value {quote(value)} for selector {_quoted(selector)}: {reason}"
        raise BadFilter(sentence) from None
    return value
