"""`python -m benchmarks discovery [--only PART]... [--agents N] [--product NAME]... [--row ROW]... [--json]`."""

import json
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from functools import partial
from importlib.util import find_spec
from pathlib import Path
from statistics import median
from tempfile import TemporaryDirectory
from time import monotonic

import click

from shoal.benchmarks.arguments import json_option, tiny_option
from shoal.benchmarks.compare.network import why_no_switch
from shoal.benchmarks.discovery import output
from shoal.benchmarks.discovery.agents import open_shoal, running_consul
from shoal.benchmarks.discovery.changes import Samples, Sizes, measure_changes
from shoal.benchmarks.discovery.external import SCALE, TINY_SCALE, Scale, measure_external
from shoal.benchmarks.discovery.failover import SCHEDULE, TINY_SCHEDULE, measure_failover
from shoal.benchmarks.discovery.hosts import running_hosts
from shoal.benchmarks.discovery.load import Catalog, fill, measure_newcomer, measure_restart
from shoal.benchmarks.discovery.propagation import WORKLOADS, Plan, measure_propagation
from shoal.benchmarks.discovery.reads import INTERFACES, measure_reads
from shoal.benchmarks.discovery.scrape import measure_scrapes
from shoal.benchmarks.dns.servers import consul_version
from shoal.benchmarks.figure import Figure, figure, format_figures
from shoal.benchmarks.progress import Progress
from shoal.benchmarks.release import previous_release, take_turns, trees_with_release
from shoal.client.error import ClientError
from shoal.protocol.error import InvalidRequest
from shoal.simulations.machine import ROOT, this_machine
from shoal.simulations.processes.agent_process import ExpectationFailed
from shoal.simulations.processes.child import signals_interrupt
from shoal.simulations.processes.private_network import why_no_network
lazy from shoal.benchmarks.discovery import balancing, calls  # they need httpx, FastAPI and uvicorn

PARTS = ("changes", "load", "limit", "scrape", "reads", "external", "output", "propagation", "failover", "calls")
WITH_CONSUL = {"propagation", "failover"}
ON_SWITCH = {*WITH_CONSUL, "output", "calls"}
"""The parts in which each agent has its own network."""
PREVIOUS_RELEASE = previous_release()
PRODUCTS = {"shoal": "Shoal", PREVIOUS_RELEASE: f"Shoal {PREVIOUS_RELEASE}", "consul": "Consul"}

SIZES = Sizes(agent_count=20, instance_count=200, rest_s=10, change_count=200, watch_count=20, read_s=2)
TINY_SIZES = Sizes(agent_count=5, instance_count=5, rest_s=0.5, change_count=5, watch_count=2, read_s=1)
LARGE_CATALOG = Catalog(agent_count=8, instance_count=2_000)
FULL_CATALOG = Catalog(agent_count=11, instance_count=1_980, checks_per_instance=2)
"""65,340 entries. The agents' own few bring that close to the limit of 65,536."""
TINY_CATALOG = Catalog(agent_count=3, instance_count=20)
SCRAPED_SERVICE_COUNTS = (20, 2_000)
"""The series follow the number of services, so the same instances are scraped as few services and as many."""
READ_CATALOGS = {3: Catalog(3, 300, service_count=300), 201: Catalog(3, 1_340, service_count=20)}
"""By the number of instances of each service."""
READ_ROUNDS = 31
CALLING_HOST_COUNT = 4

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
SCRAPE_ROWS = tuple(
    (f"{count} services {key}", f"{count:,} services: {label}", unit)
    for count in SCRAPED_SERVICE_COUNTS
    for key, label, unit in (
        ("largest time", "time to scrape an exporter", "ms"),
        ("largest cpu", "its CPU time", "ms"),
        ("largest size", "size of its response", "kB"),
        ("smallest time", "time to scrape another agent", "ms"),
        ("smallest size", "size of that response", "kB"),
    )
)
READ_ROWS = tuple(
    (f"{count} instances {key} {kind}", f"{label}, {count} instances: {when}", "µs")
    for count in READ_CATALOGS
    for key, label in INTERFACES.items()
    for kind, when in (("first", "after a change"), ("again", "repeated"))
)
PROPAGATION_ROWS = (
    ("memory", "Memory per node (RSS), with an empty catalog", "MiB"),
    ("lone", "A lone status change (median)", "s"),
    ("steady", "One among ten a second (median)", "s"),
    ("steady worst", "One among ten a second (worst)", "s"),
    ("steady cpu", "CPU per node and status change, at ten a second", "ms"),
    ("burst", "A check fails on every host (median)", "s"),
    ("burst worst", "A check fails on every host (worst)", "s"),
    ("rack", "A rack returns", "s"),
    ("deploy", "A deploy that is spread over 10 s", "s"),
    ("deploy window", "Deploy: the period over which its costs are counted", "s"),
    ("deploy cpu", "Deploy: CPU per node", "s"),
    ("deploy change cpu", "Deploy: CPU per node and registration or deregistration", "ms"),
    ("deploy syncs", "Deploy: syncs started", "/node"),
    ("deploy datagrams", "Deploy: UDP datagrams sent", "/node"),
    ("deploy packets", "Deploy: packets sent, including TCP", "/node"),
    ("deploy bytes", "Deploy: bytes sent", "kB/node"),
    ("deploy verdicts", "Deploy: false verdicts", ""),
    ("deploy generator cpu", "Deploy: CPU of the load generator", "s"),
)
TARGET_RATIOS = {
    "lone": 1.0, "steady": 1.5, "burst": 3.0, "rack": 1.0, "deploy": 1.5, "watch": 2.5,
    **{key: 1.1 for key, _, _ in READ_ROWS},
}  # fmt: skip
"""Upper bounds, as multiples of Consul's figure for the changes, and of the previous release's for the reads."""


