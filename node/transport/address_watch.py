"""Checks that the advertised address still reaches this node. It can change at runtime, for example through DHCP.

Members send every datagram, even an ack, to the advertised address. While datagrams arrive, the address works, and
suspicions have another cause, such as a stall. An address that stops working is replaced by the one on the route to the
members. That differs from the default route's if, for example, a VPN is up.

A temporary or deprecated IPv6 address is replaced before it expires, as soon as the route has a better one.
"""

import logging
from collections import Counter, deque
from ipaddress import ip_address
from typing import NamedTuple

import trio

from shoal.node.process.periodic import sleep_until_due
from shoal.node.runtime.stable_address import STABLE, find_drawbacks
from shoal.node.transport.driver import Driver
from shoal.node.transport.resolver import advertise_address, ip_versions, is_own_host, is_wildcard, source_host
from shoal.protocol.address import Address, is_loopback
from shoal.protocol.error import InvalidRequest
from shoal.protocol.swim.effects import Refuted

CHECK_INTERVAL_S = 10.0
"""How often to look up the machine's addresses. That takes microseconds and sends nothing."""
REFUTATIONS_MIN = 3
"""Refutations within the window that suggest a wrong address. Packet loss alone causes one or two."""
REFUTATION_WINDOW_S = 60.0
ROUTES_MAX = 16
"""The most recent contacts whose routes are looked up to choose a new address."""

_log = logging.getLogger("shoal.address")


class _Refutation(NamedTuple):
    at: float
    received_count: int
    """The valid datagrams that had arrived by then."""


class AddressWatch:
    """Follows the machine's address if none is configured, and warns about a configured one that seems wrong."""

    def __init__(self, driver: Driver, advertise: Address | None, record_lock: trio.Lock) -> None:
        """`advertise` is the configured address, if any. `record_lock` guards changes to this node's record."""
        self._driver = driver
        self._bound = driver.datagrams.address
        self._follows_route = advertise is None and is_wildcard(self._bound)
        self._record_lock = record_lock
        self._refutations: deque[_Refutation] = deque(maxlen=REFUTATIONS_MIN)
        driver.subscribe(lambda _: self._refutations.append(_Refutation(driver.now, self._received_count)), Refuted)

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
        while True:
            await sleep_until_due(CHECK_INTERVAL_S)
            async with self._record_lock:
                self.check()

    def check(self) -> None:
        """Replace the advertised address if it has stopped working or will expire, or else warn if it seems wrong."""
        advertised = self._driver.engine.local.profile.address
        if self._follows_route and (found := self._choose_address(advertised)) != advertised:
            self._move(advertised, found)
        elif not is_wildcard(self._bound) and not is_own_host(self._bound.host):
            _log.warning("this machine no longer has the address %s: restart with a different --bind", self._bound.host)
        elif self.seems_unreachable:
            _log.warning(
                "other members keep suspecting this node and may be unable to reach it at %s: "
                "allow UDP and TCP traffic, or set --advertise to the address that they see",
                advertised,
            )

    def _choose_address(self, advertised: Address) -> Address:
        """Return the address to advertise from now on, which is usually the current one."""
        if self._has_stopped_working(advertised):
            return self._find_address(advertised)
        current_ip = ip_address(advertised.host)
        drawbacks = find_drawbacks(current_ip)
        if drawbacks == STABLE:
            return advertised
        found = self._find_address(advertised)
        found_ip = ip_address(found.host)
        is_better = found_ip.version == current_ip.version and find_drawbacks(found_ip) < drawbacks
        return found if is_better else advertised

    def _has_stopped_working(self, advertised: Address) -> bool:
        """Return whether the machine lost the address, or no datagram arrived throughout the recent suspicions."""
        if not is_own_host(advertised.host):
            return True
        return self.seems_unreachable and self._refutations[0].received_count == self._received_count

    def _find_address(self, advertised: Address) -> Address:
        """Return the address on the route to most contacts, or else on the default route, or else `advertised`."""
        book = self._driver.engine.context.book
        versions = ip_versions(self._bound)
        contacts = filter(None, map(book.get, book.ids()[-ROUTES_MAX:]))
        sources = Counter(filter(None, (source_host(contact.address.host) for contact in contacts)))
        for host, _ in sources.most_common():
            if ip_address(host).version in versions and not is_loopback(host):
                return Address(host, self._bound.port)
        try:
            return advertise_address(self._bound, None)
        except InvalidRequest:
            return advertised

    def _move(self, advertised: Address, found: Address) -> None:
        driver = self._driver
        try:
            driver.perform(driver.engine.set_address(driver.now, found))
        except InvalidRequest as error:
            _log.warning("the new address %s cannot be advertised: %s", found, error)
            return
        self._refutations.clear()
        _log.warning("this machine's address changed: advertising %s instead of %s", found, advertised)
