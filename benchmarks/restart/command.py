"""`python -m benchmarks restart [--instances N] [--own N] [--release VERSION] [--rounds N] [--loss PERCENT]`."""

import json
import shutil
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack
from dataclasses import asdict
from pathlib import Path
from tempfile import TemporaryDirectory

import click

from shoal.benchmarks.arguments import json_option
from shoal.benchmarks.compare.cpu_limit import why_no_cpu_limit
from shoal.benchmarks.figure import Figure, figure, format_figures
from shoal.benchmarks.progress import Progress
from shoal.benchmarks.release import is_in_history, previous_release, take_turns, unpack
from shoal.benchmarks.restart.clients import PROGRAMS
from shoal.benchmarks.restart.rollout import Plan, Restart, Rollout, spread_instances
from shoal.protocol.catalog.bounds import SERVICES_MAX
from shoal.simulations.machine import ROOT, this_machine
from shoal.simulations.processes.agent_process import ExpectationFailed
from shoal.simulations.processes.child import signals_interrupt
from shoal.simulations.processes.network import why_not

INSTANCES_MAX = 32_000
"""With one check each, these nearly fill the catalog's 65,536 entries."""
RATE_MAX_PER_S = 50
"""Each waiting lookup takes a thread, and each waiting `getent` a process too."""
ROUNDS_MAX = 100


@click.command("restart")
@click.option("--instances", "instance_count", type=click.IntRange(1, INSTANCES_MAX), default=10_000,
              show_default=True, help="The instances of the whole cluster.")  # fmt: skip
@click.option("--own", "own_count", type=click.IntRange(0, SERVICES_MAX),
              help="Restart only one agent, which has this many of the instances.")  # fmt: skip
@click.option("--release", type=click.Choice([previous_release()]),
              help="Also measure this release, in alternating rounds, and print the ratios.")  # fmt: skip
@click.option("--rounds", "round_count", type=click.IntRange(1, ROUNDS_MAX), default=1, show_default=True,
              help="Repeat the restarts this often.")  # fmt: skip
@click.option("--rate", "rate_per_s", type=click.IntRange(1, RATE_MAX_PER_S), default=10, show_default=True,
              help="Start this many lookups of each kind per second.")  # fmt: skip
@click.option("--loss", type=click.IntRange(0, 50), default=0, help="Drop this percentage of packets between hosts.")
@click.option("--slow-host", "slow_millicores", type=click.IntRange(50, 1_000), metavar="MILLICORES",
              help="Restart the last agent with this CPU limit.")  # fmt: skip
@json_option
def command(
    *,
    instance_count: int,
    own_count: int | None,
    release: str | None,
    round_count: int,
    rate_per_s: int,
    loss: int,
    slow_millicores: int | None,
    as_json: bool,
) -> int:
    """Restart each agent in turn with its sockets held, and count the lookups that fail on its host.

    The lookups are `getent hosts` and reads of Consul's HTTP API. This needs root, and an idle machine.
    """
    if own_count is not None and own_count > instance_count:
        raise click.UsageError("--own cannot exceed --instances, which includes the restarted agent's instances")
    if reason := why_not_measurable(release, has_slow_host=slow_millicores is not None):
        raise click.ClickException(f"cannot measure restarts: {reason}")
    machine = this_machine()
    instance_counts = spread_instances(instance_count, own_count)
    plan = Plan(instance_counts, rate_per_s, loss, slow_millicores, restarts_only_last=own_count is not None)
    try:
        with signals_interrupt(), TemporaryDirectory(prefix="shoal-") as name:
            restarts = _measure(Path(name), release, plan, round_count)
    except ExpectationFailed as error:
        raise click.ClickException(str(error)) from None
    figures = [one for product, own in restarts.items() for one in summarize(product, own)]
    if release is not None:
        figures += compare(restarts, release)
    if as_json:
        report = {"machine": machine.as_json(), "plan": asdict(plan), "figures": [one.as_json() for one in figures]}
        print(json.dumps(report, indent=2))
    else:
        print(f"{machine.as_line()}\n\n{format_figures(figures)}")
    return 0


def _measure(directory: Path, release: str | None, plan: Plan, round_count: int) -> dict[str, list[Restart]]:
    """Return the restarts of each product. Each has its own cluster, which is idle during the other's turn."""
    trees = {"shoal": ROOT}
    if release is not None:
        trees[release] = unpack(release, directory)
    restarts: dict[str, list[Restart]] = {product: [] for product in trees}
    with ExitStack() as stack:
        rollouts = {
            product: Rollout(directory / f"cluster-{product}", tree, plan, Progress(product), stack)
            for product, tree in trees.items()
        }
        for _, product in take_turns(list(trees), round_count):
            restarts[product] += rollouts[product].run_round()
    return restarts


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


def _list_costs(restart: Restart) -> dict[str, float]:
    """Return the seconds that a restart took, by the name of their figure."""
    cpu = restart.cpu
    return {
        "launch": restart.launch_s,
        "restart": restart.duration_s,
        "CPU to stop": cpu.stop_s,
        "CPU to launch": cpu.launch_s,
        "CPU to load": cpu.load_s,
        "CPU to stop and to load": cpu.stop_s + cpu.load_s,
        "CPU for the whole restart": cpu.stop_s + cpu.launch_s + cpu.load_s,
    }


def compare(restarts: Mapping[str, Sequence[Restart]], release: str) -> Iterator[Figure]:
    """Yield the ratios of the checkout's costs to a release's. Each sample compares two restarts of the same round."""
    pairs = list(zip(map(_list_costs, restarts["shoal"]), map(_list_costs, restarts[release]), strict=True))
    for name in pairs[0][0]:
        yield figure(f"shoal / {release}: {name}", "", [ours[name] / theirs[name] for ours, theirs in pairs])


def summarize(product: str, restarts: Sequence[Restart]) -> Iterator[Figure]:
    """Yield the times per restart, and the totals of each kind of lookup over all hosts."""
    costs = [_list_costs(restart) for restart in restarts]
    for name in costs[0]:
        yield figure(f"{product}: {name}", "s", [one[name] for one in costs])
    for kind in restarts[0].outcomes:
        outcomes = [one for restart in restarts for one in restart.outcomes[kind]]
        failed_count = sum(bool(one.failure) for one in outcomes)
        yield figure(f"{product}: {kind} lookups", "", [len(outcomes)])
        yield figure(f"{product}: {kind} failed", "", [failed_count], at_most=0)
        yield figure(f"{product}: {kind} longest wait", "s", [max(one.wait_s for one in outcomes)])
