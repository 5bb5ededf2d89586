"""The dial-only member's side: keeps a link to each of two gateways, and names them in its record.

    dialing --first pong--> up --quiet--> testing --any message--> up
       |                     |               |
       +-- failure           +-- close       +-- silence           the link ends, and a candidate is dialed

After a router has lost its mapping or changed its address, a link is dead without either end knowing. The test's ping
then draws a reset or gets no response. A frozen gateway is found in the same way. A replacement is dialed while the
test is still running, because every member would corroborate an accusation, and all of that passes through gateways.

An accusation replaces a gateway, in case both are malicious and drop this node's traffic. Any member can accuse, so it
replaces only the less trusted of the two. Otherwise an attacker could push this node from honest gateways to its own.
"""

import logging
from contextlib import ExitStack, suppress
from dataclasses import dataclass
from math import inf

import trio

from shoal.node.runtime.keepalive import enable_keepalive
from shoal.node.transport.connection import ConnectionEnded
from shoal.node.transport.driver import Driver, MembersChanged
from shoal.node.transport.gateways.candidates import Candidates
from shoal.node.transport.gateways.link import BROKEN, Link
from shoal.node.transport.tcp import WATCH_KEEPALIVE, StreamServer
from shoal.protocol.address import Address
from shoal.protocol.budget import Budget
from shoal.protocol.swim.effects import JoinEnded, Refuted
from shoal.protocol.ulid import MemberId
from shoal.protocol.wire.framing import encode_frame
from shoal.protocol.wire.link import SPLICE_ANSWER, LinkKind, LinkMessage
from shoal.protocol.wire.statement import GATEWAY_COUNT, Record

QUIET_INTERVALS = 1.2
"""Probe intervals without a message, after which a link is tested. Acks alone arrive once per interval."""
OVERDUE_INTERVALS = 1.4
"""After this long without a message, a replacement is dialed, so that it is up before a watcher accuses this node."""
REPLACE_INTERVALS = 10
"""Probe intervals between two replacements for an accusation."""
ANSWERS_PER_S = 64
"""Calls of one gateway that are answered."""

_log = logging.getLogger("shoal.gateway")


@dataclass(slots=True)
class _Uplink:
    link: Link
    is_doubted: bool = False
    """Whether to replace it, because this node was accused. It stays up until that has succeeded."""
    behind_at: float = -inf
    """When the gateway last said that it is behind with its input."""


