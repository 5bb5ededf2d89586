"""The `operations` command: run whole nodes through histories."""

from collections import Counter, defaultdict
from collections.abc import Callable
from hashlib import blake2b

import click
from rich.progress import MofNCompleteColumn

from shoal.cli.output import print_text
from shoal.node.runtime.suggestion import describe_unknown
from shoal.protocol.error import InvalidRequest
from shoal.simulations.campaign import open_pool, stream_results
from shoal.simulations.cli.arguments import parse_seeds
from shoal.simulations.cli.campaign import HOUR_S, JOBS_MAX
from shoal.simulations.cli.printing import violation_line
from shoal.simulations.cli.root import EXIT_VIOLATED
from shoal.simulations.histories.bystander_episodes import bystander_history
from shoal.simulations.histories.generate import generate
from shoal.simulations.histories.history import History, Operation
from shoal.simulations.histories.named import NAMED
from shoal.simulations.histories.survivor_episodes import survivor_history
from shoal.simulations.histories.trial import HistoryTrial
from shoal.simulations.histories.turnover_episodes import turnover_history
from shoal.simulations.machine import core_count
from shoal.simulations.pool import progress
from shoal.simulations.replay import local_command
from shoal.simulations.result import Violation
from shoal.simulations.shrink import kind_of

ATTEMPTS = 40
"""A run takes up to a few seconds, and less as the history shrinks."""
SEEDS_SHOWN_MAX = 20


@click.command("operations", epilog="\b\nNamed histories:\n  " + "\n  ".join(NAMED))
@click.option("--seeds", "seeds_text", metavar="A..B[,C..D]", default="1", help="Seed range, inclusive (default: 1).")
@click.option("--history", "text", metavar="NAME|STEPS", help="Run this history instead of each seed's random one.")
@click.option("--turnover", is_flag=True, help="Give every seed a history in which all hosts are replaced.")
@click.option(
    "--bystander", is_flag=True, help="Give every seed a history in which a host without services has trouble."
)
@click.option("--survivors", is_flag=True, help="Give every seed a history in which hosts are destroyed for good.")
@click.option(
    "--jobs",
    type=click.IntRange(0, JOBS_MAX),
    metavar="J",
    help="Worker processes (default: one per core); 0 runs in this process.",
)
@click.option(
    "--attempts",
    type=click.IntRange(0),
    metavar="N",
    help=f"Runs to spend on shrinking, for each broken rule (default: {ATTEMPTS}, or 0 with --history).",
)
@click.option("--trace", is_flag=True, help="Print the steps, and every change in what a node tells its users.")
@click.pass_context
def command(
    ctx: click.Context,
    seeds_text: str,
    text: str | None,
    turnover: bool,
    bystander: bool,
    survivors: bool,
    jobs: int | None,
    attempts: int | None,
    trace: bool,
) -> None:
    """Run whole nodes through restarts, losses and network faults, and check what their users see.

    Exits with 1 on a violation. For each broken rule, it prints a shrunk history as the command that replays it.

    \b
    Examples:
      python -m shoal.simulations operations --seeds 1..100
      python -m shoal.simulations operations --seeds 1..20 --turnover
      python -m shoal.simulations operations --seeds 1..20 --bystander
      python -m shoal.simulations operations --seeds 1..20 --survivors
      python -m shoal.simulations operations --history only-peer-failed --trace
      python -m shoal.simulations operations --history 'lan 3; split n1; wait 30; heal'
      python -m shoal.simulations operations --history 'lan 9; slow 400 r1; wait 10; deploy 3 r5'
    """
    seeds, history = parse_seeds(seeds_text), None if text is None else _read_history(text)
    flags = {turnover_history: turnover, bystander_history: bystander, survivor_history: survivors}
    kinds = [kind for kind, is_chosen in flags.items() if is_chosen]
    if len(kinds) + (history is not None) > 1:
        raise InvalidRequest("--turnover, --bystander, --survivors and --history exclude each other: use one of them")
    kind = kinds[0] if kinds else None

    def trial_of(seed: int) -> HistoryTrial:
        return HistoryTrial.of(seed, history or generate(seed, kind), keep_timeline=trace)

    if jobs is None:
        jobs = core_count() if len(seeds) > 1 else 0
    if attempts is None:
        attempts = ATTEMPTS if history is None else 0
    broken: defaultdict[str, dict[int, Violation]] = defaultdict(dict)
    counts: Counter[str] = Counter()
    digest, virtual_s = blake2b(digest_size=16), 0.0
    with open_pool(jobs) as pool, progress(MofNCompleteColumn()) as bar:
        results = stream_results(pool, map(trial_of, seeds))
        for result in bar.track(results, len(seeds), description="histories"):
            digest.update(result.digest.encode())
            counts.update(result.counts)
            virtual_s += result.virtual_s
            for violation in result.violations:
                broken[kind_of(violation)][result.seed] = violation
            for moment in result.timeline if trace else ():
                click.echo(f"{moment.at:8.2f} {moment.node:2} {moment.kind:6} {moment.text}")
    operations = sum(counts.pop(operation, 0) for operation in Operation)
    click.echo(f"histories: {len(seeds):,}, operations: {operations:,}, virtual time: {virtual_s / HOUR_S:,.2f} h")
    print_text("checked " + ", ".join(f"{count:,} {what}" for what, count in sorted(counts.items())))
    click.echo(f"digest {digest.hexdigest()}")
    if not broken:
        click.secho("no violations", fg="green")
        return
    click.secho(f"{len(set().union(*broken.values())):,} violated:", fg="red")
    for by_seed in broken.values():
        _print_rule(by_seed, trial_of, attempts)
    ctx.exit(EXIT_VIOLATED)


def _read_history(text: str) -> History:
    if text not in NAMED and len(text.split()) == 1:
        raise InvalidRequest(describe_unknown("history", text, NAMED))
    return NAMED.get(text) or History.parse(text)


def _print_rule(by_seed: dict[int, Violation], trial_of: Callable[[int], HistoryTrial], attempts: int) -> None:
    """Shrink and print the earliest violation of one rule."""
    seed = min(by_seed, key=lambda one: by_seed[one].at)
    trial, violation = trial_of(seed).shrink(by_seed[seed], attempts)
    shown = ",".join(map(str, list(by_seed)[:SEEDS_SHOWN_MAX]))
    print_text(f"  {violation_line(violation)}")
    click.echo(f"    {local_command(trial.command)}")
    click.echo(f"    seeds ({len(by_seed):,}): {shown}{',...' if len(by_seed) > SEEDS_SHOWN_MAX else ''}")
