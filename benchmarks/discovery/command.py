"""`python -m benchmarks discovery [--only PART]... [--alone] [--tiny] [--json]`."""

import json
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from tempfile import TemporaryDirectory

import click

from shoal.benchmarks.arguments import json_option, tiny_option
from shoal.benchmarks.discovery.agents import open_shoal, running_consul
from shoal.benchmarks.discovery.changes import Samples, Sizes, measure_changes
from shoal.benchmarks.discovery.load import Catalog, fill, measure_newcomer, measure_restart
from shoal.benchmarks.dns.servers import consul_version
from shoal.benchmarks.figure import Figure, figure, format_figures
from shoal.benchmarks.progress import Progress
from shoal.benchmarks.release import trees_with_release
from shoal.protocol.error import InvalidRequest
from shoal.simulations.machine import ROOT, this_machine
from shoal.simulations.processes.agent_process import ExpectationFailed
from shoal.simulations.processes.child import signals_interrupt

RELEASE = "e2c9dfd5"
PARTS = ("changes", "load", "limit")

SIZES = Sizes(agent_count=20, instance_count=200, rest_s=10, change_count=200, watch_count=20, read_s=2)
TINY_SIZES = Sizes(agent_count=5, instance_count=5, rest_s=0.5, change_count=5, watch_count=2, read_s=1)
LARGE_CATALOG = Catalog(agent_count=8, instance_count=2_000)
FULL_CATALOG = Catalog(agent_count=11, instance_count=1_980, checks_per_instance=2)
"""65,340 entries. The agents' own few bring that close to the limit of 65,536."""
TINY_CATALOG = Catalog(agent_count=3, instance_count=20)

# Each row is the key of a figure, its label and its unit.
CHANGE_ROWS = (
    ("register", "Each of 20 agents registers 200 instances, until all list them all", "s"),
    ("register cpu", "Its CPU time, whole cluster", "s"),
    ("change cpu", "CPU time per status change at 10 a second, whole cluster", "ms"),
    ("watch", "From a status change until a blocking query on another agent has it", "ms"),
    ("read health", "Reads of a service's 200 instances with their health", "/s"),
    ("read services", "Reads of the list of services", "/s"),
)
LOAD_ROWS = (
    ("restart", "8 agents with 16,000 instances: a restart, until it serves them all", "s"),
    ("newcomer", "The same for a newcomer", "s"),
    ("newcomer cpu", "The newcomer's CPU time", "s"),
    ("restart wrong", "Incomplete responses during the restart", ""),
    ("newcomer wrong", "Incomplete responses while the newcomer loads", ""),
    ("restart suspicions", "Suspicions during the restart", ""),
)
LIMIT_ROWS = (
    ("limit restart", "11 agents with 65,340 entries: a restart, until it serves them all", "s"),
    ("limit restart wrong", "Incomplete responses", ""),
    ("limit restart suspicions", "Suspicions", ""),
)
TARGET_RATIOS = {
    "register": 2.5, "register cpu": 2.5, "change cpu": 1.2, "watch": 2.5,
    "restart": 0.35, "newcomer": 0.35, "newcomer cpu": 0.35,
}  # fmt: skip
"""Upper bounds, as multiples of Consul's figure for the changes, and of the release's for the load."""


@click.command("discovery")
@click.option("--only", multiple=True, type=click.Choice(PARTS), help="Measure only this part. Repeatable.")
@click.option("--alone", "is_alone", is_flag=True, help="Measure only this tree, without Consul or the release.")
@tiny_option
@json_option
def command(only: tuple[str, ...], is_alone: bool, is_tiny: bool, as_json: bool) -> int:
    """Measure changes to the catalog beside Consul, and loading it beside release 0.3.0.

    Each part takes three to five minutes, and `changes` needs Consul (`make clients`). `limit` restarts an agent
    beside the largest catalog that is supported.
    """
    machine = this_machine()
    parts = only or PARTS
    figures: list[Figure] = []
    try:
        versions = {"consul": consul_version()} if "changes" in parts and not is_alone else {}
        with signals_interrupt(), TemporaryDirectory(prefix="shoal-") as name:
            directory = Path(name)
            if "changes" in parts:
                samples = _measure_changes(directory, TINY_SIZES if is_tiny else SIZES, with_consul=not is_alone)
                figures += _summarize(samples, CHANGE_ROWS)
            if "load" in parts:
                trees = {"shoal": ROOT} if is_alone else trees_with_release(RELEASE, directory)
                samples = _measure_load(directory, trees, TINY_CATALOG if is_tiny else LARGE_CATALOG)
                figures += _summarize(samples, LOAD_ROWS)
            if "limit" in parts:
                samples = _measure_limit(directory, TINY_CATALOG if is_tiny else FULL_CATALOG)
                figures += _summarize(samples, LIMIT_ROWS)
    except (InvalidRequest, ExpectationFailed) as error:
        raise click.ClickException(str(error)) from None
    if as_json:
        report = {"machine": machine.as_json(), "is_tiny": is_tiny, "versions": versions}
        print(json.dumps(report | {"figures": [one.as_json() for one in figures]}, indent=2))
    else:
        print(f"{machine.as_line()}\n\n{format_figures(figures)}")
    return 0


def _measure_changes(directory: Path, sizes: Sizes, *, with_consul: bool) -> dict[str, Samples]:
    progress = Progress("discovery")
    progress.report("changing Shoal's catalog")
    with open_shoal(directory / "changes", ROOT) as shoal:
        for _ in range(sizes.agent_count):
            shoal.make()
        samples = {"shoal": measure_changes(shoal.start(), sizes)}
    if with_consul:
        progress.report("changing Consul's catalog")
        with running_consul(directory / "consul", sizes.agent_count) as agents:
            samples["consul"] = measure_changes(agents, sizes)
    return samples


def _measure_load(directory: Path, trees: Mapping[str, Path], catalog: Catalog) -> dict[str, Samples]:
    samples = {}
    for name, tree in trees.items():
        Progress("discovery").report(f"loading a catalog with {name}")
        with open_shoal(directory / f"load-{name}", tree) as shoal:
            fill(shoal, catalog)
            samples[name] = measure_restart(shoal, catalog) | measure_newcomer(shoal, catalog)
    return samples


def _measure_limit(directory: Path, catalog: Catalog) -> dict[str, Samples]:
    Progress("discovery").report("loading a full catalog")
    with open_shoal(directory / "limit", ROOT) as shoal:
        fill(shoal, catalog)
        return {"shoal": {f"limit {key}": values for key, values in measure_restart(shoal, catalog).items()}}


def _summarize(samples: Mapping[str, Samples], rows: Sequence[tuple[str, str, str]]) -> Iterator[Figure]:
    """Yield each row's figures. The other product's comes first, because it sets the target."""
    for key, _, unit in rows:
        at_most = 0.0 if not unit else None  # the counts are of faults
        for name in samples.keys() - {"shoal"}:
            reference = figure(f"{name}: {key}", unit, samples[name][key])
            yield reference
            if key in TARGET_RATIOS:
                at_most = TARGET_RATIOS[key] * reference.median
        yield figure(f"shoal: {key}", unit, samples["shoal"][key], at_most=at_most)