class Uplinks:
    """This node's links to its gateways."""

    def __init__(self, driver: Driver, streams: StreamServer) -> None:
        self._driver = driver
        self._context = driver.engine.context
        self._settings = self._context.settings
        self._streams = streams
        self._links: dict[MemberId, _Uplink] = {}
        """Those that are up, oldest first."""
        self.lost_at = driver.now
        """When a link last ended, or else when this node started."""
        self._dialing: dict[MemberId, float] = {}
        """When each running attempt began."""
        self._candidates = Candidates(driver)
        self._replacements = Budget(REPLACE_INTERVALS * self._settings.probe_interval_s, 1)
        self._calls = Budget(1 / ANSWERS_PER_S, ANSWERS_PER_S)
        self._wake = trio.Event()
        if not driver.engine.local.profile.address.is_dialable:
            driver.subscribe(self._on_members_changed, MembersChanged)
            driver.subscribe(self._candidates.handle_join_ended, JoinEnded)
            driver.subscribe(self._on_refuted, Refuted)

    @property
    def gateways(self) -> list[MemberId]:
        """The members to which a link is up."""
        return list(self._links)

    def _on_members_changed(self, _: MembersChanged) -> None:
        for id, uplink in self._links.items():
            if self._context.membership.revocations.is_revoked(id):
                uplink.link.scope.cancel()
        self._wake.set()

    def _on_refuted(self, _: Refuted) -> None:
        sound = self._sound_links()
        if len(sound) == GATEWAY_COUNT and self._replacements.take(self._driver.now):
            least_trusted = min(reversed(sound), key=self._candidates.is_trusted)  # of equals, the newest
            self._links[least_trusted].is_doubted = True
            self._wake.set()

    # --- dialing --------------------------------------------------------------------------------

    async def run(self) -> None:
        """Keep two links until canceled."""
        async with trio.open_nursery() as nursery:
            while True:
                self._wake = trio.Event()
                with trio.move_on_at(self._dial_candidates(nursery)):
                    await self._wake.wait()

    def _sound_links(self) -> list[MemberId]:
        """Return the gateways that need no replacement. One that is down for the others cannot forward to this node."""
        membership = self._context.membership
        is_alone = membership.live_count <= 1
        down = () if is_alone else [id for id in self._links if (one := membership.get(id)) and not one.is_live]
        return [id for id in self._heard_links() if not self._links[id].is_doubted and id not in down]

    def _heard_links(self) -> list[MemberId]:
        """Return the gateways on whose links a message has arrived in time."""
        return [id for id, uplink in self._links.items() if self._driver.now < self._overdue_at(uplink.link)]

    def _overdue_at(self, link: Link) -> float:
        return link.heard_at + OVERDUE_INTERVALS * self._settings.probe_interval_s

    def _dial_candidates(self, nursery: trio.Nursery) -> float:
        """Dial as many members as links are missing. Return when to look again, unless something changes before."""
        now = self._driver.now
        missing = GATEWAY_COUNT - len(self._sound_links())
        if missing <= 0 or self._context.standing.has_left:
            return inf
        # A frozen member accepts the connection and never finishes the handshake, so a slow attempt holds no slot.
        slots_held_until = [at + self._settings.probe_timeout_s for at in self._dialing.values()]
        slots_held_until = [at for at in slots_held_until if at > now]
        due_at = inf
        has_link = bool(self._links)
        for record in self._candidates.best_first({*self._links, *self._dialing}, has_link=has_link):
            if len(slots_held_until) >= missing:
                break
            if (retry_at := self._candidates.retry_at(record.id, has_link=has_link)) > now:
                due_at = min(due_at, retry_at)
                continue
            self._dialing[record.id] = now
            slots_held_until.append(now + self._settings.probe_timeout_s)
            nursery.start_soon(self._hold, record, nursery)
        return min((due_at, *slots_held_until))

    # --- one link -------------------------------------------------------------------------------

    async def _hold(self, gateway: Record, nursery: trio.Nursery) -> None:
        """Dial a candidate, and keep the link for as long as it works."""
        id = gateway.id
        with ExitStack() as stack, self._driver.supervisor.contain(__name__), suppress(*BROKEN, ConnectionEnded):
            stack.callback(self._end, id, self._dialing[id])
            # A new attempt ends an outage sooner than the kernel's backoff would.
            stream = await self._streams.connect(gateway.address, self._settings.probe_interval_s)
            with stream.socket:
                link = Link(stream, await self._streams.open_link(stream, id))
                await self._serve(gateway, link, nursery)

    def _end(self, id: MemberId, dialed_at: float) -> None:
        self._dialing.pop(id, None)
        uplink = self._links.pop(id, None)
        if uplink is not None:
            self.lost_at = self._driver.now
            _log.info("the link to the gateway %s has ended", self._driver.names.describe(id))
        self._candidates.record_end(id, dialed_at, has_worked=uplink is not None and not uplink.is_doubted)
        self._wake.set()

    async def _serve(self, gateway: Record, link: Link, nursery: trio.Nursery) -> None:
        def handle(message: LinkMessage | None) -> None:
            if message is None:
                return
            if message.kind is LinkKind.DATAGRAM:
                self._driver.handle_datagram(message.data, is_forwarded=True)
            elif message.kind is LinkKind.BEHIND:
                self._handle_behind(gateway.id)
            elif message.kind is LinkKind.CALL and self._calls.take(self._driver.now, gateway.id):
                nursery.start_soon(self._answer, gateway.address, message.data)
            elif message.kind is LinkKind.PONG and self._dialing.pop(gateway.id, None) is not None:
                link.scope.deadline = inf
                self._add(gateway.id, link)

        link.scope.deadline = self._driver.now + self._settings.probe_interval_s  # for the first pong
        async with trio.open_nursery() as tasks:
            tasks.start_soon(self._test_when_quiet, link)
            await link.run(handle)
            tasks.cancel_scope.cancel()

    def _handle_behind(self, id: MemberId) -> None:
        """Slow down if every gateway is overloaded.

        All the devices behind it would otherwise take each other for silent, and their probes would add to its load.
        """
        now = self._driver.now
        if id not in self._links:
            return
        self._links[id].behind_at = now
        since = now - self._settings.probe_timeout_s
        if all(self._links[one].behind_at > since for one in self._heard_links()):
            self._driver.engine.handle_backlog(now)
            self._context.awareness.apply_delta(1)

    async def _test_when_quiet(self, link: Link) -> None:
        """Ping the gateway at first and whenever the link is quiet, and give the link up unless something arrives."""
        interval_s = self._settings.probe_interval_s
        while not self._context.standing.has_left:
            heard_at = link.heard_at
            link.send(LinkMessage(LinkKind.PING))
            give_up_at = trio.current_time() + interval_s
            await trio.sleep_until(min(give_up_at, self._overdue_at(link)))
            self._wake.set()
            await trio.sleep_until(give_up_at)
            if link.heard_at == heard_at:
                break
            while (quiet_at := link.heard_at + QUIET_INTERVALS * interval_s) > trio.current_time():  # noqa: ASYNC110
                await trio.sleep_until(quiet_at)
        link.scope.cancel()

    def _add(self, id: MemberId, link: Link) -> None:
        """Count on a link that the gateway has confirmed, and name the gateway in this node's record."""
        was_cut_off = not self._heard_links()
        if was_cut_off:
            self._candidates.excuse_all_but(id)
        self._links[id] = _Uplink(link)
        self._wake.set()
        sound = self._sound_links()
        working = [one for one, uplink in self._links.items() if not uplink.link.scope.cancel_called]
        ranked = sorted(working, key=lambda one: one not in sound)
        for surplus in ranked[GATEWAY_COUNT:]:
            self._links[surplus].link.scope.cancel()
        if id not in ranked[:GATEWAY_COUNT]:  # another attempt was faster
            return
        _log.info("linked to the gateway %s", self._driver.names.describe(id))

        # A gateway whose link has ended stays in the record until another takes its place. A node that was cut off may
        # have been accused without hearing of it, and a new record refutes that.
        engine = self._driver.engine
        named = engine.local.profile.address.gateways
        if (was_cut_off or id not in named) and not engine.standing.has_left:
            gateways = tuple(dict.fromkeys((*ranked, *named)))[:GATEWAY_COUNT]
            self._driver.perform(engine.set_gateways(self._driver.now, gateways, was_cut_off=was_cut_off))

    async def _answer(self, gateway: Address, ticket: bytes) -> None:
        """Dial back for a call, and serve the connection as if the caller had opened it."""
        with self._driver.supervisor.contain(__name__), suppress(*BROKEN):
            stream = await self._streams.connect(gateway, self._settings.probe_interval_s)
            with stream.socket:
                enable_keepalive(stream, WATCH_KEEPALIVE)
                await stream.send_all(encode_frame(SPLICE_ANSWER + ticket))
                await self._streams.accept(stream)