@click.command("discovery")
@click.option("--only", multiple=True, type=click.Choice(PARTS), help="Measure only this part. Repeatable.")
@click.option("--alone", "is_alone", is_flag=True, help="Measure only this tree, without Consul or the release.")
@click.option("--agents", type=click.IntRange(5, 100), help="The cluster's size. Default: 20, or 5 for `external`.")
@click.option("--product", "products", multiple=True, type=click.Choice(list(PRODUCTS)),
              help="Measure only this product. Repeatable.")  # fmt: skip
@click.option("--row", "rows", multiple=True, type=click.Choice(list(WORKLOADS)),
              help="Run only this workload. Repeatable.")  # fmt: skip
@click.option("--loss", type=click.IntRange(0, 50), default=0, help="Drop this percentage of packets between hosts.")
@tiny_option
@json_option
def command(
    *,
    only: tuple[str, ...],
    is_alone: bool,
    agents: int | None,
    products: tuple[str, ...],
    rows: tuple[str, ...],
    loss: int,
    is_tiny: bool,
    as_json: bool,
) -> int:
    """Measure changes to the catalog beside Consul, and the time to load it.

    Each part takes three to five minutes, and `changes` needs Consul (`make clients`). `limit` restarts an agent
    beside the largest catalog that is supported. `scrape` reads /metrics with a large catalog, and `reads` looks up
    services through DNS and HTTP, both beside the previous release.

    `propagation` times changes until other hosts have them, beside Consul and the previous release. It needs root.
    --agents, --product, --row and --loss apply to that part, and select it. `report --from` publishes its JSON.

    `failover` times `db.query.consul` in two datacenters after a power cut, beside Consul. It needs root, and takes ten
    minutes.

    `external` measures idle agents and newcomers with 0 and 999 external entries, in alternating rounds with the
    previous release. It needs root, and takes half an hour. With `--only external`, --agents sets its size and selects
    no other part.

    `output` measures 20 idle agents with ten HTTP checks each, whose pages have a timestamp, beside the previous
    release. It needs root, and takes about four minutes.

    `calls` sends requests through `shoal.httpx` during a rolling restart, a kill, restarts of agents and a power cut.
    With `--only calls`, --agents and --loss apply to those. It then calls a slow route and a hung server, beside a
    random choice and the previous release. It needs root, httpx, FastAPI and uvicorn, and takes four minutes.
    """
    machine = this_machine()
    parts = _choose_parts(only, has_filter=bool(products or rows), has_size=bool(agents), has_loss=bool(loss))
    calling_host_count = agents or CALLING_HOST_COUNT
    products = _choose_products(products, is_alone=is_alone)
    scale = TINY_SCALE if is_tiny else SCALE
    scale = replace(scale, agent_count=agents or scale.agent_count)
    agents = agents or (TINY_SIZES if is_tiny else SIZES).agent_count
    plan = Plan(rows or tuple(WORKLOADS), loss)
    if is_tiny:
        plan = replace(plan, lone_count=2, burst_count=2, steady_s=1, deploy_s=1, deploy_round_count=1)
    needs_consul = ("changes" in parts and not is_alone) or (parts & WITH_CONSUL and "consul" in products)
    _check_networks(parts)
    failures: list[str] = []
    figures: list[Figure] = []
    try:
        versions = {"consul": consul_version()} if needs_consul else {}
        with signals_interrupt(), TemporaryDirectory(prefix="shoal-") as name:
            directory = Path(name)
            figures += _measure_catalogs(directory, parts, is_alone=is_alone, is_tiny=is_tiny)
            figures += _measure_idle_costs(directory, parts, scale, is_alone=is_alone, is_tiny=is_tiny)
            if "propagation" in parts:
                samples, failures = _measure_products(directory, products, agents, plan)
                figures += _summarize(samples, PROPAGATION_ROWS, "consul")
            if "failover" in parts:
                compared = [name for name in products if name != PREVIOUS_RELEASE]
                measured, failed = measure_failover(directory, compared, TINY_SCHEDULE if is_tiny else SCHEDULE)
                figures += measured
                failures += failed
            if "calls" in parts:
                figures += _measure_calls(directory, calling_host_count, loss, is_alone=is_alone, is_tiny=is_tiny)
    except (InvalidRequest, ExpectationFailed) as error:
        raise click.ClickException(str(error)) from None
    if as_json:
        report = {"machine": machine.as_json(), "is_tiny": is_tiny, "versions": versions, "failures": failures}
        if "propagation" in parts:
            report |= {"agents": agents, "loss_percent": loss}
        print(json.dumps(report | {"figures": [one.as_json() for one in figures]}, indent=2))
    elif figures:
        print(f"{machine.as_line()}\n\n{format_figures(figures)}")
    if failures:
        raise click.ClickException("; ".join(failures))
    return 0


