"""Measures the impact of attacks: which healthy members were suspected, removed or hijacked, and at what cost."""

from typing import Self

from shoal.protocol.status import Status
from shoal.protocol.swim.effects import Changed, ChangeKind
from shoal.simulations.attackers.attacker import Attacker
from shoal.simulations.world import Node, Step, World

SAMPLE_S = 1.0
HARMS_MAX = 20
"""Maximum number of descriptions kept. The first is usually enough."""
GONE = (ChangeKind.FAILED, ChangeKind.LEAVE, ChangeKind.REAP)


class Impact:
    """A watcher shared by all attackers in a world. A node is healthy if it is running and not attacking."""

    def __init__(self, world: World) -> None:
        self._world = world
        self.attackers: list[Attacker] = []
        self.harms: list[str] = []
        """A message for each healthy member that was removed or hijacked at a healthy node."""
        self.suspicions = 0
        """Suspicions of healthy members at healthy nodes since the first attack."""
        self.unprovoked = 0
        """The subset of those suspicions that a healthy member raised."""
        self.suspects_most = 0
        """Peak number of healthy members that one healthy node suspected at once."""
        self.broadcasts_most = 0
        """Peak length of a healthy node's broadcast queue."""
        self.awareness_most = 0
        """The worst awareness of a healthy node."""
        self.streams_most = 0
        """Peak number of open streams at a healthy node."""
        self.sent_per_node_s = 0.0
        """Datagrams per second sent by a healthy node during attacks."""
        self._departed: set[int] = set()
        self._began_at = world.now
        self._sent_before = {node.index: node.sent for node in world.nodes}
        self._next_at = world.now

    @classmethod
    def of(cls, world: World) -> Self:
        """Return the world's instance, creating it if necessary."""
        for watcher in world.watchers:
            if isinstance(watcher, cls):
                return watcher
        gauge = cls(world)
        world.watch(gauge, routine=True)
        return gauge

    def add(self, attacker: Attacker) -> None:
        """Add an attacker; its node does not count as healthy from here on."""
        self.attackers.append(attacker)
        self._departed.add(attacker.node.index)

    @property
    def forged(self) -> set[bytes]:
        """All forged statements."""
        return set().union(*(attacker.forged for attacker in self.attackers))

    def is_healthy(self, node: Node) -> bool:
        """Return whether a node is running and has not attacked, crashed or left since the attack began."""
        return node.running and node.index not in self._departed and not node.engine.standing.has_left

    # --- watching -------------------------------------------------------------------------------

    def see_event(self, at: float, kind: str, node: Node | None, text: str) -> None:
        """Stop counting a node as healthy when a fault affects it."""
        if node is not None and kind in ("crash", "restart", "leave", "pause", "block"):
            self._departed.add(node.index)
        del at, text

    def see_step(self, step: Step) -> None:
        """Count changes to healthy members at healthy nodes."""
        for effect in step.effects:
            if isinstance(effect, Changed) and self.is_healthy(step.node):
                self._see_change(step, effect)
        if step.at >= self._next_at:
            self._next_at = step.at + SAMPLE_S
            self._sample()

    def _see_change(self, step: Step, effect: Changed) -> None:
        change = effect.change
        subject = self._world.find(change.id)
        if subject is None or not self.is_healthy(subject):
            return
        if change.kind is ChangeKind.SUSPECT:
            self.suspicions += 1
            accuser = self._world.find(change.evidence.by) if change.evidence and change.evidence.by else None
            self.unprovoked += accuser is not None and self.is_healthy(accuser)
        if change.kind in GONE and change.status in (Status.FAILED, Status.LEFT):
            self._harm(f"{step.at:.3f}: {step.node.name} lists running member {subject.name} as {change.status.value}")
        elif change.address != subject.address:
            self._harm(f"{step.at:.3f}: {step.node.name} lists {subject.name} at the wrong address, {change.address}")

    def _harm(self, text: str) -> None:
        if len(self.harms) < HARMS_MAX:
            self.harms.append(text)

    def _sample(self) -> None:
        healthy = [node for node in self._world.nodes if self.is_healthy(node)]
        for node in healthy:
            membership = node.engine.membership
            rows = [membership.get(subject.id) for subject in healthy]
            suspects = sum(1 for row in rows if row is not None and row.status is Status.SUSPECT)
            self.suspects_most = max(self.suspects_most, suspects)
            self.broadcasts_most = max(self.broadcasts_most, len(node.engine.gossip.queue))
            self.awareness_most = max(self.awareness_most, node.engine.context.awareness.score)
            self.streams_most = max(self.streams_most, len(node.engine.streams))
        if healthy and any(attacker.is_active for attacker in self.attackers):
            took_s = max(SAMPLE_S, self._world.now - self._began_at)
            sent = sum(node.sent - self._sent_before.get(node.index, 0) for node in healthy)
            self.sent_per_node_s = sent / len(healthy) / took_s

    # --- results --------------------------------------------------------------------------------

    def counts(self) -> dict[str, int]:
        """Return the counters for the run's result."""
        counts = {f"attack_{what}": 0 for what in ("datagrams",)}
        for attacker in self.attackers:
            for what, count in attacker.counts.items():
                counts[f"attack_{what}"] = counts.get(f"attack_{what}", 0) + count
        return counts | {
            "attack_suspicions": self.suspicions,
            "attack_suspects_most": self.suspects_most,
            "attack_awareness_most": self.awareness_most,
            "attack_broadcasts_most": self.broadcasts_most,
            "attack_streams_most": self.streams_most,
            "attack_sent_per_node_min": round(self.sent_per_node_s * 60),
        }
