"""Checks that a node that left initiates no traffic, and that traffic to dead members backs off."""

from shoal.protocol.purpose import Purpose
from shoal.protocol.swim.context import Counters
from shoal.protocol.swim.effects import Change, ChangeKind, Dial, JoinEnded, Send
from shoal.protocol.swim.members.address_book import RETRY_LONGEST_ON_LIST_INTERVALS
from shoal.protocol.ulid import MemberId
from shoal.protocol.wire.message import Join
from shoal.simulations.checkers.checker import Checker, Report, signs_accusation
from shoal.simulations.world import Node, Step, World

ACTIVITIES = ("probes", "gossip_rounds", "retries", "syncs", "refutations")
"""The counters of activities that a node initiates."""
UNASKED = ("packet", "timer", "stream")
SLACK = 1.5
"""Tolerance factor on the datagrams that backoff allows, for clock drift and retries near a boundary."""
RETRIES_MIN = 3


class SilentAfterLeave(Checker):
    """A node that has left or been revoked does not probe, gossip, accuse or sync until it rejoins."""

    name = "silent-after-leave"

    def __init__(self, world: World, report: Report) -> None:
        super().__init__(world, report)
        self._left: dict[tuple[int, int], tuple[int, ...]] = {}
        self._asking: set[tuple[int, int, int]] = set()
        """Pending joins that an operator requested before or after the leave, as (index, life, stream)."""

    def see_step(self, step: Step, touched: tuple[MemberId, ...]) -> None:
        """Compare a departed node's activity counters before and after this step."""
        self._compare(step)
        self._note_asked(step)

    def _compare(self, step: Step) -> None:
        node = step.node
        key = (node.index, node.life)
        if not node.engine.standing.has_left:
            if self._left and self._left.pop(key, ()) and step.kind in UNASKED and not self._is_asked(step):
                self.violate(step.at, node, "rejoined after leaving without being asked to")
            return
        now = _activity(node.engine.counters)
        before, self._left[key] = self._left.get(key), now
        if before is not None and before != now:
            done = [name for name, one, other in zip(ACTIVITIES, before, now, strict=True) if one != other]
            self.violate(step.at, node, f"is still active after leaving: {', '.join(done)}")

    def _note_asked(self, step: Step) -> None:
        """Track pending joins. A leave cancels earlier ones."""
        if step.kind in UNASKED and not self._asking:
            return
        node = (step.node.index, step.node.life)
        if step.kind == "leave":
            self._asking = {asked for asked in self._asking if asked[:2] != node}
        for effect in step.effects:
            if isinstance(effect, Dial) and effect.purpose in (Purpose.JOIN, Purpose.INVITE):
                if step.kind not in UNASKED:
                    self._asking.add((*node, effect.stream))
            elif isinstance(effect, JoinEnded):
                self._asking.discard((*node, effect.stream))

    def _is_asked(self, step: Step) -> bool:
        """Return whether a node that rejoined was asked to, or accepted an invitation."""
        node = step.node
        if isinstance(step.detail, Join) and node.id in self.world.invited:
            return True
        return any((index, life) == (node.index, node.life) for index, life, _ in self._asking)

    def see_change(self, step: Step, change: Change) -> None:
        """Report accusations by a node that left."""
        if step.node.engine.standing.has_left and signs_accusation(step, change):
            self.violate(step.at, step.node, f"accused {change.name} after leaving")


class QuietAboutTheDead(Checker):
    """Once gossip to a failed member has stopped, its address gets only reconnection attempts, with backoff."""

    name = "quiet-about-the-dead"

    def __init__(self, world: World, report: Report) -> None:
        super().__init__(world, report)
        self._dead: set[MemberId] = set()
        self._sent: dict[tuple[int, int, MemberId], list[float]] = {}
        """When a member failed (virtual), and datagrams sent since gossip to it ended."""

    def see_event(self, at: float, kind: str, node: Node | None, text: str) -> None:
        """Record which members are dead."""
        if node is not None and kind == "crash":
            self._dead.add(node.id)
        elif node is not None and kind == "restart":
            self._dead.discard(node.id)

    def see_change(self, step: Step, change: Change) -> None:
        """Start or stop counting. Delayed gossip can make a dead member appear live again."""
        key = (step.node.index, step.node.life, change.id)
        if change.kind is ChangeKind.FAILED and change.id in self._dead:
            self._sent[key] = [step.at, 0.0]
        else:
            self._sent.pop(key, None)

    def see_step(self, step: Step, touched: tuple[MemberId, ...]) -> None:
        """Count what timers send to dead members; relayed pings are for others."""
        if not self._dead or step.kind != "timer":
            return
        node = step.node
        for effect in step.effects:
            if type(effect) is Send and effect.to in self._dead:
                sent = self._sent.get((node.index, node.life, effect.to))
                if sent is not None and step.at - sent[0] > self._gossip_s(node):
                    sent[1] += 1
                    self._judge(step, effect.to, sent)

    def _judge(self, step: Step, id: MemberId, sent: list[float]) -> None:
        since_s = step.at - sent[0] - self._gossip_s(step.node)
        period_s = RETRY_LONGEST_ON_LIST_INTERVALS * step.node.settings.probe_interval_s
        allowed = RETRIES_MIN + SLACK * since_s / period_s
        if sent[1] > allowed:
            subject = self.world.find(id)
            text = f"sent {sent[1]:.0f} datagrams to {subject.name if subject else id.hex()} in {since_s:.1f} s"
            self.violate(step.at, step.node, f"{text}, although it is dead (the limit is {allowed:.0f})")
            sent[1] = float("-inf")  # report only once

    def _gossip_s(self, node: Node) -> float:
        return SLACK * node.settings.gossip_to_failed_s


def _activity(counters: Counters) -> tuple[int, ...]:
    return tuple(getattr(counters, name) for name in ACTIVITIES)
