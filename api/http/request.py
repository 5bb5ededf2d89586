"""What a handler receives: the request, and its query parameters, parsed as Go parses them."""

import re
from collections.abc import Awaitable, Callable, Iterable, Iterator, Mapping, MutableMapping
from contextlib import contextmanager
from enum import Enum, auto
from time import perf_counter
from typing import Any, Final
from urllib.parse import unquote_to_bytes

import trio

from shoal.api.http.responses import Problem, quote_input, redirect_target
from shoal.protocol.catalog.duration import SECOND, parse_duration
from shoal.protocol.catalog.fields import is_unicode, replace_surrogates
from shoal.protocol.error import InvalidRequest

Scope = MutableMapping[str, Any]
Receive = Callable[[], Awaitable[Any]]
Send = Callable[[Any], Awaitable[None]]

TokenReader = Callable[["Headers", bytes], str]
"""Returns the token in a request's headers or raw query; empty if there is none."""

CLOSING: Final = "shoal.closing"
"""An optional key in the ASGI scope's `state`: a `trio.Event` that the server sets when it begins to shut down."""

CLIENT_STATE: Final = "shoal.client_state"
"""An optional ASGI extension: a function that returns a `ClientState`. ASGI's `send` does not report a failed write."""

ACCOUNT: Final = "shoal.account"
"""An optional ASGI extension: the connection's `Account`, on which the app claims the body that it keeps."""

PARAMETER_COUNT_MAX: Final = 256
"""Enough for a join through 64 addresses with every option."""

_NO_ESCAPE: Final = re.compile(rb"%(?![0-9A-Fa-f]{2})")
_ESCAPE_SIZE: Final = 3

INDEX_MAX: Final = (1 << 64) - 1

_TRUE: Final = frozenset({"1", "t", "T", "TRUE", "true", "True"})
_FALSE: Final = frozenset({"0", "f", "F", "FALSE", "false", "False"})


class ClientState(Enum):
    """What the server knows about the client's end of the connection."""

    OPEN = auto()
    HALF_CLOSED = auto()
    """The client has stopped sending. It may still be reading."""
    CLOSED = auto()
    """A write has failed."""


def parse_bool(text: str) -> bool:
    """Parse a boolean as Go's strconv.ParseBool does.

    Raises:
        ValueError: the text is malformed.
    """
    if text in _TRUE:
        return True
    if text in _FALSE:
        return False
    raise ValueError(f"{quote_input(text)} is neither true nor false")


def parse_index(text: str) -> int:
    """Parse an unsigned 64-bit integer.

    Raises:
        ValueError: the text is malformed.
    """
    if not (text.isascii() and text.isdigit() and len(text) <= len(str(INDEX_MAX))) or int(text) > INDEX_MAX:
        raise ValueError(f"{quote_input(text)} is not a valid index")
    return int(text)


def parse_go_seconds(text: str) -> float:
    """Parse a Go duration into seconds. Raises `ValueError` if it is malformed."""
    return parse_duration(text) / SECOND


def parse_field[T](name: str, parse: Callable[[str], T], text: str, message: str = "") -> T:
    """Parse a value from a request. A `ValueError` becomes `InvalidRequest`, with `message` if the dialect has one."""
    try:
        return parse(text)
    except ValueError as error:
        raise InvalidRequest(message or f"{name}: {error}") from None


def find_bad_escape(raw: bytes) -> str:
    """Return the first invalid percent escape; empty if there is none."""
    found = _NO_ESCAPE.search(raw)
    return "" if found is None else raw[found.start() : found.start() + _ESCAPE_SIZE].decode("latin-1")


class QueryParameters:
    """The query parameters of a request. If one is repeated, its first value counts, except in `every`.

    Reading a value that is not valid percent-encoded UTF-8 raises `InvalidRequest`, except in `text`.
    """

    __slots__ = ("_dropped", "_values")

    def __init__(self, values: Mapping[str, list[str]], dropped: frozenset[str] = frozenset()) -> None:
        """Invalid UTF-8 in `values` is surrogate-escaped. `dropped` names the parameters with invalid escapes."""
        self._values = values
        self._dropped = dropped

    @classmethod
    def parse(cls, raw: bytes) -> QueryParameters:
        """Parse a query string. A pair with an invalid escape is dropped, as in Go.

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
        """The names of all parameters, including those with an invalid value."""
        return self._dropped.union(self._values)

    def first(self, name: str) -> str | None:
        """Return the first value, which may be empty, or None if the parameter is missing."""
        values = self.every(name)
        return values[0] if values else None

    def every(self, name: str) -> list[str]:
        """Return all values, in order."""
        if name in self._dropped:
            raise InvalidRequest(f"invalid percent escape in query parameter {name}")
        values = self._values.get(name, [])
        if not all(is_unicode(value) for value in values):
            raise InvalidRequest(f"invalid UTF-8 in query parameter {name}")
        return values

    def text(self, name: str) -> str:
        """Return free-form text such as a note, with U+FFFD for invalid UTF-8; empty if it is missing."""
        values = self._values.get(name)
        return replace_surrogates(values[0]) if values else ""

    def flag(self, name: str) -> bool:
        """Return a boolean that is false when missing.

        Raises:
            InvalidRequest: it is given and is neither true nor false.
        """
        text = self.first(name)
        return text is not None and parse_field(name, parse_bool, text)

    def switch(self, name: str, message: str = "") -> bool:
        """Like `flag`, but a parameter without a value is true, as in Consul."""
        return self.read(name, parse_bool, name in self._values, message)

    def read[T](self, name: str, parse: Callable[[str], T], default: T, message: str = "") -> T:
        """Return the result of `parse_field`, or `default` if the parameter is missing or empty."""
        text = self.first(name)
        return parse_field(name, parse, text, message) if text else default

    @property
    def is_pretty(self) -> bool:
        """Whether indented JSON is wanted: `pretty` with any value but 0."""
        text = self.first("pretty")
        return text is not None and text != "0"

    def check_options(self) -> None:
        """Check `stale`, `wait` and `index` as Nomad does.

        Raises:
            InvalidRequest: one of them is malformed.
        """
        if not self._values:
            return
        if stale := self.first("stale"):  # an empty value is true
            self.switch("stale", f"Expect `true` or `false` for `stale`, got {quote_input(stale)}")
        self.read("wait", parse_go_seconds, 0.0, "Invalid wait time")
        self.read("index", parse_index, 0, "Invalid index")


def _unescape(data: bytes) -> str:
    return unquote_to_bytes(data.replace(b"+", b" ")).decode(errors="surrogateescape")


_EMPTY: Final = QueryParameters({})


class Headers:
    """The headers of a request. Names are case-insensitive. If one is repeated, its first value counts."""

    __slots__ = ("_values",)

    def __init__(self, pairs: Iterable[tuple[bytes, bytes]] = ()) -> None:
        self._values: dict[str, str] = {}
        for name, value in pairs:
            self._values.setdefault(name.decode("latin-1").lower(), value.decode("latin-1"))

    def get(self, name: str, default: str = "") -> str:
        """Return a header's value, or `default` if it is missing."""
        return self._values.get(name.lower(), default)


