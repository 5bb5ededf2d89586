"""Plan the order of a comparison. Products alternate, so that background load affects them equally."""

from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass, replace
from random import Random

from shoal.benchmarks.compare.cpu_load import run_under_load
from shoal.benchmarks.compare.faults import FAULT_PRODUCTS, FORMATION, STANDBY, FaultClusters, list_rounds
from shoal.benchmarks.compare.lifecycle import (
    ComparisonScale,
    LifecycleResult,
    Report,
    run_lifecycle,
    run_plain,
    run_start,
)
from shoal.benchmarks.compare.messaging.stage import CLIENTS, run_events
from shoal.benchmarks.compare.overload import run_overload
from shoal.benchmarks.compare.products.product import Product
from shoal.benchmarks.compare.products.shoal import Shoal
from shoal.benchmarks.compare.row import EVENTS, FAULTS, HOG, NO_GRACE, OVERLOAD, STARTS, WATCH
from shoal.benchmarks.compare.summary import OURS
from shoal.benchmarks.compare.watch import run_watch_cost, run_without_grace

MILLICORES = 10


@dataclass(frozen=True, slots=True)
class ComparisonOptions:
    """The options of a run."""

    node_counts: Sequence[int]
    """At least 3 each: one is killed, another leaves, and the first stays."""
    stages: Collection[str]
    """The stages of each lifecycle. If empty, no lifecycle is run."""
    repetitions: int
    starts: int
    """Additional timed starts of the largest cluster."""
    hog_s: float
    """Additional time under CPU load, per product."""
    seed: int
    millicores: int = MILLICORES
    """The CPU limit of a starved agent."""


@dataclass(frozen=True, slots=True)
class ProductTurn:
    """One cluster of one product, or some of the fault rounds on it."""

    kind: str
    """`cycle`, `plain`, `events`, `faults`, `no-grace`, `watch`, `starts`, `hog` or an overload stage."""
    product: Product
    node_count: int
    number: int
    """The repetition number, starting at 1."""
    duration_s: float = 0.0
    """The duration of the CPU load, for `hog` only."""
    rounds: tuple[str, ...] = ()
    """The rounds to run, for `faults` only."""
    keeps_clusters: bool = False
    """Whether the fault clusters that are running stay up after this turn."""

    @property
    def title(self) -> str:
        """The name shown in the output."""
        what = "" if self.kind == "cycle" else f" {self.kind}"
        return f"{self.product.name}{what}, N = {self.node_count}, no. {self.number}"

    def carry_out(
        self, selection: ComparisonOptions, scale: ComparisonScale, clusters: FaultClusters, report: Report
    ) -> LifecycleResult:
        """Run the cluster. Raises ClusterBroke as `lifecycle.run_lifecycle`."""
        # the same nodes die in every product's cluster of this repetition
        rng = Random(f"{selection.seed}/{self.node_count}/{self.number}")
        match self.kind:
            case "no-grace":
                return run_without_grace(self.node_count, scale, rng, report)
            case "watch":
                return run_watch_cost(self.node_count, scale, report)
            case "plain":
                return run_plain(self.product, self.node_count, scale, report)
            case "events":
                return run_events(self.product, self.node_count, scale, report)
            case "faults":
                return clusters.run(self.product, self.node_count, self.rounds, rng, report)
            case "starts":
                return run_start(self.product, self.node_count, scale, report)
            case "hog":
                return run_under_load(self.product, self.node_count, self.duration_s, scale, report)
            case stage if stage in OVERLOAD:
                assert isinstance(self.product, Shoal)
                return run_overload(stage, self.product, self.node_count, selection.millicores, scale, report)
            case _:
                return run_lifecycle(self.product, self.node_count, selection.stages, scale, rng, report)


def make_plan(products: Sequence[Product], selection: ComparisonOptions, scale: ComparisonScale) -> list[ProductTurn]:
    """Return the clusters to run. Each repetition covers every size and product, and rotates the product order."""
    return [
        *_cycles(products, selection),
        *_faults([product for product in products if product.name in FAULT_PRODUCTS], selection, scale),
        *_starts(products, selection),
        *_hogs(products, selection, scale),
    ]


def _cycles(products: Sequence[Product], selection: ComparisonOptions) -> Iterator[ProductTurn]:
    stages = {*selection.stages} - {EVENTS, NO_GRACE, WATCH, *FAULTS, *OVERLOAD}
    for number in range(1, selection.repetitions + 1):
        for node_count in selection.node_counts:
            for product in _in_turn(products, number):
                if stages and (stages != {"plain"} or not product.may_be_plain):
                    yield ProductTurn("cycle", product, node_count, number)
                if "plain" in selection.stages and product.may_be_plain:
                    yield ProductTurn("plain", product, node_count, number)
                if EVENTS in selection.stages and product.name in CLIENTS:
                    yield ProductTurn(EVENTS, product, node_count, number)
                for kind in (NO_GRACE, WATCH):
                    if kind in selection.stages and product.name == OURS:
                        yield ProductTurn(kind, product, node_count, number)
                for kind in OVERLOAD:
                    if kind in selection.stages and isinstance(product, Shoal):
                        yield ProductTurn(kind, product, node_count, number)


def _faults(products: Sequence[Product], selection: ComparisonOptions, scale: ComparisonScale) -> Iterator[ProductTurn]:
    rounds = list_rounds(selection.stages, selection.repetitions, scale)
    for node_count in selection.node_counts:
        if len(rounds) > 1 and {*rounds} <= {"rack", "partition"}:
            yield from _alternating(products, node_count, rounds)
        elif rounds:
            for product in products:
                yield ProductTurn("faults", product, node_count, 1, rounds=(FORMATION, *rounds))


def _alternating(products: Sequence[Product], node_count: int, rounds: Sequence[str]) -> list[ProductTurn]:
    """Form every cluster first and stop them together, so that each round has the others idle beside it."""
    turns = [
        ProductTurn("faults", product, node_count, 1, rounds=(FORMATION,), keeps_clusters=True) for product in products
    ]
    turns += [
        ProductTurn("faults", product, node_count, number, rounds=(STANDBY, stage), keeps_clusters=True)
        for number, stage in enumerate(rounds, 1)
        for product in _in_turn(products, number)
    ]
    return [*turns[:-1], replace(turns[-1], keeps_clusters=False)]


def _starts(products: Sequence[Product], selection: ComparisonOptions) -> Iterator[ProductTurn]:
    for number in range(1, selection.starts + 1):
        for product in _in_turn(products, number):
            yield ProductTurn(STARTS, product, max(selection.node_counts), number)


def _hogs(products: Sequence[Product], selection: ComparisonOptions, scale: ComparisonScale) -> Iterator[ProductTurn]:
    left_s, number = selection.hog_s, 0
    while left_s > 0:
        number += 1
        for product in _in_turn(products, number):
            yield ProductTurn(HOG, product, scale.hog_nodes, number, min(left_s, scale.slice_s))
        left_s -= scale.slice_s


def _in_turn(products: Sequence[Product], number: int) -> list[Product]:
    first = (number - 1) % len(products)
    return [*products[first:], *products[:first]]
