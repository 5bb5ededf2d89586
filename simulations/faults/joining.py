"""Joining through a seed with retries, as node/cluster/seeds.py does."""

from shoal.node.cluster.dialer import RETRY_FIRST_S
from shoal.node.cluster.seeds import PASSING_REFUSALS_S, RETRY_LONGEST_S
from shoal.protocol.refusal import Finality
from shoal.protocol.swim.effects import JoinEnded
from shoal.simulations.world import World
from shoal.simulations.world.node import Node

POLL_S = 0.25
"""The polling interval for an attempt's outcome."""


class Attempts:
    """Redials until a join succeeds or the attempts end."""

    def __init__(self, world: World, node: Node) -> None:
        """Set up the retry state. Call `attempt` to start."""
        self.world, self.node = world, node
        self.pause_s = RETRY_FIRST_S
        self._life = node.life
        self._stream = self._joins_seen = 0

    @property
    def is_over(self) -> bool:
        """Whether the process has ended."""
        return not self.node.running or self.node.life != self._life

    def dial(self) -> int:
        """Begin an attempt; return the stream's number."""
        raise NotImplementedError

    def handle_failure(self, ended: JoinEnded) -> None:
        """Call `retry`, unless the failure is final."""
        raise NotImplementedError

    def attempt(self) -> None:
        """Dial, unless the process is currently unable to."""
        if self.is_over:
            return
        if self.node.is_stalled(self.world.now):
            self.world.after(POLL_S, self.attempt)
            return
        self._joins_seen = len(self.node.joins)
        self._stream = self.dial()
        self.world.after(POLL_S, self._check)

    def _check(self) -> None:
        if self.is_over:
            return
        ended = next((join for join in self.node.joins[self._joins_seen :] if join.stream == self._stream), None)
        if ended is None:
            self.world.after(POLL_S, self._check)
        elif ended.peer is None:
            self.handle_failure(ended)

    def retry(self, longest_s: float = RETRY_LONGEST_S) -> None:
        """Dial again after a pause, which doubles each time."""
        self.world.after(min(self.pause_s, longest_s), self.attempt)
        self.pause_s = min(RETRY_LONGEST_S, self.pause_s * 2)


class _Joining(Attempts):
    """One process's join attempts, which end when it joins, leaves or exits."""

    def __init__(self, world: World, node: Node, seed: Node, *, stays: bool) -> None:
        """With `stays`, the process keeps running after a rejection."""
        super().__init__(world, node)
        local = node.engine.local
        self._seed, self._stays = seed, stays
        self._refused_at: float | None = None
        self._left_at = local.incarnation if node.engine.standing.has_left else -1

    @property
    def is_over(self) -> bool:
        """Whether the process has ended, or left after it was asked to join."""
        engine = self.node.engine
        return super().is_over or (engine.standing.has_left and engine.local.incarnation != self._left_at)

    def dial(self) -> int:
        return self.world.join(self.node, self._seed)

    def handle_failure(self, ended: JoinEnded) -> None:
        """Retry. After a permanent rejection, a node without peers exits."""
        if ended.own_echo:
            return
        if ended.refusal is None or ended.refusal.finality <= Finality.WATCHED:
            self.retry()
            return
        now = self.world.now
        self._refused_at = now if self._refused_at is None else self._refused_at
        if not ended.refusal.is_final and now - self._refused_at < PASSING_REFUSALS_S:
            self.retry(self._refused_at + PASSING_REFUSALS_S - now)
        elif self.node.engine.membership.live_count <= 1 and not self._stays:
            self.world.crash(self.node)


def keep_joining(world: World, node: Node, seed: int, *, stays: bool = False) -> None:
    """Join through a seed, retrying until it succeeds. Do nothing if the seed is missing or is the node itself.

    A node without peers exits after a permanent rejection, unless `stays` is set.
    """
    if seed != node.index and seed < len(world.nodes):
        _Joining(world, node, world.nodes[seed], stays=stays).attempt()
