"""Histories about how fast changes travel: larger clusters, sick relays and links, and busy owners.

Machines are named by their position on the relay ring, and most faults hit the first, which relays every change.
"""

from collections.abc import Callable
from dataclasses import replace
from random import Random

from shoal.simulations.histories import bounds
from shoal.simulations.histories.chatter import PERIOD_S
from shoal.simulations.histories.history import History, Operation, Step

PROFILES = ("lan", "wan", "wan")
"""For an episode's second turn; its first is in `lan`. The `local` profile is not meant for slow or lossy links."""
SIZES = (4, 5, 9, 9, 10, 10, 12, 17)
"""Nine members need a second level of relays. The CPU time of a sample grows with the square of the size."""
TWO_EPISODES_NODES_MAX = 10
SMALL_SIZES = (4, 5)
"""For the episodes that make hundreds of changes, or wait for minutes."""
SMALL_DATACENTER_SIZES = (1, 1, 2)
LARGE_DATACENTER_SIZES = (7, 9, 10)
ROOT_SHARE = 0.85
"""How often a fault hits the first member of the ring."""
WHOLE_RELAY_SHARE = 0.7
"""How often a slow link or a small MTU affects all links of a relay, instead of one link or the owner."""
DEPLOY_SIZES = (1, 1, 2, 3, 6)
STALL_INTERVALS = (1.0, 3.0)
"""Too short for a verdict."""
QUIET_S = (30, 60, 600)
"""Between a stall and a later fault."""
NEIGHBOR_COUNT = 2
"""A relay is sure to serve the members that follow it on the ring."""
ACKNOWLEDGED_AFTER = (0.5, 1.0)
"""Gossip intervals after which a relay has probably acknowledged a change, but not yet found a detour for it."""
DELAYS_MS = (150, 400, 400)
DATAGRAM_SIZES = (1_200, 1_200, 1_000, 548)
"""UDP payloads. The first is about what IPv6 guarantees, and the last is what IPv4 does."""
LOSS_PERCENTS = (10, 15, 15)
ROLL_COUNTS = (30, 60)
BURST_COUNTS = (4, 8)
CHECK_COUNTS = (50, 200)
FLOOD_CHECK_COUNT = 4_000
FLOOD_S = 80
"""With their registration, the checks then change more often than docs/limits.md lets a node accept in a burst."""
CHANGE_GAPS = (1, 10)
"""Gossip intervals between two deploys: from before the last one can be acknowledged until long after."""

Episode = Callable[["_Script"], None]


