"""Every TCP connection between the members is reset several times a second, as by a faulty NAT or proxy.

Checks that no member is declared failed, and that all member lists agree afterward. A run in which no watch connection
was reset is vacuous, and fails.
"""

import time

from shoal.simulations.processes.agent_process import AgentProcess
from shoal.simulations.processes.checker import Finding
from shoal.simulations.processes.scenario import HEALED_WITHIN_S, Environment, RealScenario

PAUSE_MAX_S = 0.4
"""The longest pause between two rounds of resets. It is random, so that some resets hit a handshake or a sync."""


def play(environment: Environment) -> None:
    """Reset connections for the scenario's duration."""
    network, run_log = environment.start_private_cluster(), environment.run_log
    ports = [int(agent.gossip.rpartition(":")[2]) for agent in environment.agents]
    run_log.add_step(f"connections are reset for {environment.duration_s:g} s")
    until = run_log.now + environment.duration_s
    while run_log.now < until:
        run_log.count("connections reset", network.reset_connections(ports))
        time.sleep(environment.rng.uniform(0, PAUSE_MAX_S))
    closed = sum(map(_count_closed_watches, environment.agents))
    run_log.count("watches closed", closed)
    vacuous = Finding("not_vacuous", "", "no watch connection was reset")
    run_log.check("the agents noticed the resets", [] if closed else [vacuous])
    environment.expect_all_alive(HEALED_WITHIN_S)
    environment.expect_one_view()
    environment.check_nobody_failed("no member was declared failed")


def _count_closed_watches(agent: AgentProcess) -> int:
    return sum(
        entry["change"] == "watch-closed"
        for name in agent.rows()
        for entry in agent.get(f"/v1/cluster/explain/{name}")["entries"]
    )


SCENARIO = RealScenario(
    "connection_resets", "reset all TCP connections repeatedly; nobody fails", play, needs="resets", duration_s=30.0
)
