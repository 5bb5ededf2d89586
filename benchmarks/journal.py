"""`python -m benchmarks journal`: how long an agent takes to search a full journal."""

import json
import time
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

import click
import trio

from shoal.benchmarks.arguments import json_option, tiny_option
from shoal.benchmarks.figure import Figure, figure, format_figures
from shoal.node.config.schema import MIB
from shoal.node.journal.entry import BUDGETS, Entry, Observation, Retention
from shoal.node.journal.file import JournalFile
from shoal.node.journal.tables import Tables
from shoal.node.storage.new_files import JOURNAL_NAME
from shoal.simulations.machine import this_machine
from shoal.simulations.processes.child import signals_interrupt
from shoal.simulations.processes.cluster import measured_cluster

TARGET_MS = 200
ROUNDS = 11
SPAN_S = 6 * 86_400.0
ENTRY_SIZE_MIN = 150
"""Less than an entry takes, so that every budget overflows."""
SEARCHES: dict[str, dict[str, Any]] = {
    "The newest 200 entries": {},
    "1,000 entries from two days ago": {"until": "48h", "limit": 1_000},
    "One member of 1,000": {"name": "node-7", "limit": 1_000},
    "A name that matches nothing": {"name": "nobody"},
}
FILE_SIZE = "Size of the file"


@click.command("journal")
@tiny_option
@json_option
def command(is_tiny: bool, as_json: bool) -> int:
    """Fill a journal of the default size, and time searches over HTTP. Takes about 15 seconds."""
    machine = this_machine()
    with signals_interrupt(), TemporaryDirectory(prefix="shoal-") as directory:
        figures = _measure(Path(directory), MIB if is_tiny else 32 * MIB)
    if as_json:
        report = {"machine": machine.as_json(), "is_tiny": is_tiny, "figures": [one.as_json() for one in figures]}
        print(json.dumps(report, indent=2))
    else:
        print(f"{machine.as_line()}\n\n{format_figures(figures)}")
    return 0


def _measure(directory: Path, size: int) -> list[Figure]:
    full = directory / JOURNAL_NAME
    trio.run(JournalFile(full, "n1").transact, partial(_fill, Retention(SPAN_S, size)))
    figures = [figure(FILE_SIZE, "MiB", [full.stat().st_size / MIB], at_most=size / MIB)]
    with measured_cluster(directory) as cluster:
        cluster.start(1)
        client = cluster.seed.client()
        client.search_journal()  # after this, the agent has nothing to write and the file is closed
        full.replace(cluster.seed.data_dir / JOURNAL_NAME)
        for name, search in SEARCHES.items():
            samples = []
            for _ in range(ROUNDS):
                began = time.perf_counter()
                page = client.search_journal(**search)
                samples.append((time.perf_counter() - began) * 1e3)
            note = f"{len(page['entries'])} entries from {len(page['kinds'])} kinds"
            figures.append(figure(name, "ms", samples, at_most=TARGET_MS, note=note))
    return figures


def _fill(retention: Retention, tables: Tables) -> None:
    """Fill every budget and the baseline. Short entries are the worst case, because a search pays for each row."""
    now = time.time()
    tables.prepare_states(now)
    for budget in BUDGETS:
        count = int(retention.size * budget.share / ENTRY_SIZE_MIN)
        observations = []
        for number in range(count):
            at, id = now - SPAN_S * (1 - number / count), f"{number:026}"
            entry = Entry(budget, at, f"{budget.kind}-update", f"node-{number % 1_000}", "was updated", id)
            observations.append(Observation(entry, id if budget.kind == "check" else ""))
        tables.observe(observations, retention)
    tables.evict(retention, now)
