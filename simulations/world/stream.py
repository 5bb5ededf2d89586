"""Streams between engines, as objects: dialing, handshake delay, ordered messages and teardown.

A watch connection takes no slot and has no lifetime limit. If its close is lost, the other end stays half-open: the
dialing side until its next keepalive, and the accepting side, which sends none, until its engine closes it.
"""

from collections import Counter, defaultdict
from dataclasses import dataclass, field, replace

from shoal.node.transport.stream_slots import PROVEN_MAX
from shoal.node.transport.tcp import KEEPALIVE_S, STREAM_LONGEST_S
from shoal.protocol.error import MalformedMessage
from shoal.protocol.purpose import Purpose
from shoal.protocol.refusal import Refusal
from shoal.protocol.swim.effects import Dial, StreamClose, StreamSend, StreamVerdict
from shoal.protocol.swim.sync.join_check import Candidate
from shoal.protocol.ulid import MemberId
from shoal.protocol.wire.message import Claim, Join, JoinAnswer, StreamMessage, SyncClaims, TunnelPacket
from shoal.simulations.world.node import Node
from shoal.simulations.world.signature_oracle import readable
from shoal.simulations.world.world import World

HANDSHAKE_WAYS = 3
"""One-way trips until both sides know who the other is: connect, hello, hello and proof."""
REFUSED_S = 0.001
"""A closed port answers at once."""


@dataclass(slots=True, eq=False)
class End:
    """One end of a stream: the node, its `life` at the time, and its local stream number."""

    node: Node
    life: int
    number: int
    arrives_at: float = 0.0
    """When the last message on its way to this end arrives: streams keep their order."""
    is_open: bool = False
    """Whether the engine was notified that the handshake is done."""

    @property
    def is_there(self) -> bool:
        """Whether the process that opened it still runs."""
        return self.node.running and self.node.life == self.life


@dataclass(slots=True, eq=False)
class SimulatedStream:
    """One stream. The first end is the dialer."""

    ends: tuple[End, End]
    purpose: Purpose
    accepted: set[int] = field(default_factory=set)
    is_open: bool = False

    @property
    def is_watch(self) -> bool:
        """Whether this is a watch connection."""
        return self.purpose is Purpose.WATCH

    def end_of(self, node: Node) -> End:
        """Return a node's own end."""
        return self.ends[0] if self.ends[0].node is node else self.ends[1]

    def far_end(self, node: Node) -> End:
        """Return the other end."""
        return self.ends[1] if self.ends[0].node is node else self.ends[0]


