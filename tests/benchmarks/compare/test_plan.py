"""The order in which a comparison runs its clusters."""

from shoal.benchmarks.compare.lifecycle import STAGES, ComparisonScale
from shoal.benchmarks.compare.plan import ComparisonOptions, ProductTurn, make_plan
from shoal.benchmarks.compare.products.kinship import Kinship
from shoal.benchmarks.compare.products.serf import Serf
from shoal.benchmarks.compare.products.shoal import Shoal

PRODUCTS = [Shoal(), Serf(), Kinship()]


def _plan(*stages: str, starts: int = 0, hog_s: float = 0.0, repetitions: int = 2) -> list[ProductTurn]:
    return make_plan(
        PRODUCTS, ComparisonOptions((5, 20), stages, repetitions, starts, hog_s, seed=1), ComparisonScale()
    )


def test_plan_rotates_the_products() -> None:
    turns = [(turn.number, turn.node_count, turn.product.name) for turn in _plan("start")]
    order = ["shoal", "serf", "kinship", "serf", "kinship", "shoal"]
    assert [name for _, _, name in turns] == [*order[:3], *order[:3], *order[3:], *order[3:]]
    assert [(number, size) for number, size, _ in turns[::3]] == [(1, 5), (1, 20), (2, 5), (2, 20)]


def test_plan_has_plain_clusters_of_peers_only() -> None:
    """Only peers have clusters without encryption: Shoal has no such mode."""
    plain = [turn.product.name for turn in _plan(*STAGES) if turn.kind == "plain"]
    assert plain == ["serf", "kinship"] * 4


def test_plan_runs_the_stages_with_other_settings_for_shoal_only() -> None:
    turns = [(turn.kind, turn.product.name) for turn in _plan("no-grace", "watch", repetitions=1)]
    assert turns == [("no-grace", "shoal"), ("watch", "shoal")] * 2


def test_fault_stages_and_repetitions_share_one_cluster() -> None:
    turns = [(turn.kind, turn.node_count, turn.product.name) for turn in _plan("host", "partition", repetitions=3)]
    assert turns == [("faults", size, name) for size in (5, 20) for name in ("shoal", "serf")]


def test_each_product_loses_twelve_hosts_even_in_one_repetition() -> None:
    plan = _plan("host", "rack", repetitions=1)
    assert [(turn.rounds.count("host"), turn.rounds.count("rack")) for turn in plan] == [(12, 1)] * 4


def test_partition_alone_alternates_between_clusters_that_stay_up() -> None:
    plan = _plan("partition", repetitions=2)
    small = [(turn.product.name, turn.rounds[-1], turn.keeps_clusters) for turn in plan[:6]]
    assert small == [
        ("shoal", "formation", True),
        ("serf", "formation", True),
        ("shoal", "partition", True),
        ("serf", "partition", True),
        ("serf", "partition", True),
        ("shoal", "partition", False),
    ]
    assert [turn.node_count for turn in plan] == [5] * 6 + [20] * 6


def test_racks_alternate_too() -> None:
    plan = _plan("rack", "partition", repetitions=2)
    assert [(turn.product.name, turn.rounds[-1]) for turn in plan[2:10]] == [
        (name, stage) for stage in ("rack", "partition") for name in ("shoal", "serf", "serf", "shoal")
    ]


def test_starts_and_load_can_run_without_lifecycles() -> None:
    """Starts use the largest cluster, and the products alternate under load."""
    plan = _plan(starts=2, hog_s=90.0)
    assert [turn.node_count for turn in plan if turn.kind == "starts"] == [20] * 6
    hogs = [turn for turn in plan if turn.kind == "hog"]
    assert [turn.duration_s for turn in hogs] == [60.0] * 3 + [30.0] * 3
    assert {turn.kind for turn in plan} == {"starts", "hog"}
    for product in PRODUCTS:
        assert sum(turn.duration_s for turn in hogs if turn.product is product) == 90.0
