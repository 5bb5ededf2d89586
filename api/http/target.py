"""The target of a request, before routing: cleaned and refused as by Go's server and its ServeMux.

A path is cleaned up to where an id begins, and no further: an id may contain slashes, also two in a row, as a URL does.
(A Consul cleans the whole path, so such an id cannot be reached there.) An id may even begin with a slash or a dot
segment, which clients such as Consul's own do not escape: a path that names something registered is left as it is.
"""

from collections.abc import Callable, Iterable
from dataclasses import dataclass
from typing import Final
from urllib.parse import unquote

from shoal.api.http.query import find_bad_escape

QUERY_SIZE_MAX: Final = 32 << 10
"""64 addresses of 255 characters fit."""

HTTP_SCHEMES: Final = ("http://", "https://")


@dataclass(frozen=True, slots=True)
class TargetRefused(Exception):
    """A target that is refused before routing."""

    status: int
    code: str
    sentence: str


def read_path(raw_path: bytes) -> bytes:
    """Return the path of a target, also of one with scheme and host before it, as proxies write it.

    Raises:
        TargetRefused: 400, it has no path, or a percent sign without two hex digits in it.
    """
    path = raw_path
    if not path.startswith(b"/"):
        lowered = path.lower()
        scheme = next((scheme for scheme in HTTP_SCHEMES if lowered.startswith(scheme.encode())), None)
        slash = path.find(b"/", len(scheme)) if scheme else -1
        if slash < 0:
            raise TargetRefused(400, "INVALID_REQUEST", "the request target does not begin with /")
        path = path[slash:]
    if bad := find_bad_escape(path):
        raise TargetRefused(400, "INVALID_REQUEST", f"the path has {bad!a}: two hex digits follow a percent sign")
    return path


def check_query(query: bytes) -> None:
    """Check the length of a query.

    Raises:
        TargetRefused: 414.
    """
    if len(query) > QUERY_SIZE_MAX:
        sentence = f"the query has {len(query)} bytes, at most {QUERY_SIZE_MAX}"
        raise TargetRefused(414, "QUERY_TOO_LONG", sentence)


class PathCleaner:
    """Cleans paths of empty and dot segments, up to where an id begins."""

    def __init__(self, prefixes: Iterable[str] = (), is_registered: Callable[[str], bool] = lambda _: False) -> None:
        """Each prefix precedes an id, and begins and ends with a slash."""
        self._is_registered = is_registered
        self._prefixes = frozenset(prefixes)
        self._depth = max((prefix.count("/") for prefix in self._prefixes), default=0)
        self._length = max(map(len, self._prefixes), default=0)
        """A segment of so many characters is in no prefix, whatever follows them."""
        self._ways = frozenset(
            prefix[: end + 1] for prefix in self._prefixes for end, letter in enumerate(prefix) if letter == "/"
        )

    def clean(self, path: bytes) -> bytes:
        """Return the cleaned form of a raw path, in time that grows with its length."""
        if b"//" not in path and b"/." not in path:
            return path
        text = unquote(path.decode("ascii", "replace"))
        if any(text.startswith(prefix) and self._is_registered(text[len(prefix) :]) for prefix in self._prefixes):
            return path
        segments = path.split(b"/")[1:]
        done: list[bytes] = []
        decoded = {one: unquote(one.decode("ascii", "replace"))[: self._length] for one in set(segments)}
        for number, segment in enumerate(segments):
            is_name = segment not in (b"", b".", b"..")
            if is_name and len(done) <= self._depth:
                way = "".join(f"/{decoded[one]}" for one in done) + "/"
                if way in self._prefixes and f"{way}{decoded[segment]}/" not in self._ways:
                    return way.encode() + b"/".join(segments[number:])  # the rest is an id
            if segment == b"..":
                del done[-1:]
            elif is_name:
                done.append(segment)
        end = b"/" if segments[-1] == b"" and done else b""
        return b"/" + b"/".join(done) + end
