"""Estimate round-trip times from network coordinates, as Serf's `Coordinate.DistanceTo` does."""

from collections.abc import Callable
from math import dist, inf

from shoal.api.facade.catalog import CatalogNode, CatalogView, Coordinate


def distance_s(one: Coordinate, other: Coordinate) -> float:
    """Return the Euclidean distance plus both heights, and plus both adjustments if the sum stays positive.

    The result is in seconds. It is infinite if the dimensions differ.
    """
    if len(one[0]) != len(other[0]):
        return inf
    plain = dist(one[0], other[0]) + (one[3] + other[3])  # this grouping makes the rounding symmetric
    adjusted = plain + (one[2] + other[2])
    return adjusted if adjusted > 0.0 else max(0.0, plain)


def distance_from(catalog: CatalogView, name: str) -> Callable[[CatalogNode], float] | None:
    """Return a sort key for the distance from a node, or None if the node is unknown or has no coordinate."""
    source = catalog.node(name)
    if source is None or source.coordinate is None:
        return None
    own_id, origin = source.member_id, source.coordinate

    def measure(node: CatalogNode) -> float:
        if node.member_id == own_id:  # its height would count twice, and another node could seem nearer
            return 0.0
        return inf if node.coordinate is None else distance_s(origin, node.coordinate)

    return measure
