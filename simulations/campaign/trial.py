"""One run of a campaign, identified by scenario and seed. It produces a result even if it raises."""

import time
import traceback
from dataclasses import dataclass, replace
from pathlib import Path

from msgspec.structs import replace as change

from shoal.simulations.machine import ROOT
from shoal.simulations.replay import PROGRAM, replay_command
from shoal.simulations.result import Result, Violation
from shoal.simulations.run import Run
from shoal.simulations.scenarios import SCENARIOS

EXCEPTION = "exception"
"""The checker name reported when a run raises an exception."""
LOST = "lost"
"""The checker name reported when a run's worker process dies."""
TEXT_LENGTH_MAX = 300
"""Exception messages are truncated to this length, because some quote their whole input."""


@dataclass(frozen=True, slots=True)
class Trial:
    """A run for a worker."""

    scenario: str
    seed: int
    nodes: int
    encode: bool = False
    keep_timeline: bool = False
    """Whether to keep the timeline and view sizes even if the run passes."""

    @property
    def command(self) -> str:
        """The replay command to report if no plan could be generated."""
        encode = " --encode" if self.encode else ""
        return f"{PROGRAM} run {self.scenario} --nodes {self.nodes} --seed {self.seed}{encode}"

    def run(self) -> Result:
        """Generate the plan and run it."""
        scenario = SCENARIOS[self.scenario]
        plan = scenario.plan(self.seed, self.nodes)
        if self.encode:
            plan = change(plan, encode=True)
        return carry_out(Run(plan, scenario), replay_command(plan, scenario))


def run_trial(trial: Trial) -> Result:
    """Run a trial. An exception counts as a violation."""
    began = time.perf_counter()
    try:
        result = trial.run()
    except Exception as error:  # a run that fails to start must not abort the campaign
        return failed_result(trial, EXCEPTION, describe(error), time.perf_counter() - began)
    return result if result.violations or trial.keep_timeline else replace(result, timeline=(), views=())


def carry_out(run: Run, command: str) -> Result:
    """Execute a run. An exception is added as a violation to the results recorded so far."""
    began = time.perf_counter()
    try:
        return run.carry_out(command)
    except Exception as error:  # an exception from the engine is a finding
        violation = Violation(EXCEPTION, run.world.now, "", describe(error))
        violations = [*run.watch.violations, violation]
        return run.result(violations, time.perf_counter() - began, command)


def describe(error: BaseException) -> str:
    """Describe an exception and its innermost frame in one line, with the path relative to the repository."""
    words = " ".join(str(error).split())[:TEXT_LENGTH_MAX]
    raised = f"{type(error).__name__}: {words}" if words else type(error).__name__
    frames = traceback.extract_tb(error.__traceback__)
    if not frames:
        return f"raised {raised}"
    file = Path(frames[-1].filename)
    shown = file.relative_to(ROOT) if file.is_relative_to(ROOT) else Path(file.name)
    return f"raised {raised} ({shown.as_posix()}:{frames[-1].lineno} in {frames[-1].name})"


def failed_result(trial: Trial, checker: str, text: str, wall_s: float = 0.0) -> Result:
    """Return a placeholder result for a run that failed without producing one."""
    return Result(
        scenario=trial.scenario,
        seed=trial.seed,
        nodes=trial.nodes,
        profile="",
        digest="",
        violations=(Violation(checker, 0.0, "", text),),
        counts={},
        virtual_s=0.0,
        wall_s=wall_s,
        events=0,
        command=trial.command,
        encode=trial.encode,
    )
