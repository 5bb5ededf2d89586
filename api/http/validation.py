"""Checks that every request passes before its view runs. A rejected request raises `Problem`.

**The path** is cleaned as by Go's ServeMux, but only up to where an ID begins, because an ID may contain slashes, even
two in a row. (Consul cleans the whole path, so such an ID cannot be reached there.) An ID may even begin with a slash
or a dot segment, which Consul's own client does not escape, so the path of a registered ID is left alone.

**The sender** must not be another site's web page. Any page can make a browser send requests to loopback, by address or
through DNS rebinding. The browser cannot hide, though: it sends Host, Origin with a POST, and otherwise Sec-Fetch-Site
or at least its User-Agent. A request is a write if its method is unsafe, or if its route's `Operation` says so.
"""

from collections.abc import Callable, Iterable
from contextlib import suppress
from ipaddress import ip_address
from typing import Final
from urllib.parse import unquote

from shoal.api.http.request import Scope, find_bad_escape
from shoal.api.http.responses import Problem, quote_input, redirect_target
from shoal.protocol.address import split_host_port
from shoal.protocol.error import InvalidRequest

QUERY_SIZE_MAX: Final = 32 << 10
"""Enough for 64 addresses of 255 characters."""
HOSTS_CACHED_MAX: Final = 64

_SCHEMES: Final = (b"http://", b"https://")
_SAFE_METHODS: Final = ("GET", "HEAD", "OPTIONS")

_SENDER_HEADERS: Final = frozenset({b"origin", b"sec-fetch-site", b"referer"})
"""Conflicting values of one of these headers count as a foreign sender."""
_OWN_SITES: Final = (b"same-origin", b"none")
"""Values of Sec-Fetch-Site that may change state: this API's own page, or an address typed by the user."""
_BROWSER: Final = b"Mozilla/"
_NOT_A_BROWSER: Final = b"PowerShell/"
"""Invoke-RestMethod's User-Agent begins like a browser's. A page that sets one triggers a preflight, which fails."""


class RequestValidator:
    """Validates the target and the sender of one listener's requests."""

    def __init__(
        self, allowed_hosts: Iterable[str], cleaner: PathCleaner, is_own_name: Callable[[str], bool] = lambda _: False
    ) -> None:
        """Set up the validator.

        Args:
            allowed_hosts: Names besides localhost that requests may use. A leading `*.` matches any one label.
            cleaner: Knows where IDs begin in this listener's paths.
            is_own_name: Recognizes further names; see `own_names`. Its results are cached.
        """
        self._allowed_hosts = {"localhost", *(name.lower().removesuffix(".") for name in allowed_hosts)}
        self._known_hosts: set[bytes] = set()
        self._cleaner = cleaner
        self._is_own_name = is_own_name

    def validate(self, scope: Scope, declares_write: Callable[[], bool]) -> bool:
        """Check a request, and reduce an absolute target to its path.

        Args:
            scope: The request.
            declares_write: Returns whether the request's route changes state even for a safe method.

        Returns:
            Whether the same request would always pass. An unclean path passes only while its ID is registered.
        """
        headers: dict[bytes, bytes] = {}
        for name, value in scope["headers"]:
            is_conflict = name in _SENDER_HEADERS and headers.get(name, value) != value
            headers[name] = b"more than one" if is_conflict else value
        path = _read_path(scope["raw_path"])
        query = scope["query_string"]
        if len(query) > QUERY_SIZE_MAX:
            raise Problem(414, "QUERY_TOO_LONG", f"query too long: {len(query)} bytes (the limit is {QUERY_SIZE_MAX})")
        if path != scope["raw_path"]:  # the host in an absolute target overrides the header
            headers[b"host"] = scope["raw_path"].partition(b"//")[2].partition(b"/")[0]
            scope["raw_path"] = path
            scope["path"] = unquote(path.decode("ascii", "replace"))
        if scope["path"].startswith("//") and not path.startswith(b"//"):  # the router would ignore the extra slash
            raise Problem(404, "NOT_FOUND", "the path begins with an encoded slash: remove it")
        is_plain = b"//" not in path and b"/." not in path
        if not is_plain and (clean := self._cleaner.clean(path)) != path:
            raise _redirect(scope["method"], clean, query)
        if reason := self._check_host(headers.get(b"host")) or _check_origin(headers):
            raise Problem(403, "FORBIDDEN", reason)
        if (reason := _check_writer(headers)) and (scope["method"] not in _SAFE_METHODS or declares_write()):
            raise Problem(403, "FORBIDDEN", reason)
        return is_plain

    def _check_host(self, host: bytes | None) -> str | None:
        if host is None or host in self._known_hosts:  # only HTTP/1.0 omits it, which no browser speaks
            return None
        text = host.decode("latin-1")
        if not self._is_allowed_host(text):
            return (
                f"the Host {quote_input(text)} is not an IP address, localhost "
                "or a name allowed with --http-allowed-host"
            )
        if len(self._known_hosts) >= HOSTS_CACHED_MAX:
            self._known_hosts.clear()
        self._known_hosts.add(host)
        return None

    def _is_allowed_host(self, text: str) -> bool:
        try:
            name, _ = split_host_port(text, default_port=0)
            relative = name.lower().removesuffix(".")
            label, _, parent = relative.partition(".")
            is_listed = relative in self._allowed_hosts or (label and f"*.{parent}" in self._allowed_hosts)
            if not (is_listed or self._is_own_name(relative)):
                ip_address(name)
        except ValueError:
            return False
        return True


