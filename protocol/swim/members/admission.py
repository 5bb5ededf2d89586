"""Admission: a member is not revoked, has the same license, and a seat.

Seats are what a license limits: members that are alive, suspect or failed hold one; those that left, were reaped or
revoked do not. The join check (the handshake) is strict. Past it there are two ways in beyond the limit, because
members that see different halves of a cluster must come to one view:

* a seat conflict: two newcomers take the last seat through different members. A member that listed a newcomer of a
  larger id within the last RACE_INTERVALS admits one of a smaller id beside it, and sends the larger a `NoSeat`.
* a partition that healed: both halves admitted newcomers while members of the other half had lost their seats. For
  HEAL_INTERVALS after a member returned, or this node refuted an accusation, newcomers in gossip are admitted, and
  former members come back at any time. Nobody is removed, and nobody new is admitted until there are seats again.
"""

from collections import OrderedDict
from collections.abc import Callable
from dataclasses import dataclass
from math import inf

from shoal.protocol.refusal import Refusal
from shoal.protocol.swim.settings import Settings
from shoal.protocol.ulid import MemberId

RACE_INTERVALS = 10
"""Probe intervals in which two newcomers are rivals: news of one reaches all in one or two."""
RACE_EXCESS_MAX = 8
"""Members beyond the limit that a race may bring for a moment."""
HEAL_INTERVALS = 30
"""Probe intervals for which a healed partition admits those of the other half."""
RECENT_MAX = 64
"""Newcomers remembered as possible rivals."""


@dataclass(frozen=True, slots=True)
class Terms:
    """A license's terms for the engine. `seats` None: as many as one process was sized for."""

    license_id: str = ""
    seats: int | None = None
    expired: bool = False
    """No new member is admitted by the join check."""


