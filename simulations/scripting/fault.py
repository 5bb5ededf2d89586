"""The figures of one step of a script."""

import warnings
from dataclasses import dataclass, field
from typing import Self

STALE = "stale_lookups"
FAILED = "failed_lookups"
EMPTY = "empty_lookups"
LOOKUP_FIELDS = (STALE, FAILED, EMPTY)

LEFT = "left"
ANNOUNCED_RESTART = "announced a restart"
EXITED = "exited without leaving"


class LowerBound(float):
    """A time whose true value may be larger. Finding it below a limit, or zero, proves nothing and gives a warning."""

    _reason: str

    def __new__(cls, value: float, reason: str = "a figure is incomplete") -> Self:
        bound = super().__new__(cls, value)
        bound._reason = reason
        return bound

    def __reduce__(self) -> tuple[type[float], tuple[float]]:
        """Copy as a plain float, so that any library can serialize the result of `dataclasses.asdict`."""
        return float, (float(self),)

    def __lt__(self, limit: float) -> bool:
        return self._warn_if(float(self) < limit)

    def __le__(self, limit: float) -> bool:
        return self._warn_if(float(self) <= limit)

    def __eq__(self, other: object) -> bool:
        is_equal = float(self) == other
        compares_runs = isinstance(other, LowerBound)
        return is_equal if compares_runs else self._warn_if(is_equal)

    __hash__ = float.__hash__

    def _warn_if(self, is_true: bool) -> bool:
        if is_true:
            warnings.warn(f"this comparison proves nothing: {self._reason}", RuntimeWarning, stacklevel=3)
        return is_true


@dataclass(frozen=True, slots=True)
class Fault:
    """The effects of one step of a script, such as a crash or a heal. Times are in simulated seconds.

    A machine is *reachable* from another if it runs, is not paused, and can exchange packets with it, directly or
    through a third. Packet loss leaves it reachable.
    """

    at: float
    """When it happened, counted from the start of the script."""
    description: str
    """What happened, such as "crash a1"."""
    first_noticed: float | None
    """How long until some node listed an affected machine or instance in its new state. None if none did."""
    last_noticed: float | None
    """How long until every node had, for every affected machine. None if the fault or the script ended first."""
    declared_failed: int
    """How many machines were declared failed, by any node."""
    false_verdicts: int
    """How often a node declared a machine failed that had been reachable since the node began to suspect it."""
    stale_lookups: float
    """For how long some node's lookups listed an unreachable or broken instance, or omitted a working one."""
    failed_lookups: float
    """For how long some node's lookups of a service returned an error, or waited for its first sync."""
    traffic: float | None
    """Bytes per second that the average running node sent until the next step. None if that came very soon."""
    empty_lookups: float = 0.0
    """For how long some node's lookups of a service returned no instance, even with failover to other datacenters."""
    unmeasured: tuple[str, ...] = ()
    """The names of the fields that are 0 only because there was no healthy service to look up, or no node to ask."""
    ongoing: tuple[str, ...] = ()
    """The names of the fields that could still change when the script ended. Their values are lower bounds."""
    handles_sigterm: bool | None = None
    """For a `stop`, whether the processes were taken to handle SIGTERM. None for other steps."""
    endings: dict[str, str] = field(default_factory=dict, hash=False)
    """For a `stop` or `leave`, by machine: "left", "announced a restart" or "exited without leaving"."""