def _choose_parts(only: Sequence[str], *, has_filter: bool, has_size: bool, has_loss: bool) -> set[str]:
    """Return the parts to run. An option that no chosen part uses selects `propagation`."""
    is_loss_unused = has_loss and "calls" not in only
    is_size_unused = has_size and {"external", "calls"}.isdisjoint(only)
    if has_filter or is_loss_unused or is_size_unused:
        return {*only, "propagation"}
    return set(only or PARTS)


def _choose_products(products: tuple[str, ...], *, is_alone: bool) -> tuple[str, ...]:
    if is_alone and products:
        raise click.UsageError("--alone cannot be combined with --product")
    return ("shoal",) if is_alone else products or tuple(PRODUCTS)


def _check_networks(parts: set[str]) -> None:
    """Raise `ClickException` if a part needs network namespaces that cannot be created here."""
    on_switch = sorted(parts & ON_SWITCH)
    if on_switch and (reason := why_no_switch()):
        raise click.ClickException(f"cannot measure {' or '.join(on_switch)}: {reason}; choose other parts with --only")
    if "external" in parts and (reason := why_no_network()):
        raise click.ClickException(f"cannot measure external: {reason}; choose other parts with --only")


def _measure_catalogs(directory: Path, parts: set[str], *, is_alone: bool, is_tiny: bool) -> Iterator[Figure]:
    """Run the parts whose agents share the loopback interface."""
    if "changes" in parts:
        samples = _measure_changes(directory, TINY_SIZES if is_tiny else SIZES, with_consul=not is_alone)
        yield from _summarize(samples, CHANGE_ROWS, "consul")
    if "load" in parts:
        samples = _measure_load(directory, TINY_CATALOG if is_tiny else LARGE_CATALOG)
        yield from _summarize(samples, LOAD_ROWS)
    if "limit" in parts:
        samples = _measure_limit(directory, TINY_CATALOG if is_tiny else FULL_CATALOG)
        yield from _summarize(samples, LIMIT_ROWS)
    if "scrape" in parts:
        trees = _unpack_trees(directory, is_alone=is_alone)
        samples = _measure_scrapes(directory, trees, TINY_CATALOG if is_tiny else LARGE_CATALOG)
        yield from _summarize(samples, SCRAPE_ROWS, PREVIOUS_RELEASE)
    if "reads" in parts:
        trees = _unpack_trees(directory, is_alone=is_alone)
        yield from _summarize(_measure_reads(directory, trees, is_tiny=is_tiny), READ_ROWS, PREVIOUS_RELEASE)


def _unpack_trees(directory: Path, *, is_alone: bool) -> dict[str, Path]:
    """Return this tree, and the previous release if it is wanted and the git history has it."""
    return {"shoal": ROOT} if is_alone else trees_with_release(PREVIOUS_RELEASE, directory)


def _measure_products(
    directory: Path, products: Sequence[str], agent_count: int, plan: Plan
) -> tuple[dict[str, Samples], list[str]]:
    """Return the samples and the failures. A product that fails keeps its finished rows, and the others still run.

    The first round has all workloads. Each later one starts new clusters, and repeats only the deploy.
    """
    trees = _unpack_trees(directory, is_alone=PREVIOUS_RELEASE not in products)
    samples: dict[str, Samples] = {name: {} for name in products if name in (*trees, "consul")}
    failures: dict[str, str] = {}
    round_count = plan.deploy_round_count if "deploy" in plan.workloads else 1
    for number, name in take_turns(list(samples), round_count):
        if name in failures:
            continue
        progress = Progress(f"{name}, {agent_count} agents")
        progress.report(f"starting round {number + 1} of {round_count}")
        cluster = running_hosts(directory / f"hosts-{name}-{number}", agent_count, trees.get(name))
        round_plan = replace(plan, workloads=("deploy",), reads_memory=False) if number else plan
        try:
            measure_propagation(cluster, round_plan, partial(_record, samples[name], progress, monotonic()))
        except (ExpectationFailed, ClientError, OSError) as error:
            progress.report(f"failed: {error}")
            failures[name] = f"{name}: {error}"
    return samples, list(failures.values())


