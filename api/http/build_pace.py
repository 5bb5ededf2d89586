"""A rest after an answer that took long to build, for the requests that wait for its next change.

A member can change a check all the time. A client that follows an answer about 48,000 instances then had the node build
it again and again, for over a second each time, however short the answer was.
"""

from collections import OrderedDict
from collections.abc import Hashable
from typing import Final, TypeVar

import trio

from shoal.api.http.blocking import require_rest
from shoal.api.http.fast_path import RawRequest
from shoal.api.http.steps import Steps

SLOW_S: Final = 0.1
"""A tenth of a probe interval: several turns."""
REST_FACTOR: Final = 9
"""The rest as a multiple of the build, so that following one answer costs a tenth of the time."""
REST_MAX_S: Final = 20.0
"""A process that was paused amid a build does not rest for nine times its pause."""
SLOW_COUNT_MAX: Final = 256
"""Slow answers that are remembered; the one that was built longest ago is forgotten."""

T = TypeVar("T")


class BuildPace:
    """The answers of some routes that were slow to build."""

    def __init__(self) -> None:
        self._slow: OrderedDict[Hashable, tuple[object, float]] = OrderedDict()
        """By answer: the version that was built last, and until when no other is."""

    def build(self, request: RawRequest, key: Hashable, version: object, wait_s: float, steps: Steps[T]) -> Steps[T]:
        """Build a version of an answer; `wait_s` is how long the request may wait in all, 0 if it has no index.

        Raises:
            MustWait: another version was slow to build a short while ago.
        """
        began = trio.current_time()
        built_version, rests_until = self._slow.get(key, (version, began))
        if built_version != version and not request.has_rested:  # once: other requests' builds move the end
            request.has_rested = True
            require_rest(request, min(rests_until - began, wait_s - request.waited_s))
        built = yield from steps
        now = trio.current_time()
        if now - began > SLOW_S:
            rests_until = max(rests_until, now) + REST_FACTOR * (now - began)
            self._slow[key] = (version, min(rests_until, now + REST_MAX_S))
            self._slow.move_to_end(key)
            if len(self._slow) > SLOW_COUNT_MAX:
                self._slow.popitem(last=False)
        return built
