"""The base class of attackers: rate limiting, target selection, and raw datagrams and streams."""

from collections import Counter, deque
from random import Random

from shoal.protocol.purpose import Purpose
from shoal.protocol.swim.effects import Dial, Effect, StreamClose, StreamSend
from shoal.protocol.ulid import MemberId
from shoal.protocol.wire.claim import encoded_claim_size
from shoal.protocol.wire.message import Claim, Message, Packet, StreamMessage
from shoal.protocol.wire.statement import Record
from shoal.simulations.attackers.malicious_engine import MaliciousEngine
from shoal.simulations.attackers.signer import Signer, made_up_signer, own_signer
from shoal.simulations.world import Node, Step, World

TURN_S = 0.05
"""Seconds between bursts. Each burst has as many datagrams as the rate allows."""
ROOM = 780
"""Bytes available for claims in an encrypted datagram that also introduces the largest possible record."""
CLAIMS_MAX = 40
FOCUS = 12
"""Number of simultaneous victims. Each gets several accusations per second and cannot refute them all."""
FOCUS_S = 15.0
"""Seconds before switching victims, which is longer than any suspicion in a cluster of ten."""
HEARD_MAX = 4_000
"""Maximum number of captured statements. The oldest is evicted first."""


class Attacker:
    """A process that attacks for a limited time. Subclasses implement `send_next`; `kind` names them in plans.

    An attacker is also a watcher of its own node, and captures the statements that arrive there.
    """

    kind = ""

    def __init__(self, world: World, node: Node, for_s: float, pace: float, focus: int = FOCUS) -> None:
        """`pace` is in datagrams per second, and `focus` is the number of simultaneous victims."""
        self.world, self.node = world, node
        self.rng = Random(world.rng.getrandbits(64))
        self.pace = pace
        self.own_signer = own_signer(world, node)
        self.signers: list[Signer] = [self.own_signer]
        self.ends_at = world.now + for_s
        self.forged: set[bytes] = set()
        """Raw bytes of the statements that it forged."""
        self.counts: Counter[str] = Counter()
        """What it sent: `datagrams`, `accusations`, `evictions`, `records`, `streams`, ..."""
        self.received_claims: deque[Claim] = deque(maxlen=HEARD_MAX)
        self._received_raw: set[bytes] = set()
        self._focus = focus
        self._group: list[Node] = []
        self._group_until = world.now
        self._life = node.life
        self._due = 0.0
        self._round: list[Node] = []
        self._streams: dict[int, bool] = {}
        self._honest = node.engine

    # --- lifecycle ------------------------------------------------------------------------------

    def begin(self) -> None:
        """Replace the node's engine and send the first burst."""
        self.node.engine = MaliciousEngine(self._honest, self)
        self.world.watch(self, routine=True)
        self.prepare()
        self._turn(None)

    def prepare(self) -> None:
        """Perform one-time setup."""

    def send_next(self) -> None:
        """Send one datagram, or open one stream; called as often as the rate allows."""

    @property
    def is_active(self) -> bool:
        """Whether the attacking process is still running and the attack has time left."""
        return self.node.running and self.node.life == self._life and self.world.now < self.ends_at

    def _turn(self, _: object) -> None:
        if not self.is_active:
            self._end()
            return
        self._due += self.pace * TURN_S
        while self._due >= 1.0 and self.is_active:
            self._due -= 1.0
            self.send_next()
        self.world.schedule.plan(self.world.now + TURN_S, self._turn)

    def _end(self) -> None:
        """Restore the honest engine if the process is still running."""
        if isinstance(self.node.engine, MaliciousEngine) and self.node.life == self._life:
            for stream in list(self._streams):
                self.close(stream)
            self.node.engine = self._honest

    # --- targets --------------------------------------------------------------------------------

    def others(self) -> list[Node]:
        """Return all other running nodes."""
        return [node for node in self.world.nodes if node.running and node is not self.node]

    def next_target(self) -> Node | None:
        """Return the next receiver, in round-robin order that is reshuffled each round."""
        while self._round:
            target = self._round.pop()
            if target.running:
                return target
        self._round = self.others()
        self.rng.shuffle(self._round)
        return self._round.pop() if self._round else None

    def victims(self, count: int) -> list[Node]:
        """Return a random sample of the current victims."""
        if self.world.now >= self._group_until:
            others = self.others()
            self._group = self.rng.sample(others, min(self._focus, len(others)))
            self._group_until = self.world.now + FOCUS_S
        choice = [node for node in self._group if node.running]
        return self.rng.sample(choice, min(count, len(choice)))

    def held_incarnation(self, target: Node, subject: Node) -> int:
        """Return the incarnation that a receiver stores for a member. Attackers are assumed to know it."""
        held = target.engine.membership.get(subject.id)
        return subject.engine.local.incarnation if held is None else held.record.incarnation

    # --- datagrams --------------------------------------------------------------------------------

    def make_signer(self, serial: int, **how: object) -> Signer:
        """Create a fake identity that is unique in this world."""
        return made_up_signer(self.world, self.node, self.node.index * 100_000 + serial, **how)  # type: ignore[arg-type]

    def send_claims(
        self, target: Node, claims: list[Claim], messages: tuple[Message, ...] = (), signer: Signer | None = None
    ) -> None:
        """Send claims in as many datagrams as needed. A fake author introduces itself."""
        author = signer or self.own_signer
        introduction = None if author is self.own_signer else author.record(author.incarnation)
        for part in in_datagrams(claims) or [()]:
            self.send(target, Packet(messages, part), author, introduction)
            messages = ()

    def send(self, target: Node, packet: Packet, author: Signer, introduction: Record | None) -> None:
        """Send one datagram, and count it as the attacker's."""
        self.counts["datagrams"] += 1
        for claim in packet.claims:
            self.counts[type(claim.statement).__name__.lower() + "s"] += 1
        self.world.transport.inject(author.node, target, packet, introduction)

    # --- its own streams --------------------------------------------------------------------------

    def dial(self, target: Node, purpose: Purpose) -> int:
        """Open a stream that bypasses the node's engine."""
        stream = self.node.engine.new_stream()
        self._streams[stream] = False
        self.counts["streams"] += 1
        self.world.transport.dial(self.node, Dial(stream, target.id, target.address, purpose))
        return stream

    def send_on_stream(self, stream: int, message: StreamMessage) -> None:
        """Send an arbitrary message on one of the attacker's streams."""
        self.world.transport.send_on_stream(self.node, StreamSend(stream, message))

    def close(self, stream: int) -> None:
        """Close one of the attacker's streams."""
        self._streams.pop(stream, None)
        self.world.transport.close_stream(self.node, StreamClose(stream))

    @property
    def open_count(self) -> int:
        """The number of streams that the attacker has open."""
        return sum(self._streams.values())

    # --- what its engine receives and sends -------------------------------------------------------

    def filter_packet(self, now: float, sender: MemberId, packet: Packet) -> tuple[Packet, list[Effect]]:
        """Return the packet as it is."""
        del now, sender
        return packet, []

    def filter_stream_message(self, message: StreamMessage) -> StreamMessage:
        """Return the message as it is."""
        return message

    def alter_effects(self, effects: list[Effect]) -> list[Effect]:
        """Return the effects as they are."""
        return effects

    def owns_stream(self, stream: int) -> bool:
        """Return whether the attacker opened a stream."""
        return stream in self._streams

    def handle_opened(self, stream: int) -> None:
        """Count an open stream."""
        self._streams[stream] = True

    def handle_message(self, stream: int, message: StreamMessage) -> None:
        """Handle a message on a stream of the attacker."""

    def handle_closed(self, stream: int) -> None:
        """Forget a stream that ended."""
        self._streams.pop(stream, None)

    # --- watching its own node ------------------------------------------------------------------

    def see_step(self, step: Step) -> None:
        """Capture other members' statements as they arrive at the attacker's node."""
        if step.node is not self.node or not self.is_active:
            return
        for claim in step.claims:
            raw = claim.statement.raw
            if raw not in self._received_raw:
                self._received_raw.add(raw)
                self.received_claims.append(claim)

    def see_event(self, at: float, kind: str, node: Node | None, text: str) -> None:
        """Ignore faults."""


def in_datagrams(claims: list[Claim]) -> list[tuple[Claim, ...]]:
    """Split claims into batches that each fit in a datagram."""
    parts: list[tuple[Claim, ...]] = []
    part: list[Claim] = []
    room = ROOM
    for claim in claims:
        size = encoded_claim_size(claim)
        if part and (size > room or len(part) >= CLAIMS_MAX):
            parts.append(tuple(part))
            part, room = [], ROOM
        part.append(claim)
        room -= size
    return [*parts, tuple(part)] if part else parts
