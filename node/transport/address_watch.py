"""Checks that the advertised address still reaches this node. It can change at runtime, for example through DHCP."""

import logging
from collections import deque

import trio

from shoal.node.process.periodic import sleep_until_due
from shoal.node.transport.driver import Driver
from shoal.node.transport.resolver import advertise_address, is_own_host, is_wildcard
from shoal.protocol.address import Address
from shoal.protocol.error import InvalidRequest
from shoal.protocol.swim.effects import Refuted

CHECK_INTERVAL_S = 10.0
"""How often to look up the default route and the machine's addresses. That takes microseconds and sends nothing."""
REFUTATIONS_MIN = 3
"""Refutations within the window that suggest a wrong address. Packet loss alone causes one or two."""
REFUTATION_WINDOW_S = 60.0

_log = logging.getLogger("shoal.address")


class AddressWatch:
    """Follows the default route's address if none is configured, and warns about a configured one that seems wrong."""

    def __init__(self, driver: Driver, advertise: Address | None, record_lock: trio.Lock) -> None:
        """`advertise` is the configured address, if any. `record_lock` guards changes to this node's record."""
        self._driver = driver
        self._bound = driver.datagrams.address
        self._follows_route = advertise is None and is_wildcard(self._bound)
        self._record_lock = record_lock
        self._refuted_at: deque[float] = deque(maxlen=REFUTATIONS_MIN)
        driver.subscribe(lambda _: self._refuted_at.append(driver.now), Refuted)

    @property
    def seems_unreachable(self) -> bool:
        """Whether this node had to refute three suspicions within a minute."""
        return (
            len(self._refuted_at) == REFUTATIONS_MIN and self._driver.now - self._refuted_at[0] <= REFUTATION_WINDOW_S
        )

    async def run(self) -> None:
        """Check the address every 10 s, until canceled."""
        while True:
            await sleep_until_due(CHECK_INTERVAL_S)
            async with self._record_lock:
                self.check()

    def check(self) -> None:
        """Compare the advertised address with the machine's.

        A second route, as through a VPN, is no reason to change it while others reach this node by the first.
        """
        advertised = self._driver.engine.local.profile.address
        found = self._find_address() if self._follows_route else advertised
        if found != advertised and (self.seems_unreachable or not is_own_host(advertised.host)):
            self._move(advertised, found)
        elif not is_wildcard(self._bound) and not is_own_host(self._bound.host):
            _log.warning("this machine no longer has the address %s: restart with a different --bind", self._bound.host)
        elif self.seems_unreachable:
            _log.warning(
                "other members keep suspecting this node and may be unable to reach it at %s: "
                "allow UDP and TCP traffic, or set --advertise to the address that they see",
                advertised,
            )

    def _find_address(self) -> Address:
        """Return the default route's address, or the advertised one if there is no route."""
        try:
            return advertise_address(self._bound, None)
        except InvalidRequest:
            return self._driver.engine.local.profile.address

    def _move(self, advertised: Address, found: Address) -> None:
        driver = self._driver
        try:
            driver.perform(driver.engine.set_address(driver.now, found))
        except InvalidRequest as error:
            _log.warning("the new address %s cannot be advertised: %s", found, error)
            return
        self._refuted_at.clear()
        _log.warning("this machine's address changed: advertising %s instead of %s", found, advertised)
