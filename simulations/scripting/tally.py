"""Adds up the effects of one fault."""

from collections import Counter
from collections.abc import Collection
from dataclasses import dataclass, field

from shoal.simulations.scripting.fault import EMPTY, FAILED, LOOKUP_FIELDS, STALE, Fault, LowerBound

SAMPLE_S = 0.05
"""How often lookups are compared with the truth."""


@dataclass(eq=False, slots=True)
class Tally:
    """A `Fault` whose effects are still being counted."""

    number: int
    at: float
    description: str
    has_lookups: bool = False
    """Whether there was a service to look up, and a node to ask."""
    unaware_count: int = 0
    """The changes that a node has not noticed."""
    first_noticed: float | None = None
    latest_noticed: float | None = None
    failed: set[str] = field(default_factory=set)
    false_verdicts: int = 0
    samples: Counter[str] = field(default_factory=Counter)
    """How often lookups were stale, failed or empty, by the field's name."""
    bytes_sent: int = 0
    node_seconds: float = 0.0
    is_long: bool = False
    """Whether it lasted long enough for a rate to mean something."""
    handles_sigterm: bool | None = None
    endings: dict[str, str] = field(default_factory=dict)

    def notice(self, now: float) -> None:
        """Record that a node has noticed one of the changes."""
        self.unaware_count -= 1
        self.latest_noticed = now - self.at
        if self.first_noticed is None:
            self.first_noticed = self.latest_noticed

    def to_fault(self, effects: Collection[str], *, is_spreading: bool) -> Fault:
        """Return the figures, given the effects on lookups that persist, and whether a node has yet to notice."""
        unmeasured = () if self.has_lookups or self.samples or effects else LOOKUP_FIELDS
        ongoing = []
        if is_spreading:
            ongoing += ["first_noticed"] if self.first_noticed is None else []
            ongoing += ["last_noticed", "declared_failed"]
        if not unmeasured:
            may_change = is_spreading or STALE in effects  # a stale lookup may turn into an empty one
            ongoing += [name for name in LOOKUP_FIELDS if may_change or name in effects]

        def seconds(name: str) -> float:
            value = to_seconds(self.samples[name])
            if name in unmeasured:
                return LowerBound(value, f"{name} of '{self.description}' was not measured")
            if name in ongoing:
                return LowerBound(value, f"{name} of '{self.description}' could still grow when the script ended")
            return value

        return Fault(
            at=self.at,
            description=self.description,
            first_noticed=self.first_noticed,
            last_noticed=None if self.unaware_count else self.latest_noticed,
            declared_failed=len(self.failed),
            false_verdicts=self.false_verdicts,
            stale_lookups=seconds(STALE),
            failed_lookups=seconds(FAILED),
            traffic=self.bytes_sent / self.node_seconds if self.node_seconds and self.is_long else None,
            empty_lookups=seconds(EMPTY),
            unmeasured=unmeasured,
            ongoing=tuple(ongoing),
            handles_sigterm=self.handles_sigterm,
            endings=self.endings.copy(),
        )


def to_seconds(sample_count: int) -> float:
    """Return the time that some samples stand for."""
    return round(sample_count * SAMPLE_S, 2)
