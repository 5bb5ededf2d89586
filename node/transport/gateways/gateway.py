"""The gateway's side: holds the links of dial-only members, forwards datagrams to them, and splices streams.

A gateway must be useless as a proxy or an amplifier. It never sends to an address: it writes only to connections that
others have opened, and forwards each envelope at most once. It serves only members, and a stranger at its port gets no
further than with any handshake. Every member has its own allowance, so that one cannot use up another's, and links and
splices are evicted like incoming streams (`stream_slots`).
"""

import errno
from contextlib import ExitStack, suppress
from dataclasses import dataclass, field
from math import inf

import trio

from shoal.node.runtime.host import random_bytes
from shoal.node.runtime.keepalive import enable_keepalive
from shoal.node.transport.driver import Driver, MembersChanged
from shoal.node.transport.gateways.link import BROKEN, READ_SIZE, Link
from shoal.node.transport.stream_slots import StreamSlots
from shoal.protocol.bounded import put_bounded
from shoal.protocol.budget import Budget
from shoal.protocol.security.channel import Channel
from shoal.protocol.security.opened import DropReason, Unwrapped
from shoal.protocol.ulid import MemberId
from shoal.protocol.wire.link import EXITED, SPLICE_REQUEST, SPLICED, TICKET_SIZE, LinkKind, LinkMessage

LINKS_MAX = 128
SPLICES_MAX = 320
"""Each dial-only member has two watch connections, and the rest is for syncs and tunnels. Links and splices together
take at most 768 file descriptors."""
DATAGRAMS_PER_S = 2_000
"""Datagrams forwarded for one sender, which is up to 2.8 MB. This and the next two are also the size of a burst."""
CALLS_PER_S = 8
"""Splices from one dialer to one member, an eighth of what that member answers."""
CHUNKS_PER_S = 256
"""Reads of up to 16 KiB that are copied on all the splices of one dialer, which is up to 4 MiB."""
PINGS_PER_S = 16
"""Messages on one link, whose member has only pings to send. A link that exceeds this is closed."""
LINGER_S = 2.0
"""How long a splice stays open after one side has finished."""


@dataclass(eq=False, slots=True)
class _Served:
    """A member's link, and the splices that end with it."""

    id: MemberId
    link: Link
    splices: set[trio.CancelScope] = field(default_factory=set)


