"""The bodies of requests to Consul's dialect: JSON of any bytes, as Go's decoder reads it."""

import json
import logging
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any, Final

import msgspec

from shoal.api.http.request import Request
from shoal.decoding import EncodingError, decode_text
from shoal.protocol.catalog.fields import Fields, Undecoded, kind_of
from shoal.protocol.catalog.text import quote

LOGGED_KEYS_MAX: Final = 16
"""Ignored keys that one log line names."""

_BLANKS: Final = " \t\r\n"

_log = logging.getLogger("shoal.http")


@contextmanager
def body_fields(request: Request) -> Iterator[Fields]:
    """Provide the body of a request, whatever its Content-Type says; then log the keys that were not read.

    Raises:
        InvalidRequest: the body is no JSON object; the text begins as Consul's does.
    """
    fields = _read_fields(request.body)
    yield fields
    if ignored := list(dict.fromkeys(map(str, fields.ignored()))):
        names = ", ".join(map(quote, ignored[:LOGGED_KEYS_MAX]))
        if len(ignored) > LOGGED_KEYS_MAX:
            names += f" and {len(ignored) - LOGGED_KEYS_MAX} more"
        route = request.rule.partition("<")[0]
        _log.warning("ignored keys in the body of a request to %s: %s", route, names)


def _read_fields(body: bytes) -> Fields:
    if not body.strip():
        raise Undecoded("EOF")
    try:
        value = _decode(body)
    except EncodingError as error:
        raise Undecoded(f"the body is not UTF-8: it is {error.encoding}") from None
    except ValueError:
        raise Undecoded("the body is not JSON") from None
    except RecursionError:
        raise Undecoded("the body is nested too deeply") from None
    if value is None:
        value = {}
    if not isinstance(value, dict):
        raise Undecoded(f"the body is {kind_of(value)}, and this route reads an object")
    return Fields(value)


def _decode(body: bytes) -> Any:
    """Decode JSON; a byte that is no UTF-8, or half a surrogate pair, becomes a lone surrogate.

    As Go's decoder does, it reads one value, whatever follows.

    Raises:
        EncodingError: the body is UTF-16 or UTF-32.
        ValueError: the text is not JSON.
        RecursionError: it is nested too deeply.
    """
    try:
        return msgspec.json.decode(body)
    except (msgspec.DecodeError, UnicodeError):  # msgspec accepts neither, nor a byte order mark
        text = decode_text(body, errors="surrogateescape").lstrip(_BLANKS)
        value, _ = _DECODER.raw_decode(text)
        return value


def _refuse_constant(name: str) -> None:
    raise ValueError(f"{name} is no JSON")


_DECODER: Final = json.JSONDecoder(parse_constant=_refuse_constant)
