"""A process is paused with SIGSTOP, first for 0.7 s and then for 20 s.

Checks that it accuses no member when it resumes. The short pause must cause no failure, and during the long one only
the paused member is declared failed. All members must see each other alive within 5 s of resuming.
"""

import signal
from collections import Counter

from shoal.simulations.processes.agent_process import AgentProcess
from shoal.simulations.processes.checker import accusations_by, accused_others
from shoal.simulations.processes.scenario import HEALED_WITHIN_S, WOKEN_WITHIN_S, Environment, RealScenario

SHORT_S = 0.7
"""Longer than the probe timeout, but shorter than any suspicion timeout."""
WATCHED_S = 4.0
"""How long to watch after resuming. Overdue timers would cause an accusation within one suspicion timeout."""


def play(environment: Environment) -> None:
    """Pause one agent twice."""
    environment.start_cluster()
    paused = environment.draw()

    known = _accusations(environment, paused)
    _pause(environment, paused, SHORT_S)
    environment.run_log.rest(WATCHED_S, f"{paused.name} is watched")
    _check_accusations(environment, paused, known)
    environment.check_nobody_failed("no member was declared failed")

    known = _accusations(environment, paused)
    _pause(environment, paused, environment.duration_s)
    within_s = WOKEN_WITHIN_S if environment.duration_s <= SCENARIO.duration_s else HEALED_WITHIN_S
    environment.expect_all_alive(within_s)
    environment.run_log.rest(WATCHED_S, f"{paused.name} is watched")
    _check_accusations(environment, paused, known)
    environment.check_nobody_failed(f"no member except {paused.name} was declared failed", paused)
    environment.expect_one_view()


def _pause(environment: Environment, paused: AgentProcess, duration_s: float) -> None:
    paused.send_signal(signal.SIGSTOP)
    try:
        environment.run_log.add_step(f"{paused.name} stopped")
        stopped_at = environment.run_log.now
        if duration_s >= environment.failed_within_s:
            environment.expect_status(paused, "failed", environment.failed_within_s)
        environment.run_log.rest(duration_s - (environment.run_log.now - stopped_at), f"{paused.name} is stopped")
    finally:
        paused.send_signal(signal.SIGCONT)
    environment.run_log.add_step(f"{paused.name} resumed after {environment.run_log.now - stopped_at:.1f} s")


def _accusations(environment: Environment, paused: AgentProcess) -> Counter[tuple[str, str]]:
    return accusations_by(environment.cluster.histories(), paused.name, paused.id)


def _check_accusations(environment: Environment, paused: AgentProcess, known: Counter[tuple[str, str]]) -> None:
    findings = accused_others(_accusations(environment, paused), known, paused.name)
    environment.run_log.check(f"{paused.name} accused nobody", findings)


SCENARIO = RealScenario(
    "paused_process", "pause an agent for 0.7 s and for 20 s; it accuses no member on resuming", play, duration_s=20.0
)
