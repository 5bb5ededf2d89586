"""`python -m benchmarks status [--members N] [--rounds N] [--tiny] [--json]`."""

import json
import signal
import time
from pathlib import Path
from tempfile import TemporaryDirectory

import click

from shoal.api.facade.status.survey import cache_time_s
from shoal.benchmarks.arguments import json_option, tiny_option
from shoal.benchmarks.figure import Figure, figure, format_figures
from shoal.simulations.machine import this_machine
from shoal.simulations.processes.agent_process import AgentProcess, ExpectationFailed, run_shoal
from shoal.simulations.processes.child import signals_interrupt
from shoal.simulations.processes.cluster import Cluster, measured_cluster

TARGET_S = 2.0
CONVERGED_WITHIN_S = 120.0


@click.command("status")
@click.option("--members", type=click.IntRange(2, 500), default=100, show_default=True, help="The cluster's size.")
@click.option("--rounds", type=click.IntRange(1, 100), default=3, show_default=True, help="Samples of each case.")
@tiny_option
@json_option
def command(members: int, rounds: int, is_tiny: bool, as_json: bool) -> int:
    """Time the whole `shoal status` command, with `shoal members` for comparison. Takes about two minutes."""
    if is_tiny:
        members, rounds = 2, 1
    machine = this_machine()
    try:
        with signals_interrupt(), TemporaryDirectory(prefix="shoal-") as path, measured_cluster(Path(path)) as cluster:
            figures = _measure(cluster, members, rounds)
    except ExpectationFailed as error:
        raise click.ClickException(str(error)) from None
    if as_json:
        print(json.dumps({"machine": machine.as_json(), "figures": [one.as_json() for one in figures]}, indent=2))
    else:
        print(f"{machine.as_line()}\n\n{members} members\n{format_figures(figures)}")
    return 0


def _measure(cluster: Cluster, members: int, rounds: int) -> list[Figure]:
    for _ in range(members):
        cluster.spawn(has_http=not cluster.agents).wait_listening()
    seed, last = cluster.seed, cluster.agents[-1]
    baseline, uncached, cached, silent = [], [], [], []
    for _ in range(rounds):
        cluster.wait_all_alive(CONVERGED_WITHIN_S)
        time.sleep(cache_time_s(members))
        baseline.append(_time(seed, "members"))
        uncached.append(_time(seed, "status", members))
        cached.append(_time(seed, "status", members))
        time.sleep(cache_time_s(members))
        last.send_signal(signal.SIGSTOP)
        silent.append(_time(seed, "status", members - 1))
        last.send_signal(signal.SIGCONT)
    return [
        figure("shoal members", "s", baseline),
        figure("shoal status", "s", uncached, at_most=TARGET_S),
        figure("shoal status, cached", "s", cached),
        figure("shoal status, one member silent", "s", silent, at_most=TARGET_S),
    ]


def _time(agent: AgentProcess, name: str, report_count: int | None = None) -> float:
    began = time.perf_counter()
    done = run_shoal(name, "--json", "--http", agent.url, is_forked=False)
    elapsed_s = time.perf_counter() - began
    if not done.stdout or (report_count and json.loads(done.stdout)["responded"] != report_count):
        raise ExpectationFailed(f"unexpected result from `shoal {name}`: {done.stderr or done.stdout}")
    return elapsed_s
