"""The network model: the delay and loss of traffic in each direction.

Faults stack, so a link that is cut twice must be mended twice. Randomness comes from the world's seeded generator.
Without faults, only the latency consumes random numbers.
"""

from collections import Counter
from collections.abc import Sequence
from itertools import pairwise
from random import Random

from shoal.simulations.world.node import Node

Cut = tuple[frozenset[int], frozenset[int]]
"""Drops all traffic from the first set of nodes to the second."""

RETRANSMIT_FIRST_S = 0.2
"""TCP's shortest retransmission timeout (Linux); doubles with each loss."""
RETRANSMITS_MAX = 8
"""Losses in a row after which a stream counts as broken: 51 s, beyond every stream timeout here."""


class Latency:
    """A piecewise linear distribution of one-way delays, given as (quantile, seconds) points.

    It avoids logarithms and exponentials, so that samples are identical on every machine.
    """

    def __init__(self, *points: tuple[float, float]) -> None:
        """The quantiles must increase from 0.0 to 1.0."""
        if len(points) < 2 or points[0][0] != 0.0 or points[-1][0] != 1.0:
            raise ValueError("a latency distribution needs points from quantile 0.0 to 1.0")
        self.points = points
        self._pieces = [
            (high, begin, (end - begin) / (high - low), low) for (low, begin), (high, end) in pairwise(points)
        ]

    @classmethod
    def uniform(cls, low_s: float, high_s: float) -> Latency:
        """Return a uniform distribution between two bounds."""
        return cls((0.0, low_s), (1.0, high_s))

    @classmethod
    def tail(cls, typical_s: float, longest_s: float) -> Latency:
        """Return a distribution around a typical delay, with a long tail for 1% of packets."""
        return cls((0.0, typical_s / 2), (0.5, typical_s), (0.99, typical_s * 3), (1.0, longest_s))

    def draw(self, rng: Random) -> float:
        """Sample one delay, in seconds."""
        share = rng.random()
        for high, begin, slope, low in self._pieces:
            if share <= high:
                return begin + slope * (share - low)
        return self.points[-1][1]


