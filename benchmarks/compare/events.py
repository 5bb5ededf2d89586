"""A product-neutral record of the membership events that a cluster's nodes log."""

from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass, field
from enum import Enum

EPISODE_GAP_S = 10.0
"""Alarms about one node within this interval count once, because products differ in how many nodes log them."""


class ObservedStatus(Enum):
    """A node's status as logged by another node. Product-specific statuses are ignored."""

    ALIVE = "alive"
    SUSPECT = "suspect"
    FAILED = "failed"
    LEFT = "left"


ALARMS = (ObservedStatus.SUSPECT, ObservedStatus.FAILED)


@dataclass(frozen=True, slots=True)
class Observation:
    """One line of a log."""

    status: ObservedStatus
    subject: str
    """The name of the node whose status changed."""
    incarnation: int | None = field(default=None, compare=False)
    """Set if the product logs it and never reuses one after a restart."""


@dataclass(frozen=True, slots=True)
class LoggedObservation:
    """An observation with its observer, and the time of its arrival on the monotonic clock."""

    at: float
    observer: str
    status: ObservedStatus
    subject: str


class EventHistory:
    """All observations of one cluster, and which of its nodes are up."""

    def __init__(self) -> None:
        self._logged: list[LoggedObservation] = []
        self._alive: dict[str, set[str]] = {}
        self._doubters: dict[str, set[str]] = {}
        """The observers whose latest observation of each node is an alarm."""
        self._up: set[str] = set()
        self._incarnations: dict[str, set[int]] = {}
        self._ended: dict[str, set[int]] = {}
        """The incarnations of each node's earlier processes. Alarms about these are correct even after a restart."""
        self.false_alarms: list[LoggedObservation] = []
        """Suspicions and failures of nodes that were up."""

    def add(self, at: float, observer: str, observation: Observation) -> None:
        """Add an observation, unless it is about the observer itself."""
        if observation.subject == observer:
            return
        logged = LoggedObservation(at, observer, observation.status, observation.subject)
        self._logged.append(logged)
        alive = self._alive.setdefault(observer, set())
        match logged.status:
            case ObservedStatus.ALIVE:
                alive.add(logged.subject)
            case ObservedStatus.FAILED | ObservedStatus.LEFT:
                alive.discard(logged.subject)
            case ObservedStatus.SUSPECT:
                pass  # still a member; not every product logs the end of a suspicion
        doubters = self._doubters.setdefault(logged.subject, set())
        if logged.status in ALARMS:
            doubters.add(observer)
        else:
            doubters.discard(observer)
        if observation.incarnation is not None:
            self._incarnations.setdefault(logged.subject, set()).add(observation.incarnation)
        has_ended = observation.incarnation in self._ended.get(logged.subject, ())
        if logged.status in ALARMS and logged.subject in self._up and not has_ended:
            self.false_alarms.append(logged)

    @property
    def last_at(self) -> float:
        """The time of the latest observation."""
        return self._logged[-1].at if self._logged else float("-inf")

    def mark_up(self, name: str) -> None:
        """Record that a node is listening, so that further alarms about it are false."""
        self._up.add(name)

    def mark_down(self, name: str) -> None:
        """Record that a node was killed or is leaving, so that alarms about it are correct. Clears its view."""
        self._up.discard(name)
        self._ended[name] = set(self._incarnations.get(name, ()))
        self._alive.pop(name, None)

    def lists(self, observer: str, names: Collection[str]) -> bool:
        """Return whether a node has logged all others as alive, and none of them as failed or left since."""
        return {*names} - self._alive.get(observer, set()) <= {observer}

    def is_doubted(self, name: str) -> bool:
        """Return whether some node considers a member suspect or failed. The product must log refutations."""
        return bool(self._doubters.get(name))

    def lists_any(self, observer: str, names: Collection[str]) -> bool:
        """Return whether a node still considers any of these members alive or suspect."""
        return not self._alive.get(observer, set()).isdisjoint(names)

    def all_list(self, observers: Iterable[str], names: Collection[str]) -> bool:
        """Return whether every given observer lists every given member."""
        return all(self.lists(observer, names) for observer in observers)

    def first_times(self, status: ObservedStatus, subject: str, since: float) -> dict[str, float]:
        """Return when each observer first logged a subject's status, ignoring entries before a given time."""
        times: dict[str, float] = {}
        for logged in self._logged:
            if logged.at >= since and logged.status is status and logged.subject == subject:
                times.setdefault(logged.observer, logged.at)
        return times

    def detection_times(self, victims: Mapping[str, Collection[str]], since: float) -> dict[str, float]:
        """Return when each observer declared the last of its victims failed, omitting those that still list one."""
        return {
            logged.observer: logged.at
            for logged in self._logged
            if logged.at >= since
            and logged.status is ObservedStatus.FAILED
            and logged.subject in victims.get(logged.observer, ())
            and not self.lists_any(logged.observer, victims[logged.observer])
        }

    def delays(self, status: ObservedStatus, victims: Mapping[str, Collection[str]], since: float) -> list[float]:
        """Return how long each observer took to first log a status for each of its victims, if it did."""
        delays: dict[tuple[str, str], float] = {}
        for logged in self._logged:
            if logged.at >= since and logged.status is status and logged.subject in victims.get(logged.observer, ()):
                delays.setdefault((logged.observer, logged.subject), logged.at - since)
        return list(delays.values())

    def count_false(self, status: ObservedStatus, since: float = float("-inf")) -> int:
        """Count the false alarms of one kind, however many observers logged each."""
        last: dict[str, float] = {}
        count = 0
        for logged in self.false_alarms:
            if logged.at >= since and logged.status is status:
                count += logged.at - last.get(logged.subject, float("-inf")) > EPISODE_GAP_S
                last[logged.subject] = logged.at
        return count
