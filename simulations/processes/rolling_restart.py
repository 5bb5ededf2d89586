"""Every member is restarted, one after the other, in an order drawn from the seed.

Half of them, by lot, leave with Ctrl-C (SIGINT) and are started again with --join; the others are ended by SIGTERM,
without a leave, and are started again after the scenario's duration. That and their startup must fit in the restart
grace period.

What must hold: a member that leaves is shown left; one that returns is shown alive, with the id it had and a higher
incarnation; none is ever declared failed; in the end all list the same.
"""

import signal

from shoal.simulations.processes.agent_process import AgentProcess
from shoal.simulations.processes.checker import Finding
from shoal.simulations.processes.scenario import LEFT_WITHIN_S, RETURNED_WITHIN_S, Environment, RealScenario


def play(environment: Environment) -> None:
    """Restart all, each in its turn."""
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
    environment.check_nobody_failed("nobody was ever held failed")


def _leave_and_join(environment: Environment, agent: AgentProcess) -> None:
    _end(environment, agent, signal.SIGINT)
    environment.expect_status(agent, "left", LEFT_WITHIN_S)
    contact = environment.rng.choice(environment.others(agent))
    agent.start(join=[contact.gossip])
    environment.run_log.add_step(f"{agent.name} started again with --join {contact.name}")


def _end_and_start(environment: Environment, agent: AgentProcess) -> None:
    run_log = environment.run_log
    ended_at = run_log.now
    _end(environment, agent, signal.SIGTERM)
    run_log.rest(environment.duration_s - (run_log.now - ended_at), f"{agent.name} is down")
    agent.start()
    run_log.add_step(f"{agent.name} listens again after {run_log.now - ended_at:.1f} s, without --join")


def _end(environment: Environment, agent: AgentProcess, number: signal.Signals) -> None:
    agent.send_signal(number)
    code = agent.wait_end()
    environment.run_log.add_step(f"{agent.name} ended by {number.name}, exit code {code}")
    if code:
        environment.run_log.check(
            "", [Finding("exit_code", agent.name, f"{number.name} ended {agent.name} with {code}, not 0")]
        )


SCENARIO = RealScenario(
    "rolling_restart", "restart each in turn, by SIGINT and --join or by SIGTERM", play, duration_s=1.0
)
