"""Chooses among one name's endpoints: in proportion to their weights, and last those that are failing.

A failure may be the fault of the server, of the request or of the caller. If every failure took its endpoint out of
use, a few slow reports would send all of a caller's traffic to one server of four, and overload it. So there are two
kinds of evidence:

* **Strong.** A refused connection shows that the endpoint cannot serve any request. It is *avoided* at once, however
  many others are, because skipping it moves no load that it could have carried.
* **Weak.** A timeout or a broken connection can happen with a healthy server. `outliers` decides whether to *eject* the
  endpoint, and limits how many are ejected.

Ejected endpoints are tried after the others, and avoided ones last. Within each group the weights still apply, so the
load stays spread even if all endpoints are failing.

Independent random picks now and then give one server of four 45 of 100 consecutive requests, and far more often when
another is ejected. First attempts therefore follow the golden ratio sequence, which keeps every run of requests within
a few of the weights. Unlike round robin, it has no exact period, so a caller's own pattern sticks to no server.
"""

import time
from bisect import bisect_right
from collections import Counter
from collections.abc import Callable, Collection, Iterator
from enum import IntEnum
from itertools import accumulate, count
from random import Random
from typing import NamedTuple, Self

from shoal.discovery.endpoint import Endpoint, Weighted
from shoal.discovery.outliers import SUSPECT_STRIKES, Outliers

AVOID_S = 10.0
"""Longer than the cluster takes to declare a dead host failed, after which it is no longer listed."""
SAMPLES_MAX = 4
"""Picks that may hit a failing endpoint before all endpoints are examined."""
SCALE = 2**32
"""The number of positions, which the endpoints share in proportion to their weights."""
GOLDEN_STEP = 2_654_435_769
"""`SCALE` divided by the golden ratio."""


class _Rank(IntEnum):
    """The order in which endpoints are tried."""

    USABLE = 0
    SUSPECT = 1
    """Only for retries. A suspect that is not ejected keeps its share of first attempts."""
    EJECTED = 2
    AVOIDED = 3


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

    def at(self, position: int) -> Endpoint:
        """Return the endpoint that owns a position below `SCALE`."""
        offset = position * self.cumulative[-1] // SCALE
        return self.endpoints[bisect_right(self.cumulative, offset)]


class Balancer:
    """Any thread may call its methods. Choosing takes no lock, because the table is replaced and never changed."""

    def __init__(self, clock: Callable[[], float] = time.monotonic, rng: Random | None = None) -> None:
        self._clock = clock
        self._rng = rng or Random()
        # Each caller starts elsewhere in the sequence, so that short-lived ones do not all pick the same endpoint.
        self._steps = count(self._rng.randrange(SCALE), GOLDEN_STEP)
        self._table = _Table.of({})
        self._avoided_until: dict[Endpoint, float] = {}
        self._outliers = Outliers()

    def __len__(self) -> int:
        return len(self._table.endpoints)

    def update(self, instances: Weighted) -> None:
        """Replace the list. Workers that share a port add up their weights.

        The failures of an endpoint that has left the list are forgotten, so a restarted server gets its share at once.
        """
        weights: Counter[Endpoint] = Counter()
        for endpoint, weight in instances:
            weights[endpoint] += weight
        self._table = _Table.of(dict(weights))
        self._outliers.retain(weights)
        for endpoint in self._avoided_until.copy().keys() - weights.keys():
            self._avoided_until.pop(endpoint, None)

    def avoid(self, endpoint: Endpoint) -> None:
        """Choose an endpoint only as a last resort for a while. One that is not listed is ignored."""
        if endpoint in self._table.weights:
            self._avoided_until[endpoint] = self._clock() + AVOID_S

    def record_connected(self, endpoint: Endpoint, sent_at: float) -> None:
        """Stop avoiding an endpoint that has accepted a request. One sent before the refusal proves nothing."""
        avoided_at = self._avoided_until.get(endpoint, sent_at) - AVOID_S
        if avoided_at < sent_at:
            self._avoided_until.pop(endpoint, None)

    def record_response(self, endpoint: Endpoint) -> None:
        """Record a response, which refutes the weak evidence against its endpoint."""
        if endpoint in self._table.weights:
            self._outliers.record_response(endpoint, self._clock())

    def record_timeout(self, endpoint: Endpoint, sent_at: float) -> None:
        """Record that a request got no response in time."""
        self._record_failure(endpoint, sent_at, strikes=1)

    def record_connection_failure(self, endpoint: Endpoint, sent_at: float) -> None:
        """Record a connection that broke or could not be made. No slow route explains that, so one is enough."""
        self._record_failure(endpoint, sent_at, strikes=SUSPECT_STRIKES)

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
        now = self._clock()
        is_retry = bool(excluded)
        for _ in range(SAMPLES_MAX):
            # A retry that took a step of the sequence would skew the shares of the first attempts.
            position = self._rng.randrange(SCALE) if is_retry else next(self._steps) % SCALE
            endpoint = table.at(position)
            if endpoint not in excluded and self._rank(endpoint, now, is_retry=is_retry) is _Rank.USABLE:
                return endpoint
        ranks = {one: self._rank(one, now, is_retry=is_retry) for one in table.endpoints if one not in excluded}
        if not ranks:
            return None
        best = min(ranks.values())
        weights = {one: table.weights[one] for one, rank in ranks.items() if rank is best}
        return _Table.of(weights).at(self._rng.randrange(SCALE))

    def _record_failure(self, endpoint: Endpoint, sent_at: float, strikes: int) -> None:
        now = self._clock()
        weights = self._table.weights
        reachable = {one: weight for one, weight in weights.items() if not self._is_avoided(one, now)}
        self._outliers.record_failure(endpoint, strikes, reachable, sent_at=sent_at, now=now)

    def _rank(self, endpoint: Endpoint, now: float, *, is_retry: bool) -> _Rank:
        if self._is_avoided(endpoint, now):
            return _Rank.AVOIDED
        if self._outliers.is_ejected(endpoint, now):
            return _Rank.EJECTED
        if is_retry and self._outliers.is_suspect(endpoint, now):
            return _Rank.SUSPECT
        return _Rank.USABLE

    def _is_avoided(self, endpoint: Endpoint, now: float) -> bool:
        return now < self._avoided_until.get(endpoint, now)