class _Script:
    """Collects the steps. Between episodes, every machine runs and every link works."""

    def __init__(self, history: History, rng: Random) -> None:
        self.steps: list[Step] = []
        self._rng = rng
        self._history = history
        self._names = [f"r{number + 1}" for number in range(history.nodes)]
        outside_dc3 = self._names[: history.nodes - len(history.in_dc3)]
        self._owner = rng.choice(outside_dc3[1:])
        self._deploy_size = rng.choice(DEPLOY_SIZES)

    # --- episodes -------------------------------------------------------------------------------

    def warm_up(self) -> None:
        """Give the owner something to change."""
        self._add(Operation.REGISTER, self._owner)
        self._deploy()
        self._wait(1, 3)

    def relay_failure(self, relay: str = "") -> None:
        """Change the catalog just after a relay has died or stalled."""
        relay = relay or self._choose_relay()
        fault = self._rng.choice((Operation.LOSE, Operation.LOSE, Operation.CRASH, Operation.PAUSE))
        self._add(fault, relay)
        self._keep_changing(2)
        self._wait(2, 4)
        self._add(Operation.RESUME if fault is Operation.PAUSE else Operation.START, relay)

    def stall_before_failure(self) -> None:
        """Stall a relay while a change passes through it, and let it fail much later."""
        relay = self._choose_relay()
        self._add(Operation.PAUSE, relay)
        self._deploy()
        self._wait(*STALL_INTERVALS)
        self._add(Operation.RESUME, relay)
        self._wait_s(self._rng.choice(QUIET_S))
        self.relay_failure(relay)

    def loss_before_failure(self) -> None:
        """Let a relay die before it can repeat what one member has missed. The owner then changes something else."""
        relay = self._choose_relay()
        following = self._names[self._names.index(relay) + 1 :] + self._names
        neighbors = [name for name in following if name not in (relay, self._owner)][:NEIGHBOR_COUNT]
        self._add(Operation.CUT, relay, self._rng.choice(neighbors))
        self._deploy()
        self._wait_gossip(*ACKNOWLEDGED_AFTER)
        self._add(Operation.LOSE, relay)
        self._add(Operation.HEAL)
        self._add(Operation.FAIL_CHECK, self._owner)
        self._wait(2, 4)
        self._add(Operation.PASS_CHECK, self._owner)
        self._add(Operation.START, relay)

    def slow_link(self) -> None:
        """Change the catalog while a host or one of its links is slow, from the start and once that is known."""
        self._add(Operation.SLOW, *self._choose_links(), amount=self._rng.choice(DELAYS_MS))
        self._keep_changing(1)
        self._wait(bounds.SPREAD, bounds.RECOVERY)
        self._keep_changing(6)
        self._add(Operation.HEAL)

    def small_mtu(self) -> None:
        """Publish large values and fail a check while a host or one of its links drops large datagrams."""
        self._add(Operation.MTU, *self._choose_links(), amount=self._rng.choice(DATAGRAM_SIZES))
        self._deploy(Operation.DEPLOY_LARGE)
        self._add(Operation.FAIL_CHECK, self._owner)
        self._wait(bounds.BEHIND + 1, bounds.RECOVERY + 5)
        self._add(Operation.PASS_CHECK, self._owner)
        self._keep_changing(2)
        self._add(Operation.HEAL)

    def datacenter_cut(self) -> None:
        """Cut the link between the owner's datacenter and the largest. Both still reach the third."""
        self._add(Operation.CUT_DC, self._owner, self._names[-1])
        self._keep_changing(8)
        self._add(Operation.HEAL)

    def lossy_roll(self) -> None:
        """Keep replacing the owner's only instance while packets are lost."""
        self._add(Operation.DEPLOY, self._owner, amount=1)
        self._add(Operation.DROP, amount=self._rng.choice(LOSS_PERCENTS))
        self._add(Operation.ROLL, self._owner, amount=self._rng.randint(*ROLL_COUNTS))
        self._add(Operation.HEAL)

    def overlapping_deploys(self) -> None:
        """Change large values again before the last change has arrived. Only the network's jitter reorders them."""
        owners = sorted({self._owner, self._rng.choice(self._names)})
        for _ in range(self._rng.randint(*BURST_COUNTS)):
            self._add(Operation.DEPLOY_LARGE, *owners, amount=self._rng.randint(2, 6))
            self._add(Operation.ENLARGE, self._owner)
            self._wait(0.1, 1)

    def chatty_member(self) -> None:
        """Change the catalog while the owner or another member has checks whose output keeps changing."""
        name = self._rng.choice((self._owner, self._choose_relay()))
        self._add(Operation.CHATTER, name, amount=self._rng.choice(CHECK_COUNTS))
        self._wait_s(PERIOD_S)
        self._keep_changing(4)
        self._add(Operation.HUSH, name)

    def flood(self) -> None:
        """Change the catalog after the owner's checks have changed their output more often than a burst allows."""
        self._add(Operation.CHATTER, self._owner, amount=FLOOD_CHECK_COUNT)
        self._wait_s(FLOOD_S)
        self._keep_changing(2)
        self._add(Operation.HUSH, self._owner)
        self._wait(bounds.BEHIND + 1, bounds.BEHIND + 2)

    def settle(self) -> None:
        """Wait until the last fault no longer excuses a delay."""
        self._wait(bounds.SPREAD + 3, bounds.RECOVERY)

    # --- steps ----------------------------------------------------------------------------------

    def _keep_changing(self, count: int) -> None:
        for _ in range(count):
            self._deploy()
            self._wait_gossip(*CHANGE_GAPS)

    def _deploy(self, operation: Operation = Operation.DEPLOY) -> None:
        self._add(operation, self._owner, amount=self._deploy_size)

    def _choose_relay(self) -> str:
        return self._names[0] if self._rng.random() < ROOT_SHARE else self._choose()

    def _choose_links(self) -> tuple[str, ...]:
        """Return a host, or the two ends of a link."""
        relay = self._choose_relay()
        if self._rng.random() < WHOLE_RELAY_SHARE:
            return (relay,)
        return self._rng.choice(((self._owner,), (relay, self._owner), (relay, self._choose(besides=relay))))

    def _choose(self, besides: str = "") -> str:
        return self._rng.choice([name for name in self._names if name not in (self._owner, besides)])

    def _wait(self, least: float, most: float) -> None:
        """Wait for a random number of probe intervals."""
        self._wait_s(self._rng.uniform(least, most) * self._history.interval_s)

    def _wait_gossip(self, least: float, most: float) -> None:
        """Wait for a random number of gossip intervals."""
        self._wait_s(self._rng.uniform(least, most) * self._history.timeouts.gossip_interval_s)

    def _wait_s(self, seconds: float) -> None:
        self.steps.append(Step(Operation.WAIT, seconds=round(seconds, 2)))

    def _add(self, operation: Operation, *names: str, amount: int = 0) -> None:
        self.steps.append(Step(operation, names, amount=amount))