class Network:
    """Latency, loss, duplication, reordering and partitions, per direction."""

    def __init__(self, rng: Random, latency: Latency | None = None) -> None:
        self._rng = rng
        self.latency = latency or Latency.uniform(0.0005, 0.002)
        self.counts: Counter[str] = Counter()
        """Packet counts by outcome: `cut`, `lost`, `blocked`, `too_large`, `duplicated`, `delayed`."""
        self._cuts: list[Cut] = []
        self._blocked: dict[int, float] = {}
        self._size_limits: list[tuple[Cut, int]] = []
        self._loss = 0.0
        self._loss_from: Counter[int] = Counter()
        self._loss_to: Counter[int] = Counter()
        self._duplicates = 0.0
        self._disorder = (0.0, 0.0)
        self._calm = True

    @property
    def is_calm(self) -> bool:
        """Whether every packet arrives exactly once, with normal latency."""
        return self._calm

    # --- faults ---------------------------------------------------------------------------------

    def cut(self, sources: Sequence[Node], targets: Sequence[Node], *, both_ways: bool = True) -> None:
        """Drop all traffic from the sources to the targets."""
        self._cuts += _cuts(sources, targets, both_ways)
        self._update_calm()

    def mend(self, sources: Sequence[Node], targets: Sequence[Node], *, both_ways: bool = True) -> None:
        """Undo one such cut."""
        for cut in _cuts(sources, targets, both_ways):
            if cut in self._cuts:
                self._cuts.remove(cut)
        self._update_calm()

    def heal(self) -> None:
        """Undo all cuts."""
        self._cuts.clear()
        self._update_calm()

    def calm(self) -> None:
        """Clear all network faults."""
        self._cuts.clear()
        self._blocked.clear()
        self._size_limits.clear()
        self._loss_from.clear()
        self._loss_to.clear()
        self._loss, self._duplicates, self._disorder, self._calm = 0.0, 0.0, (0.0, 0.0), True

    @property
    def loss(self) -> float:
        """The fraction of datagrams lost everywhere."""
        return self._loss

    @loss.setter
    def loss(self, share: float) -> None:
        self._loss = share
        self._update_calm()

    def lose(self, node: Node, share: float, *, arriving: bool = True, leaving: bool = True) -> None:
        """Add to a node's inbound or outbound loss rate. A negative value undoes that."""
        change = round(share * 1_000_000)
        for applies, losses in ((arriving, self._loss_to), (leaving, self._loss_from)):
            if applies:
                losses[node.index] += change
                if not losses[node.index]:
                    del losses[node.index]
        self._update_calm()

    def duplicate(self, share: float) -> None:
        """Deliver a fraction of all datagrams twice."""
        self._duplicates = share
        self._update_calm()

    def disorder(self, share: float, longest_s: float) -> None:
        """Delay a fraction of all datagrams, so that later ones overtake them."""
        self._disorder = (share, longest_s)
        self._update_calm()

    def block_datagrams(self, node: Node, share: float = 1.0) -> None:
        """Drop all or a fraction of the datagrams to and from a node. Streams are unaffected."""
        self._blocked[node.index] = share
        self._update_calm()

    def unblock_datagrams(self, node: Node) -> None:
        """Undo `block_datagrams`."""
        self._blocked.pop(node.index, None)
        self._update_calm()

    def limit_size(
        self, sources: Sequence[Node], targets: Sequence[Node], size: int, *, both_ways: bool = True
    ) -> None:
        """Drop the datagrams from the sources to the targets that exceed `size` bytes. A size of 0 blocks UDP."""
        self._size_limits += [(links, size) for links in _cuts(sources, targets, both_ways)]
        self._update_calm()

    def lift_limit(
        self, sources: Sequence[Node], targets: Sequence[Node], size: int, *, both_ways: bool = True
    ) -> None:
        """Undo one such limit."""
        for links in _cuts(sources, targets, both_ways):
            if (links, size) in self._size_limits:
                self._size_limits.remove((links, size))
        self._update_calm()

    @property
    def limits_size(self) -> bool:
        """Whether the size of a datagram matters on any link."""
        return bool(self._size_limits)

    def _update_calm(self) -> None:
        self._calm = not (
            self._cuts
            or self._blocked
            or self._size_limits
            or self._loss
            or self._loss_from
            or self._loss_to
            or self._duplicates
            or self._disorder[0]
        )

    # --- delivery -------------------------------------------------------------------------------

    def is_cut(self, source: Node, target: Node) -> bool:
        """Return whether the path from one node to another is cut."""
        if source.is_host_down or target.is_host_down:
            return True
        one, other = source.index, target.index
        return any(one in sources and other in targets for sources, targets in self._cuts)

    def _is_blocked(self, source: Node, target: Node) -> bool:
        share = max(self._blocked.get(source.index, 0.0), self._blocked.get(target.index, 0.0))
        return share >= 1.0 or (share > 0.0 and self._rng.random() < share)

    def _is_too_large(self, source: Node, target: Node, size: int) -> bool:
        return any(
            (size > limit or not limit) and source.index in sources and target.index in targets
            for (sources, targets), limit in self._size_limits
        )

    def loss_between(self, source: Node, target: Node) -> float:
        """Return the loss rate of a path, ignoring cuts."""
        arriving = 1.0 - min(1.0, self._loss_to[target.index] / 1_000_000)
        leaving = 1.0 - min(1.0, self._loss_from[source.index] / 1_000_000)
        return 1.0 - (1.0 - self._loss) * arriving * leaving

    def datagram_delays(self, source: Node, target: Node, size: int = 0) -> tuple[float, ...]:
        """Sample a datagram's delays in seconds: none if it is lost, and two if it is duplicated."""
        rng, draw = self._rng, self.latency.draw
        if self._calm:
            return (draw(rng),)
        if self.is_cut(source, target):
            self.counts["cut"] += 1
            return ()
        if self._blocked and self._is_blocked(source, target):
            self.counts["blocked"] += 1
            return ()
        if self._size_limits and self._is_too_large(source, target, size):
            self.counts["too_large"] += 1
            return ()
        loss = self.loss_between(source, target)
        if loss and rng.random() < loss:
            self.counts["lost"] += 1
            return ()
        delay_s = draw(rng)
        if self._disorder[0] and rng.random() < self._disorder[0]:
            self.counts["delayed"] += 1
            delay_s += rng.random() * self._disorder[1]
        if self._duplicates and rng.random() < self._duplicates:
            self.counts["duplicated"] += 1
            return (delay_s, delay_s + draw(rng))
        return (delay_s,)

    def stream_delay_s(self, source: Node, target: Node) -> float | None:
        """Sample the delay of stream data, including retransmissions. Return None if it never arrives."""
        if self.is_cut(source, target):
            self.counts["cut"] += 1
            return None
        delay_s, wait_s = self.latency.draw(self._rng), RETRANSMIT_FIRST_S
        if not self._calm:
            loss = self.loss_between(source, target)
            for _ in range(RETRANSMITS_MAX):
                if not loss or self._rng.random() >= loss:
                    return delay_s
                delay_s += wait_s
                wait_s *= 2
            return None if loss else delay_s
        return delay_s


def _cuts(sources: Sequence[Node], targets: Sequence[Node], both_ways: bool) -> list[Cut]:
    one, other = frozenset(node.index for node in sources), frozenset(node.index for node in targets)
    return [(one, other), (other, one)] if both_ways else [(one, other)]
