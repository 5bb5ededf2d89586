"""The world: the nodes, their network, the clock, and the operations on them.

All events share one schedule, all randomness comes from one seeded generator, and nothing depends on set ordering. The
same seed therefore gives exactly the same run.
"""

from collections.abc import Callable, Sequence
from dataclasses import replace
from random import Random
from typing import Protocol

from shoal.protocol.address import Address
from shoal.protocol.security.datagram import MUTE_S
from shoal.protocol.swim.effects import (
    Changed,
    Cloned,
    Dial,
    Effect,
    KeyChangeReceived,
    PersistContact,
    PersistPresence,
    RevocationMerged,
    Send,
    StartRaised,
    StreamClose,
    StreamSend,
    StreamVerdict,
)
from shoal.protocol.swim.engine import Engine
from shoal.protocol.swim.members.shared_view import EMPTY_VIEW, SharedView
from shoal.protocol.swim.own_record import RESERVE_STEP, Profile, first_incarnation
from shoal.protocol.swim.settings import Settings
from shoal.protocol.ulid import MemberId
from shoal.protocol.wire.message import Claim
from shoal.protocol.wire.statement import Revocation, decode_statement
from shoal.simulations.world.digest import Digest
from shoal.simulations.world.messaging import Messaging, MessagingEffect
from shoal.simulations.world.network import Latency, Network
from shoal.simulations.world.node import Clock, Disk, Node
from shoal.simulations.world.overlay_dict import OverlayDict
from shoal.simulations.world.record_effect import record_effect
from shoal.simulations.world.revocation_truth import RevocationTruth
from shoal.simulations.world.schedule import Schedule
from shoal.simulations.world.shared_view import build_view
from shoal.simulations.world.signature_oracle import SignatureOracle
from shoal.simulations.world.step import Step, Watcher
from shoal.simulations.world.transport import ProbeSettler, Transport

EPOCH_MS = 1_700_000_000_000
"""Unix time at virtual time 0."""
BASE_PORT = 7_000


class CpuModel(Protocol):
    """Makes steps take time. `cpu.Cpu` implements it."""

    def charge_step(self, node: Node, effects: list[Effect], claim_count: int) -> None:
        """Charge a process for one call of its engine."""

    def charge_accept(self, node: Node) -> None:
        """Charge a process for accepting a connection."""

    def is_busy(self, node: Node) -> bool:
        """Return whether a process has work left. Its timers then wait for their turn."""


