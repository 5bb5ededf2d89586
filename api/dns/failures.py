"""Remembers the questions that a recursor keeps failing, so that they are not sent to it for a while (RFC 9520)."""

from collections import OrderedDict
from collections.abc import Hashable
from typing import Final

import msgspec
import trio

from shoal.protocol.bounded import put_bounded

FAILING_MAX_S: Final = 6.0
"""How long a question must keep failing before the failure is cached. One lookup that times out is not enough."""
FAILURE_TTL_S: Final = 5.0
"""Longer than a lookup, so that it outlasts the retries of another agent in a loop."""
FAILURES_MAX: Final = 4_096
"""Questions per recursor. The one that failed longest ago is forgotten first."""


class _Streak(msgspec.Struct, frozen=True):
    """Consecutive failed lookups of one question, each started within `FAILURE_TTL_S` of the previous failure."""

    began_at: float
    failed_at: float


class FailureCache:
    """One recursor's recent failures."""

    def __init__(self) -> None:
        self._streaks: OrderedDict[Hashable, _Streak] = OrderedDict()

    def __contains__(self, question: Hashable) -> bool:
        streak = self._streak_at(question, trio.current_time())
        return streak is not None and streak.failed_at - streak.began_at >= FAILING_MAX_S

    def record(self, question: Hashable, started_at: float) -> None:
        """Record that a lookup has just failed."""
        streak = self._streak_at(question, started_at)
        began_at = streak.began_at if streak else started_at
        put_bounded(self._streaks, question, _Streak(began_at, trio.current_time()), FAILURES_MAX, refresh=True)

    def forget(self, question: Hashable) -> None:
        """End a question's streak."""
        self._streaks.pop(question, None)

    def clear(self) -> None:
        """End every streak."""
        self._streaks.clear()

    def _streak_at(self, question: Hashable, time: float) -> _Streak | None:
        streak = self._streaks.get(question)
        return streak if streak and time < streak.failed_at + FAILURE_TTL_S else None
