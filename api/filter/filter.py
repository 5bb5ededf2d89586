"""Compile a filter expression into a predicate on the entries of a listing.

    Service == web and "v1" in Tags
    not (Checks.Status == critical or Node.Meta["rack"] != r1)

A match on a list of structs succeeds if it succeeds for any element, even with a negated operator: `Checks.Status !=
passing` keeps the entries that have a check that is not passing. For a key that a map lacks, `==`, `in`, `contains` and
`is not empty` are false, and every other operator is true.
"""

import operator
from collections.abc import Callable, Mapping
from dataclasses import replace
from typing import Any, Final

from shoal.api.filter.expression import And, BadFilter, Expression, Match, Not, Operator, Or
from shoal.api.filter.grammar import parse_filter
from shoal.api.filter.literal import INVALID, parse_integer
from shoal.api.filter.schema import Field, FieldKind, Schema
from shoal.api.http.request import parse_bool
from shoal.node.runtime.regexp import BadRegexp, Regexp, TimeSpent
from shoal.protocol.catalog.text import quote

FILTER_LENGTH_MAX: Final = 1_024

Filter = Callable[[Mapping[str, Any]], bool]
_Test = Callable[[Any], bool]
"""A predicate on a field's value, which is None if the entry lacks the field."""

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

_ZEROS: Final[dict[FieldKind, Any]] = {
    FieldKind.TEXT: "",
    FieldKind.BOOL: False,
    FieldKind.INTEGER: 0,
    FieldKind.TEXTS: (),
    FieldKind.MAP: {},
}
"""The value of a field that an entry lacks."""


def keep_all(_entry: Mapping[str, Any]) -> bool:
    """The filter of a request that has none."""
    return True


def read_expression(text: str) -> Expression:
    """Parse a filter, without a schema.

    Raises:
        BadFilter: if it is too long or malformed.
    """
    if len(text) > FILTER_LENGTH_MAX:
        raise BadFilter(f"the filter is too long: {len(text)} characters (the limit is {FILTER_LENGTH_MAX})")
    return parse_filter(text)


def bind_filter(expression: Expression, schema: Schema) -> Filter:
    """Compile an expression into a predicate on entries with the given schema.

    Raises:
        BadFilter: for the leftmost unknown selector, unsupported operator or mistyped value, with go-bexpr's message.
    """
    return _bind(expression, schema, TimeSpent())


def _bind(expression: Expression, schema: Schema, spent: TimeSpent) -> Filter:
    match expression:
        case Match():
            return _bind_match(expression, Field(FieldKind.STRUCT, schema), spent)
        case Not(part):
            kept = _bind(part, schema, spent)
            return lambda entry: not kept(entry)
        case And(parts):
            every = [_bind(part, schema, spent) for part in parts]
            return lambda entry: all(keep(entry) for keep in every)
        case Or(parts):
            some = [_bind(part, schema, spent) for part in parts]
            return lambda entry: any(keep(entry) for keep in some)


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
    """Lift a predicate on a field to the struct or map that contains the field."""
    if kind is FieldKind.MAP:
        return lambda actual: test(actual[name]) if actual and name in actual else without_key
    if kind is FieldKind.STRUCTS:
        return lambda actual: any(test(one.get(name)) for one in actual or ())
    return lambda actual: test(actual.get(name) if actual else None)


def _bind_test(match: Match, kind: FieldKind, spent: TimeSpent) -> _Test:
    applied = match.operator
    value = match.value or ""
    if applied in _OPPOSITES:
        test = _bind_test(replace(match, operator=_OPPOSITES[applied]), kind, spent)
        return lambda actual: not test(actual)
    if applied is Operator.EMPTY:
        return operator.not_
    zero = _ZEROS[kind]
    if applied is Operator.IN:
        return lambda actual: value in (actual or zero)
    if applied is Operator.EQUAL:
        wanted = _coerce(value, kind, match.selector)
        return lambda actual: (zero if actual is None else actual) == wanted
    try:
        regexp = Regexp(value, spent)
    except BadRegexp as error:
        raise BadFilter(str(error)) from None
    return lambda actual: regexp.is_in(actual or "")


def _coerce(value: str, kind: FieldKind, selector: tuple[str, ...]) -> str | bool | int:
    """Convert a value to the type of its field, or fail with Go's message."""
    try:
        if kind is FieldKind.INTEGER:
            return parse_integer(value)
        if kind is FieldKind.BOOL:
            return parse_bool(value)
    except ValueError as error:
        reader, why = ("ParseInt", str(error)) if kind is FieldKind.INTEGER else ("ParseBool", INVALID)
        reason = f"strconv.{reader}: parsing {quote(value)}: {why}"
        message = f"Failed to coerce value {quote(value)} for selector {_quoted(selector)}: {reason}"
        raise BadFilter(message) from None
    return value
