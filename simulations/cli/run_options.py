"""Turn command-line options into a plan, either generated or loaded from a file."""

import functools
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import click
from msgspec.structs import replace

from shoal.protocol.error import InvalidRequest
from shoal.simulations.cli.arguments import (
    check_duration,
    check_nodes,
    draw_plan,
    encode_option,
    find_scenario,
    parse_options,
    read_plan,
)
from shoal.simulations.plan import Plan
from shoal.simulations.replay import replay_command, stored_command
from shoal.simulations.scenario import Scenario

SEED = 1


@dataclass(frozen=True, slots=True)
class RunOptions:
    """A run, and the command line that reproduces it."""

    scenario: Scenario
    plan: Plan
    line: str


def order_command(function: Callable[..., None]) -> Callable[..., None]:
    """Add SCENARIO and the plan options to a command. The callback receives them as `order`."""

    @click.argument("scenario_name", metavar="SCENARIO")
    @click.option("--nodes", type=int, metavar="N", help="Initial cluster size (default: chosen by the seed).")
    @click.option("--seed", type=int, metavar="S", help=f"Random seed (default: {SEED}).")
    @click.option("--duration", type=float, metavar="D", help="Minimum virtual seconds before faults are lifted.")
    @click.option("--profile", type=click.Choice(["lan", "wan", "local"]), help="Timing profile of the nodes.")
    @encode_option
    @click.option("--set", "pairs", metavar="NAME=VALUE", multiple=True,
                  help="Set a scenario option (see `list`) or an agent setting. Repeatable.")  # fmt: skip
    @click.option("--plan", "plan_file", metavar="FILE", type=click.Path(path_type=Path),
                  help="Run a saved plan instead of generating one.")  # fmt: skip
    @functools.wraps(function)
    def command(
        scenario_name: str,
        nodes: int | None,
        seed: int | None,
        duration: float | None,
        profile: str | None,
        encode: bool,
        pairs: tuple[str, ...],
        plan_file: Path | None,
        **others: Any,
    ) -> None:
        changes = {"seed": seed, "nodes": nodes, "profile": profile, "lasts_s": duration, "encode": encode or None}
        function(order=place_order(scenario_name, changes, parse_options(pairs), plan_file), **others)

    return command


def place_order(name: str, wanted: dict[str, Any], options: dict[str, str], plan_file: Path | None) -> RunOptions:
    """Generate or load the plan, and override the fields in `wanted` that are not None.

    Raises:
        InvalidRequest: a scenario or option is unknown, a number is out of range, or the plan file is invalid.
    """
    scenario = find_scenario(name)
    changes = {field: value for field, value in wanted.items() if value is not None}
    if plan_file is None:
        drawn = draw_plan(scenario, changes.pop("seed", SEED), changes.pop("nodes", None), options)
        plan = _change(drawn, changes)  # the scenario may use fewer nodes than requested
        return RunOptions(scenario, plan, replay_command(plan, scenario))
    if options:
        raise InvalidRequest("--set cannot be combined with --plan: a saved plan is already generated")
    stored = read_plan(plan_file, scenario)
    plan = _change(stored, changes)
    return RunOptions(scenario, plan, stored_command(plan, stored, str(plan_file)))


def _change(plan: Plan, changes: dict[str, Any]) -> Plan:
    plan = replace(plan, **changes)
    check_nodes(plan.nodes)
    check_duration(plan.lasts_s)
    return plan
