"""Which machines can really reach each other. Nothing here asks a node."""

from collections.abc import Collection
from functools import cache

from shoal.simulations.operations.links import Links

Reach = dict[str, frozenset[str]]
"""For each working machine, those that it can reach, including itself."""


def find_reach(working: Collection[str], links: Links) -> Reach:
    """Return who can exchange packets in both directions, directly or through one other machine."""

    def are_linked(one: str, other: str) -> bool:
        return one == other or (links.passes(one, other, "udp") and links.passes(other, one, "udp"))

    neighbors = {one: frozenset(other for other in working if are_linked(one, other)) for one in working}

    @cache
    def reach_through(relays: frozenset[str]) -> frozenset[str]:
        return relays.union(*(neighbors[relay] for relay in relays))

    return {name: reach_through(relays) for name, relays in neighbors.items()}
