"""How long `db.query.consul` takes to fail over to another site after the database's host loses power.

Each product runs each scenario in a cluster of its own. All clusters run at once, each driven by its own process, so
that they share the same load and ten minutes yield enough power cuts for a median.
"""

import multiprocessing
import os
import signal
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass
from functools import partial
from multiprocessing.connection import Connection
from multiprocessing.synchronize import Barrier, Lock
from pathlib import Path
from random import Random
from statistics import median
from threading import BrokenBarrierError

from shoal.benchmarks.compare.faults import FREEZE_GROUPS, FREEZE_SLICE_S
from shoal.benchmarks.discovery.changes import Samples
from shoal.benchmarks.discovery.lookups import Lookup, wait_for_answers
from shoal.benchmarks.discovery.sites import HOME, Layout, Sites, running_sites
from shoal.benchmarks.figure import Figure, figure
from shoal.benchmarks.progress import Progress
from shoal.client.error import ClientError
from shoal.simulations.processes.agent_process import ExpectationFailed

TARGET_RATIO = 1.2
PAUSE_S = (3.0, 5.0)
"""Before each power cut. It is random, so that the cuts do not keep step with a product's probes."""
ALL_STARTED_MAX_S = 600.0


@dataclass(frozen=True, slots=True)
class Scenario:
    """The size of a cluster, and the conditions in which it runs."""

    key: str
    title: str
    site_size: int
    loss_percent: int = 0
    has_slow_host: bool = False


@dataclass(frozen=True, slots=True)
class Schedule:
    """The clusters to run, and the faults that each undergoes."""

    scenarios: Sequence[Scenario]
    cut_count: int
    outage_s: float
    aftermath_s: float
    """How long verdicts are still counted after the link has returned."""


SCENARIOS = (
    Scenario("small", "6 hosts per site", 6),
    Scenario("large", "12 hosts per site", 12),
    Scenario("lossy", "6, with 2% loss", 6, loss_percent=2),
    Scenario("slow", "6, one of them slow", 6, has_slow_host=True),
)
SCHEDULE = Schedule(SCENARIOS, cut_count=20, outage_s=25, aftermath_s=20)
TINY_SCHEDULE = Schedule(
    [Scenario("small", "6 hosts per site", 6, loss_percent=2, has_slow_host=True)],
    cut_count=2,
    outage_s=1,
    aftermath_s=1,
)

# Each row is the key of a figure, its label and its unit.
FAILOVER_ROWS = (
    ("failover", "Failover", "s"),
    ("ratio", "Failover, relative to Consul", "times"),
    ("remote", "The other site drops the instance", "s"),
    ("false verdicts", "False verdicts", ""),
    ("outage verdicts", "Verdicts from a 25 s outage of the link", ""),
)


@dataclass(frozen=True, slots=True)
class StartGate:
    """Clusters start one at a time, because all at once would starve each other. None is measured before the last."""

    starting: Lock
    all_started: Barrier


# --- one cluster --------------------------------------------------------------------------------


def _wait_for_primary(sites: Sites, *, is_up: bool) -> list[float]:
    """Return when the home site and the remote site reflected the primary's state."""
    layout, network = sites.layout, sites.network
    primary = frozenset({network.host(layout.primary)})
    standby = frozenset({network.host(layout.standby)})
    at_home = Lookup(partial(network.inside, layout.client), "db.query.consul", primary if is_up else standby)
    from_afar = Lookup(
        partial(network.inside, layout.remote_client), f"db.service.{HOME}.consul", primary if is_up else frozenset()
    )
    return wait_for_answers([at_home, from_afar])


def _measure_cuts(sites: Sites, cut_count: int, progress: Progress) -> Samples:
    switch = sites.network.namespaces
    primary = sites.layout.primary
    rng = Random()
    before = sites.count_verdicts()
    failovers_s = []
    remotes_s = []
    for number in range(1, cut_count + 1):
        time.sleep(rng.uniform(*PAUSE_S))
        _wait_for_primary(sites, is_up=True)  # a false verdict must not pass for a quick failover
        switch.split([primary])  # first, so that no FIN or RST reveals the kill
        cut_at = time.monotonic()
        sites.kill_primary()
        failed_over_at, dropped_at = _wait_for_primary(sites, is_up=False)
        failovers_s.append(failed_over_at - cut_at)
        remotes_s.append(dropped_at - cut_at)
        progress.report(f"cut {number} of {cut_count}: failover {failovers_s[-1]:.2f} s, remote {remotes_s[-1]:.2f} s")
        switch.unsplit()
        sites.boot_primary()
        _wait_for_primary(sites, is_up=True)
    verdicts = sites.count_verdicts() - before
    if not verdicts.pop(primary, 0):
        raise ExpectationFailed("the logs have no verdict on the primary, so false verdicts cannot be counted")
    return {"failover": failovers_s, "remote": remotes_s, "false verdicts": [verdicts.total()]}


