"""For one minute, 20% of the UDP and TCP packets between members are dropped in each direction.

Checks that no member is declared failed, although many are suspected, and that all member lists agree once the loss
ends. A run in which no packet was lost is vacuous, and fails.
"""

from shoal.simulations.processes.checker import Finding
from shoal.simulations.processes.scenario import HEALED_WITHIN_S, Environment, RealScenario

LOSS_PERCENT = 20
"""A ping and its ack both arrive 64% of the time."""


def play(environment: Environment) -> None:
    """Drop packets for the scenario's duration."""
    network = environment.start_wired_cluster()
    network.lose(LOSS_PERCENT)
    environment.run_log.add_step(f"dropping {LOSS_PERCENT}% of packets in each direction")
    environment.run_log.rest(environment.duration_s, "dropping packets")
    lost = network.lost()
    network.heal()
    environment.run_log.add_step(f"network restored; {lost} packets were lost")
    environment.run_log.count("packets lost", lost)
    environment.run_log.count(
        "probes in vain", sum(int(agent.metric("shoal_probe_failures_total")) for agent in environment.agents)
    )
    environment.run_log.check(
        "packet loss occurred", [] if lost else [Finding("not_vacuous", "", "no packet was lost")]
    )
    environment.check_nobody_failed("no member was declared failed")
    environment.expect_all_alive(HEALED_WITHIN_S)
    environment.expect_one_view()


SCENARIO = RealScenario(
    "lossy_network",
    f"drop {LOSS_PERCENT}% of packets in each direction; no member fails",
    play,
    needs="network",
    duration_s=60.0,
)
