"""Ranks datacenters by round-trip time.

The distance between this node's datacenter and another is measured (`DatacenterLinks`). Between two others, it is
estimated from the medians of their members' published coordinates. A datacenter at an unknown distance comes last.
A ranking changes only with `RANKING_WATCHES`, which caches and blocking queries can follow.
"""

from collections import OrderedDict
from collections.abc import Mapping, Sequence
from math import inf
from statistics import median
from typing import Final, NamedTuple

from shoal.api.facade.catalog import CatalogView, TopicWatch
from shoal.node.view.datacenter_links import DatacenterLinks
from shoal.protocol.bounded import put_bounded
from shoal.protocol.swim.facts.vivaldi import NEAR_S, Coordinate

RANKING_WATCHES: Final = (
    TopicWatch("nodes"),
    TopicWatch("availability"),
    TopicWatch("coordinates"),
    TopicWatch("links"),
)

MARGIN_SHARE: Final = 0.2
MARGIN_S: Final = 0.005
"""A datacenter overtakes another only if it is nearer by both margins, so that noise does not move traffic."""
SAMPLES_MAX: Final = 31
"""Coordinates per datacenter."""
RANKINGS_MAX: Final = 64
"""Origins whose last ranking is remembered."""


class _Ranking(NamedTuple):
    version: tuple[int, ...] = ()
    known: tuple[str, ...] = ()
    unknown: tuple[str, ...] = ()


class DatacenterRanking:
    """Orders the datacenters that have members, with hysteresis."""

    def __init__(self, catalog: CatalogView, links: DatacenterLinks) -> None:
        self._catalog = catalog
        self._links = links
        self._own = catalog.datacenter.lower()
        self._rankings: OrderedDict[str, _Ranking] = OrderedDict()

    def datacenters(self) -> list[str]:
        """Return all datacenters as their members spell them: this node's, and then the others, nearest first."""
        positions = {name: index for index, name in enumerate((self._own, *self.nearest_to(self._own)))}
        return sorted(self._catalog.datacenters(), key=lambda name: positions.get(name.lower(), inf))

    def nearest_to(self, origin: str) -> tuple[str, ...]:
        """Return the other datacenters, nearest first. All names are lowercase."""
        version = tuple(map(self._catalog.index, RANKING_WATCHES))
        ranking = self._rankings.get(origin, _Ranking())
        if ranking.version != version:
            distances = self._distances_from(origin)
            # Within one network, differences reflect load.
            known = {name: max(NEAR_S, distance_s) for name, distance_s in distances.items() if distance_s is not None}
            # Which datacenter responded first must not decide between those that are about equally far.
            has_newcomer = not known.keys() <= set(ranking.known)
            previous = sorted(known) if has_newcomer else ranking.known
            ranking = _Ranking(version, rerank(previous, known), tuple(sorted(distances.keys() - known.keys())))
        put_bounded(self._rankings, origin, ranking, RANKINGS_MAX, refresh=True)
        return ranking.known + ranking.unknown

    def _distances_from(self, origin: str) -> dict[str, float | None]:
        samples = self._catalog.sample_coordinates(SAMPLES_MAX)
        others = samples.keys() - {origin}
        if origin == self._own:
            return {name: self._links.round_trip_s(name) for name in others}

        centers = {name: _center(coordinates) for name, coordinates in samples.items() if coordinates}
        distances: dict[str, float | None] = dict.fromkeys(others)
        if origin in centers:
            distances |= {name: centers[origin].distance_s(centers[name]) for name in others & centers.keys()}
        if (measured_s := self._links.round_trip_s(origin)) is not None:
            distances[self._own] = measured_s
        return distances


def rerank(previous: Sequence[str], distances: Mapping[str, float]) -> tuple[str, ...]:
    """Sort names by distance, keeping the previous order among those that are about equally far."""
    by_distance = sorted(distances, key=lambda name: (distances[name], name))
    if len(set(distances.values())) <= 1:  # if all are equally far, every node must arrive at the same order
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
