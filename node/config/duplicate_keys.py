"""Keys that occur more than once in an object. HCL lists blocks that way, and a JSON parser would keep only one."""

from collections.abc import Iterable
from typing import Any


class Repeated(list[Any]):
    """All values of such a key, in the order of the file."""


def collect(pairs: Iterable[tuple[str, Any]]) -> dict[str, Any]:
    """Return an object that has a `Repeated` for each key with several values."""
    found: dict[str, list[Any]] = {}
    for key, value in pairs:
        found.setdefault(key, []).extend(occurrences(value))
    return {key: values[0] if len(values) == 1 else Repeated(values) for key, values in found.items()}


def occurrences(value: Any) -> list[Any]:
    """Return each value that a key was given."""
    return value if isinstance(value, Repeated) else [value]
