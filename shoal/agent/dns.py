"""Starts the DNS listener. Imported only if it is enabled."""

from contextlib import ExitStack
from ipaddress import ip_address
from socket import SOCK_DGRAM, SOCK_STREAM

import trio

from shoal.agent.activation import NO_SOCKETS, Inherited
from shoal.api.dns.responder import Responder
from shoal.api.dns.server import Server, open_sockets
from shoal.api.dns.zone import Options
from shoal.api.facade import Facade
from shoal.node.config.config import Config
from shoal.node.config.parse import split_service_ttl
from shoal.node.runtime.endpoint import Endpoint
from shoal.node.runtime.sockets import describe_bind_error
from shoal.node.transport.resolver import ip_versions, is_own_host, is_wildcard
from shoal.protocol.address import Address, each_address, is_loopback, join_addresses, parse_address
from shoal.protocol.error import InvalidRequest


def check_dns(config: Config, listener: Address) -> None:
    """Raise InvalidRequest if an address is beyond loopback without permission, or is also that of a recursor."""
    for address in each_address(listener):
        _check_address(config, address)


def _check_address(config: Config, address: Address) -> None:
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
    """Open the listener on each of its addresses, and return those that it is bound to.

    Raises:
        InvalidRequest: as `check_dns`, or an address cannot be bound; nothing is left open.
    """
    check_dns(config, address)
    ports = [one.port for one in each_address(address) if one.port]
    pairs: list[tuple[Endpoint, Endpoint]] = []
    with ExitStack() as opened:
        for one in inherited.split(address):
            pairs.append(_open_endpoints(one, inherited, shares_port=ports.count(one.port) > 1))
            for endpoint in pairs[-1]:
                opened.callback(endpoint.close)
        opened.pop_all()
    facade.dns = join_addresses(listening.address for _, listening in pairs)
    responder = Responder(facade, read_options(config))
    first, *others = (Server(responder, *pair) for pair in pairs)
    await nursery.start(first.serve_with, others, shutdown)
    return facade.dns


def _open_endpoints(address: Address, inherited: Inherited, *, shares_port: bool) -> tuple[Endpoint, Endpoint]:
    """Return the endpoints for UDP and TCP. With `shares_port`, the address `::` leaves IPv4 to another one."""
    if (address, SOCK_DGRAM) in inherited.endpoints:
        return inherited.endpoints[address, SOCK_DGRAM], inherited.endpoints[address, SOCK_STREAM]
    try:
        udp, listening = open_sockets(address, ipv6_only=shares_port)
    except OSError as error:
        raise InvalidRequest(describe_bind_error(error, address, "the DNS server")) from None
    return Endpoint.of(udp, address), Endpoint.of(listening, address)
