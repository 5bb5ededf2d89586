"""The sender of a request, as far as its headers show it: a web page must not control an API on loopback.

A browser reaches this port from any page, by address or by a name that the page's owner points here. It cannot hide
that it is one: it sends Host, Origin with a POST, and Sec-Fetch-Site or at least Referer and its own User-Agent with
everything else.
"""

from dataclasses import dataclass
from ipaddress import ip_address
from typing import Final

from shoal.api.http.responses import quote_input
from shoal.protocol.address import split_host_port

HOSTS_REMEMBERED_MAX: Final = 64
"""Accepted Host headers that are cached; a node has a handful of names."""

_OWN_SITES: Final = (b"same-origin", b"none")
"""Values of Sec-Fetch-Site that may change something: this API's own page, or a person who typed the address."""
_BROWSER: Final = b"Mozilla/"
"""The beginning of every browser's User-Agent."""
_NO_BROWSER: Final = b"PowerShell/"
"""In the User-Agent of Invoke-RestMethod, which begins like a browser's. A page that sets one has its browser ask this
API first, with OPTIONS, and that is refused."""


@dataclass(slots=True)
class Sender:
    """The headers that show the sender; None: not sent."""

    host: bytes | None = None
    origin: bytes | None = None
    site: bytes | None = None
    """Sec-Fetch-Site."""
    referer: bytes | None = None
    agent: bytes | None = None
    """User-Agent."""


class OriginPolicy:
    """Decides which senders may use the API."""

    def __init__(self, allowed_hosts: frozenset[str]) -> None:
        """`allowed_hosts` are further names, in lower case, by which requests may address this API.

        A leading `*.` matches any one label. A name is the same with and without the trailing dot of the DNS root.
        """
        self._allowed_hosts = {"localhost", *(name.removesuffix(".") for name in allowed_hosts)}
        self._known_hosts: set[bytes] = set()

    def refuse(self, sender: Sender, changes: bool) -> str | None:
        """Return why a request is refused; None: it is not. `changes`: its route changes something."""
        return self._refuse_host(sender.host) or _refuse_origin(sender) or (_refuse_page(sender) if changes else None)

    def _refuse_host(self, host: bytes | None) -> str | None:
        if host is None or host in self._known_hosts:  # only HTTP/1.0 omits it, which no browser sends
            return None
        text = host.decode("latin-1")
        if not self._is_own_host(text):
            return (
                f"the Host {quote_input(text)} is neither an IP address, localhost "
                "nor a name that the agent allows with --http-allowed-host"
            )
        if len(self._known_hosts) >= HOSTS_REMEMBERED_MAX:
            self._known_hosts.clear()
        self._known_hosts.add(host)
        return None

    def _is_own_host(self, text: str) -> bool:
        try:
            name, _ = split_host_port(text, default_port=0)
        except ValueError:
            return False
        relative = name.lower().removesuffix(".")
        label, _, parent = relative.partition(".")
        if relative in self._allowed_hosts or (label and f"*.{parent}" in self._allowed_hosts):
            return True
        try:
            ip_address(name)
        except ValueError:
            return False
        return True


def _refuse_origin(sender: Sender) -> str | None:
    if sender.origin is None or _is_own(sender.origin, sender.host):
        return None
    return f"requests from the web origin {quote_input(sender.origin.decode('latin-1').lower())} are not served"


def _refuse_page(sender: Sender) -> str | None:
    """Refuse a change by a web page: a GET for an image or a link has no Origin."""
    if sender.site is not None:
        if sender.site.strip().lower() in _OWN_SITES:
            return None
        site = quote_input(sender.site.decode("latin-1"))
        return f"a web page of another site (Sec-Fetch-Site: {site}) changes nothing here"
    if sender.origin is not None:  # a page of this API itself, or it would not be here
        return None
    if sender.referer is not None and not _is_own(sender.referer, sender.host, is_whole=False):
        return f"a web page ({quote_input(sender.referer.decode('latin-1'))}) changes nothing here"
    if sender.agent is not None and sender.agent.startswith(_BROWSER) and _NO_BROWSER not in sender.agent:
        return "a browser changes nothing here: use the command line, or a program that does not call itself Mozilla"
    return None


def _is_own(url: bytes, host: bytes | None, is_whole: bool = True) -> bool:
    """Return whether an Origin, or with `is_whole` false the beginning of a Referer, is this API itself."""
    if not host:
        return False
    lowered, own = url.lower(), host.lower()
    origins = (b"http://" + own, b"https://" + own)
    if is_whole:
        return lowered in origins
    return lowered in origins or lowered.startswith(tuple(origin + b"/" for origin in origins))
