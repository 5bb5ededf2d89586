"""Chooses among one name's endpoints: at random by weight, and last those that have just failed."""

import time
from bisect import bisect_right
from collections import Counter
from collections.abc import Collection, Iterator
from itertools import accumulate
from random import Random
from typing import NamedTuple, Self

from shoal.discovery.endpoint import Endpoint, Weighted

AVOID_S = 10.0
"""Longer than the cluster takes to declare a dead host failed, after which it is no longer listed."""
SAMPLES_MAX = 4
"""Random picks that may hit an avoided endpoint before all endpoints are examined."""


class _Table(NamedTuple):
    """The weights, prepared for sampling."""

    weights: dict[Endpoint, int]
    endpoints: tuple[Endpoint, ...]
    cumulative: tuple[int, ...]

    @classmethod
    def of(cls, weights: dict[Endpoint, int]) -> Self:
        """As in SRV records, a weight of 0 counts only if all are 0."""
        shares = list(weights.values()) if any(weights.values()) else [1] * len(weights)
        return cls(weights, tuple(weights), tuple(accumulate(shares)))

    def sample(self, rng: Random) -> Endpoint:
        return self.endpoints[bisect_right(self.cumulative, rng.randrange(self.cumulative[-1]))]


class Balancer:
    """Any thread may call its methods. It takes no lock, because the table is replaced and never changed."""

    def __init__(self) -> None:
        self._rng = Random()
        self._table = _Table.of({})
        self._avoided_until: dict[Endpoint, float] = {}

    def __len__(self) -> int:
        return len(self._table.endpoints)

    def update(self, instances: Weighted) -> None:
        """Replace the list. Workers that share a port add up their weights.

        An endpoint that has left the list is no longer avoided, so a restarted server gets its share at once.
        """
        weights: Counter[Endpoint] = Counter()
        for endpoint, weight in instances:
            weights[endpoint] += weight
        self._table = _Table.of(dict(weights))
        for endpoint in self._avoided_until.copy().keys() - weights.keys():
            self._avoided_until.pop(endpoint, None)

    def avoid(self, endpoint: Endpoint) -> None:
        """Choose an endpoint only as a last resort for a while. One that is not listed is ignored."""
        if endpoint in self._table.weights:
            self._avoided_until[endpoint] = time.monotonic() + AVOID_S

    def candidates(self) -> Iterator[Endpoint]:
        """Yield each endpoint once, in the order in which to try them."""
        tried: set[Endpoint] = set()
        while (endpoint := self.choose(tried)) is not None:
            tried.add(endpoint)
            yield endpoint

    def choose(self, excluded: Collection[Endpoint]) -> Endpoint | None:
        """Return an endpoint of the latest list, or None if all are excluded."""
        table = self._table
        if not table.endpoints:
            return None
        now = time.monotonic()
        for _ in range(SAMPLES_MAX):
            endpoint = table.sample(self._rng)
            if endpoint not in excluded and not self._is_avoided(endpoint, now):
                return endpoint
        remaining = [endpoint for endpoint in table.endpoints if endpoint not in excluded]
        if sound := {one: table.weights[one] for one in remaining if not self._is_avoided(one, now)}:
            return _Table.of(sound).sample(self._rng)
        return min(remaining, key=lambda one: self._avoided_until.get(one, now), default=None)

    def _is_avoided(self, endpoint: Endpoint, now: float) -> bool:
        return now < self._avoided_until.get(endpoint, now)
