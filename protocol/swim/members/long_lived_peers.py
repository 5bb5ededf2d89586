"""Old acquaintances: up to 64 members that this node has known for long: no crowd of newcomers hides them.

An insider can make up members, as many as it likes. Among three thousand of them chance finds the real
ones too rarely: news of a change reached one of five within ten minutes, and a crash was known to all after 25. So each
node keeps some that it has known for ten minutes, drawn by chance. They get one of its targets of gossip, one of its
relays, half of its probes and half of its slow syncs. Below 64 members there is no crowd, and nothing of this.

A crowd that stays is drawn, too, in time; it displaces nobody who is there. The eight that came first have half of the
turns: among five members and a crowd that had stayed for 25 minutes, the other places were all the crowd's.

Who is in nobody's set is still probed by everybody's ring, at half the pace: the first detection takes at most 4n - 2
intervals, not 2n - 1.
"""

from collections.abc import Callable
from random import Random

from shoal.protocol.status import Status
from shoal.protocol.swim.members.address_book import AddressBook
from shoal.protocol.swim.members.membership import Membership
from shoal.protocol.ulid import MemberId

LONG_LIVED_MAX = 64
"""Also the members beyond which they count: each is then in some 64 sets, so the load stays even."""
KEPT_MAX = 2 * LONG_LIVED_MAX
"""With those that failed, of whom the first to be drawn go."""
LONG_LIVED_MIN_S = 600.0
"""For how long a member must have been on the list. Tests of real clusters end before."""
OLDEST_COUNT = 8
"""Drawn by chance like all others, so that the load stays even where there is no crowd."""
PROBE_PHASES = (0, OLDEST_COUNT, 0, LONG_LIVED_MAX)
"""Among how many of them each probe in turn chooses; 0 is the ring's turn."""


class LongLivedPeers:
    """Owned by one Engine; renewed with each slow sync."""

    def __init__(
        self,
        membership: Membership,
        book: AddressBook,
        rng: Random,
        member_s: Callable[[float, MemberId], float | None],
    ) -> None:
        """Begin without any; `member_s` returns for how long a member has been on this node's list."""
        self._membership = membership
        self._book = book
        self._rng = rng
        self._member_s = member_s
        self._ids: list[MemberId] = []
        self._phase = 0
        self._last_probed = {OLDEST_COUNT: 0, LONG_LIVED_MAX: 0}
        """Who was probed last of the first ones, and of all."""

    def __len__(self) -> int:
        return len(self._ids)

    def __contains__(self, id: MemberId) -> bool:
        return id in self._ids

    @property
    def is_active(self) -> bool:
        """Whether there is a crowd, and somebody known from before it."""
        return bool(self._ids) and self._membership.live_count > LONG_LIVED_MAX

    def refresh(self, now: float) -> list[MemberId]:
        """Remove members that left or were revoked, and draw others for free places. Return them all.

        Failed ones stay, and hold no place: a partition may have taken them. Of those drawn at once the ones known for
        twice as long come first: after a restart these are known by the disk.

        All members are looked at while a place is free, some 10 ms for 16,000: among some drawn by chance a node that
        started again in a crowd found nobody for hours.
        """
        membership = self._membership
        self._ids = [id for id in self._ids if self._may_return(id)]
        free = LONG_LIVED_MAX - len(self._live())
        if free:
            known = frozenset((membership.own_id, *self._ids))
            others = (id for id in membership.live_ids() if id not in known)
            old = [id for id in others if (self._member_s(now, id) or 0.0) >= LONG_LIVED_MIN_S]
            sampled = self._rng.sample(old, min(free, len(old)))
            self._ids += sorted(sampled, key=lambda id: -int(self._member_s(now, id) or 0.0).bit_length())
            for id in [id for id in self._ids if not membership.is_live(id)][: max(0, len(self._ids) - KEPT_MAX)]:
                self._ids.remove(id)
        return self._ids

    def _may_return(self, id: MemberId) -> bool:
        member = self._membership.get(id)
        return self._book.get(id) is not None if member is None else member.status is not Status.LEFT

    def _live(self) -> list[MemberId]:
        return [id for id in self._ids if self._membership.is_live(id)]

    def sample(self) -> MemberId | None:
        """Return one that is live, by chance; None where there is no crowd, or none lives."""
        live = self._live() if self.is_active else []
        if not live:
            return None
        return self._rng.choice(live[:OLDEST_COUNT] if self._rng.random() < 0.5 else live)

    def next_probe_target(self) -> MemberId | None:
        """Return the member to probe next, each second time; None where it is the ring's turn."""
        if not self.is_active:
            return None
        self._phase = (self._phase + 1) % len(PROBE_PHASES)
        among = PROBE_PHASES[self._phase]
        live = self._live()[:among]
        if not live:
            return None
        self._last_probed[among] = (self._last_probed[among] + 1) % len(live)
        return live[self._last_probed[among]]
