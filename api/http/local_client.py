"""Recognizes the clients that `--loopback-reads` trusts: programs on this machine that act for themselves.

A reverse proxy and a browser also connect from loopback, but on behalf of another host or a web page. Headers can only
disqualify a request; the peer address alone makes it local.
"""

from typing import Final

from shoal.api.http.request import Scope
from shoal.api.http.validation import is_browser_agent
from shoal.protocol.address import is_loopback

_PROXY_PREFIXES: Final = (b"forwarded", b"x-forwarded-")
_PROXY_HEADERS: Final = frozenset({b"via", b"x-real-ip", b"x-client-ip", b"true-client-ip", b"cf-connecting-ip"})
_BROWSER_HEADERS: Final = frozenset({b"origin", b"referer", b"sec-fetch-site", b"sec-purpose"})


def is_local_program(scope: Scope) -> bool:
    """Return whether a request comes from a loopback address, and shows no sign of a proxy or a browser."""
    client = scope.get("client")
    if not client or not is_loopback(client[0]):
        return False
    return not any(_is_intermediary(name.lower(), value) for name, value in scope["headers"])


def _is_intermediary(name: bytes, value: bytes) -> bool:
    if name == b"user-agent":
        return is_browser_agent(value)
    return name.startswith(_PROXY_PREFIXES) or name in _PROXY_HEADERS or name in _BROWSER_HEADERS