def _record(samples: Samples, progress: Progress, began_at: float, new: Samples) -> None:
    for key, values in new.items():
        samples[key] = [*samples.get(key, ()), *values]
    medians = ", ".join(f"{key} {median(values):.4g}" for key, values in new.items())
    progress.report(f"after {monotonic() - began_at:.0f} s: {medians}")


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


def _measure_load(directory: Path, catalog: Catalog) -> dict[str, Samples]:
    Progress("discovery").report("loading a catalog")
    with open_shoal(directory / "load", ROOT) as shoal:
        fill(shoal, catalog)
        return {"shoal": measure_restart(shoal, catalog) | measure_newcomer(shoal, catalog)}


def _measure_limit(directory: Path, catalog: Catalog) -> dict[str, Samples]:
    Progress("discovery").report("loading a full catalog")
    with open_shoal(directory / "limit", ROOT) as shoal:
        fill(shoal, catalog)
        return {"shoal": {f"limit {key}": values for key, values in measure_restart(shoal, catalog).items()}}


def _measure_scrapes(directory: Path, trees: Mapping[str, Path], catalog: Catalog) -> dict[str, Samples]:
    samples: dict[str, Samples] = {name: {} for name in trees}
    for count in SCRAPED_SERVICE_COUNTS:
        for name, tree in trees.items():
            Progress("discovery").report(f"scraping {count:,} services with {name}")
            with open_shoal(directory / f"scrape-{count}-{name}", tree) as shoal:
                fill(shoal, replace(catalog, service_count=count))
                samples[name] |= {f"{count} services {key}": one for key, one in measure_scrapes(shoal).items()}
    return samples


def _measure_reads(directory: Path, trees: Mapping[str, Path], *, is_tiny: bool) -> dict[str, Samples]:
    samples: dict[str, Samples] = {name: {} for name in trees}
    for count, catalog in ({3: TINY_CATALOG} if is_tiny else READ_CATALOGS).items():
        Progress("discovery").report(f"reading services with {count} instances")
        measured = measure_reads(directory / f"reads-{count}", trees, catalog, 1 if is_tiny else READ_ROUNDS)
        for name, own in measured.items():
            samples[name] |= {f"{count} instances {key}": values for key, values in own.items()}
    return samples


def _measure_idle_costs(
    directory: Path, parts: set[str], external_scale: Scale, *, is_alone: bool, is_tiny: bool
) -> Iterator[Figure]:
    if "external" in parts:
        trees = _unpack_trees(directory, is_alone=is_alone)
        yield from measure_external(directory, trees, PREVIOUS_RELEASE, external_scale)
    if "output" in parts:
        trees = _unpack_trees(directory, is_alone=is_alone)
        yield from output.measure_output(directory, trees, output.TINY_SCALE if is_tiny else output.SCALE)


def _measure_calls(
    directory: Path, host_count: int, loss_percent: int, *, is_alone: bool, is_tiny: bool
) -> Iterator[Figure]:
    if missing := [name for name in ("httpx", "fastapi", "uvicorn") if find_spec(name) is None]:
        raise click.ClickException(f"cannot measure calls: run `pip install {' '.join(missing)}`")
    scale = calls.TINY_SCALE if is_tiny else calls.SCALE
    yield from calls.measure_calls(directory / "calls", host_count, loss_percent, scale)
    trees = _unpack_trees(directory, is_alone=is_alone)
    duration_s = balancing.TINY_DURATION_S if is_tiny else balancing.DURATION_S
    yield from balancing.measure_balancing(directory, trees, PREVIOUS_RELEASE, duration_s)


def _summarize(
    samples: Mapping[str, Samples], rows: Sequence[tuple[str, str, str]], baseline: str = ""
) -> Iterator[Figure]:
    """Yield each measured row's figures. The other products come first, because `baseline` sets the target."""
    for key, _, unit in rows:
        at_most = 0.0 if not unit else None  # the counts are of faults
        measured = {name: own[key] for name, own in samples.items() if key in own}
        if not unit:  # a median would hide the faults of a single round
            measured = {name: [sum(counts)] for name, counts in measured.items()}
        for name in sorted(measured.keys() - {"shoal"}):
            reference = figure(f"{name}: {key}", unit, measured[name])
            yield reference
            if name == baseline and key in TARGET_RATIOS:
                at_most = TARGET_RATIOS[key] * reference.median
        if "shoal" in measured:
            yield figure(f"shoal: {key}", unit, measured["shoal"], at_most=at_most)
