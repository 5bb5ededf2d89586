"""Measure the cost of published facts: idle traffic, and the propagation time of changes."""

from collections.abc import Callable
from dataclasses import dataclass

from shoal.protocol.security.datagram import SEALED_OVERHEAD
from shoal.protocol.swim.effects import Dial, Send, StreamSend
from shoal.protocol.swim.settings import Settings
from shoal.protocol.wire.packet import encode_packet
from shoal.protocol.wire.stream import encode_stream_message
from shoal.simulations.world import Latency, Node, Step, World
from shoal.simulations.world.object_transport import ObjectTransport

FRAME_OVERHEAD = 21
"""Length, type and tag of one frame."""
HANDSHAKE_SIZE = 470
"""The approximate bytes that each side sends in the handshake: hello, proof and verdict."""
SPREAD_LONGEST_S = 120.0
POLL_S = 0.05
REPEATS = 5
CHURN_S = 30.0


@dataclass(frozen=True, slots=True)
class Costs:
    """One cluster's costs. Times are in virtual seconds, or None after a timeout of two minutes."""

    nodes: int
    facts_each: int
    value_size: int
    loss: float
    filled_s: float | None
    """Propagation time when all members publish all their facts at once."""
    quiet_s: float | None
    """Additional time until all of those facts are acknowledged."""
    tail_bytes: float
    """Bytes per second per node during that time."""
    idle_bytes: float
    """Bytes per second per idle node, including datagrams and streams."""
    one_change_s: tuple[float | None, ...]
    """Several samples of the propagation time of one change."""
    many: int
    many_changes_s: float | None
    """Propagation time of simultaneous changes to different facts."""
    one_large_s: float | None
    """Propagation time of a fact too large for a datagram, in an idle cluster."""
    churn_bytes: float
    """Bytes per second per node, while the cluster changes one small fact each second."""
    large_in_churn_s: float | None
    """Propagation time of a fact too large for a datagram, during that churn."""


class _ByteCounter:
    """A watcher that counts bytes."""

    def __init__(self) -> None:
        self.bytes = 0

    def see_step(self, step: Step) -> None:
        """Count the bytes sent."""
        for effect in step.effects:
            if type(effect) is Send:
                self.bytes += SEALED_OVERHEAD + len(encode_packet(effect.packet))
            elif type(effect) is StreamSend:
                self.bytes += len(encode_stream_message(effect.message)) + FRAME_OVERHEAD
            elif type(effect) is Dial:
                self.bytes += 2 * HANDSHAKE_SIZE

    def see_event(self, at: float, kind: str, node: Node | None, text: str) -> None:
        """Ignore world events."""


class CatalogExperiment:
    """The cluster, and the steps of the experiment."""

    def __init__(self, nodes: int, facts_each: int, value_size: int, loss: float, seed: int) -> None:
        self.world = World(seed, Settings.lan(), latency=Latency.tail(0.0008, 0.02), transport=ObjectTransport)
        self.counter = _ByteCounter()
        self.world.watch(self.counter, routine=True)
        self.nodes = self.world.settled(nodes)
        self.world.network.loss = loss
        self.facts_each, self.value_size, self.loss = facts_each, value_size, loss
        self._turn = 0

    def change(self, node: Node, number: int, size: int | None = None) -> None:
        """Publish a new value under one of a node's keys."""
        self._turn += 1
        value = b"%d " % self._turn
        self.world.put_fact(node, b"service/%d" % number, value.ljust(size or self.value_size, b"."))

    def spread_s(self) -> float | None:
        """Run until all nodes have the same facts, and return the elapsed time."""
        return self.world.run_until(self._is_known, SPREAD_LONGEST_S, POLL_S)

    def _is_known(self) -> bool:
        return len({node.engine.membership.hash.digest for node in self.nodes}) == 1

    def quiet_s(self) -> float | None:
        """Run until every batch is acknowledged; return how long that took."""
        trees = [node.engine.fact_tree for node in self.nodes]
        return self.world.run_until(lambda: all(tree.is_idle for tree in trees), SPREAD_LONGEST_S, POLL_S)

    def idle_bytes(self, for_s: float) -> float:
        """Return the bytes sent per second by an idle node."""
        before = self.counter.bytes
        self.world.run(for_s)
        return (self.counter.bytes - before) / len(self.nodes) / for_s

    def churn_bytes(self, for_s: float) -> float:
        """Measure the traffic while the nodes take turns changing one fact per second."""
        before = self.counter.bytes
        for second in range(int(for_s)):
            self.change(self.nodes[second % len(self.nodes)], 0)
            self.world.run(1.0)
        return (self.counter.bytes - before) / len(self.nodes) / int(for_s)

    def large_in_churn_s(self) -> float | None:
        """Return the propagation time of a large fact while the nodes take turns changing small ones."""
        key, ends_at = b"service/large", self.world.now + SPREAD_LONGEST_S
        owner = self.nodes[0]
        value = b"large".ljust(2_500, b".")

        def churn() -> None:
            if self.world.now < ends_at:
                self.change(self.nodes[self._turn % len(self.nodes)], 0)
                self.world.after(1.0, churn)

        def is_known() -> bool:
            held = (node.engine.membership.facts.get(owner.id, key) for node in self.nodes)
            return all(fact is not None and fact.value == value for fact in held)

        churn()
        self.world.run(5.0)
        self.world.put_fact(owner, key, value)
        return self.world.run_until(is_known, SPREAD_LONGEST_S, POLL_S)


def measure(
    nodes: int, facts_each: int, value_size: int, loss: float, many: int, seed: int, report: Callable[[str], None]
) -> Costs:
    """Run every step: fill, idle, one change, many changes, and a large fact without and with churn."""
    catalog = CatalogExperiment(nodes, facts_each, value_size, loss, seed)
    catalog.world.run(5.0)
    for node in catalog.nodes:
        for number in range(facts_each):
            catalog.change(node, number)
    report("filling")
    filled_s = catalog.spread_s()
    before, began_at = catalog.counter.bytes, catalog.world.now
    quiet_s = catalog.quiet_s()
    tail_bytes = (catalog.counter.bytes - before) / nodes / max(POLL_S, catalog.world.now - began_at)
    report("idle")
    idle_bytes = catalog.idle_bytes(120.0)
    report("one change")
    ones = []
    for number in range(REPEATS if facts_each else 0):
        catalog.change(catalog.nodes[number % nodes], 0)
        ones.append(catalog.spread_s())
        catalog.quiet_s()
    report("many changes")
    many_s = large_s = churn_s = None
    churn_bytes = 0.0
    if facts_each:
        for turn in range(many):
            catalog.change(catalog.nodes[turn % nodes], turn // nodes % facts_each)
        many_s = catalog.spread_s()
        catalog.quiet_s()
        report("one large")
        catalog.change(catalog.nodes[1], 0, 2_500)
        large_s = catalog.spread_s()
        catalog.world.run(20.0)
        report("a churn")
        churn_bytes = catalog.churn_bytes(CHURN_S)
        catalog.quiet_s()
        report("one large fact during churn")
        churn_s = catalog.large_in_churn_s()
    return Costs(
        nodes=nodes,
        facts_each=facts_each,
        value_size=value_size,
        loss=loss,
        filled_s=filled_s,
        quiet_s=quiet_s,
        tail_bytes=tail_bytes,
        idle_bytes=idle_bytes,
        one_change_s=tuple(ones),
        many=many,
        many_changes_s=many_s,
        one_large_s=large_s,
        churn_bytes=churn_bytes,
        large_in_churn_s=churn_s,
    )
