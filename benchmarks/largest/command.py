"""`python -m benchmarks largest [--members 10000] [--json]`."""

import json
from dataclasses import asdict

import click

from shoal.benchmarks.arguments import json_option
from shoal.benchmarks.figure import format_columns
from shoal.benchmarks.largest.memory_check import explain_refusal, free_memory_mib
from shoal.benchmarks.largest.run import LargestRun, Load, Outcome
from shoal.benchmarks.progress import Progress
from shoal.simulations.machine import this_machine

MEMBERS = 10_000
MEMBERS_MIN = 3
MEMBERS_MAX = 16_384
"""The engine's member limit."""
FAILED = 1
LOAD_HEADINGS = ("sent per member", "virtual s", "mean B/s", "busiest B/s", "peak B in 1 s", "peak packets in 1 s")


@click.command("largest")
@click.option(
    "--members", type=click.IntRange(MEMBERS_MIN, MEMBERS_MAX), default=MEMBERS, show_default=True, help="Cluster size."
)
@json_option
def command(members: int, as_json: bool) -> int:
    """Simulate one large cluster through three catalog changes and a dead host.

    Exits with 1 if the cluster does not fit in memory, or if a change or a verdict does not reach every member.
    """
    progress = Progress(f"{members:,} simulated members")
    if refusal := explain_refusal(members, free_memory_mib()):
        progress.report(refusal)
        return FAILED
    machine = this_machine()
    try:
        outcome = LargestRun(members, progress).measure()
    except RuntimeError as error:
        progress.report(f"aborted: {error}")
        return FAILED
    if as_json:
        print(json.dumps({"machine": machine.as_json(), **asdict(outcome)}, indent=2))
    else:
        print(machine.as_line(), _format_times(outcome), _format_loads(outcome), sep="\n\n")
    return 0


def _format_times(outcome: Outcome) -> str:
    rows = [
        ("members", f"{outcome.members:,}"),
        ("catalog change to the last member", ", ".join(f"{took_s:.3f} s" for took_s in outcome.change_s)),
        ("dead host to the first suspicion", f"{outcome.first_suspicion_s:.2f} s"),
        ("dead host to the first verdict", f"{outcome.first_verdict_s:.2f} s"),
        ("dead host to the last verdict", f"{outcome.last_verdict_s:.2f} s"),
        ("suspicions of healthy members", f"{outcome.false_suspicions:,}"),
        ("the simulator's CPU time", f"{outcome.cpu_s:,.0f} s for {outcome.virtual_s:.0f} virtual s"),
        ("the simulator's peak memory", f"{outcome.peak_mib:,.0f} MiB"),
    ]
    return format_columns(rows, right=())


def _format_loads(outcome: Outcome) -> str:
    rows = [(phase, *_cells(load)) for phase, load in outcome.loads.items()]
    return format_columns([LOAD_HEADINGS, *rows], right=(1, 2, 3, 4, 5))


def _cells(load: Load) -> list[str]:
    values = (load.duration_s, load.mean_bytes_per_s, load.busiest_bytes_per_s, load.peak_bytes, load.peak_packets)
    return [f"{value:,.0f}" for value in values]
