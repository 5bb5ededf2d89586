"""Long-lived peers: up to 64 members known for ten minutes or more, as a defense against Sybil attacks.

An insider can create any number of fake identities. Among 3,000 of them, random selection rarely picks a real member,
and news of a crash takes 25 minutes to spread. Each node therefore keeps a random sample of members that it has known
for a while. They get one gossip target, one relay, half of the probes and half of the periodic syncs. None of this
applies to clusters of up to 64 members.

Fake identities that stay long enough are sampled too, but they never displace an existing entry. The eight oldest
entries get half of the long-lived peers' share, so a few real members stay visible even if all other slots are fake.

`detector/probe_ring.py` says how the other half of the probes covers the remaining members.
"""

from collections.abc import Callable
from random import Random

from shoal.protocol.status import Status
from shoal.protocol.swim.members.address_book import AddressBook
from shoal.protocol.swim.members.membership import Membership
from shoal.protocol.ulid import MemberId

LONG_LIVED_MAX = 64
"""Size of the sample, and the cluster size above which it is used. Each member is in about 64 samples, so load is
even."""
KEPT_MAX = 2 * LONG_LIVED_MAX
"""Size including failed peers, of which the oldest entries are dropped first."""
LONG_LIVED_MIN_S = 600.0
"""How long a member must have been on the list."""
OLDEST_COUNT = 8
"""Number of preferred entries. They are sampled at random like the rest, so load stays even without an attack."""
PROBE_PHASES = (OLDEST_COUNT, LONG_LIVED_MAX)
"""How many of the oldest entries each probe chooses from, in turn."""


class LongLivedPeers:
    """One engine's sample, refreshed at every periodic sync."""

    def __init__(
        self,
        membership: Membership,
        book: AddressBook,
        rng: Random,
        member_s: Callable[[float, MemberId], float | None],
    ) -> None:
        """Start empty. `member_s` returns how long a member has been on this node's list."""
        self._membership = membership
        self._book = book
        self._rng = rng
        self._member_s = member_s
        self._ids: list[MemberId] = []
        self._phase = 0
        self._last_probed = {OLDEST_COUNT: 0, LONG_LIVED_MAX: 0}
        """Round-robin positions among the oldest entries and among all entries."""

    def __len__(self) -> int:
        return len(self._ids)

    def __contains__(self, id: MemberId) -> bool:
        return id in self._ids

    @property
    def is_active(self) -> bool:
        """Whether the cluster is large enough to use the sample, and the sample is not empty."""
        return bool(self._ids) and self._membership.live_count > LONG_LIVED_MAX

    def refresh(self, now: float) -> list[MemberId]:
        """Drop peers that left or were revoked, fill the free slots, and return all entries.

        Failed peers stay without taking up a slot, because they may be behind a partition. New entries are ordered by
        the binary logarithm of their age, so after a restart the peers known from disk come first.

        Filling a slot scans every member (about 10 ms for 16,000). A node restarted during an attack could sample for
        hours without finding an old member.
        """
        membership = self._membership
        self._ids = [id for id in self._ids if self._may_return(id)]
        free = LONG_LIVED_MAX - len(self._live())
        if free > 0:  # it is negative once failed peers have returned, besides those that took their slots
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
        return [id for id in self._ids if self._membership.is_available(id)]

    def sample(self) -> MemberId | None:
        """Return a random live entry, or None if the sample is inactive or has no live entry."""
        live = self._live() if self.is_active else []
        if not live:
            return None
        return self._rng.choice(live[:OLDEST_COUNT] if self._rng.random() < 0.5 else live)

    def next_probe_target(self) -> MemberId | None:
        """Return the next live entry to probe, or None if the sample is inactive or has no live entry."""
        if not self.is_active:
            return None
        self._phase = (self._phase + 1) % len(PROBE_PHASES)
        among = PROBE_PHASES[self._phase]
        live = self._live()[:among]
        if not live:
            return None
        self._last_probed[among] = (self._last_probed[among] + 1) % len(live)
        return live[self._last_probed[among]]
