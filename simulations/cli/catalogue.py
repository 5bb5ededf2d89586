"""The `list` command: show the scenarios, their checks and their options."""

from typing import Any

import click

from shoal.cli.output import print_text
from shoal.simulations.cli.printing import print_object
lazy from shoal.simulations.processes import REAL_SCENARIOS
lazy from shoal.simulations.scenarios import SCENARIOS


@click.command("list", short_help="List the scenarios, their checks and their options.")
@click.option("--json", "as_json", is_flag=True, help="Print the list as JSON.")
def command(as_json: bool) -> None:
    """List each scenario with its faults, its checks and the options that `run --set` accepts.

    \b
    Example:
      python -m shoal.simulations list
    """
    simulated = [
        {
            "name": scenario.name,
            "summary": scenario.summary,
            "promises": list(scenario.promises),
            "spared": scenario.false_positives.value,
            "options": dict(scenario.options),
            "sizes": list(scenario.sizes),
            "reached": list(scenario.reached),
        }
        for scenario in SCENARIOS.values()
    ]
    real = [{"name": real.name, "summary": real.summary, "needs": real.needs} for real in REAL_SCENARIOS.values()]
    if as_json:
        print_object({"scenarios": simulated, "real": real})
        return
    click.secho("Simulated (run, campaign, shrink):", bold=True)
    for scenario in simulated:
        _print(scenario)
    click.secho("\nReal processes (real):", bold=True)
    for other in real:
        needs = " (needs root)" if other["needs"] else ""
        print_text(f"  {click.style(other['name'], bold=True)}: {other['summary']}{needs}")


def _print(scenario: dict[str, Any]) -> None:
    print_text(f"  {click.style(scenario['name'], bold=True)}: {scenario['summary']}")
    for promise in dict.fromkeys([*scenario["promises"], scenario["spared"]]):
        print_text(f"      {promise}")
    for name, meaning in scenario["options"].items():
        print_text(f"      --set {name}=...  {meaning}")
