"""Query parameters, read as Go's servers read them; and the bytes of a body.

Text for people (a note, a reason) may have any bytes; all else must be UTF-8 and well escaped where it is read.
"""

import re
from collections.abc import Mapping
from typing import Final, cast
from urllib.parse import unquote_to_bytes

from quart import request

from shoal.api.http.responses import quote_input
from shoal.protocol.catalog.duration import parse_duration
from shoal.protocol.catalog.fields import is_unicode, replace_surrogates
from shoal.protocol.error import InvalidRequest
from shoal.turns import take_turn

PARAMETER_COUNT_MAX: Final = 256
"""More than a join through 64 addresses with every option needs."""

_NO_ESCAPE: Final = re.compile(rb"%(?![0-9A-Fa-f]{2})")
_ESCAPE_SIZE: Final = 3

INDEX_MAX: Final = (1 << 64) - 1

_TRUE: Final = frozenset({"1", "t", "T", "TRUE", "true", "True"})
_FALSE: Final = frozenset({"0", "f", "F", "FALSE", "false", "False"})


def parse_bool(text: str) -> bool:
    """Return a boolean, written as Go's strconv.ParseBool accepts it; not the empty text.

    Raises:
        ValueError: anything else.
    """
    if text in _TRUE:
        return True
    if text in _FALSE:
        return False
    raise ValueError(f"{quote_input(text)} is neither true nor false")


def parse_index(text: str) -> int:
    """Return a whole number of 64 bits without sign.

    Raises:
        ValueError: anything else.
    """
    if not (text.isascii() and text.isdigit() and len(text) <= len(str(INDEX_MAX))) or int(text) > INDEX_MAX:
        raise ValueError(f"{quote_input(text)} is no index")
    return int(text)


def find_bad_escape(raw: bytes) -> str:
    """Return the first `%` that begins no escape, with the two characters behind it; empty: there is none."""
    found = _NO_ESCAPE.search(raw)
    return "" if found is None else raw[found.start() : found.start() + _ESCAPE_SIZE].decode("latin-1")


class Query:
    """The parameters of one request; where one is repeated, the first counts, unless `every` reads all.

    Methods that read values raise InvalidRequest where one is not UTF-8 or not well escaped; `words` never does.
    """

    __slots__ = ("_dropped", "_values")

    def __init__(self, values: Mapping[str, list[str]], dropped: frozenset[str] = frozenset()) -> None:
        """Values have a surrogate for each byte that is not UTF-8; `dropped` are the names of badly escaped values."""
        self._values = values
        self._dropped = dropped

    @classmethod
    def parse(cls, raw: bytes) -> "Query":
        """Parse the bytes of a query; a pair with a `%` that begins no escape is dropped, as Go does.

        Raises:
            InvalidRequest: too many parameters.
        """
        if not raw:
            return _EMPTY
        pairs = [pair for pair in raw.split(b"&") if pair]
        if len(pairs) > PARAMETER_COUNT_MAX:
            raise InvalidRequest(f"the query has more than {PARAMETER_COUNT_MAX} parameters")
        values: dict[str, list[str]] = {}
        dropped: set[str] = set()
        for pair in pairs:
            name, _, value = pair.partition(b"=")
            if _NO_ESCAPE.search(name):
                continue
            if _NO_ESCAPE.search(value):
                dropped.add(_unescape(name))
            else:
                values.setdefault(_unescape(name), []).append(_unescape(value))
        return cls(values, frozenset(dropped))

    @property
    def names(self) -> frozenset[str]:
        """The parameters that were given, also those whose value cannot be read."""
        return self._dropped.union(self._values)

    def first(self, name: str) -> str | None:
        """Return the first value, which may be empty; None: not given."""
        values = self.every(name)
        return values[0] if values else None

    def every(self, name: str) -> list[str]:
        """Return all values in their order."""
        if name in self._dropped:
            raise InvalidRequest(f"the query has a % that is no escape in {name}")
        values = self._values.get(name, [])
        if not all(is_unicode(value) for value in values):
            raise InvalidRequest(f"the query is not percent-encoded UTF-8 in {name}")
        return values

    def text(self, name: str) -> str:
        """Return text for people, empty if missing: each byte that is not UTF-8 becomes U+FFFD."""
        values = self._values.get(name)
        return replace_surrogates(values[0]) if values else ""

    def flag(self, name: str) -> bool:
        """Return a boolean that is false when missing.

        Raises:
            InvalidRequest: it is given and is neither true nor false.
        """
        text = self.first(name)
        if text is None:
            return False
        try:
            return parse_bool(text)
        except ValueError as error:
            raise InvalidRequest(f"{name}: {error}") from None

    @property
    def is_pretty(self) -> bool:
        """Whether indented JSON is wanted: `pretty` with any value but 0."""
        text = self.first("pretty")
        return text is not None and text != "0"

    def check_options(self) -> None:
        """Check `stale`, `wait` and `index` as a Nomad does; nothing waits here.

        Raises:
            InvalidRequest: one of them is malformed.
        """
        if not self._values:
            return
        if stale := self.first("stale"):  # an empty value is true
            try:
                parse_bool(stale)
            except ValueError:
                raise InvalidRequest(f"Expect `true` or `false` for `stale`, got {quote_input(stale)}") from None
        if wait := self.first("wait"):
            try:
                parse_duration(wait)
            except ValueError:
                raise InvalidRequest("Invalid wait time") from None
        if index := self.first("index"):
            try:
                parse_index(index)
            except ValueError:
                raise InvalidRequest("Invalid index") from None


def _unescape(data: bytes) -> str:
    return unquote_to_bytes(data.replace(b"+", b" ")).decode(errors="surrogateescape")


_EMPTY: Final = Query({})


def current_query() -> Query:
    """Return the parameters of the current request.

    Raises:
        InvalidRequest: as `Query.parse`.
    """
    return Query.parse(request.scope["query_string"])


async def current_body() -> bytes:
    """Return the body of Quart's current request, when it is its turn to be decoded."""
    body = cast(bytes, await request.get_data(as_text=False))
    await take_turn()
    return body
