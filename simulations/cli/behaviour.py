"""The `behaviour` command: compare the engine's behavior with saved hashes."""

import click

from shoal.protocol.error import InvalidRequest
from shoal.simulations.behaviour import SEEDS, cases, hash_all, read_kept, write_kept
from shoal.simulations.cli.arguments import choose_scenarios, parse_seeds, scenarios_option
from shoal.simulations.cli.root import EXIT_VIOLATED


@click.command("behaviour", short_help="Check that the engine's behavior is unchanged.")
@scenarios_option
@click.option("--seeds", "seeds_text", metavar="A..B", default="1..1", show_default=True, help="Seed range, inclusive.")
@click.option("--write", is_flag=True, help="Save the current hashes, for all seeds.")
@click.pass_context
def command(ctx: click.Context, names: str, seeds_text: str, write: bool) -> None:
    """Compare the engine's behavior with the hashes in simulations/behaviour.json. Exits with 1 if any differs.

    Runs each scenario in each profile, with and without encoding. Renaming code or rewording messages does not change
    the hashes. After an intended change in behavior, update them with --write and give the reason in the commit
    message. For a new scenario, use --scenarios NAME --write.
    """
    seeds = parse_seeds(seeds_text)
    if not set(seeds) <= set(SEEDS):
        raise InvalidRequest(f"hashes are saved only for seeds {SEEDS[0]}..{SEEDS[-1]}")
    scenarios = choose_scenarios(names)
    if write:
        rows = hash_all(cases(scenarios, SEEDS))
        write_kept((read_kept() if names else {}) | rows)
        click.echo(f"saved the hashes of {sum(map(len, rows.values())):,} runs")
        return
    kept, rows = read_kept(), hash_all(cases(scenarios, seeds))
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
