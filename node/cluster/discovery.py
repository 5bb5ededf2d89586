"""Joins the nodes that announce the same `discover` name by mDNS.

Anyone on the network can announce an address, so a discovered seed differs from a configured one: no rejection is
final, and only a rejection by a holder of the cluster key affects readiness.

A node that is alone dials every peer that it finds. A node with live peers dials only non-members that have peers too,
which merges two groups. It leaves a lone node to dial for itself, because the side that accepts a join is the one that
checks for a duplicate name and a free seat. A dial-only node joins the others, but does not announce itself.
"""

import logging
import random
from collections.abc import Callable, Container, Mapping
from importlib import import_module
from ipaddress import ip_address

import msgspec
import trio

from shoal.node.cluster.attempt import Attempt
from shoal.node.cluster.dialer import Dialer
from shoal.node.cluster.seeds import RETRY_LONGEST_S, Seeds
from shoal.node.transport.driver import Driver, MembersChanged
from shoal.node.transport.resolver import default_route_host, ip_versions, is_own_host, is_wildcard
from shoal.protocol.address import Address, is_loopback
from shoal.protocol.bounded import back_off
from shoal.protocol.error import InvalidRequest
from shoal.protocol.refusal import IN_CLEAR, Refusal
from shoal.protocol.ulid import format_ulid
lazy from shoal.node.transport.mdns import interface_index, open_mdns

SEARCH_S = 2.5
"""How long a new node searches before it counts as the first member. Responders may delay for 1.2 s, and the first
query may be lost."""
ALONE_PAUSE_S = 0.5
"""The pause before each round of joins. It limits the dials that a flood of announcements can cause."""
MEMBER_PAUSE_S = (2.0, 5.0)
"""The range of that pause on a node with peers. Gossip usually reports a new member first, which saves the dial."""
CHECK_INTERVAL_S = 10.0
"""How often to check for a change of address or interface, and to retry an interface that cannot be used."""
FOREIGN_RETRY_LONGEST_S = 300.0
"""The upper limit of the backoff for a node of another cluster."""

_FOREIGN = IN_CLEAR | {Refusal.CLUSTER_MISMATCH}

_log = logging.getLogger("shoal.join")


def require_mdns() -> None:
    """Import python-zeroconf.

    Raises:
        InvalidRequest: it is not installed.
    """
    try:
        import_module("shoal.node.transport.mdns")
    except ImportError as error:
        raise InvalidRequest(
            f"--discover needs python-zeroconf, which cannot be imported ({error}): install Shoal's `discover` extra, "
            "with `pip install '.[discover]'` in the repository. The container image and the Debian package lack it"
        ) from None


def choose_interface(bound: Address, advertised: Address) -> str:
    """Return the IP address of the interface to use. A loopback address is announced only on the loopback interface."""
    if is_loopback(bound.host) or is_loopback(advertised.host):
        return "127.0.0.1"
    if not is_wildcard(bound):
        return bound.host
    if is_own_host(advertised.host):
        return advertised.host
    return default_route_host(ip_address(advertised.host).version) or advertised.host


class _Retry(msgspec.Struct, frozen=True):
    """The last attempt at an address that is not a member's, and when the next one is due."""

    attempt: Attempt
    backoff_s: float
    due_at: float


