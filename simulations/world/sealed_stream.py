"""Encrypted byte streams: connection setup, the real handshake, ordered frames and teardown.

This runs the steps of node/transport/connection.py without its tasks. Incoming data waits in an inbox until the process
reads it, and one alarm per end implements all timeouts. Send backpressure is not modeled, nor is the one-second linger
after a rejection. The idle timeout lacks the node's minimum, `QUIET_MIN_S`, so it is shorter in the local profile.

An open watch connection has no slot, no timeout and no frames. Only its dialing side sends keepalives.
"""

from collections import Counter
from collections.abc import Callable

from shoal.node.transport.connection import (
    LINGER_S,
    RECEIVED_MAX,
    UNDECIDED,
    ConnectionEnded,
    candidate_of,
    end_handshake,
    handle_frame,
)
from shoal.node.transport.stream_slots import StreamSlots
from shoal.node.transport.tcp import DIALED_MAX, KEEPALIVE_S, STREAM_LONGEST_S
from shoal.protocol.error import BadSignature, MalformedMessage
from shoal.protocol.purpose import Purpose
from shoal.protocol.refusal import Refusal
from shoal.protocol.security.handshake import Initiator, Responder
from shoal.protocol.security.handshake_failure import HandshakeFailed
from shoal.protocol.security.hello import OwnHello
from shoal.protocol.security.identity import Entropy
from shoal.protocol.swim.effects import Dial, StreamClose, StreamSend, StreamVerdict
from shoal.protocol.swim.engine import Engine
from shoal.protocol.wire.stream import encode_stream_message
from shoal.simulations.world.node import Node
from shoal.simulations.world.sealed_end import END, RESET, StreamEnd
from shoal.simulations.world.sealed_guard import Guard
from shoal.simulations.world.stream import REFUSED_S, claims_of
from shoal.simulations.world.world import World

Call = tuple[StreamEnd, Callable[[StreamEnd], None]]


