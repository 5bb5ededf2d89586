"""Ejects endpoints that have stopped responding, without letting a caller's bad luck concentrate its load.

A hung server and a slow route both cause timeouts. The difference is that a server with a slow route goes on
responding to other requests. The rules are:

1. A failure is a *strike* only if the endpoint has responded to nothing since that request was sent. Any response
   clears the strikes. A busy caller therefore never ejects a server for a slow route.
2. Two strikes make an endpoint a *suspect* for ten seconds. The strikes outlast that time, so a server that still hangs
   is a suspect again after its next timeout.
3. The suspect with the most strikes is ejected. Further suspects are ejected up to a quarter of the total weight, or up
   to half if they have five strikes.
4. While no endpoint responds, the cause is probably the caller's own network or CPU, so strikes stop at two. If all
   endpoints become suspects, none is an outlier, and all strikes are cleared.

Envoy's outlier detection ejects a host after five consecutive failures, and up to a percentage of the hosts. gRPC's
(proposal A50) always allows one ejection. This module takes those limits, but starts at two strikes because each strike
costs the caller a whole timeout. Their success rates need five hosts and 50 to 100 requests for each in ten seconds,
which few Python callers have. Their ejections grow longer each time, which would keep a recovered server idle.
"""

import threading
from collections.abc import Collection, Mapping
from math import inf
from typing import NamedTuple

from shoal.discovery.endpoint import Endpoint

EJECT_S = 10.0
"""Longer than the cluster takes to declare a dead host failed, after which it is no longer listed."""
SUSPECT_STRIKES = 2
SUSPECT_SHARE_MAX = 0.25
"""If 2% of requests are slow, two come in a row once in 2,500. That must add at most a third to the others' load."""
HUNG_STRIKES = 5
HUNG_SHARE_MAX = 0.5
"""Five in a row are hardly ever chance, but the remaining servers may not survive more than twice their load."""


class _Streak(NamedTuple):
    """An endpoint's failures since its last response."""

    strikes: int
    failed_at: float
    """The time of the last one."""

    def is_suspect(self, now: float) -> bool:
        return self.strikes >= SUSPECT_STRIKES and now < self.failed_at + EJECT_S


class Outliers:
    """The weak evidence against one name's endpoints. Any thread may call its methods."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._responded_at: dict[Endpoint, float] = {}
        self._any_responded_at = -inf
        self._streaks: dict[Endpoint, _Streak] = {}
        self._ejected_until: dict[Endpoint, float] = {}

    def is_ejected(self, endpoint: Endpoint, now: float) -> bool:
        """Return whether to prefer other endpoints to this one."""
        return now < self._ejected_until.get(endpoint, now)

    def is_suspect(self, endpoint: Endpoint, now: float) -> bool:
        """Return whether an endpoint has enough strikes to be ejected, even if the limits keep it in use."""
        streak = self._streaks.get(endpoint)
        return streak is not None and streak.is_suspect(now)

    def record_response(self, endpoint: Endpoint, now: float) -> None:
        """Clear an endpoint's strikes, and end its ejection."""
        with self._lock:
            self._responded_at[endpoint] = now
            self._any_responded_at = now
            self._streaks.pop(endpoint, None)
            self._ejected_until.pop(endpoint, None)

    def record_failure(
        self, endpoint: Endpoint, strikes: int, weights: Mapping[Endpoint, int], *, sent_at: float, now: float
    ) -> None:
        """Add strikes, and decide anew which endpoints are ejected. `weights` has those that could take the load."""
        with self._lock:
            has_responded_since = self._responded_at.get(endpoint, -inf) > sent_at
            if has_responded_since or endpoint not in weights:
                return
            self._add_strikes(endpoint, strikes, now)
            suspects = {one: self._streaks[one] for one in weights if self.is_suspect(one, now)}
            if len(suspects) == len(weights):
                self._streaks.clear()
                self._ejected_until = {}
            else:
                self._ejected_until = _choose_ejected(suspects, weights)

    def retain(self, listed: Collection[Endpoint]) -> None:
        """Forget all other endpoints."""
        with self._lock:
            self._responded_at = {one: at for one, at in self._responded_at.items() if one in listed}
            self._streaks = {one: streak for one, streak in self._streaks.items() if one in listed}
            self._ejected_until = {one: until for one, until in self._ejected_until.items() if one in listed}

    def _add_strikes(self, endpoint: Endpoint, strikes: int, now: float) -> None:
        earlier = self._streaks.get(endpoint, _Streak(0, -inf))
        total = earlier.strikes + strikes
        do_others_respond = self._any_responded_at > earlier.failed_at
        if not do_others_respond:
            total = min(total, max(earlier.strikes, SUSPECT_STRIKES))
        self._streaks[endpoint] = _Streak(total, now)


def _choose_ejected(suspects: Mapping[Endpoint, _Streak], weights: Mapping[Endpoint, int]) -> dict[Endpoint, float]:
    """Return the suspects that fit within the limits, each with the end of its ejection."""
    total_weight = sum(weights.values())
    if not total_weight:  # a weight of 0 counts only if all are 0
        return _choose_ejected(suspects, dict.fromkeys(weights, 1))
    ejected: dict[Endpoint, float] = {}
    ejected_weight = 0
    for endpoint in sorted(suspects, key=lambda one: suspects[one].strikes, reverse=True):
        streak = suspects[endpoint]
        share_max = HUNG_SHARE_MAX if streak.strikes >= HUNG_STRIKES else SUSPECT_SHARE_MAX
        fits = ejected_weight + weights[endpoint] <= share_max * total_weight
        if fits or not ejected:
            ejected[endpoint] = streak.failed_at + EJECT_S
            ejected_weight += weights[endpoint]
    return ejected
