"""Checks that the advertised address still reaches this node. It can change at runtime, for example through DHCP.

Members send every datagram, even an ack, to the advertised address. While datagrams arrive, the address works, and
suspicions have another cause, such as a stall. An address that stops working is replaced by the one on the route to the
members. That differs from the default route's if, for example, a VPN is up. The node returns to the former address when
the machine has that, or its link, again. `node.cluster.address_trial` handles one that has never worked.

A temporary or deprecated IPv6 address is replaced before it expires, as soon as the route has a better one.
"""

import logging
from collections import deque
from collections.abc import Sequence
from ipaddress import ip_address
from typing import NamedTuple

import trio

from shoal.node.process.periodic import sleep_until_due
from shoal.node.runtime.shortage import find_shortage
from shoal.node.runtime.stable_address import STABLE, find_drawbacks
from shoal.node.transport.driver import Driver
from shoal.node.transport.known_hosts import ROUTES_MAX, KnownHosts, has_link, is_detected, route_hosts
from shoal.node.transport.resolver import advertise_address, is_own_host, is_wildcard, source_host
from shoal.protocol.address import Address
from shoal.protocol.error import InvalidRequest
from shoal.protocol.swim.effects import Refuted

CHECK_INTERVAL_S = 10.0
"""How often to look up the machine's addresses. That takes microseconds and sends nothing."""
REFUTATIONS_MIN = 3
"""Refutations within the window that suggest a wrong address. Packet loss alone causes one or two."""
REFUTATION_WINDOW_S = 60.0
RETRY_S = 600.0
"""The pause before a host is tried again after it did not help. Each move takes the node's services with it."""

_log = logging.getLogger("shoal.address")


class _Refutation(NamedTuple):
    at: float
    received_count: int
    """The valid datagrams that had arrived by then."""


class _Rejection(NamedTuple):
    host: str
    until: float


class AddressWatch:
    """Follows the machine's address if none is configured, and warns about a configured one that seems wrong."""

    def __init__(
        self, driver: Driver, advertise: Address | None, record_lock: trio.Lock, known_hosts: KnownHosts | None = None
    ) -> None:
        """`advertise` is the configured address, if any. `record_lock` guards changes to this node's record."""
        self._driver = driver
        self._bound = driver.datagrams.address
        self.is_detected = is_detected(self._bound, advertise)
        self.known_hosts = known_hosts or KnownHosts()
        self._rejected = _Rejection("", driver.now)
        self._record_lock = record_lock
        self._refutations: deque[_Refutation] = deque(maxlen=REFUTATIONS_MIN)
        driver.subscribe(lambda _: self._refutations.append(_Refutation(driver.now, self._received_count)), Refuted)

    @property
    def advertised(self) -> Address:
        """The address in this node's record."""
        return self._driver.engine.local.profile.address

    @property
    def seems_unreachable(self) -> bool:
        """Whether this node had to refute three suspicions within a minute."""
        return (
            len(self._refutations) == REFUTATIONS_MIN
            and self._driver.now - self._refutations[0].at <= REFUTATION_WINDOW_S
        )

    @property
    def _received_count(self) -> int:
        return self._driver.datagrams.traffic.datagrams_in - sum(self._driver.drops.values())

    async def run(self) -> None:
        """Check the address every 10 s, until canceled."""
        if self.is_detected:
            self.known_hosts.use(self.advertised.host)
        else:
            self.known_hosts.clear()
        while True:
            await sleep_until_due(CHECK_INTERVAL_S)
            async with self._record_lock:
                self.check()

    def check(self) -> None:
        """Replace the advertised address if it has stopped working or will expire, or else warn if it seems wrong."""
        try:
            self._check()
        except OSError as error:
            _log.warning("cannot check this machine's addresses: %s", find_shortage(error) or error)

    def _check(self) -> None:
        advertised = self.advertised
        if self.is_detected and (found := self._choose_host(advertised.host)) != advertised.host:
            self._follow(advertised.host, found)
        elif not is_wildcard(self._bound) and not is_own_host(self._bound.host):
            _log.warning("this machine no longer has the address %s: restart with a different --bind", self._bound.host)
        elif self.seems_unreachable:
            _log.warning(
                "other members keep suspecting this node and may be unable to reach it at %s: "
                "allow UDP and TCP traffic, or set --advertise to the address that they see",
                advertised,
            )

    def _choose_host(self, current: str) -> str:
        """Return the host to advertise from now on, which is usually the current one."""
        if better := self.known_hosts.find_better(current, self._bound):
            return better
        if not is_own_host(current):
            return self._find_host(current)
        if self._is_silent:
            found = self._find_host(current)
            return current if self.is_rejected(found) else found
        current_ip = ip_address(current)
        drawbacks = find_drawbacks(current_ip)
        if drawbacks == STABLE:
            return current
        found_ip = ip_address(self._find_host(current))
        is_better = found_ip.version == current_ip.version and find_drawbacks(found_ip) < drawbacks
        return str(found_ip) if is_better else current

    @property
    def _is_silent(self) -> bool:
        """Whether no datagram arrived throughout the recent suspicions."""
        return self.seems_unreachable and self._refutations[0].received_count == self._received_count

    def _find_host(self, current: str) -> str:
        """Return the host on the route to most contacts, or else on the default route, or else the current one."""
        if hosts := self._hosts_toward_contacts():
            return hosts[0]
        try:
            return advertise_address(self._bound, None).host
        except InvalidRequest:
            return current

    def _hosts_toward_contacts(self) -> list[str]:
        book = self._driver.engine.context.book
        contacts = filter(None, map(book.get, book.ids()[-ROUTES_MAX:]))
        return route_hosts(self._bound, [source_host(contact.address.host) for contact in contacts])

    def hosts_toward(self, peers: Sequence[str]) -> list[str]:
        """Return this machine's hosts on the routes to some others that it can advertise, the most common first."""
        try:
            return route_hosts(self._bound, map(source_host, peers))
        except OSError:  # a shortage, which `check` reports
            return []

    def _follow(self, old: str, new: str) -> None:
        """Move to another host, and remember whether to return to the old one."""
        is_lost = not is_own_host(old) or not has_link(old)
        if not self.move(new, "this machine's address changed"):
            return
        if is_lost:
            self.known_hosts.use(new)
        else:
            self.known_hosts.replace(old, new)

    def reject(self, host: str) -> None:
        """Record that a move to a host did not help."""
        self._rejected = _Rejection(host, self._driver.now + RETRY_S)

    def is_rejected(self, host: str) -> bool:
        """Return whether a host has recently failed to help."""
        return host == self._rejected.host and self._driver.now < self._rejected.until

    def move(self, host: str, reason: str) -> bool:
        """Advertise another host, and return whether that was possible. The caller holds the record's lock."""
        driver = self._driver
        old, new = self.advertised, Address(host, self._bound.port)
        try:
            driver.perform(driver.engine.set_address(driver.now, new))
        except InvalidRequest as error:
            _log.warning("the new address %s cannot be advertised: %s", new, error)
            return False
        self._refutations.clear()
        _log.warning("%s: advertising %s instead of %s", reason, new, old)
        return True