_FOR_ANY_SIZE: tuple[Episode, ...] = (
    _Script.relay_failure,
    _Script.loss_before_failure,
    _Script.slow_link,
    _Script.small_mtu,
)
_FOR_SMALL_CLUSTERS: tuple[Episode, ...] = (
    _Script.stall_before_failure,
    _Script.lossy_roll,
    _Script.overlapping_deploys,
    _Script.chatty_member,
)
_THEMES: tuple[Episode, ...] = (*_FOR_ANY_SIZE, *_FOR_SMALL_CLUSTERS, _Script.datacenter_cut)
_FIRST_EPISODES = (*_THEMES, _Script.flood, *_THEMES, _Script.stall_before_failure)
"""Consecutive histories take turns, so that twenty of them cover every episode. Floods are expensive, and rare."""


def relay_history(number: int, rng: Random) -> History:
    """Return a history whose first episode depends on its number. Most have a second, random one."""
    index = number % len(_FIRST_EPISODES)
    first = _FIRST_EPISODES[index]
    profile = "lan" if index < len(_THEMES) else rng.choice(PROFILES)
    history = _choose_cluster(first, profile, rng)
    script = _Script(history, rng)
    script.warm_up()
    first(script)
    is_expensive = first in (_Script.flood, _Script.datacenter_cut) or history.nodes > TWO_EPISODES_NODES_MAX
    if not is_expensive:
        is_small = history.nodes <= max(SMALL_SIZES)
        script.settle()
        rng.choice(_FOR_ANY_SIZE + _FOR_SMALL_CLUSTERS if is_small else _FOR_ANY_SIZE)(script)
    return replace(history, steps=tuple(script.steps))


def _choose_cluster(first: Episode, profile: str, rng: Random) -> History:
    if first is _Script.flood:  # every node verifies every change, and `wan` has the lowest rate limit
        return History("wan", 2)
    if first is _Script.datacenter_cut:
        return _three_datacenters(profile, rng)
    return History(profile, rng.choice(SMALL_SIZES if first in _FOR_SMALL_CLUSTERS else SIZES))


def _three_datacenters(profile: str, rng: Random) -> History:
    dc2_begins = rng.choice(SMALL_DATACENTER_SIZES)
    dc3_begins = dc2_begins + rng.choice(SMALL_DATACENTER_SIZES)
    nodes = dc3_begins + rng.choice(LARGE_DATACENTER_SIZES)
    names = tuple(f"n{number + 1}" for number in range(nodes))
    return History(profile, nodes, in_dc2=names[dc2_begins:dc3_begins], in_dc3=names[dc3_begins:])
