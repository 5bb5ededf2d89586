"""Watch connections: their number is bounded, and in a calm cluster they form a ring."""

from collections.abc import Iterator, Sequence

from shoal.protocol.swim.settings import Settings
from shoal.protocol.wire.statement import CAN_WATCH
from shoal.simulations.checkers.checker import Checker
from shoal.simulations.world import Node, World

SUCCESSORS = 2
WATCHERS = 8
BACKOFF_INTERVALS = 60
KEEPALIVE_S = 120
ID_TIME_SIZE = 6
"""The leading bytes of a member ID, which do not count for its position on the ring."""


class WatchRing(Checker):
    """Watch connections are bounded, and in a calm cluster each capable member is watched by its two predecessors.

    The limits and the ring's order are deliberately duplicated here to catch mistakes in the engine. A run waits for
    the ring after its views have converged, and reports what `ring_defects` still finds.
    """

    name = "watch-ring"

    def audit(self, node: Node) -> None:
        watches = node.engine.watches
        if len(watches.watched) > SUCCESSORS or len(watches.watchers) > WATCHERS:
            self.violate(self.world.now, node, f"watches {len(watches.watched)}, watched by {len(watches.watchers)}")


def ring_bound_s(settings: Settings) -> float:
    """Return how long the ring may take to form: a keepalive, a failed dial, the longest backoff and a handshake."""
    return KEEPALIVE_S + (BACKOFF_INTERVALS + 1) * settings.probe_interval_s + 2 * settings.stream_timeout_s


def ring_defects(world: World, members: Sequence[Node]) -> Iterator[str]:
    """Yield each missing, surplus, half-open or leaked watch connection among members whose views agree."""
    ring = sorted(members, key=lambda node: node.id[ID_TIME_SIZE:])
    for position, node in enumerate(ring):
        watches = node.engine.watches
        successors = _successors(ring, position) if node.settings.watch_connections else []
        watched = watches.watched
        for successor in successors:
            if successor.id not in watched or node.id not in successor.engine.watches.watchers:
                yield f"{node.name} does not watch its successor {successor.name}"
        if len(watched) > len(successors):
            yield f"{node.name} watches {len(watched)} members, but has {len(successors)} successors"
        known, sockets = len(watched) + len(watches.watchers), world.transport.open_watches(node)
        if sockets != known:
            yield f"{node.name} has {sockets} watch connections, but its engine knows of {known}"


def _successors(ring: list[Node], position: int) -> list[Node]:
    found: list[Node] = []
    for step in range(1, len(ring)):
        node = ring[(position + step) % len(ring)]
        if node.engine.local.record.capabilities & CAN_WATCH:
            found.append(node)
            if len(found) == SUCCESSORS:
                break
    return found