class Gateway:
    """Serves the dial-only members that have chosen this node. Without any, it does nothing."""

    def __init__(self, driver: Driver) -> None:
        def known_s(id: MemberId) -> float:
            return driver.engine.context.member_s(driver.now, id) or 0.0

        self._driver = driver
        self._context = driver.engine.context
        self._served: dict[MemberId, _Served] = {}
        self._exited: dict[MemberId, None] = {}
        """The members whose process has closed its last link by exiting."""
        self._calls: dict[bytes, trio.MemorySendChannel[trio.SocketStream]] = {}
        """Where to deliver the connection that answers each call, by ticket."""
        is_live = self._context.membership.is_live
        self._link_slots = StreamSlots[trio.CancelScope](is_live, known_s, LINKS_MAX)
        self._splice_slots = StreamSlots[trio.CancelScope](is_live, known_s, SPLICES_MAX)
        self._datagram_budget = Budget(1 / DATAGRAMS_PER_S, DATAGRAMS_PER_S)
        self._call_budget = Budget(1 / CALLS_PER_S, CALLS_PER_S)
        self._chunk_budget = Budget(1 / CHUNKS_PER_S, CHUNKS_PER_S)
        self._ping_budget = Budget(1 / PINGS_PER_S, PINGS_PER_S)
        self._notices = Budget(self._context.settings.probe_timeout_s / 2, 1)
        driver.forward = self._forward
        driver.subscribe(self._on_members_changed, MembersChanged)

    def serves(self, id: MemberId) -> bool:
        """Return whether a member has a link to this node."""
        return id in self._served

    # --- links ----------------------------------------------------------------------------------

    async def serve_link(self, id: MemberId, stream: trio.SocketStream, channel: Channel) -> None:
        """Hold a link until it ends, and close it."""
        link = Link(stream, channel)
        served = _Served(id, link)

        def handle(message: LinkMessage | None) -> None:
            is_allowed = message is None or message.kind is LinkKind.PING
            if not is_allowed or not self._ping_budget.take(self._driver.now, id):
                link.scope.cancel()
            elif message is not None and not link.scope.cancel_called:
                if self._served.get(id) is not served:
                    self._admit(served)
                link.send(LinkMessage(LinkKind.PONG))

        with stream.socket:
            if not self._may_serve(id):
                return
            enable_keepalive(stream)
            # The link counts from its first ping. Without one, the member may have given up this attempt during the
            # handshake, and its close would look like an exit.
            link.scope.deadline = self._driver.now + self._context.settings.stream_timeout_s
            self._take_slot(self._link_slots, link.scope, id)
            try:
                await link.run(handle)
            finally:
                self._link_slots.close(link.scope)
                self._end(served)

    def _may_serve(self, id: MemberId) -> bool:
        """Return whether a peer is a member, even one that has failed or been reaped, and this node can forward."""
        if self._context.standing.has_left or not self._driver.engine.local.profile.address.is_dialable:
            return False
        member = self._context.membership.get(id)
        return self._context.book.get(id) is not None if member is None else not member.record.has_left

    def _admit(self, served: _Served) -> None:
        """Make a link the member's only one. An earlier one is dead, as after the loss of a NAT mapping."""
        if (former := self._served.get(served.id)) is not None:
            former.link.scope.cancel()
        served.link.scope.deadline = inf
        self._served[served.id] = served
        self._exited.pop(served.id, None)

    def _end(self, served: _Served) -> None:
        if self._served.get(served.id) is served:
            del self._served[served.id]
            if served.link.has_peer_exited:
                put_bounded(self._exited, served.id, None, LINKS_MAX)
        for splice in served.splices:
            splice.cancel()

    def _on_members_changed(self, _: MembersChanged) -> None:
        """Close the links of revoked members, after a moment in which they can still be told."""
        for id, served in self._served.items():
            if self._context.membership.revocations.is_revoked(id):
                scope = served.link.scope
                scope.deadline = min(scope.deadline, self._driver.now + self._context.settings.probe_timeout_s)

    @staticmethod
    def _take_slot(slots: StreamSlots[trio.CancelScope], scope: trio.CancelScope, holder: MemberId) -> None:
        if (surplus := slots.prove(scope, holder)) is not None:
            surplus.cancel()

    # --- datagrams ------------------------------------------------------------------------------

    def _forward(self, envelope: bytes) -> DropReason | None:
        now = self._driver.now
        opened = self._driver.cipher.unwrap(now, envelope, is_splice=False)
        if not isinstance(opened, Unwrapped):
            return opened
        if self._datagram_budget.take(now, opened.sender):
            self.deliver(opened.target, opened.datagram)
        return None

    def deliver(self, to: MemberId, datagram: bytes) -> None:
        """Send a datagram on a member's link, if it has one."""
        if (served := self._served.get(to)) is None:
            return
        now = self._driver.now
        is_behind = self._driver.datagrams.is_behind or self._context.is_behind(now)
        if is_behind and self._notices.take(now, to):
            served.link.send(LinkMessage(LinkKind.BEHIND))
        served.link.send(LinkMessage(LinkKind.DATAGRAM, datagram))
        self._driver.may_wake_tasks = True

    # --- streams --------------------------------------------------------------------------------

    async def call(self, to: MemberId) -> trio.SocketStream:
        """Ask a member to dial back, and return that connection. The caller sets the timeout.

        Raises:
            OSError: the member has no link. It is a ConnectionRefusedError if the member has exited.
        """
        served = self._served.get(to)
        if served is None:
            raise no_route(has_exited=to in self._exited)
        ticket = random_bytes(TICKET_SIZE)
        self._calls[ticket], answers = trio.open_memory_channel[trio.SocketStream](0)
        served.link.send(LinkMessage(LinkKind.CALL, ticket))
        served.splices.add(wait := trio.CancelScope())
        try:
            with wait:
                return await answers.receive()
        finally:
            served.splices.discard(wait)
            self._calls.pop(ticket, None)
        raise no_route(has_exited=to in self._exited)

    async def serve_splice(self, frame: bytes, stream: trio.SocketStream) -> None:
        """Take over a connection whose first frame asks for a splice, or answers a call."""
        body = frame[len(SPLICE_REQUEST) :]
        if not frame.startswith(SPLICE_REQUEST):
            self._answer(body, stream)
            return
        with stream.socket, suppress(*BROKEN):
            now = self._driver.now
            request = self._driver.cipher.unwrap(now, body, is_splice=True)
            if isinstance(request, Unwrapped) and self._call_budget.take(now, (request.sender, request.target)):
                await self._splice(request, stream)

    def _answer(self, ticket: bytes, stream: trio.SocketStream) -> None:
        try:
            self._calls.pop(ticket).send_nowait(stream)
        except KeyError, trio.WouldBlock:  # the ticket is false, or the dialer has given up
            stream.socket.close()

    async def _splice(self, request: Unwrapped, dialer: trio.SocketStream) -> None:
        with ExitStack() as stack, trio.move_on_after(self._context.settings.stream_timeout_s) as scope:
            self._take_slot(self._splice_slots, scope, request.sender)
            stack.callback(self._splice_slots.close, scope)
            served = self._served.get(request.target)
            try:
                member = await self.call(request.target)
            except ConnectionRefusedError:
                await dialer.send_all(EXITED)
                return
            stack.enter_context(member.socket)
            if served is None or served.link.scope.cancel_called:
                return
            served.splices.add(scope)
            stack.callback(served.splices.discard, scope)
            scope.deadline = inf
            await dialer.send_all(SPLICED)
            async with trio.open_nursery() as nursery:
                nursery.start_soon(self._copy, dialer, member, request.sender, scope)
                nursery.start_soon(self._copy, member, dialer, request.sender, scope)

    async def _copy(
        self, source: trio.SocketStream, sink: trio.SocketStream, payer: MemberId, splice: trio.CancelScope
    ) -> None:
        try:
            while data := await source.receive_some(READ_SIZE):
                while not self._chunk_budget.take(self._driver.now, payer):  # noqa: ASYNC110  # only time refills it
                    await trio.sleep(self._context.settings.gossip_interval_s)
                await sink.send_all(data)
            await sink.send_eof()
        except BROKEN:
            splice.cancel()
        else:
            splice.deadline = min(splice.deadline, trio.current_time() + LINGER_S)


def no_route(*, has_exited: bool) -> OSError:
    """Return the error that a direct connection would have: a refusal if the process has exited, or else silence."""
    if has_exited:
        return ConnectionRefusedError(errno.ECONNREFUSED, "its gateways saw it exit")
    return OSError(errno.EHOSTUNREACH, "none of its gateways reaches it")
