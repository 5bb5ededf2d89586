"""Every number that the oracle uses. They come from the manual, and none is imported from the product.

Names that end in `_S` are seconds. The other bounds are probe intervals, and are generous: they separate "soon" from
"never", and are no benchmark. Only the bounds on the delay of a catalog change are as tight as the promise.
"""

from math import inf
from typing import NamedTuple


class Timeouts(NamedTuple):
    """A cluster's settings and its network's latency, in seconds."""

    interval_s: float
    suspicion_s: float
    host_timeout_s: float
    restart_grace_s: float
    gossip_interval_s: float
    latency_max_s: float
    """The longest one-way delay of the simulated network."""
    stop_grace_s: float = 10
    link_timeout_s: float = 0
    """Zero unless it is set."""
    reap_after_s: float = inf
    """Every history sets it."""

    @property
    def longest_s(self) -> float:
        """What a member gets if its port accepts connections, but nothing completes a handshake."""
        return max(self.suspicion_s, self.host_timeout_s, self.restart_grace_s)


PROFILES = {
    "lan": Timeouts(
        interval_s=1, suspicion_s=4, host_timeout_s=4, restart_grace_s=3, gossip_interval_s=0.2, latency_max_s=0.0015
    ),
    "wan": Timeouts(
        interval_s=5, suspicion_s=30, host_timeout_s=30, restart_grace_s=15, gossip_interval_s=0.5, latency_max_s=0.06
    ),
    "local": Timeouts(
        interval_s=1, suspicion_s=3, host_timeout_s=3, restart_grace_s=2, gossip_interval_s=0.1, latency_max_s=0.00015
    ),
}
"""The defaults in docs/tuning.md, for up to ten members."""

DOUBT = 45
"""How long a large loss is doubted."""
ISOLATION_GRACE = 45
"""How long a node that is alone for no known reason may fail the lists of services."""
RIGHT_LISTS = 60
"""From the last loss until the lists of each survivor are right, in a cluster of up to `SMALL_CLUSTER` members."""
SLOW_RIGHT_LISTS = 90
"""The same in one of up to five. A lone survivor gets no confirmation of its suspicions, which then last longer."""
SMALL_CLUSTER = 3
CONTACT = 5
"""For contact with a member to end those errors: 3 for the others to return, and 2 for the member's services."""
REAP = 60
"""`--reap-after` unless a history chooses another. It is short, so that waiting past it is cheap."""
EPHEMERAL_LISTED_S = 300
"""How long an ephemeral member stays listed after it has failed or left, unless `--reap-after` is shorter."""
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
PROMPT_DETECTION = 12
"""The same with a link timeout, which promises the speed of the profile, for a node that has a working peer."""
LINK_RECOVERY = 3
"""For refutations to cross a link that is back. With `EARLY`, a link timeout of 30 s must cover an outage of 25 s."""
RELINK = 5
"""For a dial-only member to replace its links, and for the others to hear of that. It may not be failed meanwhile."""
OLD_VERDICT = 25
"""After this and the configured timeouts, a failure is too old to be a suspicion for a node that first hears of it."""

BEHIND = 10
"""For status to report that a node lacks an owner's changes."""

PROMPT_S = 0.5
"""For a catalog change to be visible if there is no fault on its path."""
FAILOVER_S = 1.5
"""The same in the `lan` profile if a relay dies or stalls."""
TRIPS = 8
"""One-way trips that a change may wait for: four hops, each behind the acknowledgment of an earlier change."""
INSTANCES_PER_FLIGHT = 50
"""A deploy gets those trips again for each so many instances."""
ORDINARY_LOSS = 0.1
"""The share of lost packets that `DELIVERY` covers."""
NEGLIGIBLE_PROBABILITY = 1e-6
"""Of a run of lost packets. A campaign times about ten thousand deliveries under loss."""

NEW_NODE_S = 10
"""For a new node to serve its own services."""
RESTARTED_NODE_S = 40
"""The same for any other node."""
SEED_RETRY_S = 60
"""For a node to try a seed again."""
DURABLE_S = 5
"""A crash may lose what the node learned within this time."""
WRITE_S = 1
"""For a write to an external entry to reach the connected members, unless the usual limit for a change is longer."""
STORED_S = 1.5
"""For a node to have such a write on its disk once it has received it. The promise is about a second."""
STATUS_CACHE_S = 5
"""The other members' reports in a status may be this old."""
PLANNED_DOWNTIME_S = 3_600
"""For how long a member that fails in maintenance raises no finding."""
DISK_WRITE_S = 10
"""The longest that a request waits for one write."""
DISK_RESPONSE_S = DISK_WRITE_S + 2
"""For the response to a change. It is due once the write has hung for that long."""
DISK_NOTICE_S = 30
"""From the first write that fails or hangs, until /readyz and status name the disk."""
DISK_RECOVERY_S = 15
"""From the repair of a disk, until the node has stored its changes and is ready."""

WARNING_SHARE = 0.8
"""Status warns once the catalog is this full."""
MEMBER_ENTRIES = 9
"""Catalog entries for a member's three services, its check, and what a node publishes about itself."""
DEPLOY_ENTRIES = 7
"""The same for a deploy's broken instance, its large values, and the instance that is being replaced."""


def failover_s(timeouts: Timeouts) -> float:
    """Return `FAILOVER_S` for a profile. It grows with the gossip interval."""
    return FAILOVER_S * max(1, timeouts.gossip_interval_s / PROFILES["lan"].gossip_interval_s)


def hop_s(timeouts: Timeouts) -> float:
    """Return the time for one more hop or attempt: a round trip, and a gossip interval in which it may wait."""
    return 2 * timeouts.latency_max_s + timeouts.gossip_interval_s


def path_recheck(member_count: int) -> int:
    """Return the probe intervals for noticing that a path carries large datagrams again.

    An idle path is tested only when it is probed, and two probes of one member can be two rounds apart.
    """
    return RECOVERY + 2 * member_count


def pass_over_s(timeouts: Timeouts, member_count: int) -> float:
    """Return the time for a lookup to pass over a datacenter that is dark, or to which the node has no link."""
    return max(timeouts.longest_s, timeouts.link_timeout_s) + path_recheck(member_count) * timeouts.interval_s


def verdict_s(timeouts: Timeouts) -> float:
    """Return the time from the end of a process to its verdict at every node that has a working peer."""
    timeouts_s = timeouts.stop_grace_s + timeouts.longest_s + timeouts.link_timeout_s
    return timeouts_s + DETECTION * timeouts.interval_s


def right_lists(member_count: int) -> int:
    """Return the probe intervals from a loss until the lists are right. `member_count` is from before the loss."""
    return RIGHT_LISTS if member_count <= SMALL_CLUSTER else SLOW_RIGHT_LISTS


def start_s(timeouts: Timeouts) -> float:
    """Return how long a starting node may hold reads, until its silent seeds and former peers are overdue."""
    return max(NEW_NODE_S, timeouts.longest_s + LATE * timeouts.interval_s)


def page_s(timeouts: Timeouts) -> float:
    """Return the time from the end of a service's last host to its page. The survivors may doubt a large loss."""
    return verdict_s(timeouts) + (DOUBT + LATE) * timeouts.interval_s


def entries_max(deployed_count: int) -> int:
    """Return how much of the catalog's limit a member with this many deployed instances may use."""
    return MEMBER_ENTRIES + (deployed_count + DEPLOY_ENTRIES if deployed_count else 0)
