"""JSON encoding: whole values, large lists in steps (see `shoal.node.runtime.scheduler`), and RFC 3339 timestamps."""

from collections.abc import Callable, Iterable, Mapping
from io import BytesIO
from typing import Any, Final

import msgspec

from shoal.api.facade.moments import format_moment as format_moment  # noqa: PLC0414  # re-exported
from shoal.node.runtime.scheduler import Steps

PRETTY_INDENT: Final = 4


type Keep = Callable[[Mapping[str, Any]], bool]


class JsonList(msgspec.Struct, frozen=True):
    """A lazy list that `write_json` encodes one entry per step. `keep` filters the entries."""

    entries: Iterable[Any]
    keep: Keep | None = None


class JsonObject(msgspec.Struct, frozen=True):
    """Like `JsonList`, for an object. `keep` filters by value."""

    entries: Iterable[tuple[str, Any]]
    keep: Keep | None = None

    @classmethod
    def of(cls, response_type: type, **fields: object) -> JsonObject:
        """Return an object with exactly the fields of a TypedDict. Its values may be lazy lists and objects."""
        return cls([(name, fields[name]) for name in response_type.__annotations__])


def encode_json(value: object, pretty: bool = False) -> bytes:
    """Encode a value. Its strings must be valid Unicode."""
    plain = msgspec.json.encode(value)
    return prettify(plain) if pretty else plain


def prettify(plain: bytes) -> bytes:
    """Indent JSON and end it with a newline, as Nomad and Consul do."""
    return msgspec.json.format(plain, indent=PRETTY_INDENT) + b"\n"


def write_json(value: object, is_pretty: bool = False) -> Steps[bytes]:
    """Like `encode_json`, in steps.

    A `JsonList` or `JsonObject` must be at the top level or directly inside another one.
    """
    out = BytesIO()
    margin = b"\n" if is_pretty else b""
    if isinstance(value, JsonList | JsonObject):
        yield from _write_entries(out, value, margin)
    else:
        out.write(_encode(value, margin))
    out.write(margin)
    return out.getvalue()


def encode_list_entry(value: object, is_pretty: bool) -> bytes:
    """Encode an entry of a top-level list as `write_json` does, without the comma."""
    margin = b"\n" + b" " * PRETTY_INDENT if is_pretty else b""
    return margin + _encode(value, margin)


def encode_list_end(*, is_empty: bool, is_pretty: bool) -> bytes:
    """Return what `write_json` puts after the entries of a top-level list."""
    if not is_pretty:
        return b"]"
    return b"]\n" if is_empty else b"\n]\n"


def _write_entries(out: BytesIO, whole: JsonList | JsonObject, margin: bytes) -> Steps[None]:
    """`margin` is the newline and indentation before the closing bracket; empty for compact JSON."""
    is_object = isinstance(whole, JsonObject)
    keep = whole.keep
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
    return msgspec.json.format(plain, indent=PRETTY_INDENT).replace(b"\n", margin)  # newlines in strings are escaped
