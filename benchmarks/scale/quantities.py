"""The quantities measured at each cluster size, with their sample counts and formulas."""

from collections.abc import Callable, Generator
from dataclasses import dataclass
from math import nan
from typing import Literal

from shoal.benchmarks.figure import Figure
from shoal.benchmarks.scale import formula
from shoal.protocol.swim.settings import Settings

Source = Literal["real", "simulated"]
SETTINGS = Settings.lan()


@dataclass(frozen=True, slots=True)
class Extent:
    """Seconds and repetitions at each size; the simulator's idle time is always one sync period of its cluster."""

    settle_s: float
    """The wait before a cluster counts as idle. Gossip must stop, Trio's idle threads exit after 10 s, and the syncs
    triggered by the cluster's growth finish within two sync intervals."""
    idle_s: float
    changes: int
    kills: int
    """Capped so that at least half of the members survive."""

    @classmethod
    def full(cls) -> Extent:
        """Return the sizes used for published figures."""
        return cls(60.0, 30.0, 5, 3)

    @classmethod
    def tiny(cls) -> Extent:
        """Return the sizes for a 30-second smoke test. Its figures are meaningless."""
        return cls(0.5, 2.5, 1, 1)

    def kills_of(self, nodes: int) -> int:
        """Return how many members to kill, one at a time, in a cluster of this size."""
        return min(self.kills, max(1, nodes // 5))


Found = tuple[str, Figure]
"""A curve's key and one measurement."""
Founds = Generator[Found]
"""Yields measurements as they are made. Closing the generator stops its processes."""
Formula = Callable[[int, Settings], float]


@dataclass(frozen=True, slots=True)
class Curve:
    """One quantity as the cluster grows."""

    key: str
    title: str
    unit: str
    formula_text: str
    """The formula in words and symbols."""
    formula: Formula | None = None
    """None if theory predicts only the shape. The smallest cluster of each source then calibrates the curve."""
    falls: bool = False
    """Without a formula, whether the expected value falls as 1/n or stays constant."""

    def expected(self, nodes: int, least: Point | None) -> float:
        """Return the formula's value at a size; `least` is the measured point of the smallest size."""
        if self.formula is not None:
            return self.formula(nodes, SETTINGS)
        if least is None:
            return nan
        return least.figure.median * (least.nodes / nodes if self.falls else 1.0)


@dataclass(frozen=True, slots=True)
class Point:
    """One measured size of one curve."""

    curve: Curve
    source: Source
    nodes: int
    figure: Figure


@dataclass(frozen=True, slots=True)
class QuantityRow:
    """A measured point and its expected value."""

    point: Point
    expected: float

    @property
    def ratio(self) -> float:
        """The measured value divided by the expected value."""
        return self.point.figure.median / self.expected if self.expected else nan

    def as_json(self) -> dict[str, object]:
        """Return the row as JSON data, without non-finite numbers."""
        point = self.point
        return {
            "source": point.source,
            "nodes": point.nodes,
            **point.figure.as_json(),
            "formula": None if self.expected != self.expected else self.expected,
            "ratio": None if self.ratio != self.ratio else self.ratio,
        }


CURVES = (
    Curve("cpu", "CPU of an idle node, HTTP off", "ms/s", "constant, calibrated to the smallest cluster"),
    Curve("rss", "RSS of a node, HTTP off", "MiB", "constant, calibrated to the smallest cluster"),
    Curve("pss", "PSS of a node, HTTP off", "MiB", "constant, calibrated to the smallest cluster"),
    Curve("simulator-cpu", "the simulator's CPU per idle node", "ms/s", "constant, calibrated to the smallest cluster"),
    Curve(
        "simulator-memory",
        "the simulator's memory per node and known member",
        "B",
        "1/n, calibrated to the smallest cluster: members share records",
        falls=True,
    ),
    Curve(
        "bytes",
        "sent by an idle node, IP headers included",
        "B/s",
        "constant: 3 heartbeats, 2 pings and 2 acks per three probe intervals, plus a sync per ten sync periods",
        formula.idle_bytes_per_s,
    ),
    Curve(
        "packets",
        "packets sent by an idle node",
        "1/s",
        "constant: 7 datagrams per three probe intervals, plus a sync's segments per ten sync periods",
        formula.idle_packets_per_s,
    ),
    Curve(
        "suspicion",
        "kill -9 to the first suspicion",
        "s",
        "probe interval / (1 - (1 - 1/(n-1))^(n-1)): e/(e-1) in the limit",
        formula.first_suspicion_s,
    ),
    Curve(
        "first",
        "kill -9 to the first verdict",
        "s",
        "first suspicion + alpha * max(1, log10 n) * probe interval",
        formula.first_verdict_s,
    ),
    Curve("last", "kill -9 to the last verdict", "s", "first verdict + dissemination", formula.last_verdict_s),
    Curve(
        "last-no-grace",
        "kill -9 to the last verdict, restart grace 0",
        "s",
        "dissemination",
        formula.dissemination_s,
    ),
    Curve(
        "change",
        "tag change to the last observer",
        "s",
        "dissemination: 2 ln n / fan-out * gossip interval",
        formula.dissemination_s,
    ),
)
BY_KEY = {curve.key: curve for curve in CURVES}


class Growth:
    """The measurements so far."""

    def __init__(self) -> None:
        self.points: list[Point] = []

    def add(self, point: Point) -> QuantityRow:
        """Add a point. The sizes of each source must be added in ascending order."""
        self.points.append(point)
        return self._row(point)

    def rows(self, curve: Curve) -> list[QuantityRow]:
        """Return a curve's points, real ones first."""
        return [self._row(point) for point in self._points(curve, "real") + self._points(curve, "simulated")]

    def least(self, curve: Curve, source: Source) -> Point | None:
        """Return the point for the smallest cluster, or None if nothing was measured."""
        return next(iter(self._points(curve, source)), None)

    def as_json(self) -> dict[str, object]:
        """Return every curve by key, including empty ones."""
        return {
            curve.key: {
                "title": curve.title,
                "unit": curve.unit,
                "formula": curve.formula_text,
                "points": [row.as_json() for row in self.rows(curve)],
            }
            for curve in CURVES
        }

    def _points(self, curve: Curve, source: Source) -> list[Point]:
        mine = [point for point in self.points if point.curve is curve and point.source == source]
        return sorted(mine, key=lambda point: point.nodes)

    def _row(self, point: Point) -> QuantityRow:
        return QuantityRow(point, point.curve.expected(point.nodes, self.least(point.curve, point.source)))
