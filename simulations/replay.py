"""Builds the command that reproduces a run."""

import shlex

from shoal.node.process.shell import python_command
from shoal.protocol.error import InvalidRequest
from shoal.simulations.plan import Plan
from shoal.simulations.scenario import Scenario

PROGRAM = "python -m shoal.simulations"
"""Results and reports travel between machines, so their commands name no particular interpreter."""


def local_command(command: str) -> str:
    """Return a result's command for this machine's shell, where `python` may be another interpreter or missing."""
    return python_command() + command.removeprefix("python") if command.startswith("python ") else command


def replay_command(plan: Plan, scenario: Scenario) -> str:
    """Return the command that regenerates and runs this plan.

    The command has options only for what differs from the plan generated for the same seed, nodes and options. A plan
    with other changes must be stored in a file; see `stored_command`.
    """
    words = ["run", scenario.name, "--nodes", str(plan.nodes), "--seed", str(plan.seed)]
    for name, value in plan.options.items():
        words += ["--set", f"{name}={value}"]
    return _write(words + _differences(plan, _drawn(plan, scenario)))


def stored_command(plan: Plan, stored: Plan, file: str) -> str:
    """Return the command that runs the plan stored in `file`, including any overrides applied after loading it."""
    words = ["run", plan.scenario, "--plan", file]
    if plan.nodes != stored.nodes:
        words += ["--nodes", str(plan.nodes)]
    if plan.seed != stored.seed:
        words += ["--seed", str(plan.seed)]
    return _write(words + _differences(plan, stored))


def _drawn(plan: Plan, scenario: Scenario) -> Plan | None:
    """Regenerate the plan, or return None if its scenario cannot."""
    try:
        return scenario.plan(plan.seed, plan.nodes, plan.options)
    except InvalidRequest, IndexError, ValueError:
        return None


def _differences(plan: Plan, base: Plan | None) -> list[str]:
    words: list[str] = []
    if base is not None and plan.profile != base.profile:
        words += ["--profile", plan.profile]
    if base is not None and plan.lasts_s != base.lasts_s:
        words += ["--duration", write_number(plan.lasts_s)]
    if plan.encode and not (base is not None and base.encode):
        words.append("--encode")
    return words


def write_number(value: float) -> str:
    """Format a number so that it round-trips, without a trailing ".0"."""
    return str(int(value)) if value.is_integer() else repr(value)


def _write(words: list[str]) -> str:
    return f"{PROGRAM} {shlex.join(words)}"