class SealedStreams:
    """All ends of streams, by node and by that node's number for the stream."""

    def __init__(self, world: World, guard_of: Callable[[Node], Guard], entropy: Entropy) -> None:
        self._world = world
        self._guard_of = guard_of
        self._entropy = entropy
        self._ends: dict[int, dict[int, StreamEnd]] = {}
        self._places: dict[int, StreamSlots[int]] = {}
        self.handshakes: Counter[str] = Counter()
        """How streams ended, at each end: `ok`, a refusal's value, `failed`, `displaced`, `unreachable`."""
        self.tap: Callable[[Node, Node, bytes], None] | None = None
        """Called with the sender, receiver and bytes of every write. A close or reset has no bytes."""

    def count(self, node: Node) -> int:
        """Return how many streams a node has that its engine has not closed, not counting watch connections."""
        return sum(not (end.finishing or end.is_watch) for end in self._ends_of(node).values())

    def count_watches(self, node: Node) -> int:
        """Return how many watch connections a node has, in both directions."""
        return sum(end.is_watch for end in self._ends_of(node).values())

    def reset(self, node: Node) -> None:
        """Reset both ends of each of a node's streams."""
        world = self._world
        for end in self._ends_of(node).values():
            for side in (end, end.far) if end.far is not None else ():
                side.is_cut_off = True
                side.arrives_at = max(side.arrives_at, world.now + world.network.latency.draw(world.rng))
                world.schedule.plan(side.arrives_at, self._arrive, (side, RESET))

    def end_process(self, node: Node) -> None:
        """Reset the streams of a process that ended."""
        self._places.pop(node.index, None)
        for end in self._ends.pop(node.index, {}).values():
            self._send(end, RESET)

    def _ends_of(self, node: Node) -> dict[int, StreamEnd]:
        return self._ends.setdefault(node.index, {})

    def _forget(self, end: StreamEnd) -> None:
        del self._ends_of(end.node)[end.number]
        if not end.dialled:
            self._places_of(end.node).close(end.number)

    def _holds(self, end: StreamEnd) -> bool:
        return self._ends_of(end.node).get(end.number) is end

    # --- connecting -----------------------------------------------------------------------------

    def dial(self, node: Node, effect: Dial) -> None:
        """Connect, or fail as a socket would."""
        world, ends = self._world, self._ends_of(node)
        node.streams_dialled += 1
        end = StreamEnd(node, effect.stream, world.now, dialled=True, purpose=effect.purpose, wanted=effect.to)
        is_attacker = type(node.engine) is not Engine  # attackers ignore the stream limit
        count = sum(other.dialled and other.purpose is effect.purpose for other in ends.values())
        is_too_many = not is_attacker and count >= DIALED_MAX[effect.purpose]
        ends[effect.stream] = end
        self._set_deadline(end, node.settings.stream_timeout_s)
        world.schedule.plan(end.due, self._handle_deadline, end)
        host = world.host_at(effect.address)
        if is_too_many:
            self._call_later(0.0, end, lambda it: self._fail(it, "this node dials as many streams as it may already"))
        elif host is None:
            self._call_later(REFUSED_S, end, self._refuse_connection)
        elif not (world.network.is_cut(node, host) or world.network.is_cut(host, node)):  # otherwise it times out
            if world.node_at(effect.address) is None:
                self._call_later(REFUSED_S, end, self._refuse_connection)
            else:
                delay_s = world.network.stream_delay_s(node, host)
                if delay_s is not None:
                    world.schedule.plan(world.now + delay_s, self._connect, (end, effect))

    def _connect(self, arrived: tuple[StreamEnd, Dial]) -> None:
        """Accept as a kernel would, even though the process may be stalled or gone by now."""
        end, effect = arrived
        world, target = self._world, self._world.node_at(effect.address)
        if not self._holds(end):
            return
        if target is None:
            host = world.host_at(effect.address)
            if host is None or not host.is_host_down:
                self._call_later(REFUSED_S, end, self._refuse_connection)
            return
        if not target.queue_connection(world.now):
            return
        far = StreamEnd(target, target.engine.new_stream(), world.now, dialled=False, far=end)
        end.far = far
        self._ends_of(target)[far.number] = far
        self._call((far, self._accept))
        delay_s = world.network.stream_delay_s(target, end.node)
        if delay_s is not None:
            end.arrives_at = world.now + delay_s
            self._call_later(delay_s, end, self._greet)

    def _refuse_connection(self, end: StreamEnd) -> None:
        if self._holds(end):
            self._fail_refused(end)

    def _greet(self, end: StreamEnd) -> None:
        effects = end.node.engine.handle_stream_connected(end.node.now(self._world.now), end.number)
        self._world.perform(end.node, "stream", effects)
        if not self._holds(end):
            return
        guard = self._guard_of(end.node)
        hello = _own_hello(end.node, end.purpose)
        end.machine = Initiator(guard.identity, guard.keyring, hello, self._entropy, end.wanted)
        self._set_deadline(end, end.node.settings.stream_timeout_s)
        self._send(end, end.machine.start())

    def _accept(self, end: StreamEnd) -> None:
        guard, world = self._guard_of(end.node), self._world
        hello = _own_hello(end.node, None)
        end.machine = Responder(guard.identity, guard.keyring, hello, self._entropy)
        end.began_at = world.now
        self._set_deadline(end, end.node.settings.stream_timeout_s)
        world.schedule.plan(end.due, self._handle_deadline, end)
        self._displace(end.node, self._places_of(end.node).open(end.number))
        self._read(end)

    def _places_of(self, node: Node) -> StreamSlots[int]:
        places = self._places.get(node.index)
        if places is None:
            context = node.engine.context
            places = self._places[node.index] = StreamSlots(
                context.membership.is_live, lambda id: context.member_s(node.now(self._world.now), id) or 0.0
            )
        return places

    def _displace(self, node: Node, number: int | None) -> None:
        """Close an accepted stream to free its slot for another."""
        surplus = None if number is None else self._ends_of(node).get(number)
        if surplus is not None:
            self.handshakes["displaced"] += 1
            self._end(surplus, "the stream took too long")

    # --- the pipe -------------------------------------------------------------------------------

    def _send(self, end: StreamEnd, data: bytes | None) -> None:
        """Send bytes, EOF or a reset in order. After a permanent loss, nothing more arrives."""
        far = end.far
        if far is None or far.is_cut_off:
            return
        if self.tap is not None:
            self.tap(end.node, far.node, data or b"")
        delay_s = self._world.network.stream_delay_s(end.node, far.node)
        if delay_s is None:
            far.is_cut_off = True
            if far.is_watch and far.dialled:
                self._world.schedule.plan(self._world.now + KEEPALIVE_S, self._arrive, (far, RESET))
            return
        far.arrives_at = max(far.arrives_at, self._world.now + delay_s)
        self._world.schedule.plan(far.arrives_at, self._arrive, (far, data))

    def _arrive(self, arrived: tuple[StreamEnd, bytes | None]) -> None:
        end, data = arrived
        if self._holds(end):
            end.inbox.append(data)
            self._call((end, self._read))
        elif data and end.far is not None and self._holds(end.far):
            self._send(end, RESET)  # the receiving end is gone

    def _call(self, call: Call) -> None:
        """Call a handler once the process can run, if the stream still exists."""
        end, handler = call
        if self._holds(end):
            if end.node.is_stalled(self._world.now):
                end.node.backlog.append((self._call, call))
            else:
                handler(end)

    def _call_later(self, delay_s: float, end: StreamEnd, handler: Callable[[StreamEnd], None]) -> None:
        self._world.schedule.plan(self._world.now + delay_s, self._call, (end, handler))

    def _read(self, end: StreamEnd) -> None:
        """Read pending input in order, unless the engine's decision on the peer is pending."""
        while end.inbox and end.machine is not None and not end.is_judged and self._holds(end):
            data = end.inbox.popleft()
            if end.is_open and end.is_watch:
                self._end(end, "the connection was reset" if data is RESET else "the peer closed the connection")
            elif data and end.is_open:
                self._receive(end, data)
            elif data:
                self._shake(end, end.machine, data)
            elif end.is_open and end.finishing:
                self._drop(end)
            elif end.is_open:
                self._end(end, "the connection broke" if data is RESET else "the stream was cut off")
            else:
                how = "broke" if data is RESET else "closed"
                self._end(end, f"the peer {how} the connection during the handshake")

    # --- the handshake --------------------------------------------------------------------------

    def _shake(self, end: StreamEnd, machine: Initiator | Responder, data: bytes) -> None:
        try:
            reply = machine.receive(data)
        except (HandshakeFailed, MalformedMessage) as error:
            reply, ended = end_handshake(error, data)
            self._send_if_any(end, reply)
            self._end(end, str(ended), ended.refusal, own_echo=ended.is_self)
            return
        self._send_if_any(end, reply)
        self._go_on(end, machine)

    def _send_if_any(self, end: StreamEnd, data: bytes) -> None:
        if data:
            self._send(end, data)

    def _go_on(self, end: StreamEnd, machine: Initiator | Responder) -> None:
        peer = machine.peer
        if peer is None:
            return
        if machine.channel is not None:
            self._open(end, machine)
        elif machine.state in UNDECIDED:
            if not end.dialled and not end.is_watch:
                surplus = self._places_of(end.node).prove(end.number, peer.id)
                if surplus == end.number:
                    self._send(end, machine.refuse(Refusal.BUSY))
                    self._end(end, Refusal.BUSY.own_sentence, Refusal.BUSY)
                    return
                self._displace(end.node, surplus)
            end.is_judged = True
            candidate = candidate_of(peer, end.purpose)
            now = end.node.now(self._world.now)
            effects = end.node.engine.handle_stream_proposed(now, end.number, candidate, dialled=end.dialled)
            self._world.perform(end.node, "stream", effects)

    def judge_peer(self, node: Node, effect: StreamVerdict) -> None:
        """Store the engine's verdict; the stream continues once its effects are carried out."""
        end = self._ends_of(node).get(effect.stream)
        if end is not None and end.is_judged and not end.finishing:
            end.verdict = effect.refusal
            self._call_later(0.0, end, self._apply_verdict)

    def _apply_verdict(self, end: StreamEnd) -> None:
        machine = end.machine
        if machine is None:
            return
        if end.verdict is not None:
            self._send(end, machine.refuse(end.verdict))
            self._end(end, end.verdict.sentence, end.verdict)
            return
        end.is_judged = False
        self._send(end, machine.accept())
        self._go_on(end, machine)
        self._read(end)

    def _open(self, end: StreamEnd, machine: Initiator | Responder) -> None:
        peer = machine.peer
        if peer is None:
            return
        end.is_open = True
        if end.is_watch and not end.dialled:
            self._places_of(end.node).close(end.number)
        now = end.node.now(self._world.now)
        effects = end.node.engine.handle_stream_opened(now, end.number, peer.id, peer.purpose)
        self._world.perform(end.node, "stream", effects)
        if not end.is_watch:
            self._receive(end, b"")

    # --- messages -------------------------------------------------------------------------------

    def send(self, node: Node, effect: StreamSend) -> None:
        """Seal a message and send it."""
        end = self._ends_of(node).get(effect.stream)
        if end is not None and end.channel is not None and not end.finishing:
            self._send(end, end.channel.seal(encode_stream_message(effect.message)))

    def _receive(self, end: StreamEnd, data: bytes) -> None:
        """Handle data after the handshake. The first call passes none, to drain what arrived with the handshake."""
        channel = end.channel
        if channel is None:
            return
        self._set_deadline(end, end.node.settings.stream_timeout_s)
        end.received += len(data)
        if end.received > RECEIVED_MAX:
            self._end(end, f"the peer sent over {RECEIVED_MAX} bytes")
            return
        try:
            texts = channel.receive(data)
        except MalformedMessage as error:
            self._end(end, f"the peer violated the protocol: {error}")
            return
        for text in texts:
            if self._holds(end):
                self._handle_message(end, text)
        if channel.closed_by_peer and self._holds(end):
            if end.finishing:
                self._drop(end)
            else:
                self._end(end, "the peer closed the stream")

    def _handle_message(self, end: StreamEnd, text: bytes) -> None:
        world, node, guard = self._world, end.node, self._guard_of(end.node)
        now = node.now(world.now)
        if end.machine is None or (peer := end.machine.peer) is None:
            return
        try:
            message, effects = handle_frame(node.engine, guard.verifier, guard.cipher, now, end.number, peer, text)
        except ConnectionEnded as ended:
            if isinstance(ended.__cause__, BadSignature):
                world.mute(node, peer.id)
            self._end(end, str(ended))
            return
        world.perform(node, "stream", effects, claims_of(message), message)

    # --- ending ---------------------------------------------------------------------------------

    def close(self, node: Node, effect: StreamClose) -> None:
        """Close a stream after its pending messages, or drop it if it is not open yet."""
        end = self._ends_of(node).get(effect.stream)
        if end is None or end.finishing:
            return
        if end.is_open and end.is_watch:
            self._send(end, END)
            self._drop(end)
        elif end.is_open:
            end.finishing = True
            self._close_open(end)
        else:
            self._abandon(end)

    def _abandon(self, end: StreamEnd) -> None:
        """Drop an end that is not open; its engine learns that it closed, and never that it opened."""
        node = end.node
        self.handshakes["failed"] += 1
        self._forget(end)
        self._send(end, END)

        def report(_: object) -> None:
            effects = node.engine.handle_stream_closed(node.now(self._world.now), end.number, None, "given up")
            self._world.perform(node, "stream", effects)

        self._world.deliver(node, 0.0, report)

    def _close_open(self, end: StreamEnd) -> None:
        if end.channel is not None:
            self._send(end, end.channel.close())
        self._send(end, END)
        self._world.schedule.plan(self._world.now + LINGER_S, self._drop, end)

    def _drop(self, end: StreamEnd) -> None:
        """Forget an end whose work is done."""
        if self._holds(end):
            self.handshakes["ok"] += 1
            self._forget(end)

    def _fail(self, end: StreamEnd, reason: str) -> None:
        """Tell the engine that the connection failed."""
        self.handshakes["unreachable"] += 1
        self._report(end, reason, None, own_echo=False)

    def _fail_unanswered(self, end: StreamEnd) -> None:
        """Tell the engine that the host did not respond."""
        self.handshakes["unreachable"] += 1
        self._forget(end)
        effects = end.node.engine.handle_host_unreachable(end.node.now(self._world.now), end.number, "timed out")
        self._world.perform(end.node, "stream", effects)

    def _fail_refused(self, end: StreamEnd) -> None:
        """Tell the engine that the connection was refused."""
        self.handshakes["unreachable"] += 1
        node = end.node
        self._forget(end)
        effects = node.engine.handle_port_refused(node.now(self._world.now), end.number, "connection refused")
        self._world.perform(node, "stream", effects)

    def _end(self, end: StreamEnd, reason: str, refusal: Refusal | None = None, *, own_echo: bool = False) -> None:
        """Close an end early, and report the reason to its engine."""
        if not self._holds(end):
            return
        self.handshakes[refusal.value if refusal else "ok" if end.is_open else "failed"] += 1
        self._send(end, END)
        self._report(end, reason, refusal, own_echo=own_echo)

    def _report(self, end: StreamEnd, reason: str, refusal: Refusal | None, *, own_echo: bool) -> None:
        node = end.node
        self._forget(end)
        now = node.now(self._world.now)
        effects = node.engine.handle_stream_closed(now, end.number, refusal, reason, own_echo=own_echo)
        self._world.perform(node, "stream", effects)

    # --- time -----------------------------------------------------------------------------------

    def _set_deadline(self, end: StreamEnd, timeout_s: float) -> None:
        """Set the read deadline, capped by the stream's maximum lifetime."""
        end.due = min(self._world.now + timeout_s, end.began_at + STREAM_LONGEST_S)

    def _handle_deadline(self, end: StreamEnd) -> None:
        """Close an end that timed out. Timers keep running while a process's messages are blocked."""
        if not self._holds(end) or (end.is_open and end.is_watch):
            return
        now, paused_until = self._world.now, end.node.paused_until
        if now < paused_until:
            end.node.backlog.append((self._handle_deadline, end))
        elif now < end.due:
            self._world.schedule.plan(end.due, self._handle_deadline, end)
        elif end.machine is None:
            self._fail_unanswered(end)
        elif now >= end.began_at + STREAM_LONGEST_S:
            self._end(end, "the stream took too long")
        else:
            timeout_s = end.node.settings.stream_timeout_s
            what = "was silent for" if end.is_open else "did not finish the handshake within"
            self._end(end, f"the peer {what} {timeout_s:g} s")


def _own_hello(node: Node, purpose: Purpose | None) -> OwnHello:
    local = node.engine.local
    profile = local.profile
    versions = (profile.protocol_range.lowest, profile.protocol_range.current)
    return OwnHello(profile.name, profile.license_id, profile.address, local.process, purpose, versions)
