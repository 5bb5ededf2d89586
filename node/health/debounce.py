"""Decides which changes of a service's state deserve an entry in the journal.

A registration arrives as several facts, and its check starts as critical. Taken literally, a new service would be
passing, down and passing again within milliseconds. And one node check that flaps under 200 services would push
everything else out of the journal. Hence these rules:

* An outage of a usable service is recorded at once, however short.
* Any other state must hold for `HOLD_S`, and is then dated from its beginning.
* A service that keeps returning to the same states gets one `UNSTABLE` entry. Those states must then hold for
  `STABLE_S`, while any other one follows the rules above.
* Nothing is recorded while the node is blind (`visibility`). Afterward, a state that differs from the recorded one is
  *late*, and is dated from the moment when the node could see again.

This module reads no clock. Its times are on the caller's.
"""

from collections import Counter, OrderedDict
from collections.abc import Callable, Mapping
from math import inf
from typing import Final, NamedTuple

import msgspec

from shoal.node.health.tally import ServiceKey
from shoal.node.runtime.scheduler import Steps

HOLD_S: Final = 1.0
UNSETTLED_S_MAX: Final = 5.0
"""A service that has left its recorded state for this long gets an entry, even if no state has held."""
UNSTABLE_CHANGES: Final = 8
"""So many changes within `UNSTABLE_WINDOW_S` make a service unstable."""
UNSTABLE_WINDOW_S: Final = 600.0
STABLE_S: Final = 60.0
GONE_MAX: Final = 4_096
"""Services that are remembered after they are gone, at about 700 bytes each. That is twice what one node can have."""

GONE: Final = ""
"""The state of a service that does not exist in a datacenter."""
UNSTABLE: Final = "unstable"
_USABLE: Final = ("passing", "degraded")


class Transition[C](NamedTuple):
    """A change that deserves an entry."""

    key: ServiceKey
    state: str
    previous: str
    at: float
    cause: C
    previous_s: float | None
    """How long the previous state lasted, if this node saw both its beginning and its end."""
    is_late: bool
    alternating: frozenset[str]
    """The states between which an unstable service alternates."""


class _Pending[C](NamedTuple):
    """A state that has yet to hold."""

    state: str
    cause: C
    at: float
    unsettled_since: float
    """When the service left its recorded state."""


class _Recorded(msgspec.Struct):
    """What the journal says about a service."""

    state: str = GONE
    since: float = -inf
    """When the state began, if this node saw that."""
    alternating: frozenset[str] = frozenset()
    recent: list[tuple[float, str]] = msgspec.field(default_factory=list)
    """The times and states of the changes within `UNSTABLE_WINDOW_S`."""


