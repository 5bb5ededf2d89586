"""Measures this node's own link to each other datacenter: whether it works, and its round-trip time.

The member list tells neither. Relays keep a member alive that this node cannot reach, a silent datacenter stays suspect
for a while, and coordinates take minutes to settle. So each other datacenter that has a live member is checked
periodically. On a healthy link a check is a single ping, and a cluster with one datacenter runs none.

    |-- ping --|-- ping and connect --|-- ping and connect --| ... |-- timeout --|  blocked

Each attempt goes to another member, and the first response ends the check. Neither a lost datagram nor a dead host
therefore blocks a link. The result concerns only this node, and never affects a member's status.
"""

import errno
from collections import deque
from collections.abc import Awaitable, Callable
from functools import partial
from itertools import cycle, islice
from typing import Final

import msgspec
import trio

from shoal.node.transport.driver import Driver, MembersChanged
from shoal.node.transport.tcp import StreamServer
from shoal.node.view.datacenters import datacenter_of
from shoal.protocol.status import Status
from shoal.protocol.ulid import MemberId

PAUSE_INTERVALS: Final = 2
"""The shortest pause between two checks of a link, in probe intervals."""
SENT_PER_INTERVAL: Final = 2
RECEIVED_PER_INTERVAL: Final = 10
"""The pause grows so that a node starts, and a member of a small datacenter answers, no more checks than this."""
ATTEMPTS: Final = 8
STEP_S: Final = 0.4
"""Attempts are this far apart, or two round trips if that is longer. A link is blocked after about 3 s of silence."""
CHECKS_MAX: Final = 8
"""Concurrent checks, which must leave pings and sockets for the failure detector."""
SAMPLES: Final = 5
"""The round-trip time is the minimum of this many samples, because load only ever adds to it."""
CHANGE_SHARE: Final = 0.1
CHANGE_S: Final = 0.002
"""The reported time follows only changes that exceed both, so that jitter wakes no blocking query."""


class _Link(msgspec.Struct):
    """A datacenter that has listed members, and what this node has measured of it."""

    members: set[MemberId] = msgspec.field(default_factory=set)
    live: set[MemberId] = msgspec.field(default_factory=set)
    is_blocked: bool = False
    samples_s: deque[float] = msgspec.field(default_factory=lambda: deque(maxlen=SAMPLES))
    rtt_s: float | None = None
    responder: MemberId | None = None
    """The member that responded last."""
    checks: trio.CancelScope | None = None
    """Set while a task checks the link."""


