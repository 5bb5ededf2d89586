"""The address that Consul or Serf would advertise on this machine when it is bound to all addresses.

Both prefer a private address. Shoal takes that of the default route, which is often the public one, so an import has to
write their choice down.
"""

from collections.abc import Callable
from contextlib import suppress
from ipaddress import ip_network

from shoal.node.config.consul.candidates import report_candidates
from shoal.node.config.consul.host_addresses import HostAddress, default_interface, keep_most_stable, list_addresses
from shoal.node.config.consul.sockaddr import expand
from shoal.node.config.interface import interface_host
from shoal.node.config.translation import Translation, complete_address

_SERF_TEMPLATE = "{{ GetPrivateIP }}"
_PRIVATE_FOR_CONSUL = tuple(map(ip_network, (
    "10.0.0.0/8", "100.64.0.0/10", "127.0.0.0/8", "169.254.0.0/16", "172.16.0.0/12", "192.0.0.0/24", "192.0.2.0/24",
    "192.168.0.0/16", "::1/128", "fe80::/10", "fc00::/7", "fec0::/10", "2001:db8::/32",
)))  # fmt: skip


def choose_as_consul(version: int) -> HostAddress:
    """Return the only private IPv4 or public IPv6 address. Raises ValueError where Consul would not start."""
    wants_private = version == 4
    found = [one for one in _active_addresses(version) if _is_private_for_consul(one) == wants_private]
    found = keep_most_stable(found)
    kind = "private IPv4" if wants_private else "public IPv6"
    if not found:
        raise ValueError(f"this machine has no {kind} address")
    if len(found) > 1:
        raise ValueError(f"this machine has several {kind} addresses ({', '.join(str(one.ip) for one in found)})")
    return found[0]


def choose_as_serf() -> HostAddress:
    """Return the preferred private address. Raises ValueError where Serf would not start."""
    try:
        (host,) = expand(_SERF_TEMPLATE)
    except ValueError:
        raise ValueError("no preferred private address was found on this machine") from None
    return next(one for one in list_addresses() if str(one.ip) == host)


def keep_advertised(
    result: Translation, source: str, product: str, choose: Callable[[], HostAddress], port: int
) -> None:
    """Make the node advertise what the other product would, or add a note that says why that is unknown."""
    try:
        chosen = choose()
    except ValueError as error:
        result.notes.append(
            f"{source}: cannot tell which address {product} advertises, because {error}. Set `advertise`. Otherwise a "
            "node that is bound to all addresses advertises that of the default route, which may be public."
        )
        return
    if _is_only_choice(chosen):
        return
    host = str(chosen.ip)
    with suppress(ValueError):
        if interface_host(chosen.interface) == host:  # the name stays right if the address changes
            host = chosen.interface
    result.set(source, "advertise", complete_address(host, port))
    if "advertise" in result.settings:
        result.notes.append(f"{source}: `advertise` selects {chosen.ip}, which {product} is likely to choose.")


def keep_advertised_by_serf(result: Translation, port: int) -> None:
    """Make the node advertise the preferred private address, and list the others that Serf might choose."""
    keep_advertised(result, "bind", "Serf", choose_as_serf, port)
    report_candidates("bind", "advertise", _SERF_TEMPLATE, result, is_used="advertise" in result.settings)


def _active_addresses(version: int) -> list[HostAddress]:
    active = [one for one in list_addresses() if "up" in one.flags and "loopback" not in one.flags]
    return [one for one in active if one.ip.version == version]


def _is_private_for_consul(address: HostAddress) -> bool:
    return any(address.ip in network for network in _PRIVATE_FOR_CONSUL)


def _is_only_choice(address: HostAddress) -> bool:
    """Return whether Shoal is sure to choose the same."""
    with suppress(ValueError):
        return _active_addresses(4) == [address] and address.interface == default_interface()
    return False
