"""Laws: the invariants that hold at every step of every run.

`checker` is the base class, `shadow` tracks each member list's previous state, and `watch` feeds both. The laws are in
`status_history` (status transitions), `record` (authenticity), `own_record`, `verdict` (when a member may be declared
failed), `events` (what subscribers get), `consistency` (an engine's internal state), `bound` (size limits), `silence`
(traffic after a leave or failure), `replies`, `revocation`, `removal`, `license_seats`, `fact`, `user_events`,
`transfers` (direct messages and queries), `capability` and `watch_ring`. Each scenario configures `false_positives`.
"""

from shoal.simulations.checkers.bound import Bounds
from shoal.simulations.checkers.capability import CapabilityRespected
from shoal.simulations.checkers.checker import Checker
from shoal.simulations.checkers.consistency import PartsAgree
from shoal.simulations.checkers.events import PublishedChanges
from shoal.simulations.checkers.fact import FactsGenuine, FactsGrow
from shoal.simulations.checkers.license_seats import Seats
from shoal.simulations.checkers.own_record import OwnIncarnation, OwnStatus, PersistedFirst
from shoal.simulations.checkers.record import Genuine, OneRecord
from shoal.simulations.checkers.removal import RemovedWithCause
from shoal.simulations.checkers.replies import HeartbeatRate, RepliesDieDown
from shoal.simulations.checkers.revocation import RevocationsGrow, RevokedStayOff
from shoal.simulations.checkers.silence import QuietAboutTheDead, SilentAfterLeave
from shoal.simulations.checkers.status_history import IncarnationGrows, LegalStates, NoResurrection
from shoal.simulations.checkers.transfers import MessagesOnce, QueriesExact
from shoal.simulations.checkers.user_events import EventsGenuine, EventsInOrder, NoOldEvents
from shoal.simulations.checkers.verdict import StalledJudge, VerdictInTime
from shoal.simulations.checkers.watch import Watch
from shoal.simulations.checkers.watch_ring import WatchRing

ALL_CHECKERS: tuple[type[Checker], ...] = (
    IncarnationGrows,
    NoResurrection,
    LegalStates,
    OneRecord,
    Genuine,
    OwnIncarnation,
    OwnStatus,
    PersistedFirst,
    VerdictInTime,
    StalledJudge,
    PublishedChanges,
    PartsAgree,
    Bounds,
    SilentAfterLeave,
    QuietAboutTheDead,
    RepliesDieDown,
    HeartbeatRate,
    RevokedStayOff,
    RevocationsGrow,
    RemovedWithCause,
    Seats,
    FactsGenuine,
    FactsGrow,
    EventsGenuine,
    EventsInOrder,
    NoOldEvents,
    MessagesOnce,
    QueriesExact,
    CapabilityRespected,
    WatchRing,
)

__all__ = ["ALL_CHECKERS", "Checker", "Watch"]
