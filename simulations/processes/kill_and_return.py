"""A member is killed with SIGKILL, declared failed, and restarted from its data directory.

Checks that all other members detect the failure, and later see the member alive with the same ID and a higher
incarnation. No other member may be declared failed, and all member lists must agree at the end.
"""

from shoal.simulations.processes.scenario import RETURNED_WITHIN_S, Environment, RealScenario


def play(environment: Environment) -> None:
    """Kill one agent and restart it."""
    environment.start_cluster()
    victim = environment.draw()
    before = victim.rows()[victim.name]

    victim.kill()
    environment.run_log.add_step(f"{victim.name} killed")
    environment.expect_status(victim, "failed", environment.failed_within_s)

    victim.start()
    environment.run_log.add_step(f"{victim.name} restarted without --join")
    environment.expect_status(victim, "alive", RETURNED_WITHIN_S)
    environment.expect_same_self(before, RETURNED_WITHIN_S)
    environment.expect_one_view()
    environment.check_nobody_failed(f"no member except {victim.name} was declared failed", victim)


SCENARIO = RealScenario("kill_and_return", "kill -9 an agent, wait until it is declared failed, and restart it", play)
