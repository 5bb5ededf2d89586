"""Validation of every request before its route.

1. The target is cleaned, or refused (`api.http.target`).
2. The sender must not be a web page of another site (`origin`); `Changes` has the routes for which that is strict.
3. The body is read, at most `BODY_SIZE_MAX` within `BODY_TIMEOUT_S`. A larger one is rejected as soon as its size is
   known; `api.http.middleware` discards the rest.
"""

from collections.abc import Awaitable, Callable, Iterable, MutableMapping
from dataclasses import dataclass
from typing import Any, Final
from urllib.parse import unquote

import trio

from shoal.api.http.origin import OriginPolicy, Sender
from shoal.api.http.responses import quote_input
from shoal.api.http.target import PathCleaner, TargetRefused, check_query, read_path

BODY_SIZE_MAX: Final = 1 << 20
"""The largest definition of a service with its checks is a few KiB; 1 MiB is generous."""
BODY_TIMEOUT_S: Final = 10.0
"""A slower body is abandoned, so that slow clients hold nothing."""
DRAIN_SIZE_MAX: Final = 16 << 20
"""The connection stays open after a rejected body of up to this size."""

METHOD: Final = "shoal.method"
"""Key of an ASGI scope: the method as the client wrote it, where no route knows it."""
UNKNOWN_METHOD: Final = "UNKNOWN"
"""Stands for such a method, so that no route matches."""

_SAFE_METHODS: Final = ("GET", "HEAD", "OPTIONS")

Scope = MutableMapping[str, Any]
Receive = Callable[[], Awaitable[Any]]


@dataclass(frozen=True, slots=True)
class RequestRefusal:
    """Why a request is refused, and its answer."""

    status: int
    code: str
    sentence: str
    closes: bool = False
    """Whether the connection cannot be used again."""
    location: bytes | None = None
    """The target of a redirection."""


class Changes:
    """The requests that change something: all methods but GET, HEAD and OPTIONS, and GET of some prefixes."""

    def __init__(self, prefixes: Iterable[str] = ()) -> None:
        """At these prefixes a GET changes something, as old clients of Consul use it."""
        self._prefixes = tuple(prefixes)

    def does(self, method: str, path: str) -> bool:
        """Return whether a request is of that kind."""
        return method not in _SAFE_METHODS or path.startswith(self._prefixes)


DialectCheck = Callable[[Scope], RequestRefusal | None]
"""A dialect's own check of a request's query and headers, once its path is clean."""


class RequestValidator:
    """Validates the requests of one listener."""

    def __init__(
        self,
        allowed_hosts: frozenset[str],
        cleaner: PathCleaner | None = None,
        changes: Changes | None = None,
        check_dialect: DialectCheck | None = None,
    ) -> None:
        """`allowed_hosts` are further names, in lower case, of this API; the others describe the routes."""
        self._check_dialect = check_dialect
        self._policy = OriginPolicy(allowed_hosts)
        self._cleaner = cleaner or PathCleaner()
        self._changes = changes or Changes()

    def judge(self, scope: Scope) -> tuple[RequestRefusal | None, bool]:
        """Clean a request's target and check it and its sender; return why it is refused, and whether it has a body."""
        sender, has_body = _read_headers(scope)
        return self._refuse(scope, sender), has_body

    def _refuse(self, scope: Scope, sender: Sender) -> RequestRefusal | None:
        method = scope["method"]
        if not method.isupper():  # methods are case-sensitive, but not in Quart
            scope[METHOD], method = method, UNKNOWN_METHOD
            scope["method"] = method
        try:
            path = read_path(scope["raw_path"])
            check_query(scope["query_string"])
        except TargetRefused as refused:
            return RequestRefusal(refused.status, refused.code, refused.sentence)
        if path != scope["raw_path"]:  # a target with scheme and host: that host counts
            sender.host = scope["raw_path"].partition(b"//")[2].partition(b"/")[0]
            scope["raw_path"], scope["path"] = path, unquote(path.decode("ascii", "replace"))
        if scope["path"].startswith("//") and not path.startswith(b"//"):  # the router ignores it, and Changes does not
            return RequestRefusal(404, "NOT_FOUND", "the path begins with an encoded slash: leave it out")
        clean = self._cleaner.clean(path)
        if clean != path:
            return _redirect(method, clean, scope["query_string"])
        sentence = self._policy.refuse(sender, self._changes.does(method, scope["path"]))
        if sentence is not None:
            return RequestRefusal(403, "FORBIDDEN", sentence)
        return None if self._check_dialect is None else self._check_dialect(scope)


def _read_headers(scope: Scope) -> tuple[Sender, bool]:
    """Return the headers of the sender, and whether a body may follow."""
    sender = Sender()
    has_body = scope["http_version"] not in ("1.0", "1.1")  # later versions do not announce a body
    for name, value in scope["headers"]:
        if name == b"host":
            sender.host = value
        elif name == b"user-agent":
            sender.agent = value
        elif name == b"origin":
            sender.origin = value if sender.origin in (None, value) else b"more than one"
        elif name == b"sec-fetch-site":
            sender.site = value if sender.site in (None, value) else b"more than one"
        elif name == b"referer":
            sender.referer = value if sender.referer in (None, value) else b"more than one"
        elif name == b"transfer-encoding" or (name == b"content-length" and value != b"0"):
            has_body = True
    return sender, has_body


def _redirect(method: str, clean: bytes, query: bytes) -> RequestRefusal:
    """Redirect a GET to the clean path, and refuse all else, as most clients would not send their body again."""
    target = clean + (b"?" + query if query else b"")
    sentence = f"the path has an empty segment, or one of dots: use {quote_input(clean.decode('latin-1'))}"
    if method in ("GET", "HEAD"):
        return RequestRefusal(301, "MOVED", sentence, location=target)
    return RequestRefusal(404, "NOT_FOUND", sentence)


async def read_body(scope: Scope, receive: Receive) -> tuple[bytes | None, RequestRefusal | None]:
    """Read the whole body; None for it when the client disconnected, and empty when it is rejected."""
    headers = dict(scope["headers"])
    length = b"" if b"transfer-encoding" in headers else headers.get(b"content-length", b"")
    if length.isdigit() and float(length) > BODY_SIZE_MAX:  # int() limits the number of digits
        # a client that waits for 100 Continue may or may not send the body after a rejection
        return b"", _too_large(closes=float(length) > DRAIN_SIZE_MAX or b"expect" in headers)
    chunks: list[bytes] = []
    size = 0
    with trio.move_on_after(BODY_TIMEOUT_S):
        while True:
            message = await receive()
            if message["type"] == "http.disconnect":
                return None, None
            chunks.append(message.get("body", b""))
            size += len(chunks[-1])
            is_complete = not message.get("more_body", False)
            if size > BODY_SIZE_MAX:
                return b"", _too_large(closes=not is_complete)
            if is_complete:
                return b"".join(chunks), None
    return b"", RequestRefusal(408, "TIMEOUT", f"the body did not arrive within {BODY_TIMEOUT_S:.0f} s", closes=True)


def _too_large(*, closes: bool) -> RequestRefusal:
    return RequestRefusal(413, "BODY_TOO_LARGE", f"the body is larger than {BODY_SIZE_MAX} bytes", closes)


def hand_out(body: bytes, receive: Receive) -> Receive:
    """Return an ASGI receive that returns a body read before, then what follows it."""
    is_first = True

    async def receive_again() -> Any:
        nonlocal is_first
        if is_first:
            is_first = False
            return {"type": "http.request", "body": body, "more_body": False}
        return await receive()

    return receive_again
