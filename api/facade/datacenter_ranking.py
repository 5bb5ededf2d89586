"""Ranks datacenters by estimated round-trip time.

A datacenter's position is the median of its members' published coordinates. Even this node's own unpublished movement
is ignored, so a ranking changes only with `RANKING_WATCHES`, which caches and blocking queries can follow.
"""

from collections import OrderedDict
from collections.abc import Mapping, Sequence
from statistics import median
from typing import Final, NamedTuple

from shoal.api.facade.catalog import CatalogView, TopicWatch
from shoal.protocol.bounded import put_bounded
from shoal.protocol.swim.facts.vivaldi import Coordinate

RANKING_WATCHES: Final = (TopicWatch("nodes"), TopicWatch("availability"), TopicWatch("coordinates"))

MARGIN_SHARE: Final = 0.2
MARGIN_S: Final = 0.005
"""A datacenter overtakes another only if it is nearer by both margins, so that noise does not move traffic."""
SAMPLES_MAX: Final = 31
"""Coordinates per datacenter."""
RANKINGS_MAX: Final = 64
"""Origins whose last ranking is remembered."""


class _Ranking(NamedTuple):
    version: tuple[int, ...] = ()
    names: tuple[str, ...] = ()


class DatacenterRanking:
    """Orders the datacenters that have members, with hysteresis. All names are lowercase."""

    def __init__(self, catalog: CatalogView) -> None:
        self._catalog = catalog
        self._rankings: OrderedDict[str, _Ranking] = OrderedDict()

    def nearest_to(self, origin: str) -> tuple[str, ...]:
        """Return the other datacenters, nearest first. Without coordinates, they are in name order."""
        version = tuple(map(self._catalog.index, RANKING_WATCHES))
        ranking = self._rankings.get(origin, _Ranking())
        if ranking.version != version:
            ranking = _Ranking(version, rerank(ranking.names, self._distances_from(origin)))
        put_bounded(self._rankings, origin, ranking, RANKINGS_MAX, refresh=True)
        return ranking.names

    def _distances_from(self, origin: str) -> dict[str, float]:
        samples = self._catalog.sample_coordinates(SAMPLES_MAX)
        centers = {name: _center(coordinates) for name, coordinates in samples.items()}
        start = centers.pop(origin, None)
        return {name: start.distance_s(center) if start else 0.0 for name, center in centers.items()}


def rerank(previous: Sequence[str], distances: Mapping[str, float]) -> tuple[str, ...]:
    """Sort names by distance, keeping the previous order among those that are about equally far."""
    by_distance = sorted(distances, key=lambda name: (distances[name], name))
    if len(set(distances.values())) <= 1:  # without coordinates, every node must arrive at the same order
        return tuple(by_distance)
    waiting = [name for name in dict.fromkeys((*previous, *by_distance)) if name in distances]
    ranked = []
    while waiting:
        nearest_s = distances[by_distance[0]]
        tolerated_s = max(nearest_s / (1 - MARGIN_SHARE), nearest_s + MARGIN_S)
        chosen = next(name for name in waiting if distances[name] <= tolerated_s)
        ranked.append(chosen)
        waiting.remove(chosen)
        by_distance.remove(chosen)
    return tuple(ranked)


def _center(coordinates: Sequence[Coordinate]) -> Coordinate:
    axes = zip(*(one.vec for one in coordinates), strict=True)
    return Coordinate(
        tuple(median(axis) for axis in axes),
        median(one.error for one in coordinates),
        median(one.adjustment for one in coordinates),
        median(one.height for one in coordinates),
    )