class ObjectStreams:
    """All streams of a world, by node index and by that node's number for the stream."""

    def __init__(self, world: World) -> None:
        self._world = world
        self._links: defaultdict[int, dict[int, SimulatedStream]] = defaultdict(dict)
        self._accepted: Counter[int] = Counter()

    def count(self, node: Node) -> int:
        """Return how many streams a node has, not counting watch connections."""
        return sum(not link.is_watch for link in self._links[node.index].values())

    def count_watches(self, node: Node) -> int:
        """Return how many watch connections a node has, in both directions."""
        return sum(link.is_watch for link in self._links[node.index].values())

    def end_process(self, node: Node) -> None:
        """Reset the streams of a process that ended."""
        for number, link in list(self._links[node.index].items()):
            self._pop(node, number)
            self._send_close(link, node, "connection reset")

    def reset(self, node: Node) -> None:
        """Reset both ends of each of a node's streams."""
        for number in list(self._links[node.index]):
            self._break((node.index, number), "connection reset")

    def _pop(self, node: Node, number: int) -> SimulatedStream | None:
        """Remove and return an end's link; None if it is gone already."""
        link = self._links[node.index].pop(number, None)
        if link is not None and link.ends[1].node is node and not link.is_watch:
            self._accepted[node.index] -= 1
        return link

    # --- opening --------------------------------------------------------------------------------

    def dial(self, node: Node, effect: Dial) -> None:
        """Open a stream, or fail as a socket would."""
        world = self._world
        node.streams_dialled += 1
        target = world.node_at(effect.address)
        host = world.host_at(effect.address)
        if host is not None and (world.network.is_cut(node, host) or world.network.is_cut(host, node)):
            self._leave_unanswered(node, effect.stream)
        elif target is None:
            self._refuse(node, effect.stream)
        elif not target.queue_connection(world.now):
            self._leave_unanswered(node, effect.stream)
        elif target is node:
            self._fail(node, effect.stream, "led back to this node", REFUSED_S, own_echo=True)
        elif target.id == node.id:
            refusal = Refusal.ID_IN_USE
            self._fail(node, effect.stream, refusal.sentence, REFUSED_S, refusal=refusal)
        elif effect.to is not None and target.id != effect.to:
            self._report_connected(node, effect.stream, REFUSED_S)
            self._fail(node, effect.stream, "another identity answered", REFUSED_S)
        elif effect.purpose is not Purpose.WATCH and self._accepted[target.index] >= PROVEN_MAX:
            self._report_connected(node, effect.stream, REFUSED_S)
            self._fail(node, effect.stream, Refusal.BUSY.sentence, REFUSED_S, refusal=Refusal.BUSY)
        else:
            self._shake_hands(node, effect.stream, target, effect.purpose)

    def _report_connected(self, node: Node, stream: int, delay_s: float) -> None:
        def handle(_: object) -> None:
            self._world.perform(node, "stream", node.engine.handle_stream_connected(node.now(self._world.now), stream))

        self._world.deliver(node, delay_s, handle)

    def _leave_unanswered(self, node: Node, stream: int) -> None:
        def handle(_: object) -> None:
            effects = node.engine.handle_host_unreachable(node.now(self._world.now), stream, "timed out")
            self._world.perform(node, "stream", effects)

        self._world.deliver(node, node.settings.stream_timeout_s, handle)

    def _fail(
        self,
        node: Node,
        stream: int,
        reason: str,
        delay_s: float,
        *,
        own_echo: bool = False,
        refusal: Refusal | None = None,
    ) -> None:
        engine = node.engine

        def handle(_: object) -> None:
            now = node.now(self._world.now)
            effects = engine.handle_stream_closed(now, stream, refusal, reason, own_echo=own_echo)
            self._world.perform(node, "stream", effects)

        self._world.deliver(node, delay_s, handle)

    def _refuse(self, node: Node, stream: int) -> None:
        """Report a refused connection."""
        engine = node.engine

        def handle(_: object) -> None:
            effects = engine.handle_port_refused(node.now(self._world.now), stream, "connection refused")
            self._world.perform(node, "stream", effects)

        self._world.deliver(node, REFUSED_S, handle)

    def _shake_hands(self, node: Node, stream: int, target: Node, purpose: Purpose) -> None:
        world, ways = self._world, [self._world.network.stream_delay_s(node, target) for _ in range(HANDSHAKE_WAYS)]
        timeout_s = node.settings.stream_timeout_s
        took_s = sum(way for way in ways if way is not None)
        if ways[0] is None or ways[1] is None or ways[0] + ways[1] > timeout_s:
            self._leave_unanswered(node, stream)
            return
        self._report_connected(node, stream, ways[0] + ways[1])
        if None in ways or took_s > timeout_s:
            self._fail(node, stream, "timed out", timeout_s)
            return
        other = target.engine.new_stream()
        link = SimulatedStream((End(node, node.life, stream), End(target, target.life, other)), purpose)
        self._links[node.index][stream] = link
        self._links[target.index][other] = link
        back_s = world.network.latency.draw(world.rng)
        world.deliver(target, took_s, lambda _: self._answer(link, back_s))
        world.schedule.after(timeout_s, lambda: self._expire(link))
        if not link.is_watch:
            self._accepted[target.index] += 1
            world.schedule.after(STREAM_LONGEST_S, lambda: self._time_out(link, "took too long"))

    def _answer(self, link: SimulatedStream, back_s: float) -> None:
        """Make the accepting side identify itself and check the dialer. A paused process does neither."""
        if self._world.cpu is not None:
            self._world.cpu.charge_accept(link.ends[1].node)
        self._world.deliver(link.ends[0].node, back_s, lambda _: self._propose(link, 0))
        self._propose(link, 1)

    def _propose(self, link: SimulatedStream, place: int) -> None:
        """Ask one side to accept or reject the other, once it knows its ID."""
        end, far = link.ends[place], link.ends[1 - place]
        if not self._holds(end, link):
            return
        local = far.node.engine.local
        own = local.profile
        candidate = Candidate(
            own.id, own.public_key, own.name, own.license_id, own.address, link.purpose, local.process
        )
        now = end.node.now(self._world.now)
        dialled = place == 0
        effects = end.node.engine.handle_stream_proposed(now, end.number, candidate, dialled=dialled)
        self._world.perform(end.node, "stream", effects)

    def _expire(self, link: SimulatedStream) -> None:
        if not link.is_open:
            self._time_out(link, "the handshake timed out")

    def _time_out(self, link: SimulatedStream, reason: str) -> None:
        end = link.ends[0]
        if self._holds(end, link):  # after a restart, the same number belongs to another stream
            self._break((end.node.index, end.number), reason)

    def judge_peer(self, node: Node, effect: StreamVerdict) -> None:
        """Open the stream once both accept, unless one has dropped it; a refusal reaches both."""
        link = self._links[node.index].get(effect.stream)
        if link is None:
            return
        if effect.refusal is not None:
            for end in link.ends:
                if self._holds(end, link):
                    self._pop(end.node, end.number)
                self._close_later(end, effect.refusal, effect.refusal.sentence)
            return
        link.accepted.add(node.index)
        if len(link.accepted) == len(link.ends) and all(self._holds(end, link) for end in link.ends):
            link.is_open = True
            dialler, target = link.ends
            self._open_later(link, target, dialler.node.id, 0.0, link.purpose)
            self._open_later(link, dialler, target.node.id, self._world.network.latency.draw(self._world.rng), None)

    def _holds(self, end: End, link: SimulatedStream) -> bool:
        return self._links[end.node.index].get(end.number) is link

    def _open_later(
        self, link: SimulatedStream, end: End, peer: MemberId, delay_s: float, purpose: Purpose | None
    ) -> None:
        world = self._world
        end.arrives_at = world.now + delay_s

        def handle(_: object) -> None:
            if not self._holds(end, link):
                return
            end.is_open = True
            effects = end.node.engine.handle_stream_opened(end.node.now(world.now), end.number, peer, purpose)
            world.perform(end.node, "stream", effects)

        world.deliver(end.node, delay_s, handle)

    # --- messages -------------------------------------------------------------------------------

    def send(self, node: Node, effect: StreamSend) -> None:
        """Send a message; it arrives after all that were sent before it."""
        world, key = self._world, (node.index, effect.stream)
        link = self._links[node.index].get(effect.stream)
        if link is None:
            return
        far = link.far_end(node)
        delay_s = world.network.stream_delay_s(node, far.node)
        if delay_s is None:
            world.schedule.after(node.settings.stream_timeout_s, lambda: self._break(key, "timed out"))
            return
        far.arrives_at = max(far.arrives_at, world.now + delay_s)
        world.deliver(far.node, far.arrives_at - world.now, lambda _: self._handle_message(far, node, effect.message))

    def _handle_message(self, end: End, sender: Node, message: StreamMessage) -> None:
        """Deliver a message if it is authentic and in sequence."""
        world, node = self._world, end.node
        claims = claims_of(message)
        if isinstance(message, SyncClaims) and len(readable_claims := readable(node, claims)) < len(claims):
            claims, message = readable_claims, replace(message, claims=readable_claims)
        is_forged = isinstance(message, TunnelPacket) and world.signatures.has_forged_segment(node, message.packet)
        if is_forged or not all(world.signatures.is_genuine(claim.statement) for claim in claims):
            world.mute(node, sender.id)
            self._break((node.index, end.number), "a false statement")
            return
        try:
            effects = node.engine.handle_stream_message(node.now(world.now), end.number, message)
        except MalformedMessage as error:
            self._break((node.index, end.number), str(error))
            return
        world.perform(node, "stream", effects, claims, message)

    # --- ending ---------------------------------------------------------------------------------

    def close(self, node: Node, effect: StreamClose) -> None:
        """Close one end; the other learns of it after all messages sent before.

        An engine that closes a stream before it opened learns that it ended, and never that it opened.
        """
        link = self._pop(node, effect.stream)
        if link is None:
            return
        if not link.end_of(node).is_open:
            self._fail(node, effect.stream, "given up", 0.0)
        self._send_close(link, node, "closed by the peer")

    def _send_close(self, link: SimulatedStream, node: Node, reason: str) -> None:
        """Tell the other end that a node's end is closed. If the close is lost, a timeout or a keepalive reveals it."""
        world, far = self._world, link.far_end(node)
        delay_s = world.network.stream_delay_s(node, far.node)
        if delay_s is None:
            if not (link.is_watch and link.is_open):
                delay_s = node.settings.stream_timeout_s
            elif far is link.ends[0]:
                delay_s = KEEPALIVE_S
            else:
                return
        far.arrives_at = max(far.arrives_at, world.now + delay_s)

        def handle(_: object) -> None:
            if self._holds(far, link):
                self._pop(far.node, far.number)
                self._close(far, None, reason)

        world.deliver(far.node, far.arrives_at - world.now, handle)

    def _close_later(self, end: End, refusal: Refusal | None, reason: str) -> None:
        delay_s = self._world.network.latency.draw(self._world.rng)
        self._world.deliver(end.node, delay_s, lambda _: self._close(end, refusal, reason))

    def _close(self, end: End, refusal: Refusal | None, reason: str) -> None:
        if end.is_there:
            now = end.node.now(self._world.now)
            self._world.perform(
                end.node, "stream", end.node.engine.handle_stream_closed(now, end.number, refusal, reason)
            )

    def _break(self, key: tuple[int, int], reason: str) -> None:
        link = self._links[key[0]].get(key[1])
        if link is None:
            return
        for end in link.ends:
            if self._holds(end, link):
                self._pop(end.node, end.number)
                self._close_later(end, None, reason)


def claims_of(message: StreamMessage) -> tuple[Claim, ...]:
    """Return the claims in a stream's message."""
    if isinstance(message, SyncClaims):
        return message.claims
    if isinstance(message, TunnelPacket):
        return message.packet.claims
    return (message.record,) if isinstance(message, Join | JoinAnswer) else ()
