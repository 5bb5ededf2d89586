"""`python -m benchmarks restart [--instances N] [--release VERSION] [--loss PERCENT] [--slow-host MILLICORES]`."""

import json
import shutil
from collections.abc import Iterator, Sequence
from dataclasses import asdict
from pathlib import Path
from tempfile import TemporaryDirectory

import click

from shoal.benchmarks.arguments import json_option
from shoal.benchmarks.compare.cpu_limit import why_no_cpu_limit
from shoal.benchmarks.figure import Figure, figure, format_figures
from shoal.benchmarks.progress import Progress
from shoal.benchmarks.release import is_in_history, previous_release, unpack
from shoal.benchmarks.restart.clients import PROGRAMS
from shoal.benchmarks.restart.rollout import Plan, Restart, plan_catalog, restart_each
from shoal.simulations.machine import ROOT, this_machine
from shoal.simulations.processes.agent_process import ExpectationFailed
from shoal.simulations.processes.child import signals_interrupt
from shoal.simulations.processes.network import why_not

INSTANCES_MAX = 32_000
"""With one check each, these nearly fill the catalog's 65,536 entries."""
RATE_MAX_PER_S = 50
"""Each waiting lookup takes a thread, and each waiting `getent` a process too."""


@click.command("restart")
@click.option("--instances", "instance_count", type=click.IntRange(1, INSTANCES_MAX), default=10_000,
              show_default=True, help="The instances of the whole cluster.")  # fmt: skip
@click.option(
    "--release", type=click.Choice([previous_release()]), help="Measure this release instead of the checkout."
)
@click.option("--rate", "rate_per_s", type=click.IntRange(1, RATE_MAX_PER_S), default=10, show_default=True,
              help="Start this many lookups of each kind per second.")  # fmt: skip
@click.option("--loss", type=click.IntRange(0, 50), default=0, help="Drop this percentage of packets between hosts.")
@click.option("--slow-host", "slow_millicores", type=click.IntRange(50, 1_000), metavar="MILLICORES",
              help="Restart the last agent with this CPU limit.")  # fmt: skip
@json_option
def command(
    *, instance_count: int, release: str | None, rate_per_s: int, loss: int, slow_millicores: int | None, as_json: bool
) -> int:
    """Restart each agent in turn with its sockets held, and count the lookups that fail on its host.

    The lookups are `getent hosts` and reads of Consul's HTTP API. This needs root, and an idle machine.
    """
    if reason := why_not_measurable(release, has_slow_host=slow_millicores is not None):
        raise click.ClickException(f"cannot measure restarts: {reason}")
    machine = this_machine()
    plan = Plan(plan_catalog(instance_count), rate_per_s, loss, slow_millicores)
    product = release or "shoal"
    try:
        with signals_interrupt(), TemporaryDirectory(prefix="shoal-") as name:
            directory = Path(name)
            tree = ROOT if release is None else unpack(release, directory)
            restarts = list(restart_each(directory, tree, plan, Progress(product)))
    except ExpectationFailed as error:
        raise click.ClickException(str(error)) from None
    figures = list(summarize(product, restarts))
    if as_json:
        report = {"machine": machine.as_json(), "plan": asdict(plan), "figures": [one.as_json() for one in figures]}
        print(json.dumps(report, indent=2))
    else:
        print(f"{machine.as_line()}\n\n{format_figures(figures)}")
    return 0


def why_not_measurable(release: str | None = None, *, has_slow_host: bool = False) -> str:
    """Return why the benchmark cannot run here, or an empty string if it can."""
    for program in PROGRAMS:
        if shutil.which(program) is None:
            return f"{program} is not installed"
    if release is not None and not is_in_history(release):
        return f"release {release} is not in the git history"
    if has_slow_host and (reason := why_no_cpu_limit()):
        return reason
    return why_not()


def summarize(product: str, restarts: Sequence[Restart]) -> Iterator[Figure]:
    """Yield the times per restart, and the totals of each kind of lookup over all hosts."""
    yield figure(f"{product}: launch", "s", [restart.launch_s for restart in restarts])
    yield figure(f"{product}: restart", "s", [restart.duration_s for restart in restarts])
    for kind in restarts[0].outcomes:
        outcomes = [one for restart in restarts for one in restart.outcomes[kind]]
        failed_count = sum(bool(one.failure) for one in outcomes)
        yield figure(f"{product}: {kind} lookups", "", [len(outcomes)])
        yield figure(f"{product}: {kind} failed", "", [failed_count], at_most=0)
        yield figure(f"{product}: {kind} longest wait", "s", [max(one.wait_s for one in outcomes)])