def _own_origins(headers: dict[bytes, bytes]) -> tuple[bytes, ...]:
    host = headers.get(b"host", b"").lower()
    return (b"http://" + host, b"https://" + host) if host else ()


def _check_origin(headers: dict[bytes, bytes]) -> str | None:
    """Return why a request's Origin is not allowed, or None."""
    origin = headers.get(b"origin")
    if origin is not None and origin.lower() not in _own_origins(headers):
        return f"requests from the web origin {quote_input(origin.decode('latin-1').lower())} are not allowed"
    return None


def _check_writer(headers: dict[bytes, bytes]) -> str | None:
    """Return why the sender may not change state, or None.

    A GET for an image or a link has no Origin, a page can suppress Referer, and browsers send Sec-Fetch-Site only over
    HTTPS and to loopback. That leaves the User-Agent.
    """
    origin = headers.get(b"origin")
    site = headers.get(b"sec-fetch-site")
    referer = headers.get(b"referer")
    if b"sec-purpose" in headers:  # a prefetch can have Sec-Fetch-Site: none without any action by the user
        return "a browser's prefetch cannot change state"
    if site is not None and site.strip().lower() not in _OWN_SITES:
        quoted = quote_input(site.decode("latin-1"))
        return f"cross-site requests cannot change state (Sec-Fetch-Site: {quoted})"
    if site is not None or origin is not None:
        return None
    own_origins = _own_origins(headers)
    if referer is not None and not (referer.lower() + b"/").startswith(tuple(own + b"/" for own in own_origins)):
        return f"cross-site requests cannot change state (Referer: {quote_input(referer.decode('latin-1'))})"
    if is_browser_agent(headers.get(b"user-agent", b"")):
        return "browsers cannot change state: use the command line, or a User-Agent that does not start with Mozilla"
    return None


def is_browser_agent(user_agent: bytes) -> bool:
    """Return whether a User-Agent is that of a web browser."""
    return user_agent.startswith(_BROWSER) and _NOT_A_BROWSER not in user_agent


def routed_path(scope: Scope) -> str:
    """Return the decoded path by which to route a request that has not been validated yet."""
    if not scope["raw_path"].startswith(b"/"):
        with suppress(InvalidRequest):  # validation rejects it
            return unquote(_read_path(scope["raw_path"]).decode("ascii", "replace"))
    return str(scope["path"])


def _read_path(target: bytes) -> bytes:
    """Return the path of a target. Proxies put a scheme and a host before it."""
    if not target.startswith(b"/"):
        scheme = next((scheme for scheme in _SCHEMES if target.lower().startswith(scheme)), None)
        slash = target.find(b"/", len(scheme)) if scheme else -1
        if slash < 0:
            raise InvalidRequest("the request target does not begin with /")
        target = target[slash:]
    if bad := find_bad_escape(target):
        raise InvalidRequest(f"invalid escape {bad!a} in the path: a percent sign must be followed by two hex digits")
    return target


def _redirect(method: str, clean: bytes, query: bytes) -> Problem:
    """Redirect a GET to the clean path. Reject other methods, because most clients would not resend their body."""
    message = f"the path has an empty or dot segment: use {quote_input(clean.decode('latin-1'))}"
    if method not in ("GET", "HEAD"):
        return Problem(404, "NOT_FOUND", message)
    return Problem(301, "MOVED", message, {"Location": redirect_target(clean, query)})


class PathCleaner:
    """Removes empty and dot segments from a path, up to where an ID begins."""

    def __init__(self, prefixes: Iterable[str] = (), is_registered: Callable[[str], bool] = lambda _: False) -> None:
        """Each prefix is followed by an ID, and begins and ends with a slash."""
        self._is_registered = is_registered
        self._prefixes = frozenset(prefixes)
        self._depth = max((prefix.count("/") for prefix in self._prefixes), default=0)
        self._length = max(map(len, self._prefixes), default=0)
        self._parents = frozenset(
            prefix[: end + 1] for prefix in self._prefixes for end, letter in enumerate(prefix) if letter == "/"
        )

    def clean(self, path: bytes) -> bytes:
        """Return the cleaned form of a raw path, in linear time."""
        text = unquote(path.decode("ascii", "replace"))
        if any(text.startswith(prefix) and self._is_registered(text[len(prefix) :]) for prefix in self._prefixes):
            return path
        segments = path.split(b"/")[1:]
        done: list[bytes] = []
        # a segment longer than every prefix cannot be part of one, so its beginning is enough
        decoded = {one: unquote(one.decode("ascii", "replace"))[: self._length] for one in set(segments)}
        for number, segment in enumerate(segments):
            is_name = segment not in (b"", b".", b"..")
            if is_name and len(done) <= self._depth:
                parent = "".join(f"/{decoded[one]}" for one in done) + "/"
                if parent in self._prefixes and f"{parent}{decoded[segment]}/" not in self._parents:
                    return parent.encode() + b"/".join(segments[number:])  # the rest is an ID
            if segment == b"..":
                del done[-1:]
            elif is_name:
                done.append(segment)
        end = b"/" if segments[-1] == b"" and done else b""
        return b"/" + b"/".join(done) + end
