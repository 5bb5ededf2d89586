"""This node's standing in its cluster. Only `TRANSITIONS` changes it.

The standing decides three things:

    whether the node has left       its record says so, and it neither probes nor gossips
    whether it seeks former peers   one that left in its last run waits to be asked
    whether it can lose its seat    a newcomer yields to a rival for a license's last seat; see `seat_conflict`

A node that was a member before a join keeps its seat, because members rejoin their seeds regularly and an insider could
invent a rival. Time limits need no timer, because nothing happens when one expires.
"""

from collections.abc import Mapping
from enum import Enum
from typing import Final

from shoal.protocol.swim.members.admission import RACE_INTERVALS
from shoal.protocol.swim.settings import Settings
from shoal.protocol.ulid import MemberId

CONFIRMATION_INTERVALS: Final = 60
"""Probe intervals after a probation in which a rejection still counts: enough for several attempts to sync."""


class Standing(Enum):
    """Where a node stands. The values are the descriptions in docs/design/membership.md."""

    NEW = "It has met no member in this run, and had not left."
    CONTACTED = "It has met a member without joining. A join that begins now still makes it a newcomer."
    WAITING = "It left in its last run. It is alive, but does not contact its former peers."
    RETURNING = "It has given up its seat, and is looking for its cluster."
    RETURNED = "It is back in contact, and on probation. It has not exchanged member lists yet."
    UNSYNCED = "No rival has won, but it still has not exchanged member lists."
    PROBATION = "It has just joined, and yields to a rival for the last seat."
    UNCONFIRMED = "No rival has won, but some members may not have admitted it."
    MEMBER = "It keeps its seat."
    LEFT = "It has left or was revoked. A join or an invitation brings it back."
    EXITING = "The same, but its process is expected to end, so lookups fail."


class Input(Enum):
    """Something that happens to this node."""

    JOIN = "It was asked to join, or has accepted an invitation."
    MET_PEER = "It has listed a live member."
    JOINED = "It has exchanged member lists as the newcomer of a join or an invitation."
    SYNCED = "It has exchanged member lists in any other way."
    TIME_UP = "The time limit of its standing has passed."
    NEW_SEAT_COUNT = "A renewal has changed the number of seats."
    LOST_RACE = "A member has shown it that a rival took the last seat."
    NOT_ADMITTED = "A member on its list has rejected a sync, because it has no seat for it."
    OVER_LIMIT = "The same, and its own list has more members than seats."
    TURNED_AWAY = "A node that is not on its list has no seat for it. The time limit starts again."
    LEAVE = "It was asked to leave, or was revoked."
    EXIT = "It was asked to leave before its process ends."


NEW, CONTACTED, WAITING, RETURNING, RETURNED, UNSYNCED, PROBATION, UNCONFIRMED, MEMBER, LEFT, EXITING = Standing
_NEWCOMER: Final = (RETURNED, UNSYNCED, PROBATION, UNCONFIRMED)
_ALIVE: Final = (NEW, CONTACTED, WAITING, RETURNING, *_NEWCOMER, MEMBER)

TRANSITIONS: Final[Mapping[Input, Mapping[Standing, Standing]]] = {
    Input.JOIN: dict.fromkeys((WAITING, LEFT, EXITING), RETURNING),
    Input.MET_PEER: {NEW: CONTACTED, WAITING: RETURNED, RETURNING: RETURNED},
    Input.JOINED: dict.fromkeys((NEW, CONTACTED, RETURNING, RETURNED, UNSYNCED), PROBATION),
    Input.SYNCED: {RETURNED: PROBATION, UNSYNCED: PROBATION},
    Input.TIME_UP: {
        CONTACTED: MEMBER,
        RETURNED: UNSYNCED,
        UNSYNCED: MEMBER,
        PROBATION: UNCONFIRMED,
        UNCONFIRMED: MEMBER,
    },
    Input.NEW_SEAT_COUNT: dict.fromkeys(_NEWCOMER, MEMBER),
    Input.LOST_RACE: dict.fromkeys((WAITING, RETURNING, RETURNED, PROBATION), LEFT),
    Input.NOT_ADMITTED: {UNSYNCED: LEFT},
    Input.OVER_LIMIT: {UNSYNCED: LEFT, UNCONFIRMED: LEFT},
    Input.TURNED_AWAY: {UNSYNCED: UNSYNCED, UNCONFIRMED: UNCONFIRMED},
    Input.LEAVE: dict.fromkeys(_ALIVE, LEFT),
    Input.EXIT: dict.fromkeys((*_ALIVE, LEFT), EXITING),
}
"""A standing that is not listed stays as it is."""

