"""Which machines can really reach each other, and which instances work. No node is asked about another."""

from collections.abc import Collection
from functools import cache
from typing import NamedTuple

from shoal.embedding.trio_node import Node
from shoal.protocol.catalog.check import Check, CheckKind, CheckStatus
from shoal.simulations.operations.links import Links

Reach = dict[str, frozenset[str]]
"""For each working machine, those that it can reach, including itself."""


def find_reach(working: Collection[str], links: Links, behind_nat: Collection[str] = ()) -> Reach:
    """Return who can exchange packets in both directions, directly or through one other machine."""

    def are_linked(one: str, other: str) -> bool:
        if one != other and one in behind_nat and other in behind_nat:
            return False
        return one == other or (links.passes(one, other, "udp") and links.passes(other, one, "udp"))

    neighbors = {one: frozenset(other for other in working if are_linked(one, other)) for one in working}

    @cache
    def reach_through(relays: frozenset[str]) -> frozenset[str]:
        return relays.union(*(neighbors[relay] for relay in relays))

    return {name: reach_through(relays) for name, relays in neighbors.items()}


class Instance(NamedTuple):
    """An instance of a service, whose name is in lowercase."""

    machine: str
    service: str
    id: str

    def matches(self, name_or_id: str) -> bool:
        """Return whether a script's argument refers to this instance."""
        return name_or_id == self.id or name_or_id.lower() == self.service


Instances = frozenset[Instance]
NONE: Instances = frozenset()


def tests_instance(check: Check, id: str) -> bool:
    """Return whether a check tests the instance itself, unlike maintenance, an alias or a node check."""
    return check.service_id == id and check.kind not in (CheckKind.NONE, CheckKind.ALIAS)


class Offers:
    """The instances of each machine when it last ran. They are as healthy as the script or else their node says."""

    def __init__(self) -> None:
        self.registered: dict[str, Instances] = {}
        self.healthy: dict[str, Instances] = {}
        self.providers: dict[str, set[Instance]] = {}
        """By service, the instances that have ever been healthy."""
        self.broken: set[Instance] = set()
        self._recovering: set[Instance] = set()
        """Those that work again, although their checks have not passed yet."""

    def set_broken(self, instances: Collection[Instance], *, is_broken: bool) -> None:
        """Record that the script has broken or repaired some instances. It takes effect at the next `read`."""
        if is_broken:
            self.broken.update(instances)
        else:
            self.broken.difference_update(instances)
            self._recovering.update(instances)

    def read(self, machine: str, node: Node) -> bool:
        """Read a node's own instances, and return whether they have changed."""
        critical = [check for check in node.services.checks().values() if check.status is CheckStatus.CRITICAL]
        registered = frozenset(Instance(machine, one.name.lower(), id) for id, one in node.services.services().items())
        healthy = frozenset(one for one in registered - self.broken if self._is_healthy(one, critical))
        has_changed = (registered, healthy) != (self.registered.get(machine), self.healthy.get(machine))
        self.registered[machine] = registered
        self.healthy[machine] = healthy
        for instance in healthy:
            self.providers.setdefault(instance.service, set()).add(instance)
        return has_changed

    def _is_healthy(self, instance: Instance, critical: list[Check]) -> bool:
        failing = [check for check in critical if check.service_id in ("", instance.id)]
        if not failing:
            self._recovering.discard(instance)
            return True
        return instance in self._recovering and all(tests_instance(check, instance.id) for check in failing)
