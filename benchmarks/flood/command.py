"""`python -m benchmarks flood`: an agent's memory, and its ordinary clients, while others try to exhaust it."""

from pathlib import Path
from tempfile import TemporaryDirectory

import click

from shoal.benchmarks.arguments import Seconds
from shoal.benchmarks.flood.loads import LOADS
from shoal.benchmarks.flood.trial import Outcome, run_trial
from shoal.benchmarks.release import previous_release, unpack
from shoal.simulations.machine import ROOT, this_machine
from shoal.simulations.processes.child import signals_interrupt

PEAK_MAX_MIB = 400
SERVERS = ("h11", "hypercorn")
DEFAULT_LOADS = ("bodies", "uploads", "logins", "readers", "keys", "pattern", "watchers")


@click.command("flood")
@click.option("--load", "names", type=click.Choice(list(LOADS)), multiple=True, help="Run these loads together.")
@click.option("--server", "servers", type=click.Choice(SERVERS), multiple=True, help="Default: each in turn.")
@click.option("--release", type=click.Choice([previous_release()]), help="Flood this release instead of the checkout.")
@click.option("--tls", "has_tls", is_flag=True, help="Serve both HTTP listeners over TLS.")
@click.option("--hold-s", type=Seconds(), default=20.0, show_default=True, help="How long the clients stay.")
@click.option(
    "--cgroup",
    type=click.Path(exists=True, file_okay=False, path_type=Path),
    help="Move the agent into this control group, which you have given a memory limit.",
)
def command(
    names: tuple[str, ...],
    servers: tuple[str, ...],
    release: str | None,
    has_tls: bool,
    hold_s: float,
    cgroup: Path | None,
) -> int:
    """Flood one of three agents. Exits with 1 if it takes over 400 MiB, is suspected, or fails an ordinary request."""
    loads = [LOADS[name] for name in names or DEFAULT_LOADS]
    print(this_machine().as_line())
    for load in loads:
        print(f"  {load.count * len(load.listeners):>5,}  {load.title}")
    is_met = True
    with signals_interrupt(), TemporaryDirectory(prefix="shoal-") as directory:
        tree = ROOT if release is None else unpack(release, Path(directory))
        for server in servers or SERVERS:
            outcome = run_trial(Path(directory, server), tree, server, loads, hold_s, cgroup=cgroup, has_tls=has_tls)
            print(f"{server}: {_describe(outcome)}")
            is_met &= 0 < outcome.peak_mib < PEAK_MAX_MIB and not outcome.accusations and not outcome.failed
    return 0 if is_met else 1


def _describe(outcome: Outcome) -> str:
    memory = f"peak memory {outcome.peak_mib:.0f} MiB" if outcome.peak_mib else "the agent died"
    requests = f"{outcome.failed} of {outcome.failed + outcome.served} ordinary requests failed"
    return f"{memory}, {outcome.accusations} accusations, {requests}, the slowest took {outcome.slowest_s:.1f} s"
