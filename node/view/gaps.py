"""The periods in which members may have joined without this node ever learning of them.

`witnesses` concludes that a member was removed if a peer neither lists it nor misses it. That is wrong if the peer has
never heard of the member. Suppose that A and M lose power, only A comes back, and then a new host B joins. A remembers
M, but does not gossip remembered members, so B knows nothing of M. B has to recognize that it cannot speak about M.

Each start therefore opens a *gap*. It begins when the member list was last stored, or at the epoch if there is none,
and ends at the start. A member's ID contains its creation time, so B can see that M was created in B's gap. The same
rule covers a wiped seed that founded a new cluster, a node that left and rejoined, and one with an outdated list.

`witnesses` closes a gap once a peer that was created before its end misses nobody. The gap is stored until then, so
that another restart does not turn B into a witness. It also closes after `reap_after`, when a running cluster would
have reaped the member.
"""

from collections.abc import Iterable, Iterator
from math import inf
from typing import Final, NamedTuple

from shoal.node.clock import unix_ms

GAPS_MAX: Final = 8
"""Only a node that keeps restarting without a peer has more. The first ones, which are the longest, are kept."""


class Gap(NamedTuple):
    """A period in Unix ms, which is compared with the creation times in member IDs."""

    begin_ms: int
    end_ms: int


class Gaps:
    """The open gaps, oldest first. They are stored along with the member list."""

    def __init__(self, reap_after_s: float) -> None:
        self._gaps: list[Gap] = []
        self._lifetime_ms = reap_after_s * 1_000

    def __bool__(self) -> bool:
        return bool(self._gaps)

    def __iter__(self) -> Iterator[Gap]:
        return iter(self._gaps)

    def restore(self, stored: Iterable[tuple[int, int]], stored_at_ms: int) -> None:
        """Take over the gaps of the previous run, and add the time since it stored them."""
        self._gaps = [Gap(*gap) for gap in stored]
        self.expire()
        self._gaps[GAPS_MAX - 1 :] = [Gap(stored_at_ms, unix_ms())]

    def start_over(self) -> None:
        """Record that this node knows no member from before now."""
        self._gaps = [Gap(0, unix_ms())]

    def has_any_after(self, at_ms: int) -> bool:
        """Return whether `close_after` would close a gap."""
        return any(gap.end_ms > at_ms for gap in self._gaps)

    def close_after(self, at_ms: int) -> None:
        """Close the gaps that ended after a time."""
        self._gaps = [gap for gap in self._gaps if gap.end_ms <= at_ms]

    def expire(self) -> None:
        """Close the gaps that ended `reap_after` ago. A member that has been absent since would have been reaped."""
        expired_ms = unix_ms() - self._lifetime_ms
        self._gaps = [gap for gap in self._gaps if gap.end_ms > expired_ms]

    def expires_in_s(self) -> float:
        """Return the time until `expire` closes the next gap."""
        first_end_ms = min((gap.end_ms for gap in self._gaps), default=inf)
        return (first_end_ms + self._lifetime_ms - unix_ms()) / 1_000
