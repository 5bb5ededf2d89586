"""Every number that the oracle uses. They come from the manual, and none is imported from the product.

Names that end in `_S` are seconds. The other bounds are probe intervals, and are generous: they separate "soon" from
"never", and are no benchmark.
"""

from typing import NamedTuple


class Timeouts(NamedTuple):
    """A cluster's settings, in seconds."""

    interval_s: float
    suspicion_s: float
    host_timeout_s: float
    restart_grace_s: float
    stop_grace_s: float = 10

    @property
    def longest_s(self) -> float:
        """What a member gets if its port accepts connections, but nothing completes a handshake."""
        return max(self.suspicion_s, self.host_timeout_s, self.restart_grace_s)


PROFILES = {
    "lan": Timeouts(interval_s=1, suspicion_s=4, host_timeout_s=4, restart_grace_s=3),
    "wan": Timeouts(interval_s=5, suspicion_s=30, host_timeout_s=30, restart_grace_s=15),
    "local": Timeouts(interval_s=1, suspicion_s=3, host_timeout_s=3, restart_grace_s=2),
}
"""The defaults in docs/tuning.md, for up to ten members."""

DOUBT = 45
"""How long a large loss is doubted."""
REAP = 60
"""`--reap-after` in every history. It is short, so that waiting past it is cheap."""
EARLY = 1
"""By how much a timeout may seem short, because ages are rounded and the oracle only takes samples."""
LATE = 5
"""By how much a timer may seem late."""
SPREAD = 5
"""For gossip to reach everyone."""
DELIVERY = 1.5
"""For a change or a whole deploy to reach a node that was up to date, despite packet loss and dead relays."""
RECOVERY = 20
"""For two members with a working link to find each other and sync."""
SLOW_RECOVERY = 150
"""The same if their link lacks a transport, so that they depend on periodic syncs with random peers."""
DETECTION = 40
"""For a verdict on a dead member, in addition to the configured timeouts."""
SLOW_DETECTION = 120
"""The same for a node that gets no datagram from any member. It suspects its own network, and probes more slowly."""
OLD_VERDICT = 25
"""After this and the configured timeouts, a failure is too old to be a suspicion for a node that first hears of it."""

NEW_NODE_S = 10
"""For a new node to serve its own services."""
RESTARTED_NODE_S = 40
"""The same for any other node."""
SEED_RETRY_S = 60
"""For a node to try a seed again."""
DURABLE_S = 5
"""A crash may lose what the node learned within this time."""
STATUS_CACHE_S = 5
"""The other members' reports in a status may be this old."""

WARNING_SHARE = 0.8
"""Status warns once the catalog is this full."""
MEMBER_ENTRIES = 9
"""Catalog entries for a member's three services, its check, and what a node publishes about itself."""
DEPLOY_ENTRIES = 7
"""The same for a deploy's broken instance, its large values, and the instance that is being replaced."""


def entries_max(deployed_count: int) -> int:
    """Return how much of the catalog's limit a member with this many deployed instances may use."""
    return MEMBER_ENTRIES + (deployed_count + DEPLOY_ENTRIES if deployed_count else 0)
