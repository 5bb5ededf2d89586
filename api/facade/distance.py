"""The distance of two nodes by their coordinates: Serf's `Coordinate.DistanceTo`."""

from collections.abc import Callable
from math import dist, inf

from shoal.api.facade.catalog import CatalogNode, CatalogView, Coordinate


def distance_s(one: Coordinate, other: Coordinate) -> float:
    """Return an estimated round trip in seconds: the vectors' distance and both heights, adjusted if still positive.

    Coordinates of different dimensions have no distance: infinite.
    """
    if len(one[0]) != len(other[0]):
        return inf
    plain = dist(one[0], other[0]) + (one[3] + other[3])  # in this order the sums are the same in both directions
    adjusted = plain + (one[2] + other[2])
    return adjusted if adjusted > 0.0 else max(0.0, plain)


def distance_from(catalog: CatalogView, name: str) -> Callable[[CatalogNode], float] | None:
    """Return a function that measures from the node of this name; None: it is unknown, or has no coordinate."""
    source = catalog.node(name)
    if source is None or source.coordinate is None:
        return None
    own_id, place = source.member_id, source.coordinate

    def measure(node: CatalogNode) -> float:
        if node.member_id == own_id:  # with its heights counted twice it might not be the smallest
            return 0.0
        return inf if node.coordinate is None else distance_s(place, node.coordinate)

    return measure
