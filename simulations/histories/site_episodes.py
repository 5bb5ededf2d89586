"""Histories of three datacenters with a link timeout: hosts die, links fail, and lookups fail over.

The clients are in dc1, which has no instance of its own unless an episode adds one. dc2 is near and dc3 is far, so most
faults hit dc2, which they would choose.
"""

from dataclasses import replace
from random import Random

from shoal.simulations.histories import bounds
from shoal.simulations.histories.history import History, Operation, Step

SIZES = ((2, 2, 1), (2, 1, 2), (2, 2, 2), (1, 2, 2), (3, 2, 1), (2, 3, 2))
"""The number of hosts in each datacenter."""
LINK_TIMEOUT_S = 30
RAISED_HOST_TIMEOUT_S = 10
"""With the default, a restarted node has its verdicts almost as soon as it serves lookups."""
FAR_DELAY_MS = 75
"""Each way, between dc3 and the others."""
SHORT_OUTAGES_S = (5, 15, 25, 25)
AFTER_HEAL_S = bounds.RECOVERY + 5


def site_history(turn: int, rng: Random) -> History:
    """Return a history of two episodes. Consecutive turns begin with each episode in order."""
    script = _Script(rng)
    episodes = (script.short_outage, script.dead_host, script.cut_link, script.dark_site, script.unknown_home)
    for episode in (episodes[turn % len(episodes)], rng.choice(episodes)):
        episode()
        script.wait(AFTER_HEAL_S)
    return replace(script.history, steps=tuple(script.steps))


class _Script:
    """Collects the steps. Between episodes, every machine runs and every link works."""

    def __init__(self, rng: Random) -> None:
        sizes = rng.choice(SIZES)
        names = (f"n{number + 1}" for number in range(sum(sizes)))
        self._home, self._near, self._far = (tuple(next(names) for _ in range(size)) for size in sizes)
        self._rng = rng
        self.history = History("lan", sum(sizes), link_timeout_s=LINK_TIMEOUT_S, in_dc2=self._near, in_dc3=self._far)
        self.steps: list[Step] = []
        self._add(Operation.REGISTER, self._near[0], self._far[0])
        self._add(Operation.EXTERNAL, self._near[0], self._far[0])
        self._add_distance()
        self.wait(AFTER_HEAL_S)

    def short_outage(self) -> None:
        """Cut a datacenter off for less than the link timeout."""
        self._add(Operation.SPLIT, *self._rng.choice((self._far, self._far, self._near, self._home)))
        self.wait(self._rng.choice(SHORT_OUTAGES_S))
        self._heal()

    def dead_host(self) -> None:
        """Cut the power of a host that has a neighbor, perhaps while another datacenter is cut off."""
        sites = [self._home, self._near, self._far]
        site = self._rng.choice([names for names in sites if len(names) > 1])
        sites.remove(site)
        name = self._rng.choice(site)
        if self._rng.choice((False, True)):
            self._add(Operation.SPLIT, *self._rng.choice(sites))
            self.wait(self._rng.choice((1, 5)))
        self._add(Operation.LOSE, name)
        self.wait(self.history.timeouts.host_timeout_s + bounds.PROMPT_DETECTION + 2)
        self._heal()
        self._add(Operation.START, name)

    def cut_link(self) -> None:
        """Cut the link to the near datacenter, which the far one still reaches."""
        self._add(Operation.CUT_DC, self._home[0], self._near[0])
        self._wait_for_failover()
        self._heal()

    def dark_site(self) -> None:
        """Take the near datacenter's power or uplink, and perhaps restart a client's node meanwhile."""
        self._add(self._rng.choice((Operation.LOSE, Operation.SPLIT)), *self._near)
        if self._rng.choice((False, False, True)):
            self.wait(self._rng.choice((1, 10)))
            self._add(Operation.RESTART, self._home[0])
        self._wait_for_failover()
        self._heal()
        self._add(Operation.START, *self._near)

    def unknown_home(self) -> None:
        """Restart a client's node that can sync with nobody at home, while the primary there is up."""
        self.history = replace(self.history, host_timeout_s=RAISED_HOST_TIMEOUT_S)
        client, primary = self._home[0], self._home[-1]
        self._add(Operation.REGISTER, primary)
        self._add(Operation.STOP, client)
        self._add(Operation.SPLIT, *self._home[1:] or self._home)
        self._add(Operation.RESTART, *self._near, *self._far)  # so that they have no copy of its instances either
        self._add(Operation.START, client)
        self.wait(self._rng.choice((10, 45)))
        self._heal()
        self.wait(AFTER_HEAL_S)
        self._add(Operation.DEREGISTER, primary)

    def _wait_for_failover(self) -> None:
        self.wait(bounds.pass_over_s(self.history.timeouts, self.history.nodes) + 3)

    def _heal(self) -> None:
        self._add(Operation.HEAL)
        self._add_distance()

    def _add_distance(self) -> None:
        self._add(Operation.SLOW_DC, self._far[0], self._home[0], self._near[0], amount=FAR_DELAY_MS)

    def wait(self, seconds: float) -> None:
        self.steps.append(Step(Operation.WAIT, seconds=seconds))

    def _add(self, operation: Operation, *names: str, amount: int = 0) -> None:
        self.steps.append(Step(operation, names, amount=amount))
