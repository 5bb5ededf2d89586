"""Reads the arguments of the Python interfaces. Each function returns the plain form, or raises `InvalidRequest`."""

from collections.abc import Iterable, Mapping
from enum import Enum
from math import isnan
from reprlib import repr as abbreviate
from typing import Any, SupportsFloat

from shoal.protocol.address import Address
from shoal.protocol.error import InvalidRequest
from shoal.protocol.status import Status

Addresses = str | Address | Iterable[str | Address]


def invalid(what: str, expected: str, value: object) -> InvalidRequest:
    """Return the error for an argument that is not what was expected."""
    return InvalidRequest(f"{what} must be {expected}, not {abbreviate(value)}")


def as_list(value: object) -> list[Any]:
    """Return the items of a collection. A string, mapping or address counts as one item, and None as no items."""
    if isinstance(value, Iterable) and not isinstance(value, str | bytes | Mapping | Address):
        return list(value)
    return [] if value is None else [value]


def as_text(what: str, value: object) -> str:
    """Accept a string."""
    if not isinstance(value, str):
        raise invalid(what, "a string", value)
    return value


def as_texts(what: str, value: object) -> list[str]:
    """Accept one string or several."""
    items = as_list(value)
    if not all(isinstance(item, str) for item in items):
        raise invalid(what, "a string or a list of strings", value)
    return items


def as_addresses(value: object) -> list[str]:
    """Accept one gossip address or several."""
    return as_texts("addresses", [str(one) if isinstance(one, Address) else one for one in as_list(value)])


def as_statuses(values: Iterable[object]) -> list[Status]:
    """Accept statuses, their strings, and lists of either."""
    items = [item for value in values for item in as_list(value)]
    for item in items:
        if item not in tuple(Status):
            raise invalid("a status", f"one of {', '.join(Status)}", item)
    return list(map(Status, items))


def as_tags(value: Any) -> dict[str, str]:
    """Accept a member's tags, as a mapping or as pairs."""
    pairs = list(value.items()) if isinstance(value, Mapping) else as_list(value or None)
    if all(map(_is_tag, pairs)):
        return dict(pairs)
    raise invalid("tags", "a mapping of strings to strings, such as {'role': 'web'}", value)


def _is_tag(pair: object) -> bool:
    return isinstance(pair, tuple | list) and len(pair) == 2 and all(isinstance(part, str) for part in pair)


def as_seconds(what: str, value: object) -> float:
    """Accept a number of seconds. The caller checks its range."""
    if not isinstance(value, SupportsFloat) or isnan(value):
        raise invalid(what, "a number of seconds", value)
    return float(value)


def as_timeout(value: object) -> float:
    """Accept a time limit. A negative one, such as the time until a deadline that has passed, counts as 0."""
    return max(0.0, as_seconds("timeout", value))


def as_count(what: str, value: object) -> int:
    """Accept a whole number."""
    if not isinstance(value, SupportsFloat) or not float(value).is_integer():
        raise invalid(what, "a whole number", value)
    return int(float(value))


def as_flag(what: str, value: object) -> bool:
    """Accept True or False."""
    if value not in (True, False):
        raise invalid(what, "True or False", value)
    return bool(value)


def as_definition(name: object, port: object, fields: Mapping[str, object]) -> dict[str, Any]:
    """Return the arguments of `register` as a service definition. One tag or check needs no list."""
    lists = {key: as_list(fields[key]) for key in ("tags", "checks") if key in fields}
    definition = {"name": as_text("the service's name", name), "port": as_count("port", port), **fields, **lists}
    if check := definition.pop("check", None):
        definition["checks"] = [*as_list(check), *lists.get("checks", ())]
    return definition


def as_json(value: Any) -> Any:
    """Convert a definition to the types that its reader expects."""
    match value:
        case Mapping():
            return {as_text("a key", key): as_json(item) for key, item in value.items()}
        case list() | tuple():
            return list(map(as_json, value))
        case Enum():
            return as_json(value.value)
        case str() | int() | float() | None:
            return value
    raise invalid("a field of a service", "a string, number, list or mapping", value)