class Discovery:
    """Announces this node and joins its peers, except while the seeds are paused."""

    def __init__(
        self,
        name: str,
        driver: Driver,
        dialer: Dialer,
        seeds: Seeds,
        live_addresses: Callable[[], Container[Address]],
        on_alone: Callable[[], None],
    ) -> None:
        """`on_alone` is called when the search has found no cluster to join."""
        self.is_searching = True
        """Whether this node may still be about to join a cluster."""
        self._name = name
        self._driver = driver
        self._join = dialer.join
        self._dialer = Dialer(dialer.resolve, self._try_address)
        self._seeds = seeds
        self._live_addresses = live_addresses
        self._on_alone = on_alone
        self._retries: dict[Address, _Retry] = {}
        """Limited to the addresses that are announced."""
        self._changed = trio.Event()
        self._session = trio.CancelScope()
        driver.subscribe(lambda _: self._wake(), MembersChanged)

    @property
    def _is_alone(self) -> bool:
        return self._driver.engine.membership.live_count <= 1

    async def run(self) -> None:
        """Run from the start of the seeds until canceled."""
        await self._seeds.started.wait()
        while True:
            with trio.CancelScope() as self._session:
                self._retries.clear()
                self._seeds.discovery_refusal = ""
                # A node that starts revoked has left without pausing its seeds.
                while self._seeds.is_paused or self._driver.engine.standing.has_left:
                    self._changed = trio.Event()
                    await self._changed.wait()
                await self._run_session()

    def restart(self) -> None:
        """Start over, because the seeds were paused or resumed."""
        self._session.cancel()

    def _wake(self) -> None:
        self._changed.set()

    def _locate(self) -> tuple[str, Address]:
        advertised = self._driver.engine.local.profile.address
        return choose_interface(self._driver.datagrams.address, advertised), advertised

    async def _run_session(self) -> None:
        """Announce and join until this node's address or interface changes, or the sockets stop working."""
        host, address = location = self._locate()
        index = interface_index(host)
        instance = format_ulid(self._driver.engine.membership.own_id)
        try:
            async with open_mdns(host, self._name, instance, address, self._wake) as mdns, trio.open_nursery() as tasks:
                scope = "this machine only" if is_loopback(host) else f"the network of {host}"
                _log.info("discovering nodes named %s by mDNS on %s", self._name, scope)
                tasks.start_soon(mdns.run_queries)
                search_ends_at = trio.current_time() + SEARCH_S
                while tasks.child_tasks and location == self._locate() and index == interface_index(host):
                    self._changed = trio.Event()
                    if address.is_dialable:
                        mdns.announce(is_alone=self._is_alone)
                    await trio.sleep(ALONE_PAUSE_S if self._is_alone else random.uniform(*MEMBER_PAUSE_S))
                    is_last = trio.current_time() >= search_ends_at
                    due_at = await self._round(mdns.peers())
                    if is_last:
                        self._end_search()
                    with trio.move_on_at(due_at if is_last else min(due_at, search_ends_at - ALONE_PAUSE_S)):
                        await self._changed.wait()
                tasks.cancel_scope.cancel()
        except OSError as error:
            _log.warning("cannot use mDNS on %s, and will retry: %s", host, error.strerror or error)
            self._end_search()
            await trio.sleep(CHECK_INTERVAL_S)

    def _end_search(self) -> None:
        if self._seeds.discovery_refusal:
            return
        if self.is_searching and self._is_alone:
            _log.info("found no cluster by mDNS: waiting for other nodes with `--discover %s`", self._name)
        self.is_searching = False
        self._on_alone()

    async def _round(self, peers: Mapping[Address, bool]) -> float:
        """Try the peers that are due, and return the time of the next round."""
        members = self._live_addresses()
        now = trio.current_time()
        wanted = []
        for address, is_peer_alone in peers.items():
            peer_should_dial = is_peer_alone and not self._is_alone  # so that this side checks its name and seat
            if address not in members and not peer_should_dial and self._can_reach(address):
                wanted.append(address)

        def due_at(address: Address) -> float:
            retry = self._retries.get(address)
            return now if retry is None else retry.due_at

        self._retries = {address: self._retries[address] for address in wanted if address in self._retries}
        before = dict(self._retries)
        due = [address for address in wanted if due_at(address) <= now]
        if due:
            await self._dialer.try_name(self._name, due)
            self._report(before)
        self._seeds.discovery_refusal = self._find_refusal() if self._is_alone else ""
        return min((now + CHECK_INTERVAL_S, *map(due_at, wanted)))

    def _find_refusal(self) -> str:
        """Return the reason of the first rejection by a member of this cluster, or "" if there is none."""
        for retry in self._retries.values():
            refusal = retry.attempt.refusal
            is_from_outsider = refusal in _FOREIGN or refusal is Refusal.LEFT
            if refusal is not None and not is_from_outsider:
                return retry.attempt.reason
        return ""

    def _can_reach(self, address: Address) -> bool:
        """Return False for the wrong IP version, and for a loopback address that comes from another host."""
        is_local = is_loopback(self._driver.engine.local.profile.address.host)
        has_version = ip_address(address.host).version in ip_versions(self._driver.datagrams.address)
        return has_version and is_loopback(address.host) == is_local

    async def _try_address(self, address: Address) -> Attempt:
        attempt = await self._join(address)
        longest_s = FOREIGN_RETRY_LONGEST_S if attempt.refusal in _FOREIGN else RETRY_LONGEST_S
        last = self._retries.get(address)
        backoff_s = back_off(ALONE_PAUSE_S if last is None else last.backoff_s, longest_s)
        self._retries[address] = _Retry(attempt, backoff_s, trio.current_time() + backoff_s)
        return attempt

    def _report(self, before: Mapping[Address, _Retry]) -> None:
        """Log one warning for the failures that are new. A node with peers ignores addresses that do not respond."""
        failed = [
            attempt
            for address, retry in self._retries.items()
            if not ((attempt := retry.attempt).joined or attempt.is_self or attempt.refusal is Refusal.LEFT)
            and (address not in before or before[address].attempt.refusal is not attempt.refusal)
            and (attempt.refusal is not None or self._is_alone)
        ]
        if failed:
            more = f" (and {len(failed) - 1} more)" if len(failed) > 1 else ""
            _log.warning("cannot join a node that announces `--discover %s`: %s%s", self._name, failed[0].reason, more)
