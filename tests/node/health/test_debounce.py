"""What the debouncer remembers of services that are gone. The other rules are tested on whole simulated nodes."""

import sys
from math import inf

from shoal.node.health.debounce import GONE, HOLD_S, UNSTABLE, UNSTABLE_CHANGES, Debouncer
from shoal.node.health.tally import ServiceKey
from shoal.protocol.catalog.bounds import SERVICES_MAX


class Services:
    """Registers and deregisters batches of services, and collects those that become unstable."""

    def __init__(self):
        self.now = 0.0
        self.unstable = set()
        self._debouncer = Debouncer(lambda _: -inf, self._record)

    def _record(self, transition):
        if transition.state == UNSTABLE:
            self.unstable.add(transition.key.service)

    def come_and_go(self, prefix, count):
        for before, state in ((GONE, "passing"), ("passing", GONE)):
            for number in range(count):
                self._debouncer.change(ServiceKey(f"{prefix}{number}", "dc1"), before, state, None, self.now)
            self.now += HOLD_S
            list(self._debouncer.settle(self.now))


def test_memory_levels_off_under_ever_new_names():
    services = Services()
    blocks = [sys.getallocatedblocks()]
    for prefix in "ab":
        services.come_and_go(prefix, 5_000)
        blocks.append(sys.getallocatedblocks())
    assert blocks[2] - blocks[1] < (blocks[1] - blocks[0]) / 4


def test_all_services_of_a_full_node_are_found_to_come_and_go():
    services = Services()
    for _ in range(UNSTABLE_CHANGES // 2):
        services.come_and_go("web", SERVICES_MAX)
    assert len(services.unstable) == SERVICES_MAX
