"""Parse and validate scenario names, seed ranges, options and saved plans."""

from collections.abc import Sequence
from math import isfinite
from pathlib import Path

import click
import msgspec

from shoal.node.runtime.suggestion import describe_unknown
from shoal.protocol.error import InvalidRequest
from shoal.simulations.plan import Plan, decode_plan
from shoal.simulations.scenario import Scenario
from shoal.simulations.scenarios import SCENARIOS

NODES_MAX = 20_000
"""Twice the largest benchmarked cluster, which is about all that fits in one process's memory."""
SEEDS_MAX = 1_000_000
"""The limit per campaign: about a week on two cores for one scenario."""
PLAN_SIZE_MAX = 16 * 1024 * 1024
"""In bytes. A typical plan takes a few thousand."""


def find_scenario(name: str) -> Scenario:
    """Look up a scenario by name.

    Raises:
        InvalidRequest: the name is unknown. The message suggests the closest match.
    """
    scenario = SCENARIOS.get(name)
    if scenario is None:
        raise InvalidRequest(f"{describe_unknown('scenario', name, SCENARIOS)} (see `list`)")
    return scenario


def choose_scenarios(names: str) -> list[Scenario]:
    """Return the distinct scenarios in a comma-separated list, or all scenarios if the list is empty.

    Raises:
        InvalidRequest: a name is unknown.
    """
    if not names.strip():
        return list(SCENARIOS.values())
    chosen = dict.fromkeys(name.strip() for name in names.split(",") if name.strip())
    return [find_scenario(name) for name in chosen]


def parse_seeds(text: str) -> Sequence[int]:
    """Parse comma-separated seeds and inclusive ranges `A..B`, dropping duplicates.

    Raises:
        InvalidRequest: the syntax is invalid, or there are too many seeds.
    """
    parts = [_parse_range(part) for part in text.split(",")]
    count = sum(map(len, parts))
    if count > SEEDS_MAX:
        raise InvalidRequest(f"too many seeds: {count} (the limit is {SEEDS_MAX})")
    return tuple(dict.fromkeys(seed for part in parts for seed in part))


def _parse_range(text: str) -> range:
    first, dots, last = text.partition("..")
    try:
        begin = int(first)
        end = int(last) if dots else begin
    except ValueError:
        raise InvalidRequest(f"seeds must be a number or a range such as 1..100, not {text!r}") from None
    if end < begin:
        raise InvalidRequest(f"seeds must be a range A..B with A at most B, not {text!r}")
    if begin < 0:
        raise InvalidRequest(f"seeds must be 0 or more, not {begin}")
    return range(begin, end + 1)


def parse_options(pairs: Sequence[str]) -> dict[str, str]:
    """Parse the name=value pairs of `--set`.

    Raises:
        InvalidRequest: a pair lacks a name or a value.
    """
    options: dict[str, str] = {}
    for pair in pairs:
        name, equals, value = pair.partition("=")
        if not equals or not name or not value:
            raise InvalidRequest(f"--set takes name=value, not {pair!r}")
        options[name] = value
    return options


def draw_plan(scenario: Scenario, seed: int, nodes: int | None, options: dict[str, str]) -> Plan:
    """Generate the plan of a run. The cluster size defaults to the one that a campaign would use.

    Raises:
        InvalidRequest: too few or too many nodes, or an option that the scenario does not have.
    """
    count = scenario.size(seed) if nodes is None else nodes
    check_nodes(count)
    try:
        return scenario.plan(seed, count, options)
    except InvalidRequest:
        raise
    except IndexError, ValueError:  # the scenario samples more nodes than exist
        raise InvalidRequest(f"{count} nodes are too few for {scenario.name}") from None


def check_nodes(count: int) -> None:
    """Validate a cluster size.

    Raises:
        InvalidRequest: the size is not between 1 and `NODES_MAX`.
    """
    if not 1 <= count <= NODES_MAX:
        raise InvalidRequest(f"a run must have 1 to {NODES_MAX} nodes, not {count}")


def check_duration(duration: float) -> None:
    """Validate a duration.

    Raises:
        InvalidRequest: the duration is negative or not finite.
    """
    if not isfinite(duration) or duration < 0:
        raise InvalidRequest(f"the duration must be 0 or more virtual seconds, not {duration:g}")


def read_plan(file: Path, scenario: Scenario) -> Plan:
    """Read a saved plan.

    Raises:
        InvalidRequest: the file is unreadable, invalid, or belongs to another scenario.
    """
    try:
        with file.open("rb") as stored:
            text = stored.read(PLAN_SIZE_MAX + 1)
    except OSError as error:
        raise InvalidRequest(f"{file} cannot be read: {error.strerror}") from None
    if len(text) > PLAN_SIZE_MAX:
        raise InvalidRequest(f"{file} is not a plan: it has more than {PLAN_SIZE_MAX} bytes")
    try:
        plan = decode_plan(text)
    except (msgspec.DecodeError, UnicodeDecodeError) as error:
        raise InvalidRequest(f"{file} is not a plan: {error}") from None
    if plan.scenario != scenario.name:
        raise InvalidRequest(f"{file} is a plan for {plan.scenario}, not for {scenario.name}")
    check_nodes(plan.nodes)
    for number in (plan.lasts_s, *(planned.at for planned in plan.faults)):
        check_duration(number)
    return plan


def write_file(file: Path, content: bytes) -> None:
    """Write a text file.

    Raises:
        InvalidRequest: the file cannot be written.
    """
    try:
        file.write_bytes(content)
    except OSError as error:
        raise InvalidRequest(f"{file} cannot be written: {error.strerror}") from None


encode_option = click.option("--encode", is_flag=True, help="Serialize and encrypt messages as a real node does.")
scenarios_option = click.option(
    "--scenarios", "names", metavar="A,B", default="", help="Scenarios to include (default: all)."
)
