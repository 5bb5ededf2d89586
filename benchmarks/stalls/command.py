"""`python -m benchmarks stalls [--seed N] [--only TEXT] [--release VERSION] [--tiny] [--json]`."""

import json
import socket
from collections.abc import Iterator
from dataclasses import asdict, dataclass
from pathlib import Path
from random import Random
from tempfile import TemporaryDirectory
from typing import Final

import click

from shoal.benchmarks.arguments import json_option, tiny_option
from shoal.benchmarks.figure import format_columns
from shoal.benchmarks.release import previous_release, unpack
from shoal.benchmarks.stalls.growth import Grower
from shoal.benchmarks.stalls.operations import Operation, encode_sizes, examples, http_operations, rpc_operations
from shoal.benchmarks.stalls.target import CONSUL, NATIVE, Cost, Target
from shoal.simulations.machine import ROOT, this_machine
from shoal.simulations.processes.agent_process import ExpectationFailed
from shoal.simulations.processes.child import signals_interrupt
from shoal.simulations.processes.cluster import measured_cluster

TARGET_S: Final = 0.5
"""The probe timeout of the lan profile."""
SHOWN_COUNT: Final = 10
SHOWN_BESIDES_COUNT: Final = 3
"""Rows for each of the other extremes: CPU time, memory and response size."""


@dataclass(frozen=True, slots=True)
class Finding:
    """One request and its cost."""

    operation: str
    part: str
    shape: str
    count: int
    request_size: int
    cost: Cost


@click.command("stalls")
@click.option("--seed", type=int, default=1, show_default=True, help="Chooses the patterns that strings are made of.")
@click.option("--only", multiple=True, metavar="TEXT", help="Search only operations that contain this. Repeatable.")
@click.option("--release", type=click.Choice([previous_release()]), help="Search a release instead of this tree.")
@tiny_option
@json_option
def command(seed: int, only: tuple[str, ...], release: str | None, is_tiny: bool, as_json: bool) -> int:
    """Grow each part of each valid request to its limit, and report the longest stalls of the agent's event loop.

    The exit code is 1 if a stall exceeds the probe timeout. Operations have names such as "PUT /v1/cluster/tags" and
    "rpc join".
    """
    if is_tiny:
        only = ("GET /v1/cluster/explain", "rpc force-leave")
    machine = this_machine()
    try:
        with signals_interrupt(), TemporaryDirectory(prefix="shoal-") as path, measured_cluster(Path(path)) as cluster:
            tree = unpack(release, Path(path)) if release else ROOT
            findings = list(_search(Target(cluster, tree), seed, only))
    except ExpectationFailed as error:
        raise click.ClickException(str(error)) from None
    if not findings:
        raise click.UsageError("--only matches no operation with a part that can grow")
    if as_json:
        run = {"machine": machine.as_json(), "release": release, "seed": seed}
        print(json.dumps(run | {"requests": [asdict(one) for one in findings]}, indent=2))
    else:
        print(f"{machine.as_line()}\n\n{release or 'This tree'}, seed {seed}: {_format(findings)}")
    return int(any(map(_is_failure, findings)))


def _search(target: Target, seed: int, only: tuple[str, ...]) -> Iterator[Finding]:
    with socket.socket() as reserved:  # bound without listening, so that the address in the examples is nobody's
        reserved.bind(("127.0.0.1", 0))
        address = f"127.0.0.1:{reserved.getsockname()[1]}"
        for name, operation in _list_operations(target, seed, address).items():
            if not only or any(text in name for text in only):
                yield from _search_operation(target, name, operation)


def _list_operations(target: Target, seed: int, address: str) -> dict[str, Operation]:
    """Return the operations by name. A route that both listeners serve is searched once."""
    random = Random(seed)
    operations: dict[str, Operation] = {}
    for listener in (NATIVE, CONSUL):
        document = target.document(listener)
        grower = Grower(document["components"]["schemas"], examples(address), random)
        for operation in http_operations(listener, document["paths"], grower, address):
            operations.setdefault(operation.name, operation)
    return operations | {f"rpc {one.name}": one for one in rpc_operations(Grower({}, {}, random), address)}


def _search_operation(target: Target, name: str, operation: Operation) -> Iterator[Finding]:
    click.echo(name, err=True)
    for growth in operation.growths:
        for count, request in encode_sizes(operation, growth):
            cost = target.measure(operation.listener, request)
            yield Finding(name, growth.part, growth.shape, count, len(request), cost)
            if operation.has_body and "regist" in name and cost.status == "200":
                target.reset_service()
            if cost.stall_s > TARGET_S:
                break
    if "regist" in name and operation.has_body:
        target.restart()


def _is_failure(finding: Finding) -> bool:
    return finding.cost.stall_s > TARGET_S or finding.cost.status == "exited"


def _format(findings: list[Finding]) -> str:
    """Format the failures or else the longest stalls, with one row for each growth, and then the other extremes."""
    longest: dict[tuple[str, str, str], Finding] = {}
    for one in sorted(findings, key=lambda one: (_is_failure(one), one.cost.stall_s), reverse=True):
        longest.setdefault((one.operation, one.part, one.shape), one)
    failure_count = sum(map(_is_failure, longest.values()))
    tables = {
        "Longest stalls": list(longest.values())[: max(failure_count, SHOWN_COUNT)],
        "Most CPU time": sorted(findings, key=lambda one: -one.cost.cpu_s)[:SHOWN_BESIDES_COUNT],
        "Peak memory": sorted(findings, key=lambda one: -one.cost.peak_mib)[:SHOWN_BESIDES_COUNT],
        "Largest responses": sorted(findings, key=lambda one: -one.cost.response_size)[:SHOWN_BESIDES_COUNT],
    }
    summary = (
        f"{len(findings):,} requests, of which {failure_count} ended the agent or stalled it for over {TARGET_S} s"
    )
    return "\n\n".join([summary, *(f"{title}\n{_format_table(rows)}" for title, rows in tables.items())])


def _format_table(findings: list[Finding]) -> str:
    rows = [("stall s", "CPU s", "MiB", "bytes in", "bytes out", "count", "status", "operation", "part", "shape")]
    for one in findings:
        cost = one.cost
        rows.append((
            f"{cost.stall_s:.2f}", f"{cost.cpu_s:.2f}", f"{cost.peak_mib:.0f}", f"{one.request_size:,}",
            f"{cost.response_size:,}", f"{one.count:,}", cost.status, one.operation, one.part, one.shape,
        ))  # fmt: skip
    return format_columns(rows, right=range(6))