TIME_LIMITS: Final[Mapping[Standing, int]] = {
    CONTACTED: RACE_INTERVALS,
    RETURNED: RACE_INTERVALS,
    PROBATION: RACE_INTERVALS,
    UNSYNCED: CONFIRMATION_INTERVALS,
    UNCONFIRMED: CONFIRMATION_INTERVALS,
}
"""In probe intervals."""


def initial_standing(*, had_left: bool, rejoins: bool, stays_out: bool) -> Standing:
    """Return the standing with which a run begins. See `Engine.start` for the arguments."""
    if stays_out:
        return LEFT
    if not had_left:
        return NEW
    return RETURNING if rejoins else WAITING


class OwnStanding:
    """The current standing, and since when it holds. Times are on the engine's clock."""

    def __init__(self, settings: Settings) -> None:
        self.previous = NEW
        """The standing before the last input that changed it."""
        self._entered = NEW
        self._entered_at = 0.0
        self._probe_interval_s = settings.probe_interval_s
        self._was_member = False
        """Whether it was a member in its last run, and has not left since. Only its seed knows if it was pruned."""
        self._seed: MemberId | None = None

    @property
    def has_left(self) -> bool:
        """Whether this node has left, and therefore neither probes nor gossips."""
        return self._entered is LEFT or self._entered is EXITING

    @property
    def is_exiting(self) -> bool:
        """Whether this node has left in order to exit."""
        return self._entered is EXITING

    @property
    def is_waiting(self) -> bool:
        """Whether this node stays alone until it is asked to join, or another node joins it."""
        return self._entered is WAITING

    def at(self, now: float) -> Standing:
        """Return the standing, with the time limits applied."""
        standing = self._entered
        elapsed_s = now - self._entered_at
        while standing in TIME_LIMITS:
            elapsed_s -= TIME_LIMITS[standing] * self._probe_interval_s
            if elapsed_s <= 0:
                break
            standing = TRANSITIONS[Input.TIME_UP][standing]
        return standing

    def accepts(self, now: float, input: Input) -> bool:
        """Return whether an input would change the standing."""
        return self.at(now) in TRANSITIONS[input]

    def is_on_probation(self, now: float) -> bool:
        """Return whether this node could still lose a race for the last seat."""
        return self.accepts(now, Input.LOST_RACE)

    def is_newcomer(self, now: float) -> bool:
        """Return whether this node has just joined, and the other members did not know it before."""
        return self.is_on_probation(now) and not self._was_member

    def obeys(self, sender: MemberId | None) -> bool:
        """Return whether to believe a member that says that this node has no seat."""
        return not self._was_member or sender == self._seed

    def start(self, now: float, standing: Standing, *, was_member: bool) -> None:
        """Begin a run."""
        self._enter(now, standing)
        self._was_member = was_member and standing is NEW

    def apply(self, now: float, input: Input) -> bool:
        """Apply an input. Return whether it changed the standing."""
        after = TRANSITIONS[input].get(self.at(now))
        if after is not None:
            self._enter(now, after)
        return after is not None

    def handle_joined(self, now: float, began_at: float, seed: MemberId | None) -> None:
        """Apply `JOINED` to the standing in which the join began, since a large member list takes a while to arrive.

        `seed` is the member that this node joined through, or None if it was invited.
        """
        if self.apply(began_at, Input.JOINED):
            self._entered_at = now
            self._seed = seed

    def handle_new_seat_count(self) -> None:
        """Apply `NEW_SEAT_COUNT`, whose result does not depend on the time."""
        self.apply(self._entered_at, Input.NEW_SEAT_COUNT)

    def _enter(self, now: float, standing: Standing) -> None:
        self.previous = self._entered
        self._entered = standing
        self._entered_at = now
        if self.has_left:
            self._was_member = False
