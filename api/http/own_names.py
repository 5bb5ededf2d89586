"""The names that an agent's DNS resolves to the agent itself, which requests may use as their Host.

Whoever controls a name can point it first at a web page and then at the agent (DNS rebinding). That rules out the names
of ordinary services and of other nodes, which anyone with write access to the catalog can register. It also rules out
every domain under a public suffix: a browser may resolve `n1.node.dev` in the public DNS, where `node.dev` has an
owner.
"""

import re
from collections.abc import Callable, Iterable
from typing import Final

from shoal.protocol.catalog.registration import OWN_SERVICE

PRIVATE_SUFFIXES: Final = ("consul", "shoal", "internal", "home.arpa", "test", "localhost")
"""Shoal's default domains, and those reserved for private use. Any host on the network can claim a name in `local`."""

_KINDS: Final = ("service", "node")
_ADDRESS: Final = r"(?:[0-9a-f]{8}|[0-9a-f]{32})\.addr"
"""The target of an SRV record. It spells an IP address, and can never resolve to another."""


def own_names(node: str, datacenter: str, domains: Iterable[str]) -> Callable[[str], bool]:
    """Return a test for a name in lower case, without a port or a trailing dot."""
    private = [domain for domain in domains if any(f".{domain}".endswith(f".{one}") for one in PRIVATE_SUFFIXES)]
    if not private:
        return lambda _: False
    datacenter = datacenter.lower()
    is_ambiguous = datacenter in _KINDS  # `n1.node.service.consul` is also the service `node` with the tag `n1`
    place = "" if is_ambiguous else rf"(?:\.{re.escape(datacenter)}(?:\.dc)?)?"
    subject = rf"{OWN_SERVICE}\.service|{re.escape(node.lower())}\.node|{_ADDRESS}"
    pattern = re.compile(rf"(?:{subject}){place}\.(?:{'|'.join(map(re.escape, private))})")
    return lambda name: pattern.fullmatch(name) is not None
