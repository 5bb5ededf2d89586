"""Build large responses incrementally, so that the engine keeps running (see docs/design/event-loop.md).

A function that lists members, instances or checks is a generator: it yields behind each entry, and returns its result.
`fast_path` runs the steps, and lets the loop go round when they have taken a portion of time. The lists may change
at each yield: take an answer's index before the first step, and read what belongs together within one step.
"""

import heapq
from collections.abc import Callable, Generator, Iterable, Mapping, Sequence
from dataclasses import dataclass
from io import BytesIO
from typing import Any, Final, TypeAlias, TypeVar

import msgspec

T = TypeVar("T")

Steps: TypeAlias = Generator[None, None, T]
"""Work with a result. A step handles one entry, or one node's entries, or takes a brief look at each member."""

SORTED_AT_ONCE: Final = 1_024
"""Entries that one step sorts: some milliseconds where the key is a hash or a distance."""
PRETTY_INDENT: Final = 4
"""As Nomad and Consul indent."""

Keep: TypeAlias = Callable[[Mapping[str, Any]], bool]


@dataclass(frozen=True, slots=True)
class JsonList:
    """A list that `write_json` writes an entry a step. It reads `entries` once, and leaves out what `keep` refuses."""

    entries: Iterable[Any]
    keep: Keep | None = None


@dataclass(frozen=True, slots=True)
class JsonObject:
    """An object that is written as a `JsonList` is; `keep` judges the values."""

    entries: Iterable[tuple[str, Any]]
    keep: Keep | None = None


def gather(items: Iterable[T], keep: Callable[[T], object] | None = None) -> Steps[list[T]]:
    """Read an item a step; return those that `keep` selects."""
    kept: list[T] = []
    for item in items:
        if keep is None or keep(item):
            kept.append(item)
        yield
    return kept


def sort(items: Sequence[T], key: Callable[[T], Any] | None = None) -> Steps[list[T]]:
    """Return what `sorted` returns."""
    runs: list[list[Any]] = []
    for begin in range(0, len(items), SORTED_AT_ONCE):
        runs.append(list(items[begin : begin + SORTED_AT_ONCE]))
        runs[-1].sort(key=key)
        yield
    return runs[0] if len(runs) == 1 else (yield from gather(heapq.merge(*runs, key=key)))


def write_json(value: object, is_pretty: bool = False) -> Steps[bytes]:
    """Return the bytes that `api.http.responses.encode_json` returns for the plain lists and objects.

    A `JsonList` or `JsonObject` may stand at the top, or directly inside another.
    """
    out = BytesIO()
    margin = b"\n" if is_pretty else b""
    if isinstance(value, JsonList | JsonObject):
        yield from _write_entries(out, value, margin)
    else:
        out.write(_encode(value, margin))
    out.write(margin)
    return out.getvalue()


def _write_entries(out: BytesIO, whole: JsonList | JsonObject, margin: bytes) -> Steps[None]:
    """`margin` begins the line of the closing bracket; it is empty in plain JSON."""
    is_object, keep = isinstance(whole, JsonObject), whole.keep
    inner = margin and margin + b" " * PRETTY_INDENT
    colon = b": " if margin else b":"
    out.write(b"{" if is_object else b"[")
    comma = b""
    for entry in whole.entries:
        value: Any = entry[1] if is_object else entry
        if keep is None or keep(value):
            out.write(comma + inner)
            comma = b","
            if is_object:
                out.write(msgspec.json.encode(entry[0]) + colon)
            if isinstance(value, (JsonList, JsonObject)):
                yield from _write_entries(out, value, inner)
            else:
                out.write(_encode(value, inner))
        yield
    out.write((comma and margin) + (b"}" if is_object else b"]"))


def _encode(value: object, margin: bytes) -> bytes:
    plain = msgspec.json.encode(value)
    if not margin:
        return plain
    return msgspec.json.format(plain, indent=PRETTY_INDENT).replace(b"\n", margin)  # a text has no bare line break