class World:
    """Times are virtual seconds."""

    def __init__(
        self,
        seed: int,
        settings: Settings | None = None,
        *,
        latency: Latency | None = None,
        transport: Callable[[World], Transport],
        lazy_probes: Callable[[World], ProbeSettler] | None = None,
    ) -> None:
        """Make an empty world; `transport` decides whether messages travel as objects or as bytes."""
        self._lazy_probes = None if lazy_probes is None else lazy_probes(self)
        self.rng = Random(seed)
        self.settings = settings or Settings.lan()
        self.schedule = Schedule()
        self.network = Network(self.rng, latency)
        self.cpu: CpuModel | None = None
        """The cores that the nodes share. By default, handling a message takes no time."""
        self.signatures = SignatureOracle()
        self.digest = Digest()
        self.nodes: list[Node] = []
        self.watchers: list[Watcher] = []
        self.disturbed = False
        """Whether any fault has been applied to a node or the network."""
        self._curious = False
        self.mute_count = 0
        """The number of invalid signatures that receivers detected."""
        self.equivocators: set[int] = set()
        """Indexes of nodes that sign several records per incarnation. This set is never iterated."""
        self.by_id: dict[MemberId, Node] = {}
        """The first node started with each identity."""
        self.revocations = RevocationTruth()
        self.messaging = Messaging(self)
        self.invited: set[MemberId] = set()
        """Every id that was ever invited."""
        self._at: dict[Address, Node] = {}
        self._vacated: dict[Address, Node] = {}
        """The last node whose process ended at each address."""
        self.muted: dict[tuple[int, MemberId], float] = {}
        """When each node's muting of a member expires."""
        self.transport = transport(self)
        self._carry = self.transport.send
        plan = self.schedule
        self.at, self.after, self.run, self.run_until = plan.at, plan.after, plan.run, plan.run_until

    @property
    def now(self) -> float:
        """The virtual time."""
        return self.schedule.now

    # --- nodes ----------------------------------------------------------------------------------

    def add(
        self,
        name: str | None = None,
        *,
        settings: Settings | None = None,
        address: Address | None = None,
        tags: dict[str, str] | None = None,
        clock: Clock | None = None,
    ) -> Node:
        """Start a new node with a new identity and an empty disk."""
        node = self._make(len(self.nodes), name, settings, address, tags, clock)
        self.perform(node, "start", node.engine.start(node.now(self.now)))
        return node

    def _make(
        self,
        index: int,
        name: str | None = None,
        settings: Settings | None = None,
        address: Address | None = None,
        tags: dict[str, str] | None = None,
        clock: Clock | None = None,
    ) -> Node:
        id, public_key, key = self.transport.make_identity(index, EPOCH_MS + index)
        self.signatures.add_key(id, key)
        where = address or Address(f"10.{index // 62_500}.{index // 250 % 250}.{index % 250 + 1}", BASE_PORT)
        chosen = settings or self.settings
        profile = Profile(
            id=id,
            public_key=public_key,
            name=name or f"n{index}",
            address=where,
            start=0,
            version="sim",
            license_id=chosen.license_id,
            tags=tags or {},
        )
        return self._add_node(index, profile, chosen, key, Disk(created_at=self.now), clock or Clock())

    def _add_node(self, index: int, profile: Profile, settings: Settings, key: bytes, disk: Disk, clock: Clock) -> Node:
        engine, profile, start = self._make_engine(profile, settings, key, disk, clock, index)
        node = Node(index, profile.id, profile.name, profile.address, settings, key, profile, engine, disk, clock)
        self.nodes.append(node)
        self.by_id.setdefault(profile.id, node)
        self._at[profile.address] = node
        self.transport.start_process(node, start)
        return node

    def _make_engine(
        self, profile: Profile, settings: Settings, key: bytes, disk: Disk, clock: Clock, index: int
    ) -> tuple[Engine, Profile, int]:
        incarnation = first_incarnation(disk.reserve, EPOCH_MS + int((self.now + clock.wall_offset_s) * 1000))
        disk.reserve = incarnation + RESERVE_STEP
        profile = replace(profile, start=self.rng.getrandbits(64))
        return self._engine(profile, settings, incarnation, key, index, EMPTY_VIEW), profile, incarnation

    def _engine(
        self, profile: Profile, settings: Settings, incarnation: int, key: bytes, index: int, shared_view: SharedView
    ) -> Engine:
        engine = Engine(
            profile,
            settings,
            incarnation=incarnation,
            sign=self.transport.signer(key),
            rng=Random(self.rng.getrandbits(64)),
            room=self.transport.room(index),
            shared_view=shared_view,
            credit=self.transport.credit(index),
        )
        engine.fact_inbox.open_statement = lambda raw: self.transport.open_statement(self.nodes[index], raw)
        if self._lazy_probes is not None:
            engine.prober.settle = self._lazy_probes.of(index)
        return engine

    def twin(self, node: Node, address: Address) -> Node:
        """Start a second process from a copy of a node's data directory."""
        disk, profile = node.disk.copy(), replace(node.profile, address=address)
        twin = self._add_node(len(self.nodes), profile, node.settings, node.key, disk, Clock())
        self.perform(twin, "start", twin.start(self.now))
        self._republish_facts(twin)
        return twin

    def cluster(self, size: int) -> list[Node]:
        """Start nodes, join them all through the first, and run until they have settled."""
        nodes = [self.add() for _ in range(size)]
        for node in nodes[1:]:
            self.join(node, nodes[0])
        self.run(5.0)
        return nodes

    def settled(self, size: int, clocks: Sequence[Clock] = ()) -> list[Node]:
        """Start an already converged cluster from a shared view."""
        nodes = [self._make(index, clock=clocks[index] if clocks else None) for index in range(size)]
        shared_view = build_view([node.engine.local.record for node in nodes], self.settings)
        for node in nodes:
            incarnation = node.engine.local.incarnation
            node.engine = self._engine(node.profile, node.settings, incarnation, node.key, node.index, shared_view)
            node.disk.contacts = OverlayDict(shared_view.contacts)
            node.disk.joined_at = node.disk.member_since = self.now
            self.transport.start_process(node, incarnation)  # wraps the node's current engine
        for node in nodes:
            self.perform(node, "start", node.engine.start(node.now(self.now)))
        return nodes

    # --- node operations ------------------------------------------------------------------------

    def join(self, node: Node, seed: Node) -> int:
        """Have a node join through another's address; return the stream's number."""
        stream, effects = node.engine.join(node.now(self.now), seed.address)
        self.perform(node, "join", effects)
        return stream

    def invite(self, node: Node, peer: Node) -> int:
        """Have a node invite another; return the stream's number."""
        self.invited.add(peer.id)
        stream, effects = node.engine.invite(node.now(self.now), peer.address)
        self.perform(node, "invite", effects)
        return stream

    def revoke(self, node: Node, id: MemberId, *, revoked: bool = True) -> None:
        """Have a node revoke or reinstate an id.

        Raises:
            InvalidRequest: the id is the node's own.
        """
        revocation = decode_statement(node.engine.sign_revocation(id, self.unix_ms(node), revoked=revoked))
        if isinstance(revocation, Revocation):
            self.perform(node, "revoke", node.engine.merge_revocation(node.now(self.now), revocation))

    def unix_ms(self, node: Node) -> int:
        """Return the time by a machine's wall clock."""
        return EPOCH_MS + int((self.now + node.clock.wall_offset_s) * 1000)

    def leave(self, node: Node) -> None:
        """Make a node leave while its process keeps running."""
        self.perform(node, "leave", node.engine.leave(node.now(self.now)))

    def crash(self, node: Node, *, host: bool = False) -> None:
        """End a process at once; its disk stays. With `host`, its machine goes silent too, until the restart."""
        self.notify("crash", node, "with its host" if host else "")
        node.is_host_down = host
        self._vacated[node.address] = node
        self.transport.end_process(node)
        node.running = False
        node.life += 1
        node.backlog.clear()
        node.held.clear()
        if self._at.get(node.address) is node:
            del self._at[node.address]

    def restart(self, node: Node, *, keep_disk: bool = True, address: Address | None = None) -> None:
        """Restart a crashed process with the same identity. `keep_disk` preserves its reserve and contacts."""
        if not keep_disk:
            node.disk = Disk(created_at=self.now)
        self.notify("restart", node, "with its disk" if keep_disk else "without its disk")
        node.address = address or node.address
        profile = replace(node.profile, address=node.address, tags=node.engine.local.profile.tags)
        made = self._make_engine(profile, node.settings, node.key, node.disk, node.clock, node.index)
        node.engine, node.profile, start = made
        node.running, node.armed_at, node.leave_ended, node.is_host_down = True, None, False, False
        node.paused_until = node.blocked_until = 0.0
        self._at[node.address] = node
        self.transport.start_process(node, start)
        self.perform(node, "start", node.start(self.now))
        self._republish_facts(node)

    def put_fact(self, node: Node, key: bytes, value: bytes | None) -> None:
        """Publish a node's fact, and store it; with None, remove it.

        Raises:
            InvalidRequest: out of bounds; nothing changed.
        """
        effects = node.engine.put_fact(node.now(self.now), self.unix_ms(node), key, value)
        if value is None:
            node.disk.facts.pop(key, None)
        else:
            node.disk.facts[key] = value
        self.perform(node, "fact", effects)

    def _republish_facts(self, node: Node) -> None:
        """Publish the facts on the disk of a process that starts."""
        for key, value in list(node.disk.facts.items()):
            self.put_fact(node, key, value)

    def pause(self, node: Node, duration_s: float) -> None:
        """Pause a process as SIGSTOP does: timers become overdue and packets queue up."""
        self.notify("pause", node, f"for {duration_s:g} s")
        node.paused_until = max(node.paused_until, self.now + duration_s)
        self.schedule.plan(node.paused_until, self._wake, node)

    def block(self, node: Node, duration_s: float) -> None:
        """Block all messages to and from a process while its timers keep running."""
        self.notify("block", node, f"for {duration_s:g} s")
        node.blocked_until = max(node.blocked_until, self.now + duration_s)
        self.schedule.plan(node.blocked_until, self._wake, node)

    def _wake(self, node: Node) -> None:
        """Drain the backlog, as a real node does before firing an overdue timer (node/transport/driver.py)."""
        if not node.running or node.is_stalled(self.now):
            return
        while node.held:
            handler, argument = node.held.popleft()
            handler(argument)
        backlog = list(node.backlog)
        node.backlog.clear()
        for handler, argument in backlog:
            if not node.running or node.is_stalled(self.now):
                node.backlog.append((handler, argument))
            else:
                handler(argument)
        if node.running:
            node.armed_at = None
            self._serve(node)

    def perform_request(self, node: Node, effects: list[Effect]) -> None:
        """Carry out the effects of a direct call to an engine method."""
        self.perform(node, "request", effects)

    def watch(self, watcher: Watcher, *, routine: bool = False) -> None:
        """Add a watcher. It sees routine steps, in which nothing changes, only if `routine` is set."""
        self.watchers.append(watcher)
        self._curious = self._curious or routine

    def notify(self, kind: str, node: Node | None, text: str = "") -> None:
        """Notify watchers of an action on a node or the network."""
        self.disturbed = True
        self.digest.add_text(f"{kind} {node.index if node else -1} {text}")
        for watcher in self.watchers:
            watcher.see_event(self.now, kind, node, text)

    # --- lookup ---------------------------------------------------------------------------------

    def node_at(self, address: Address) -> Node | None:
        """Find the running process that listens at an address."""
        return self._at.get(address)

    def host_at(self, address: Address) -> Node | None:
        """Find the node that owns an address, whether or not it is running."""
        node = self._at.get(address) or self._vacated.get(address)
        return node if node is not None and node.address == address else None

    def listener(self, id: MemberId, address: Address) -> Node | None:
        """Find the running process with that identity at that address."""
        node = self.by_id.get(id)
        if node is None or not node.running or (node.address is not address and node.address != address):
            node = self._at.get(address)
            if node is None or node.id != id:
                return None
        return node

    def find(self, id: MemberId) -> Node | None:
        """Find the node with an identity."""
        return self.by_id.get(id)

    # --- forgeries ------------------------------------------------------------------------------

    def mute(self, node: Node, sender: MemberId) -> None:
        """Make a node drop the messages of a member that relayed an invalid statement."""
        self.mute_count += 1
        self.muted[node.index, sender] = self.now + MUTE_S

    def is_muted(self, node: Node, sender: MemberId) -> bool:
        """Return whether a node drops a member's messages."""
        return bool(self.muted) and self.muted.get((node.index, sender), 0.0) > self.now

    # --- timers ---------------------------------------------------------------------------------

    def rearm(self, node: Node) -> None:
        """Reschedule a node's timer after its clock has changed."""
        node.armed_at = None
        if node.running:
            self._arm(node)

    def _arm(self, node: Node) -> None:
        due = node.engine.next_deadline()
        if due is None:
            return
        clock = node.clock
        at = (due - clock.offset_s) / clock.rate
        if node.armed_at is None or node.armed_at > at:
            node.armed_at = at
            self.schedule.plan(at, self._ring, (node, at, node.life))

    def _ring(self, alarm: tuple[Node, float, int]) -> None:
        node, at, life = alarm
        if node.armed_at != at or life != node.life or not node.running:
            return
        node.armed_at = None
        virtual = self.schedule.now
        if virtual < node.paused_until or (self.cpu is not None and self.cpu.is_busy(node)):
            return
        due, clock = node.engine.next_deadline(), node.clock
        if due is None:
            return
        wanted = (due - clock.offset_s) / clock.rate
        if wanted > virtual:  # the timer was postponed
            node.armed_at = wanted
            self.schedule.plan(wanted, self._ring, (node, wanted, life))
        else:  # clock rounding must not make a timer early
            now = virtual * clock.rate + clock.offset_s
            self.perform(node, "timer", node.engine.handle_timer(now if now > due else due))

    def _serve(self, node: Node) -> None:
        """Fire the timers that are due, compensating for clock rounding."""
        now, due = node.now(self.schedule.now), node.engine.next_deadline()
        if due is not None and now < due < now + 1e-6:
            now = due
        self.perform(node, "timer", node.engine.handle_timer(now))

    # --- effects --------------------------------------------------------------------------------

    def perform(
        self,
        node: Node,
        kind: str,
        effects: list[Effect],
        claims: tuple[Claim, ...] = (),
        detail: object = None,
    ) -> None:
        """Show a step to the watchers, carry out its effects in order, and schedule the node's timer.

        Until the first fault, pings and acks without claims are shown only to watchers added with
        `routine`: they are all that an idle cluster does.
        """
        self.digest.add(self.schedule.now, node.index, len(effects))
        if self.watchers and (self.disturbed or self._curious or claims or not _is_routine(kind, effects)):
            step = Step(self.schedule.now, node, kind, effects, claims, detail)
            self.digest.add_effects(step)
            for watcher in self.watchers:
                watcher.see_step(step)
        for effect in effects:
            if type(effect) is Send and self.schedule.now >= node.blocked_until:
                node.sent += 1
                self._carry(node, effect)
            else:
                self._perform(node, effect)
        if self.cpu is not None:
            self.cpu.charge_step(node, effects, len(claims))
        self._arm(node)

    def _send(self, node: Node, effect: Send) -> None:
        node.sent += 1
        if self.schedule.now < node.blocked_until:
            node.enqueue(node.held, (self._release, (node, node.life, effect)))
        else:
            self.transport.send(node, effect)

    def _release(self, parcel: tuple[Node, int, Effect]) -> None:
        node, life, effect = parcel
        if node.life != life:
            return
        if isinstance(effect, Send):
            self.transport.send(node, effect)
        else:
            self._perform(node, effect)

    def _perform(self, node: Node, effect: Effect) -> None:
        transport = self.transport
        match effect:
            case Send():
                self._send(node, effect)
            case Dial() | StreamVerdict() | StreamSend() | StreamClose() if self.schedule.now < node.blocked_until:
                node.held.append((self._release, (node, node.life, effect)))
            case Dial():
                transport.dial(node, effect)
            case StreamVerdict():
                transport.judge_peer(node, effect)
            case StreamSend():
                transport.send_on_stream(node, effect)
                if effect.has_more:
                    self.deliver(node, 0.0, self._send_next, (node, effect.stream))
            case StreamClose():
                transport.close_stream(node, effect)
            case KeyChangeReceived():
                transport.merge_key_change(node, effect)
            case StartRaised(incarnation):
                transport.raise_start(node, incarnation)
            case _ if isinstance(effect, MessagingEffect):
                self.messaging.handle(node, effect)
            case _:
                self._record(node, effect)

    def _record(self, node: Node, effect: Effect) -> None:
        record_effect(node, effect)
        if type(effect) is Changed:
            if effect.change.id != node.id:
                self._record_contact(node)
        elif type(effect) is PersistContact:
            node.disk.contacts_stored_at[effect.contact.id] = self.now
        elif type(effect) is PersistPresence:
            if effect.left:
                node.disk.member_since = None
            elif len(node.engine.membership) > 1:  # it rejoined before it had dropped its member list
                self._record_contact(node)
        elif type(effect) is RevocationMerged:
            self.revocations.add(effect.revocation)
            self.transport.record_revocation(node, effect.revocation)
        elif type(effect) is Cloned:  # the agent exits
            self.after(0.0, lambda: self.crash(node) if node.running else None)

    def _record_contact(self, node: Node) -> None:
        """Date the membership of a node that lists another member."""
        disk = node.disk
        if disk.joined_at is None:
            disk.joined_at = self.now
        if disk.member_since is None and not disk.left:
            disk.member_since = self.now

    def _send_next(self, sender: tuple[Node, int]) -> None:
        node, stream = sender
        self.perform(node, "stream", node.engine.handle_stream_sent(node.now(self.schedule.now), stream))

    def deliver(self, node: Node, delay_s: float, handler: Callable[..., None], argument: object = None) -> None:
        """Call a handler once the process can run it, unless the process has exited by then."""
        life = node.life

        def arrive(_: object) -> None:
            if not node.running or node.life != life:
                return
            if node.is_stalled(self.schedule.now):
                node.backlog.append((handler, argument))
            else:
                handler(argument)

        self.schedule.plan(self.schedule.now + delay_s, arrive)


def _is_routine(kind: str, effects: list[Effect]) -> bool:
    """Return whether a step is only a ping, an ack, both (a ping can trigger a probe), or the end of a probe."""
    if kind not in ("packet", "timer") or len(effects) > 2:
        return False
    return all(type(effect) is Send and not effect.packet.claims for effect in effects)