class Admission:
    """Judges newcomers; owned by Membership, which knows who holds seats."""

    def __init__(
        self,
        settings: Settings,
        is_revoked: Callable[[MemberId], bool],
        seats_taken: Callable[[], int],
        holds_seat: Callable[[MemberId], bool],
    ) -> None:
        self.terms = Terms(settings.license_id, settings.seats)
        self._is_revoked = is_revoked
        self._seats_taken = seats_taken
        self._holds_seat = holds_seat
        self.was_met: Callable[[MemberId], bool] = _never
        """Whether an id was a member before that neither left nor was revoked: its return heals a partition."""
        self._race_s = RACE_INTERVALS * settings.probe_interval_s
        self._heal_s = HEAL_INTERVALS * settings.probe_interval_s
        self._recent: OrderedDict[MemberId, float] = OrderedDict()
        self._promised: OrderedDict[MemberId, float] = OrderedDict()
        self._healed_at = float("-inf")
        self._joined_at = float("-inf")
        self._member_since = inf
        """Since when this node is among others in this run, without a leave; -inf once a join of it has ended."""
        self._was_member = False
        """Whether it was a member in its last run. It may have been pruned since, which its seed knows."""
        self._seed: MemberId | None = None

    # --- what happened --------------------------------------------------------------------------

    def record_newcomer(self, now: float, id: MemberId) -> None:
        """Remember who came lately."""
        if self.terms.seats is None:
            return
        self._recent[id] = now
        if len(self._recent) > RECENT_MAX:
            self._recent.popitem(last=False)

    def record_in_cluster(self, now: float) -> None:
        """Remember that this node is among other members; the first such time counts."""
        self._member_since = min(self._member_since, now)

    def record_restart(self) -> None:
        """Remember that this node was a member when it last ran."""
        self._was_member = True

    def record_return(self) -> None:
        """Remember that this node had left, and so has given up its seat."""
        self._member_since, self._was_member = inf, False

    def record_join(self, now: float, own_id: MemberId, began_at: float, seed: MemberId | None) -> None:
        """Remember that this node itself has just joined: for a while it steps down for a rival.

        A node that was a member before that join began keeps its seat: it joins its seeds again and again, and an
        insider can make up a rival. `seed` is the member that it asked to join; None for an invitation.
        """
        self._recent.clear()  # all in the lists that it got by joining were there before it
        if began_at - self._member_since <= self._race_s:
            self._joined_at, self._seed = now, seed
        self._member_since = -inf
        if self.on_probation(now):
            self.record_newcomer(now, own_id)

    def obeys(self, sender: MemberId) -> bool:
        """Return whether a member's `NoSeat` counts: at a node that has restarted only that of its seed."""
        return not self._was_member or sender == self._seed

    def promise(self, now: float, id: MemberId) -> None:
        """Remember who passed the door: where another took the seat before its record came, the two are rivals."""
        if self.terms.seats is None:
            return
        self._promised[id] = now
        if len(self._promised) > RECENT_MAX:
            self._promised.popitem(last=False)

    def change_terms(self, terms: Terms) -> None:
        """Go by other terms; who was in under the former ones is nobody's rival for the seats of the new."""
        if terms.seats != self.terms.seats:
            self._recent.clear()
            self._promised.clear()
            self._joined_at = float("-inf")
        self.terms = terms

    def record_heal(self, now: float) -> None:
        """Remember that a partition healed, or may have."""
        self._healed_at = now

    def on_probation(self, now: float) -> bool:
        """Return whether this node joined so lately that others may have been first."""
        return now - self._joined_at <= self._race_s

    # --- judging --------------------------------------------------------------------------------

    @property
    def excess(self) -> int:
        """How many members there are beyond the seats."""
        return 0 if self.terms.seats is None else max(0, self._seats_taken() - self.terms.seats)

    @property
    def is_full(self) -> bool:
        """Whether no seat is free."""
        return self.terms.seats is not None and self._seats_taken() >= self.terms.seats

    def check_peer(
        self, now: float, id: MemberId, license_id: str, *, seated: bool, known: bool, lets_in: bool
    ) -> Refusal | None:
        """Judge who shakes hands: revoked, license, limit, in this order.

        `seated`: it is on the list and holds a seat; `known`: it is on the list, so it is no new member that an expired
        license keeps out. `lets_in`: it wants to become a member through us.
        """
        if self._is_revoked(id):
            return Refusal.REVOKED
        if license_id != self.terms.license_id:
            return Refusal.LICENSE_MISMATCH
        if seated:
            return None
        if self.terms.expired and lets_in and not known:
            return Refusal.LICENSE_EXPIRED
        if self.is_full and not self.was_met(id) and (lets_in or not self._is_healing(now)):
            return Refusal.NODE_LIMIT
        return None

    def admits(self, now: float, id: MemberId, license_id: str) -> bool:
        """Judge a record of an id that holds no seat yet, from whatever sender."""
        if self._is_revoked(id) or license_id != self.terms.license_id:
            return False
        if not self.is_full or self._is_healing(now) or self.was_met(id):
            return True
        if self.excess >= RACE_EXCESS_MAX:
            return False
        return self.was_promised(now, id) or any(rival > id for rival in self.rivals(now))

    def was_promised(self, now: float, id: MemberId) -> bool:
        """Return whether an id passed the door so lately that its record may still be on the way."""
        return now - self._promised.get(id, float("-inf")) <= self._race_s

    def losers(self, now: float) -> list[MemberId]:
        """Return the newcomers that have to step down: those of the largest ids, as many as there are too many."""
        excess = self.excess
        if not excess or self._is_healing(now):
            return []
        return sorted(self.rivals(now), reverse=True)[:excess]

    def _is_healing(self, now: float) -> bool:
        return now - self._healed_at <= self._heal_s

    def rivals(self, now: float) -> list[MemberId]:
        """Return the recent newcomers that hold a seat."""
        return [id for id, at in self._recent.items() if now - at <= self._race_s and self._holds_seat(id)]


def _never(id: MemberId) -> bool:
    del id
    return False
