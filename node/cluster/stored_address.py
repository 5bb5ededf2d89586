"""Stores a node's `KnownHosts`, and starts the node at the address that its members know.

The default route may have changed since the last run, for example to a VPN. That is no reason to move an address
that works.
"""

from shoal.node.storage.state import State
from shoal.node.transport.known_hosts import ROUTES_MAX, KnownHosts, is_detected, is_usable, route_hosts
from shoal.node.transport.resolver import advertise_address, source_host
from shoal.protocol.address import Address


def load_known_hosts(state: State) -> KnownHosts:
    """Return the stored list, which stores its changes."""

    def save(hosts: list[str]) -> None:
        state.store.put_known_hosts(hosts)
        state.write_soon(is_urgent=False)

    return KnownHosts(state.store.load_known_hosts(), save)


def choose_address(bound: Address, advertise: Address | None, state: State) -> Address:
    """Return the address with which a node starts: the one that its members know, unless another is configured.

    Raises:
        InvalidRequest: as `advertise_address` does.
    """
    if is_detected(bound, advertise):
        for host in state.store.load_known_hosts() or _find_inherited_host(bound, state):
            if is_usable(host, bound):
                return Address(host, bound.port)
    return advertise_address(bound, advertise)


def _find_inherited_host(bound: Address, state: State) -> list[str]:
    """Return the host of a run that kept no list, because its address was configured or its release was older.

    The operator may have removed the setting in order to change the address, so it counts only if it leads to a member.
    """
    stored = state.store.load_address()
    recent = [contact.address.host for contact in state.contacts][-ROUTES_MAX:]
    on_routes = route_hosts(bound, map(source_host, recent))
    return [stored.host] if stored is not None and stored.host in on_routes else []
