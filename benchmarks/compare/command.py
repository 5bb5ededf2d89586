"""`python -m shoal.benchmarks compare [--peers NAMES] [--nodes COUNTS] [--html FILE] ...`."""

import json
import shlex
import sys
from pathlib import Path

import click

from shoal.benchmarks.arguments import NodeCounts, Seconds, json_option, tiny_option
from shoal.benchmarks.compare.comparison import Comparison
from shoal.benchmarks.compare.cpu_limit import why_no_cpu_limit
from shoal.benchmarks.compare.faults import FAULT_PRODUCTS
from shoal.benchmarks.compare.lifecycle import STAGES, ComparisonScale
from shoal.benchmarks.compare.messaging.stage import CLIENTS
from shoal.benchmarks.compare.network import why_no_switch
from shoal.benchmarks.compare.page import compose_page
from shoal.benchmarks.compare.plan import MILLICORES, ComparisonOptions, make_plan
from shoal.benchmarks.compare.products.bare import Bare
from shoal.benchmarks.compare.products.kinship import Kinship
from shoal.benchmarks.compare.products.product import Product
from shoal.benchmarks.compare.products.released import ReleasedShoal
from shoal.benchmarks.compare.products.serf import Serf
from shoal.benchmarks.compare.products.shoal import Shoal
from shoal.benchmarks.compare.row import (
    EVENTS,
    FAULT_NODES,
    FAULTS,
    NO_GRACE,
    OVERLOAD,
    STARVED,
    STARVED_SEED,
    WATCH,
)
from shoal.benchmarks.compare.table import format_table
from shoal.protocol.error import InvalidRequest
from shoal.simulations.processes.child import signals_interrupt
from shoal.simulations.report.document import write_document

PEERS: dict[str, Product] = {product.name: product for product in (Serf(), Kinship(), Bare(), ReleasedShoal())}
USUAL_PEERS = "serf,kinship"
NODES_MIN, NODES_MAX = 3, 160
NODES, TINY_NODES = (5, 20, 50), (3,)
EVENTS_NODES = (10,)
ALL_STAGES = (*STAGES, NO_GRACE, WATCH, EVENTS, *FAULTS, *OVERLOAD)
REPETITIONS = 3
COUNT = click.IntRange(1, 1_000)
INTERRUPTED = 130
"""The exit code after Ctrl-C."""


def read_peers(text: str) -> list[Product]:
    """Parse comma-separated product names.

    Raises:
        click.BadParameter: a name is unknown.
    """
    names = [name.strip() for name in text.split(",") if name.strip()]
    unknown = [name for name in names if name not in PEERS]
    if unknown:
        raise click.BadParameter(f"{', '.join(unknown)}: not one of {', '.join(PEERS)}")
    return [PEERS[name] for name in dict.fromkeys(names)]


@click.command("compare")
@click.option("--peers", type=read_peers, metavar="NAMES",
              help="Comma-separated products to compare with: serf, kinship, bare (a minimal Python ping loop), "
                   "or the version of Shoal's previous release. Use '' for none (default: serf,kinship).")  # fmt: skip
@click.option("--nodes", type=NodeCounts(NODES_MIN, NODES_MAX), metavar="COUNTS",
              help="Cluster sizes (default: 5,20,50).")  # fmt: skip
@click.option("--repetitions", type=COUNT, metavar="R", help="Clusters per product and size (default: 3).")
@click.option("--only", multiple=True, type=click.Choice(ALL_STAGES), metavar="STAGE",
              help=f"Measure only this stage: {', '.join(ALL_STAGES)}. Repeatable.")  # fmt: skip
@click.option("--starts", type=COUNT, metavar="K", help="Time K starts of the largest cluster.")
@click.option("--hog-s", type=Seconds(), metavar="S", help="Run for S seconds with one busy loop per core.")
@click.option("--idle-s", type=Seconds(), metavar="S", help="Seconds to measure idle cost for (default: 30).")
@click.option("--rest-s", type=Seconds(), metavar="S", help="Seconds to wait before measuring it (default: 60).")
@click.option("--millicores", type=COUNT, default=MILLICORES, metavar="M",
              help=f"The CPU limit of a starved agent (default: {MILLICORES}).")  # fmt: skip
