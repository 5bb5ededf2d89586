"""The `behaviour` command: compare the behavior of engines and nodes with saved hashes."""

import click

from shoal.simulations.behaviour import cases, hash_all, read_kept, stored_cases, write_kept
from shoal.simulations.cli.arguments import choose_scenarios, parse_seeds, scenarios_option
from shoal.simulations.cli.root import EXIT_VIOLATED
from shoal.simulations.node_behaviour import hash_histories
from shoal.simulations.parent_behaviour import find_parent, hash_at
from shoal.simulations.scenario import Scenario


@click.command("behaviour", short_help="Check that the engine's behavior is unchanged.")
@scenarios_option
@click.option("--seeds", "seeds_text", metavar="A..B", help="Compare these seeds with the parent commit instead.")
@click.option("--write", is_flag=True, help="Save the current hashes.")
@click.pass_context
def command(ctx: click.Context, names: str, seeds_text: str | None, write: bool) -> None:
    """Compare the current behavior with the hashes in simulations/behaviour.json. Exits with 1 if any differs.

    That file has one run of each scenario, and a few histories of whole nodes, which --scenarios and --seeds omit.
    Renaming code or rewording messages does not change its hashes. After an intended change in behavior, run
    `make regenerate` and give the reason in the commit message.

    For a refactoring, --seeds runs each profile with and without encoding, both here and at the parent commit. That is
    HEAD if the checkout has changes, and otherwise the commit before it. Each seed takes a few minutes.
    """
    seeds = () if seeds_text is None else parse_seeds(seeds_text)
    scenarios = choose_scenarios(names)
    if write:
        rows = _hash_stored(scenarios, with_histories=not names)
        write_kept((read_kept() if names else {}) | rows)
        click.echo(f"saved the hashes of {len(rows):,} runs")
        return
    if seeds and (parent := find_parent()):
        click.echo(f"comparing with commit {parent}")
        chosen = cases(scenarios, seeds)
        kept = hash_at(parent, chosen)
        rows = hash_all(chosen)
    else:
        if seeds:
            click.echo("--seeds needs the git history, so only the stored runs are compared", err=True)
        kept = read_kept()
        rows = _hash_stored(scenarios, with_histories=not names)
    changed = {
        row: [seed for seed, number in numbers.items() if kept.get(row, {}).get(seed) != number]
        for row, numbers in rows.items()
    }
    count = sum(map(len, changed.values()))
    for row, others in changed.items():
        if others:
            click.echo(f"{row}: {len(others)} of {len(rows[row])} differ, the first with seed {others[0]}")
    click.echo(f"{sum(map(len, rows.values())):,} runs, {count:,} differ")
    if count:
        ctx.exit(EXIT_VIOLATED)


def _hash_stored(scenarios: list[Scenario], *, with_histories: bool) -> dict[str, dict[int, str]]:
    rows = hash_all(stored_cases(scenarios))
    if with_histories:
        rows |= hash_histories()
    return rows
