"""The order in which a survey asks the members of a large cluster.

A survey may run out of time, so the order decides what it can find. Members come in the order that the caller gives,
except that those with a sign of trouble may go ahead. They get only half of each wave: a rack of silent suspects must
not use up the survey, or make it seem that nobody responds.
"""

from collections.abc import Iterable, Iterator
from itertools import islice
from typing import Final

from shoal.protocol.ulid import MemberId

WAVE_SIZE: Final = 64
"""Members per query. The engine sends this many datagrams, and verifies this many paths, without a pause."""


class Waves:
    """The members that a survey has yet to ask."""

    def __init__(self, ids: Iterable[MemberId]) -> None:
        self._waiting = dict.fromkeys(ids)
        self._preferred: dict[MemberId, None] = {}
        """The waiting members that go ahead of the others."""

    def __len__(self) -> int:
        return len(self._waiting)

    def __iter__(self) -> Iterator[MemberId]:
        return iter(self._waiting)

    @property
    def are_several(self) -> bool:
        """Whether the waiting members need more than one wave."""
        return len(self._waiting) > WAVE_SIZE

    def prefer(self, id: MemberId) -> None:
        """Let a member go ahead of the others, unless it has been asked."""
        if id in self._waiting:
            self._preferred[id] = None

    def peek(self) -> list[MemberId]:
        """Return the members of the next wave."""
        wave = dict.fromkeys(islice(self._preferred, WAVE_SIZE // 2))
        others = (id for id in self._waiting if id not in self._preferred)
        wave |= dict.fromkeys(islice(others, WAVE_SIZE - len(wave)))
        more_preferred = (id for id in self._preferred if id not in wave)
        return [*wave, *islice(more_preferred, WAVE_SIZE - len(wave))]

    def remove(self, ids: Iterable[MemberId]) -> None:
        """Record that members have been asked."""
        for id in ids:
            del self._waiting[id]
            self._preferred.pop(id, None)