@click.option("--seed", type=int, default=1, help="Selects the nodes that crash and leave (default: 1).")
@click.option("--html", "page", type=click.Path(path_type=Path), metavar="FILE", help="Write an HTML report.")
@tiny_option
@json_option
def command(
    peers: list[Product] | None,
    nodes: tuple[int, ...] | None,
    repetitions: int | None,
    only: tuple[str, ...],
    starts: int | None,
    hog_s: float | None,
    idle_s: float | None,
    rest_s: float | None,
    millicores: int,
    seed: int,
    page: Path | None,
    is_tiny: bool,
    as_json: bool,
) -> int:
    """Compare Shoal with Serf and kinship by running a cluster of real processes of each in turn.

    The events stage (user events and queries, Shoal and Serf) runs only with --only events. On its own it defaults to
    one cluster of 10 nodes per product.

    The fault stages (Shoal, its release and Serf) also run only when named, and need root, ip and nft. host cuts the
    power of one node, rack cuts that of a quarter, and partition splits the cluster in halves and heals it. transient
    counts false verdicts after short outages and pauses. They share one cluster per product, of 100 nodes if no other
    stage is named. rack and partition run R times on it, host at least twelve times, and transient once. If there
    are several rounds, all of rack or partition, all clusters stay up and the products alternate between rounds.

    Two more stages run only when named, and only for Shoal: no-grace times a crash with --restart-grace 0, and watch
    compares the idle cost with and without watch connections, for 120 seconds by default.

    The overload stages run only when named, by default once, and only for Shoal and a release that --peers names.
    starved limits the CPU of one agent among 100, and pauses it for 5 s. starved-seed starts 30 agents through a
    limited seed. Both need permission to create a cgroup. growth starts 160 agents in tens. Several stages default to
    the smallest size.

    --starts and --hog-s replace the usual stages unless --only is also given. Counting packets and bytes needs root,
    because each cluster gets its own network namespace. A missed target does not change the exit code.
    """
    scale = (ComparisonScale.tiny() if is_tiny else ComparisonScale()).with_idle(rest_s, idle_s)
    is_overload_only = bool(only) and {*only} <= {*OVERLOAD} and not (starts or hog_s)
    if peers is None:
        peers = read_peers(USUAL_PEERS)
    is_events_only = {*only} == {EVENTS} and not (starts or hog_s)
    if is_events_only:
        peers = [product for product in peers if product.name in CLIENTS]
    usual_nodes: tuple[int, ...] = EVENTS_NODES if is_events_only else NODES
    if is_overload_only:
        peers = [product for product in peers if isinstance(product, Shoal)]
        usual_nodes = (min(OVERLOAD[stage] for stage in only),)
    faults = [stage for stage in FAULTS if stage in only]
    if faults and {*only} == {*faults} and not (starts or hog_s):
        peers, usual_nodes = [product for product in peers if product.name in FAULT_PRODUCTS], FAULT_NODES
    stages = only or (() if starts or hog_s else STAGES)
    if no_switch := faults and why_no_switch():
        stages = tuple(stage for stage in stages if stage not in faults)
    starved = [stage for stage in (STARVED, STARVED_SEED) if stage in only]
    if no_cpu_limit := starved and why_no_cpu_limit():
        stages = tuple(stage for stage in stages if stage not in starved)
    selection = ComparisonOptions(
        node_counts=nodes or (TINY_NODES if is_tiny else usual_nodes),
        stages=stages,
        repetitions=repetitions or (1 if is_tiny or is_events_only or is_overload_only else REPETITIONS),
        starts=starts or 0,
        hog_s=hog_s or 0.0,
        seed=seed,
        millicores=millicores,
    )
    absent = {product.name: reason for product in peers if (reason := product.why_not())}
    products = [Shoal(), *(product for product in peers if product.name not in absent)]
    comparison = Comparison(
        products, absent, f"python -m shoal.benchmarks {shlex.join(sys.argv[1:])}", selection, scale
    )
    if no_switch:
        comparison.notes.append(f"Skipping {', '.join(faults)}: {no_switch}.")
    if no_cpu_limit:
        comparison.notes.append(f"Skipping {', '.join(starved)}: {no_cpu_limit}.")
    out = sys.stderr if as_json else sys.stdout
    for line in comparison.introduction():
        print(line, file=out, flush=True)
    code = 0
    try:
        with signals_interrupt():
            comparison.carry_out(make_plan(products, selection, scale), out)
    except KeyboardInterrupt:
        code = INTERRUPTED
        comparison.notes.append("The run was interrupted; the figures cover only the clusters that finished.")
    return _show(comparison, page, as_json=as_json) or code


def _show(comparison: Comparison, page: Path | None, *, as_json: bool) -> int:
    if as_json:
        print(json.dumps(comparison.as_json(), indent=2))
    else:
        for node_count in comparison.summary.node_counts:
            lines = comparison.summary.lines(node_count)
            print(f"\n{format_table(node_count, lines, comparison.product_names)}")
        for note in comparison.notes:
            print(f"\n{note}")
    if page is not None:
        try:
            write_document(page, compose_page(comparison))
        except InvalidRequest as error:
            print(f"error: {error}", file=sys.stderr)
            return 1
        print(f"wrote {page}", file=sys.stderr)
    return 0
