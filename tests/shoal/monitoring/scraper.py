"""Records what Prometheus would store about a simulated cluster, as the input series of a promtool test.

It follows Prometheus in the details that matter to alerts. Each target has its own offset within the scrape interval.
A failed scrape, or a series that is missing from a scrape, writes a stale marker. The series of a removed target get
theirs only after a delay, and those of a Prometheus that has stopped never do.
"""

from collections import defaultdict
from itertools import count
from typing import NamedTuple

import trio

from shoal.simulations.operations import Machine

STEP_S = 5
"""The resolution of the recording."""
OFFSET_S = 20
"""From one target's scrape to the next one's."""
DISCOVERY_S = 15
SCRAPE_TIMEOUT_S = 10
LINGER_INTERVALS = 2.2
CLUSTER_LABEL = "c1"
STALE = "stale"


class Target(NamedTuple):
    node: str
    address: str


class Scraper:
    """One Prometheus that discovers its targets through the first two machines. It keeps the metrics in `names`."""

    def __init__(self, machines: list[Machine], interval_s: int, names: set[str]) -> None:
        self.interval_s = interval_s
        self.sources = {machine.name: lambda machine=machine: machine for machine in machines[:2]}
        """Returns the machine that each URL leads to."""
        self._machines = machines
        self._names = names
        self._listed_by = {}
        """The latest list of targets from each source."""
        self._samples = defaultdict(dict)
        """Values by series and step."""
        self._current = defaultdict(set)
        """Each target's series that are not stale."""
        self._scraped_at = {}

    def offset_s(self, host: str) -> int:
        return [machine.name for machine in self._machines].index(host) * OFFSET_S % self.interval_s

    async def run(self) -> None:
        started_at = trio.current_time()
        for now in count(0, STEP_S):
            await trio.sleep_until(started_at + now)
            if now % DISCOVERY_S == 0:
                await self._discover()
            targets = set().union(*self._listed_by.values())
            for target in sorted(targets | self._scraped_at.keys()):
                if target in targets and now % self.interval_s == self.offset_s(target.node):
                    await self._scrape(target, now)
                elif target not in targets and now >= self._scraped_at[target] + LINGER_INTERVALS * self.interval_s:
                    self._store(target, now, {})

    async def _discover(self) -> None:
        for url, resolve in self.sources.items():
            source = resolve()
            if source.is_running and (reply := await source.http("/v1/cluster/targets")).status == 200:
                groups = reply.json()
                self._listed_by[url] = {Target(one["labels"]["__meta_shoal_node"], *one["targets"]) for one in groups}

    async def _scrape(self, target: Target, now: int) -> None:
        *_, machine = (one for one in self._machines if target.address.startswith(f"{one.address}:"))
        self._scraped_at[target] = now
        if not machine.is_running:
            delay_s = 0 if machine.interface.is_up else SCRAPE_TIMEOUT_S
            self._store(target, now + delay_s, {"up": "0"})
            return
        reply = await machine.http("/metrics")
        assert reply.status == 200
        lines = (line for line in reply.body.decode().splitlines() if not line.startswith("#"))
        self._store(target, now, {"up": "1"} | dict(line.rsplit(" ", 1) for line in lines))

    def _store(self, target: Target, now: int, values: dict[str, str]) -> None:
        target_labels = f'job="shoal",cluster="{CLUSTER_LABEL}",instance="{target.address}",node="{target.node}"'
        stored = {}
        for series, value in values.items():
            name, _, labels = series.removesuffix("}").partition("{")
            if name in self._names:
                labels = labels.replace('datacenter="",', "")  # Prometheus drops an empty label
                stored[f"{name}{{{target_labels},{labels}}}"] = f"{float(value):f}"
        for series in self._current[target] | stored.keys():
            self._samples[series][now // STEP_S] = stored.get(series, STALE)
        self._current[target] = set(stored)

    def input_series(self) -> list[dict[str, str]]:
        return [
            {"series": series, "values": " ".join(samples.get(step, "_") for step in range(max(samples) + 1))}
            for series, samples in self._samples.items()
        ]
