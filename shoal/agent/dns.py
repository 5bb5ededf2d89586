"""Starts the DNS listener. Imported only if it is enabled."""

from ipaddress import ip_address
from socket import SOCK_DGRAM, SOCK_STREAM

import trio

from shoal.agent.activation import NO_SOCKETS, Inherited
from shoal.api.dns.holding import HoldingResponder
from shoal.api.dns.responder import Responder
from shoal.api.dns.server import Server, open_sockets
from shoal.api.dns.zone import Options
from shoal.api.facade import Facade
from shoal.node.config.config import Config
from shoal.node.config.parse import split_service_ttl
from shoal.node.runtime.endpoint import Endpoint
from shoal.node.runtime.sockets import describe_bind_error
from shoal.node.transport.resolver import ip_versions, is_own_host, is_wildcard
from shoal.protocol.address import Address, is_loopback, parse_address
from shoal.protocol.error import InvalidRequest


def check_dns(config: Config, address: Address) -> None:
    """Raise InvalidRequest if the address is beyond loopback without permission, or is also that of a recursor."""
    if not (is_loopback(address.host) or config.dns_allow_open):
        raise InvalidRequest(
            f"--dns {address} would let anyone on the network look up nodes and services without a token: "
            "use a loopback address, or allow this with --dns-allow-open"
        )
    for server in map(parse_address, config.dns_recursors):
        is_covered = is_wildcard(address) and ip_address(server.host).version in ip_versions(address)
        if server.port == address.port and (server.host == address.host or (is_covered and is_own_host(server.host))):
            raise InvalidRequest(
                f"--dns-recursor {server} is this agent's own DNS listener, so queries would loop: "
                "use the address of a resolver for outside names"
            )


def read_options(config: Config) -> Options:
    """Return the listener's settings."""
    return Options(
        domains=tuple(tuple(domain.split(".")) for domain in config.dns_domains),
        node_ttl=int(config.dns_node_ttl),
        service_ttls={name: int(ttl) for name, ttl in map(split_service_ttl, config.dns_service_ttls)},
        negative_ttl=int(config.dns_negative_ttl),
        only_passing=config.dns_only_passing,
        a_record_limit=config.dns_a_record_limit,
        truncate=config.dns_truncate,
        recursors=tuple(map(parse_address, config.dns_recursors)),
        recursion_networks=config.dns_recursion_networks,
    )


async def start_dns(
    nursery: trio.Nursery,
    facade: Facade,
    config: Config,
    address: Address,
    shutdown: trio.Event | None = None,
    inherited: Inherited = NO_SOCKETS,
) -> Address:
    """Open the listener, and return the address that it is bound to.

    Raises:
        InvalidRequest: as `check_dns`, or the address cannot be bound.
    """
    check_dns(config, address)
    is_inherited = (address, SOCK_DGRAM) in inherited.endpoints
    if is_inherited:
        udp, listening = (inherited.endpoints[address, kind] for kind in (SOCK_DGRAM, SOCK_STREAM))
    else:
        try:
            udp, listening = (Endpoint.of(one, address) for one in open_sockets(address))
        except OSError as error:
            raise InvalidRequest(describe_bind_error(error, address, "the DNS server")) from None
    facade.dns = listening.address
    responder = (HoldingResponder if is_inherited else Responder)(facade, read_options(config))
    await nursery.start(Server(responder, udp, listening).serve, shutdown)
    return facade.dns
