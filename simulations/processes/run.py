"""Run one scenario: check its prerequisites, set up its environment, and report the result."""

import json
import sys
import tempfile
from dataclasses import asdict
from pathlib import Path
from typing import Any

from shoal.client.error import ClientError
from shoal.node.config.parse import GRACE_MAX_S
from shoal.node.runtime.suggestion import describe_unknown
from shoal.simulations.processes import (
    connection_resets,
    disk,
    full_disk,
    kill_and_return,
    lossy_network,
    network,
    partition_heal,
    paused_process,
    private_network,
    rolling_restart,
)
from shoal.simulations.processes.agent_process import ExpectationFailed
from shoal.simulations.processes.checker import Finding
from shoal.simulations.processes.child import signals_interrupt
from shoal.simulations.processes.run_log import PromiseBroken, RunLog
from shoal.simulations.processes.scenario import RealScenario, open_environment
from shoal.simulations.replay import PROGRAM, local_command

EXIT_HELD = 0
EXIT_VIOLATED = 1
EXIT_USAGE = 2
EXIT_CANNOT_RUN = 3
NODES_MAX = 50
"""Each agent is a Python process of about 40 MiB. A larger cluster would only test the machine's limits."""

REAL_SCENARIOS: dict[str, RealScenario] = {
    module.SCENARIO.name: module.SCENARIO
    for module in (
        kill_and_return,
        rolling_restart,
        partition_heal,
        lossy_network,
        connection_resets,
        paused_process,
        full_disk,
    )
}


def run_real(
    name: str,
    *,
    nodes: int | None = None,
    seed: int = 1,
    duration_s: float | None = None,
    restart_grace_s: float | None = None,
    as_json: bool = False,
) -> int:
    """Run a scenario over real processes and print the result; return the exit code.

    Exit codes: 0 success, 1 violation, 2 invalid argument, 3 missing prerequisite. The last two print one line to
    stderr. `nodes` and `duration_s` (the length of the fault) default to the scenario's values. `restart_grace_s` is
    passed to every agent. SIGTERM and SIGHUP clean up and raise KeyboardInterrupt, like Ctrl-C.
    """
    wrong = _what_is_wrong(name, nodes, duration_s, restart_grace_s)
    if wrong:
        return _refuse(wrong, EXIT_USAGE)
    scenario = REAL_SCENARIOS[name]
    directory = Path(tempfile.mkdtemp(prefix="shoal-real-"))
    run_log = RunLog(quiet=as_json)
    count = scenario.nodes if nodes is None else nodes
    duration = scenario.duration_s if duration_s is None else duration_s
    options = () if restart_grace_s is None else ("--restart-grace", f"{restart_grace_s:g}")
    with signals_interrupt():
        if missing := why_not(scenario, directory):
            directory.rmdir()
            return _refuse(f"{name} cannot run here: {missing}", EXIT_CANNOT_RUN)
        _play(scenario, directory, count, duration, seed, run_log, options)
    command = f"{PROGRAM} real {name} --nodes {count} --seed {seed}"
    if scenario.duration_s:
        command += f" --duration {duration:g}"
    _print_end(scenario, count, seed, run_log, directory, " ".join((command, *options)), as_json=as_json)
    return EXIT_VIOLATED if run_log.violations else EXIT_HELD


def why_not(scenario: RealScenario, directory: Path) -> str:
    """Return a scenario's missing prerequisite, or an empty string. Leaves nothing in `directory`."""
    match scenario.needs:
        case "network":
            return network.why_not()
        case "resets":
            return private_network.why_no_resets()
        case "disk":
            return disk.why_not(directory)
        case "":
            return ""


def _what_is_wrong(name: str, nodes: int | None, duration_s: float | None, restart_grace_s: float | None) -> str:
    if name not in REAL_SCENARIOS:
        return f"{describe_unknown('scenario', name, REAL_SCENARIOS)}; there are {', '.join(REAL_SCENARIOS)}"
    nodes_min = REAL_SCENARIOS[name].nodes_min
    if nodes is not None and not nodes_min <= nodes <= NODES_MAX:
        return f"{name} needs {nodes_min} to {NODES_MAX} nodes, not {nodes}"
    if duration_s is not None and not 0 <= duration_s < float("inf"):
        return f"the duration must be 0 or more seconds, not {duration_s:g}"
    if restart_grace_s is not None and not 0 <= restart_grace_s <= GRACE_MAX_S:
        return f"the restart grace period must be 0 to {GRACE_MAX_S:g} seconds, not {restart_grace_s:g}"
    return ""


def _refuse(sentence: str, code: int) -> int:
    print(sentence, file=sys.stderr)
    return code


def _play(
    scenario: RealScenario,
    directory: Path,
    nodes: int,
    duration_s: float,
    seed: int,
    run_log: RunLog,
    options: tuple[str, ...],
) -> None:
    """Run the scenario and count its events. An error that aborts it is recorded as a violation."""
    with open_environment(directory, nodes, duration_s, seed, run_log) as environment:
        environment.cluster.options += options
        try:
            scenario.play(environment)
        except PromiseBroken:
            pass
        except (ExpectationFailed, ClientError, OSError) as error:
            run_log.check("", [Finding("goes_on", "", f"the scenario was aborted: {error}")])
        environment.count_changes()


def _print_end(
    scenario: RealScenario, nodes: int, seed: int, run_log: RunLog, directory: Path, command: str, *, as_json: bool
) -> None:
    if as_json:
        print(json.dumps(_answer(scenario, nodes, seed, run_log, command)))
        return
    reached = ", ".join(f"{what} {number}" for what, number in run_log.counts.items())
    print(f"\nreached: {reached}")
    size = f"{nodes} nodes, seed {seed}, {run_log.now:.1f} s"
    if not run_log.violations:
        print(f"{scenario.name}: no violations ({size})")
        return
    broken = len(run_log.violations)
    print(f"{scenario.name}: {broken} violation{'' if broken == 1 else 's'} ({size})")
    print(f"  first: {run_log.violations[0].text}")
    print(f"  the agents' logs: {directory}")
    print(f"  replay: {local_command(command)}")


def _answer(scenario: RealScenario, nodes: int, seed: int, run_log: RunLog, command: str) -> dict[str, Any]:
    return {
        "scenario": scenario.name,
        "seed": seed,
        "nodes": nodes,
        "violations": [asdict(violation) for violation in run_log.violations],
        "counts": run_log.counts,
        "wall_s": round(run_log.now, 3),
        "steps": [asdict(step) for step in run_log.steps],
        "command": command,
    }
