"""Chooses the addresses from which Prometheus gets its list of targets.

Any agent can list them all, but a host's address ends with the host. The seeds' DNS names have to outlive every host
anyway, so they are preferred.
"""

import ssl
from collections.abc import Collection, Sequence
from contextlib import closing, suppress
from http.client import HTTPConnection, HTTPException
from socket import create_connection
from typing import Final, NamedTuple

from shoal.client.error import RefusedError
from shoal.client.http import Client
from shoal.node.runtime.sockets import tls_context
from shoal.protocol.address import format_host_port, pack_host, split_host_port

NAMES_MAX: Final = 3
PROBE_TIMEOUT_S: Final = 3.0
COMMON_NAME: Final = "localhost"
"""Every automatic certificate has this name, and none has a name that several hosts share in DNS."""


class Lasting(NamedTuple):
    """An address that does not depend on a particular host."""

    host: str
    port: int
    is_confirmed: bool
    """Whether an agent has responded there, or the user has vouched for it."""

    @property
    def address(self) -> str:
        """Its host:port."""
        return format_host_port(self.host, self.port)


class Verification(NamedTuple):
    """How Prometheus verifies an agent's certificate."""

    authorities: str
    """As PEM. Empty for the system's."""
    server_name: str
    """The name to expect in place of the URL's host, if any."""


def find_lasting(
    client: Client, given: Sequence[str], members: Collection[str], port: int, tls: Verification | None
) -> list[Lasting]:
    """Return the addresses that the user gave, or else the seeds that are DNS names, at the agents' HTTP port.

    A seed that is named after one of the `members` is a single host, and ends with it.
    """
    if given:
        return [Lasting(*split_host_port(text, port), is_confirmed=True) for text in dict.fromkeys(given)]
    hosts = set(map(_first_label, members))
    names = [name for name in _seed_names(client) if _first_label(name) not in hosts]
    return [Lasting(name, port, _responds(name, port, tls)) for name in names[:NAMES_MAX]]


def _first_label(name: str) -> str:
    return name.partition(".")[0].lower()


def _seed_names(client: Client) -> list[str]:
    seeds = []
    with suppress(RefusedError):  # Consul's listener lacks this route
        seeds = client.request("GET", "/v1/agent/servers", answer=list[str])
    hosts = (split_host_port(seed)[0] for seed in seeds)
    return sorted({host for host in hosts if not pack_host(host.partition("%")[0])})


def _responds(host: str, port: int, tls: Verification | None) -> bool:
    """Return whether an agent accepts a request for this name. No token is sent."""
    try:
        with closing(HTTPConnection(host, port)) as connection:
            connection.sock = create_connection((host, port), PROBE_TIMEOUT_S)
            if tls is not None:
                context = tls_context(authorities=tls.authorities or None)
                connection.sock = context.wrap_socket(connection.sock, server_hostname=tls.server_name or host)
            connection.request("GET", "/livez")
            return connection.getresponse().status == 200
    except OSError, HTTPException, ssl.SSLError, UnicodeError:
        return False