class Debouncer[C]:
    """Turns changes into transitions. `C` is the type of their causes, which are only passed through."""

    def __init__(self, visible_since: Callable[[str], float], on_transition: Callable[[Transition[C]], None]) -> None:
        """`visible_since` is `Visibility.since`."""
        self._visible_since = visible_since
        self._on_transition = on_transition
        self._recorded: dict[ServiceKey, _Recorded] = {}
        self._pending: dict[ServiceKey, _Pending[C]] = {}
        self._gone: OrderedDict[ServiceKey, None] = OrderedDict()
        """The keys of `_recorded` whose state is `GONE`, oldest first."""

    @property
    def has_states(self) -> bool:
        """Whether the journal has the state of any service."""
        return len(self._recorded) > len(self._gone)

    def restart(self, states: Mapping[ServiceKey, str]) -> None:
        """Forget everything, and continue from the states that the journal has."""
        self._recorded = {key: _Recorded(state) for key, state in states.items()}
        self._pending.clear()
        self._gone.clear()

    def change(self, key: ServiceKey, before: str, state: str, cause: C, now: float) -> float:
        """Follow a change of the live state. Return when `settle` has to run for it."""
        visible_since = self._visible_since(key.datacenter)
        if key in self._pending:  # `settle` may be late
            self._record_if_due(key, now, visible_since)

        recorded = self._recorded.get(key) or _Recorded()
        earlier = self._pending.pop(key, None)
        pending = _Pending(state, cause, now, now if earlier is None else earlier.unsettled_since)
        is_fall = state == "down" and before in _USABLE
        is_outage = is_fall and recorded.state != GONE and state not in recorded.alternating and visible_since <= now
        if state == recorded.state:
            if is_outage:  # the recovery was too brief for an entry, but it counts as flapping
                recorded.recent.append((now, before))
                self._detect_flapping(key, pending, visible_since)
        elif is_outage:
            self._record(key, pending, visible_since)
        else:
            self._pending[key] = pending
        return self._due_at(key, min(visible_since, now))  # the blindness may be too brief to wake anybody

    def settle(self, now: float) -> Steps[float]:
        """Record the states that have held. Return when to run again, unless the node's visibility changes before."""
        due_at = inf
        datacenters = {key.datacenter for key in self._pending}
        visible_since = {datacenter: self._visible_since(datacenter) for datacenter in datacenters}
        for key in list(self._pending):
            due_at = min(due_at, self._record_if_due(key, now, visible_since[key.datacenter]))
            yield
        return due_at

    def _due_at(self, key: ServiceKey, visible_since: float) -> float:
        pending = self._pending.get(key)
        if pending is None:
            return inf
        recorded = self._recorded.get(key)
        if recorded is None or not recorded.alternating:
            held_at = min(pending.at + HOLD_S, pending.unsettled_since + UNSETTLED_S_MAX)
        else:
            held_at = pending.at + (STABLE_S if pending.state in recorded.alternating else HOLD_S)
        return max(held_at, visible_since)

    def _record_if_due(self, key: ServiceKey, now: float, visible_since: float) -> float:
        """Return when the service is due next. One that has just become unstable is pending again."""
        while now >= (due_at := self._due_at(key, visible_since)):
            self._record(key, self._pending.pop(key), visible_since)
        return due_at

    def _record(self, key: ServiceKey, pending: _Pending[C], visible_since: float) -> None:
        if key not in self._recorded:
            self._recorded[key] = _Recorded()
        if not self._detect_flapping(key, pending, visible_since):
            self._emit(key, pending, visible_since, frozenset())

    def _detect_flapping(self, key: ServiceKey, pending: _Pending[C], visible_since: float) -> bool:
        """Count a change. If it makes the service unstable, record that in its place, and return true."""
        recorded = self._recorded[key]
        recorded.recent = [one for one in recorded.recent if one[0] > pending.at - UNSTABLE_WINDOW_S]
        recorded.recent.append((pending.at, pending.state))
        if len(recorded.recent) < UNSTABLE_CHANGES or recorded.state == UNSTABLE:
            return False

        # A state that has occurred only once is news, such as an outage at the end of a rolling deploy.
        counts = Counter(state for _, state in recorded.recent)
        alternating = frozenset(state for state, count in counts.items() if count > 1)
        if pending.state not in alternating or len(alternating) < 2:
            return False
        recorded.recent = []
        self._emit(key, pending._replace(state=UNSTABLE), visible_since, alternating)
        self._pending[key] = pending
        return True

    def _emit(self, key: ServiceKey, pending: _Pending[C], visible_since: float, alternating: frozenset[str]) -> None:
        recorded = self._recorded[key]
        is_late = pending.at < visible_since
        at = max(pending.at, visible_since)
        previous_s = at - recorded.since if recorded.since > visible_since else None
        transition = Transition(key, pending.state, recorded.state, at, pending.cause, previous_s, is_late, alternating)
        recorded.state = pending.state
        recorded.since = at
        recorded.alternating = alternating
        self._gone.pop(key, None)
        if pending.state == GONE:
            self._gone[key] = None
            self._forget_gone(before=at - UNSTABLE_WINDOW_S)
        self._on_transition(transition)

    def _forget_gone(self, before: float) -> None:
        """Forget the oldest services that are gone. Others are kept, because coming and going is flapping too."""
        while True:
            oldest = next(iter(self._gone))
            if len(self._gone) <= GONE_MAX and self._recorded[oldest].since >= before:
                return
            del self._gone[oldest], self._recorded[oldest]