class Request:
    """An HTTP request, as handlers see it. Its query, headers and token are parsed at most once."""

    __slots__ = (
        "_parsed",
        "body",
        "called_at",
        "cancel_scope",
        "has_backed_off",
        "is_redacted",
        "parameters",
        "remote_slots",
        "rule",
        "scope",
        "token_id",
        "waited_s",
    )

    remote_slots: trio.Semaphore
    cancel_scope: trio.CancelScope
    """Both are set for async handlers; see `waiting_for_nodes`."""

    def __init__(self, scope: Scope) -> None:
        self.scope = scope
        self.body = b""
        self.rule = ""
        """The pattern of the matching route."""
        self.parameters: tuple[str, ...] = ()
        """The values of the rule's parameters, in order."""
        self.waited_s = 0.0
        """How long a blocking query has waited; infinite once its time is up."""
        self.has_backed_off = False
        self.called_at = 0.0
        """The `perf_counter` when the handler was called."""
        self.token_id = ""
        """The token that authorized the request or came with a loopback read; otherwise empty."""
        self.is_redacted = False
        """Whether details must be left out, because `--loopback-reads` or `Remote.REDACTED` admitted it."""
        self._parsed: dict[object, Any] = {}

    def repeat(self) -> Request:
        """Return a new request with the same head, sharing what has been parsed."""
        again = Request(self.scope)
        again.rule = self.rule
        again.parameters = self.parameters
        again._parsed = self._parsed
        return again

    def call(self, handler: Callable[..., Any]) -> Any:
        """Call a handler with this request and its path parameters."""
        self.called_at = perf_counter()
        return handler(self, *self.parameters)

    @property
    def method(self) -> str:
        """The method, as the client spelled it."""
        method: str = self.scope["method"]
        return method

    @property
    def path(self) -> str:
        """The percent-decoded path."""
        path: str = self.scope["path"]
        return path

    @property
    def raw_query(self) -> bytes:
        """The query string, not decoded."""
        raw: bytes = self.scope["query_string"]
        return raw

    @property
    def closing(self) -> trio.Event:
        """Set when the server begins to shut down."""
        closing: trio.Event = self.scope.get("state", {}).get(CLOSING, trio.Event())
        return closing

    def client_state(self) -> ClientState:
        """Return the state of the connection. It is always `OPEN` if the server does not report it."""
        read: Callable[[], ClientState] | None = self.scope.get("extensions", {}).get(CLIENT_STATE)
        return ClientState.OPEN if read is None else read()

    def with_query(self, path: str) -> str:
        """Return a redirect target that keeps this request's query."""
        return redirect_target(path.encode(), self.raw_query)

    def query(self) -> QueryParameters:
        """Return the query parameters.

        Raises:
            InvalidRequest: there are too many.
        """
        query: QueryParameters | None = self._parsed.get(QueryParameters)
        if query is None:
            query = self._parsed[QueryParameters] = QueryParameters.parse(self.raw_query)
        return query

    def headers(self) -> Headers:
        """Return the headers."""
        headers: Headers | None = self._parsed.get(Headers)
        if headers is None:
            headers = self._parsed[Headers] = Headers(self.scope["headers"])
        return headers

    def token(self, read: TokenReader) -> str:
        """Return the token that `read` finds."""
        token: str | None = self._parsed.get(read)
        if token is None:
            token = self._parsed[read] = read(self.headers(), self.raw_query)
        return token

    @contextmanager
    def waiting_for_nodes(self) -> Iterator[None]:
        """Mark a block that waits for other nodes, so that such requests cannot take all concurrency slots.

        Raises:
            Problem: 429, too many requests are waiting for other nodes.
        """
        try:
            self.remote_slots.acquire_nowait()
        except trio.WouldBlock:
            message = "too many requests are waiting for other nodes: try again later"
            raise Problem(429, "TOO_MANY_REQUESTS", message, {"Retry-After": "1"}) from None
        self.cancel_scope.shield = False  # a shutdown must not wait for other nodes
        try:
            yield
        finally:
            self.remote_slots.release()
