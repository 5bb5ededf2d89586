"""The result of one run: printed, written as JSON, aggregated by campaigns and plotted by reports."""

from dataclasses import dataclass, field


@dataclass(frozen=True, slots=True)
class Violation:
    """A violation of an invariant."""

    checker: str
    at: float
    """Virtual seconds."""
    node: str
    """The name of the node where it was observed, or empty if it is cluster-wide."""
    text: str
    """What was observed and what was expected."""


@dataclass(frozen=True, slots=True)
class Detection:
    """How long one observer took to declare a dead member failed."""

    subject: str
    observer: str
    after_s: float
    """Virtual seconds since the member died."""


@dataclass(frozen=True, slots=True)
class Moment:
    """One timeline entry: a fault, or a change at a node."""

    at: float
    node: str
    """Where it happened; empty for a fault of the whole network."""
    kind: str
    """`fault`, or the change's event name: `member-suspect`, `member-failed`, ..."""
    text: str
    subject: str = ""
    """The member a change is about."""


@dataclass(frozen=True, slots=True)
class ViewSizes:
    """A sample of how many members the running nodes list as alive."""

    at: float
    running: int
    smallest: int
    median: int
    largest: int


@dataclass(frozen=True, slots=True)
class NodeTraffic:
    """What one node sent."""

    node: str
    datagrams: int
    streams: int


@dataclass(frozen=True, slots=True)
class Result:
    """One run. The same scenario, seed, nodes and options have the same digest everywhere."""

    scenario: str
    seed: int
    nodes: int
    profile: str
    digest: str
    """A hash of every event, effect and change in order, as 32 hex digits."""
    violations: tuple[Violation, ...]
    counts: dict[str, int]
    """Coverage counters: suspicions, failures, refutations, cuts, drops, restarts, ..."""
    virtual_s: float
    wall_s: float
    events: int
    command: str
    """The command that replays this run."""
    encode: bool = False
    """Whether messages traveled as sealed bytes, not as objects."""
    options: dict[str, str] = field(default_factory=dict)
    detections: tuple[Detection, ...] = ()
    views: tuple[ViewSizes, ...] = ()
    traffic: tuple[NodeTraffic, ...] = ()
    timeline: tuple[Moment, ...] = ()
