"""Notices another running node that advertises this node's address, as every VM behind Vagrant's NAT does.

Each of the two would send the other's datagrams to itself, which looks like a firewall. The member list cannot show the
conflict, because a new host may have the address of a dead one. A handshake proves that both are running.
"""

import logging
from typing import NamedTuple

from shoal.node.transport.driver import Driver
from shoal.protocol.address import Address
from shoal.protocol.security.hello import PeerHello
from shoal.protocol.status import Status

REMEMBER_S = 90.0
"""How long a conflict is reported after its last handshake. A node retries its seeds at least every 30 s."""

_log = logging.getLogger("shoal.address")


class _Conflict(NamedTuple):
    peer: PeerHello
    at: float


class AddressConflict:
    """The latest handshake with a peer that advertises this node's address."""

    def __init__(self, driver: Driver) -> None:
        self._driver = driver
        self._latest: _Conflict | None = None

    @property
    def _own_address(self) -> Address:
        return self._driver.engine.local.profile.address

    @property
    def reason(self) -> str:
        """The conflict as a clause that names neither node, or an empty string."""
        if self._latest is None or self._latest.peer.address != self._own_address:
            return ""
        is_recent = self._driver.now - self._latest.at < REMEMBER_S
        # A peer that does not check for the conflict completes its join, and then does not dial again.
        member = self._driver.engine.membership.get(self._latest.peer.id)
        is_listed = member is not None and member.status is not Status.LEFT and member.address == self._own_address
        return f"another node advertises the same address, {self._own_address}" if is_recent or is_listed else ""

    def record(self, peer: PeerHello) -> None:
        """Compare the address of an authenticated peer with this node's, and log a new conflict."""
        if peer.address != self._own_address:
            if self._latest is not None and self._latest.peer.id == peer.id:
                self._latest = None
            return
        if not self.reason:
            _log.warning(
                "%s advertises the same address as this node, %s: "
                "set --advertise on each node to an address at which the others reach it",
                peer.name,
                peer.address,
            )
        self._latest = _Conflict(peer, self._driver.now)
