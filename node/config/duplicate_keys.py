"""Preserves duplicate keys. HCL uses them for repeated blocks, and a JSON parser would keep only the last."""

from collections.abc import Iterable
from typing import Any


class Repeated(list[Any]):
    """All values of a duplicate key, in file order."""


def collect(pairs: Iterable[tuple[str, Any]]) -> dict[str, Any]:
    """Build a dict in which each duplicate key maps to a `Repeated`."""
    found: dict[str, list[Any]] = {}
    for key, value in pairs:
        found.setdefault(key, []).extend(occurrences(value))
    return {key: values[0] if len(values) == 1 else Repeated(values) for key, values in found.items()}


def occurrences(value: Any) -> list[Any]:
    """Return each value that a key was given."""
    return value if isinstance(value, Repeated) else [value]
