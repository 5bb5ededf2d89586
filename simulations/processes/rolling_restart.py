"""All members are restarted one at a time, in random order.

A random half leave gracefully on SIGINT and restart with --join. The others are stopped with SIGTERM, without leaving,
and restart after the scenario's duration. That delay plus their startup must fit in the stop grace period.

Checks that a departing member is shown as left, and a restarted one as alive with the same ID and a higher incarnation.
No member may be declared failed, and all member lists must agree at the end.
"""

import signal

from shoal.simulations.processes.agent_process import AgentProcess
from shoal.simulations.processes.checker import Finding
from shoal.simulations.processes.scenario import LEFT_WITHIN_S, RETURNED_WITHIN_S, Environment, RealScenario


def play(environment: Environment) -> None:
    """Restart each agent in turn."""
    environment.start_cluster()
    order = environment.rng.sample(environment.agents, environment.nodes)
    leavers = order[::2]
    for agent in order:
        before = agent.rows()[agent.name]
        if agent in leavers:
            _leave_and_join(environment, agent)
        else:
            _end_and_start(environment, agent)
        environment.expect_all_alive(RETURNED_WITHIN_S)
        environment.expect_same_self(before, RETURNED_WITHIN_S)
    environment.expect_one_view()
    environment.check_nobody_failed("no member was declared failed")


def _leave_and_join(environment: Environment, agent: AgentProcess) -> None:
    _end(environment, agent, signal.SIGINT)
    environment.expect_status(agent, "left", LEFT_WITHIN_S)
    contact = environment.rng.choice(environment.others(agent))
    agent.start(join=[contact.gossip])
    environment.run_log.add_step(f"{agent.name} restarted with --join {contact.name}")


def _end_and_start(environment: Environment, agent: AgentProcess) -> None:
    run_log = environment.run_log
    ended_at = run_log.now
    _end(environment, agent, signal.SIGTERM)
    run_log.rest(environment.duration_s - (run_log.now - ended_at), f"{agent.name} is down")
    agent.start()
    run_log.add_step(f"{agent.name} is back after {run_log.now - ended_at:.1f} s, without --join")


def _end(environment: Environment, agent: AgentProcess, number: signal.Signals) -> None:
    agent.send_signal(number)
    code = agent.wait_end()
    environment.run_log.add_step(f"{agent.name} stopped by {number.name}, exit code {code}")
    if code:
        environment.run_log.check(
            "", [Finding("exit_code", agent.name, f"{agent.name} exited with {code} on {number.name}, expected 0")]
        )


SCENARIO = RealScenario(
    "rolling_restart", "restart each agent in turn, with SIGINT and --join or with SIGTERM", play, duration_s=1.0
)