def _measure_outage(sites: Sites, schedule: Schedule) -> Samples:
    time.sleep(max(PAUSE_S))
    before = sites.count_verdicts()
    sites.network.namespaces.split(sites.layout.remote_hosts, schedule.outage_s)
    time.sleep(schedule.outage_s + schedule.aftermath_s)
    _wait_for_primary(sites, is_up=True)
    return {"outage verdicts": [(sites.count_verdicts() - before).total()]}


def _throttle(pid: int) -> None:
    """Let a process run for a tenth of the time, like a frozen node of `compare`, until either process ends."""
    with suppress(ProcessLookupError, KeyboardInterrupt):
        while True:
            os.kill(pid, signal.SIGSTOP)
            time.sleep((FREEZE_GROUPS - 1) * FREEZE_SLICE_S)
            os.kill(pid, signal.SIGCONT)
            time.sleep(FREEZE_SLICE_S)


def _measure_cluster(directory: Path, product: str, scenario: Scenario, schedule: Schedule, gate: StartGate) -> Samples:
    progress = Progress(f"{product}, {scenario.title}")
    layout = Layout(scenario.site_size)
    with ExitStack() as stack:
        with gate.starting:
            if gate.all_started.broken:
                raise BrokenBarrierError
            sites = stack.enter_context(running_sites(directory / f"{product}-{scenario.key}", product, layout))
        _wait_for_primary(sites, is_up=True)
        progress.report("started")
        gate.all_started.wait(ALL_STARTED_MAX_S)
        if scenario.loss_percent:
            sites.network.namespaces.lose(scenario.loss_percent)
        if scenario.has_slow_host:
            stack.enter_context(_forked(partial(_throttle, sites.agents[layout.bystander].pid)))
        return _measure_cuts(sites, schedule.cut_count, progress) | _measure_outage(sites, schedule)


# --- all clusters -------------------------------------------------------------------------------


@contextmanager
def _forked(job: Callable[[], None]) -> Iterator[None]:
    """Run a job in a child process. Threads would not do, because starting Consul is safe only with a single one."""
    process = multiprocessing.get_context("fork").Process(target=job)
    process.start()
    try:
        yield
    finally:
        process.terminate()  # under `signals_interrupt`, the child then stops its agents and removes its namespaces
        process.join()


def _send_outcome(measure: Callable[[], Samples], gate: StartGate, parent: Connection) -> None:
    """Send the samples, or the reason why there are none."""
    # Ctrl-C then reaches only the parent, so no second signal interrupts the cleanup. Linux also shares the CPU between
    # sessions, so a busy cluster does not starve the others.
    os.setsid()
    with suppress(KeyboardInterrupt):
        try:
            parent.send(measure())
        except BrokenBarrierError:
            parent.send("another cluster did not start")
        except (ExpectationFailed, ClientError, OSError) as error:
            gate.all_started.abort()
            parent.send(str(error))


def measure_failover(directory: Path, products: Sequence[str], schedule: Schedule) -> tuple[list[Figure], list[str]]:
    """Return the figures of the clusters that finished, and the failures of the others."""
    clusters = [(scenario, name) for scenario in schedule.scenarios for name in products]
    context = multiprocessing.get_context("fork")
    gate = StartGate(context.Lock(), context.Barrier(len(clusters)))
    samples: dict[Scenario, dict[str, Samples]] = {scenario: {} for scenario in schedule.scenarios}
    failures = []
    with ExitStack() as stack:
        receivers = []
        for scenario, name in clusters:
            receiver, sender = multiprocessing.Pipe(duplex=False)
            receivers.append(stack.enter_context(receiver))
            measure = partial(_measure_cluster, directory, name, scenario, schedule, gate)
            with sender:
                stack.enter_context(_forked(partial(_send_outcome, measure, gate, sender)))
        for (scenario, name), receiver in zip(clusters, receivers, strict=True):
            try:
                outcome = receiver.recv()
            except EOFError:
                outcome = "its process ended without a result"
            if isinstance(outcome, str):
                failures.append(f"{name}, {scenario.title}: {outcome}")
            else:
                samples[scenario][name] = outcome
    return [one for scenario, own in samples.items() for one in summarize(scenario, own)], failures


def summarize(scenario: Scenario, samples: Mapping[str, Samples]) -> Iterator[Figure]:
    """Yield each product's figures, and the ratio of their medians if both were measured."""
    for key, _, unit in FAILOVER_ROWS:
        if key == "ratio" and samples.keys() == {"shoal", "consul"}:
            ratio = median(samples["shoal"]["failover"]) / median(samples["consul"]["failover"])
            yield figure(f"shoal: {scenario.key} ratio", unit, [ratio], at_most=TARGET_RATIO)
        for name, own in samples.items():
            if key in own:
                at_most = 0.0 if name == "shoal" and not unit else None  # the counts are of faults
                yield figure(f"{name}: {scenario.key} {key}", unit, own[key], at_most=at_most)