class DatacenterLinks:
    """The links to the other datacenters. Names are lowercase. `on_change` is called when a result changes."""

    def __init__(self, driver: Driver, streams: StreamServer, datacenter: str, on_change: Callable[[], object]) -> None:
        self._driver = driver
        self._context = driver.engine.context
        self._streams = streams
        self._own = datacenter.lower()
        self._on_change = on_change
        self._links: dict[str, _Link] = {}
        self._names: dict[MemberId, str] = {}
        """The datacenter of each member in `_links`."""
        self._limiter = trio.CapacityLimiter(CHECKS_MAX)
        self._nursery: trio.Nursery | None = None
        driver.subscribe(self._on_members_changed, MembersChanged)

    def is_usable(self, name: str) -> bool:
        """Return whether a datacenter is this node's, or has a live member and a link that is not blocked."""
        link = self._links.get(name)
        return name == self._own or (link is not None and bool(link.live) and not link.is_blocked)

    def round_trip_s(self, name: str) -> float | None:
        """Return the last round-trip time to another datacenter, or None if it has never responded."""
        link = self._links.get(name)
        return None if link is None else link.rtt_s

    def record(self, name: str, rtt_s: float | None) -> None:
        """Record the result of a check: its round-trip time, or None if nothing responded."""
        link = self._links[name]
        before = (link.is_blocked, link.rtt_s)
        link.is_blocked = rtt_s is None
        if rtt_s is not None:
            link.samples_s.append(rtt_s)
            shortest_s = min(link.samples_s)
            if link.rtt_s is None or abs(shortest_s - link.rtt_s) > max(CHANGE_S, CHANGE_SHARE * link.rtt_s):
                link.rtt_s = shortest_s
        if (link.is_blocked, link.rtt_s) != before:
            self._on_change()

    async def run(self) -> None:
        """Check the links until canceled."""
        try:
            async with trio.open_nursery() as self._nursery:
                for name in tuple(self._links):
                    self._update_task(name)
                await trio.sleep_forever()
        finally:
            self._nursery = None

    # --- members --------------------------------------------------------------------------------

    def _on_members_changed(self, effect: MembersChanged) -> None:
        ids = effect.ids
        if ids is None:
            ids = [*self._names, *(member.id for member in self._context.membership)]
        for id in ids:
            self._update_member(id)

    def _update_member(self, id: MemberId) -> None:
        member = self._context.membership.get(id)
        status = Status.LEFT if member is None else member.serf_status
        name = self._own if member is None or status is Status.LEFT else datacenter_of(member).lower()

        former = self._names.get(id, name)
        if former != name:
            del self._names[id]
            self._links[former].members.remove(id)
            self._set_live(former, id, is_live=False)
            if not self._links[former].members:
                del self._links[former]
        if name != self._own:
            self._names[id] = name
            self._links.setdefault(name, _Link()).members.add(id)
            self._set_live(name, id, is_live=status is Status.ALIVE)

    def _set_live(self, name: str, id: MemberId, *, is_live: bool) -> None:
        live = self._links[name].live
        was_dark = not live
        if is_live:
            live.add(id)
        else:
            live.discard(id)
        is_dark = not live
        if is_dark != was_dark:
            self._update_task(name)
            self._on_change()

    def _update_task(self, name: str) -> None:
        """Run a link's checks exactly while its datacenter has a live member."""
        link = self._links[name]
        if link.checks is not None:
            link.checks.cancel()
            link.checks = None
        if link.live and self._nursery is not None:
            link.checks = trio.CancelScope()
            self._nursery.start_soon(self._check_periodically, name, link, link.checks)

    # --- checks ---------------------------------------------------------------------------------

    async def _check_periodically(self, name: str, link: _Link, scope: trio.CancelScope) -> None:
        with scope:
            while True:
                async with self._limiter:
                    began_at = self._driver.now
                    rtt_s = None if self._context.standing.has_left else await self._check(link)
                if scope.cancel_called:
                    return
                # After a stall or a backlog, responses may be waiting unread.
                is_reliable = self._context.behind_at < began_at and not self._context.standing.has_left
                if is_reliable or rtt_s is not None:
                    self.record(name, rtt_s)
                await trio.sleep(self._pause_s(link))

    def _pause_s(self, link: _Link) -> float:
        senders_each = self._context.membership.live_count / len(link.live)
        intervals = max(PAUSE_INTERVALS, len(self._links) / SENT_PER_INTERVAL, senders_each / RECEIVED_PER_INTERVAL)
        return intervals * self._context.settings.probe_interval_s

    async def _check(self, link: _Link) -> float | None:
        """Return the round-trip time of the first response, or None if there is none."""
        step_s = max(STEP_S, 2 * (link.rtt_s or 0.0))
        wait_s = max(step_s, self._context.settings.probe_timeout_s)
        ends_at = self._driver.now + (ATTEMPTS - 1) * step_s + wait_s
        rtt_s: float | None = None

        async def attempt(reach: Callable[[MemberId, float], Awaitable[bool]], id: MemberId) -> None:
            nonlocal rtt_s
            sent_at = self._driver.now
            if await reach(id, max(wait_s, ends_at - sent_at)) and rtt_s is None:
                rtt_s = self._driver.now - sent_at
                link.responder = id
                nursery.cancel_scope.cancel()

        async with trio.open_nursery() as nursery:
            for index, id in enumerate(self._choose_targets(link)):
                is_retry = index > 0
                nursery.start_soon(attempt, partial(self._ping, introduce=is_retry or link.rtt_s is None), id)
                if is_retry:
                    nursery.start_soon(attempt, self._connect, id)
                await trio.sleep(step_s)
        return rtt_s

    def _choose_targets(self, link: _Link) -> list[MemberId]:
        """Return a member for each attempt. The last responder comes second, in case most of the others are down."""
        ids = self._context.rng.sample(sorted(link.live), min(ATTEMPTS, len(link.live)))
        if link.responder in link.live and link.responder not in ids:
            ids.insert(1, link.responder)
        return list(islice(cycle(ids), ATTEMPTS))

    async def _ping(self, id: MemberId, timeout_s: float, *, introduce: bool) -> bool:
        return await self._driver.ping(id, timeout_s, introduce=introduce).wait()

    async def _connect(self, id: MemberId, timeout_s: float) -> bool:
        """Return whether a member's host responds over TCP, as it does if UDP is blocked or its agent is paused."""
        address = self._context.address(id)
        if address is None:
            return False
        try:
            stream = await self._streams.reach(id, address, timeout_s)
        except OSError as error:
            # Firewalls refuse connections too, so a refusal counts only if it is explained.
            return error.errno == errno.ECONNREFUSED and self._may_be_restarting(id)
        await trio.aclose_forcefully(stream)
        return True

    def _may_be_restarting(self, id: MemberId) -> bool:
        membership = self._context.membership
        member = membership.get(id)
        return member is not None and (member.status is Status.SUSPECT or id in membership.restarting)
