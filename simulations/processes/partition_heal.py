"""The network is partitioned into two random halves, and later healed.

Checks that each half declares the other half failed, and none of its own members. Within 30 s of healing, all members
must see each other alive without intervention, and every name must keep its ID and address.
"""

from shoal.simulations.processes.checker import Statuses, binding_moved, bindings
from shoal.simulations.processes.scenario import HEALED_WITHIN_S, PARTED_WITHIN_S, Environment, RealScenario


def play(environment: Environment) -> None:
    """Partition the network, wait, and heal it."""
    network = environment.start_wired_cluster()
    numbers = environment.rng.sample(range(1, environment.nodes + 1), environment.nodes)
    halves = sorted(numbers[: environment.nodes // 2]), sorted(numbers[environment.nodes // 2 :])
    half_of = {f"n{number}": half for half in (0, 1) for number in halves[half]}
    before = bindings(environment.cluster.seed.rows())

    cut_at = environment.run_log.now
    network.cut(*halves)
    environment.run_log.add_step(
        " | ".join(" ".join(f"n{number}" for number in half) for half in halves) + "  network partitioned"
    )
    parted: dict[str, Statuses] = {
        seer: {name: "alive" if half_of[name] == half_of[seer] else "failed" for name in half_of} for seer in half_of
    }
    environment.expect_statuses("each half sees itself alive and the other half failed", parted, PARTED_WITHIN_S)
    left_s = environment.duration_s - (environment.run_log.now - cut_at)
    if left_s > 0:
        environment.run_log.rest(left_s, "holding the partition")
        environment.expect_statuses("the views are unchanged", parted, 1)

    network.heal()
    environment.run_log.add_step("partition healed")
    environment.expect_all_alive(HEALED_WITHIN_S)
    environment.expect_one_view()
    environment.run_log.check("every name keeps its ID and address", binding_moved(environment.cluster.views(), before))
    environment.check_verdicts(
        "no member was declared failed by its own half", lambda seer, subject: half_of[seer] != half_of.get(subject)
    )


SCENARIO = RealScenario(
    "partition_heal",
    "partition the cluster into two halves, then heal it",
    play,
    needs="network",
    nodes_min=4,
    duration_s=60.0,
)
