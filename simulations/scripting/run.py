"""The entry point: builds a cluster from its description, and runs a script on it."""

import random
import resource
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass
from itertools import product
from os import PathLike
from random import Random
from typing import Any, Generic, TypeVar, Unpack

import trio

from shoal.node.arguments import invalid
from shoal.node.config.config import Config, Given
from shoal.node.config.suggestion import describe_unknown
from shoal.protocol.error import InvalidRequest
from shoal.simulations import operations
from shoal.simulations.operations.formation import form
from shoal.simulations.operations.network import PathQuality
from shoal.simulations.result import Result as Recording
from shoal.simulations.scripting.arguments import Duration, change_path, name_machines, read_config_file, read_settings
from shoal.simulations.scripting.observer import Observer
from shoal.simulations.scripting.progress import show_progress
from shoal.simulations.scripting.result import Result
from shoal.simulations.scripting.simulation import Simulation, require_async
from shoal.simulations.scripting.steps import Steps

T = TypeVar("T")

WITHIN_ZONE = PathQuality(latency_s=0.0005, jitter_s=0.0002, loss=0.0)
FILES_PER_MACHINE = 8
"""A lock and three database files, twice while a crashed process unwinds."""
FILES_SPARE = 256


def simulate(
    script: Callable[[Simulation], Awaitable[T]],
    machines: int | Mapping[str, int] = 3,
    *,
    seed: int = 1,
    latency: Duration | None = None,
    jitter: Duration | None = None,
    loss: float = 0.0,
    config: str | PathLike[str] | None = None,
    zone_settings: Mapping[str, Given] | None = None,
    **settings: Unpack[Given],
) -> Result[T]:
    """Run a script on a formed cluster of whole nodes, with a simulated clock and network.

    Call it from synchronous code, in one thread at a time. An exception from the script or a program propagates with a
    note that gives the seed.

    Args:
        script: An async function that takes a `Simulation`. The run ends when it returns.
        machines: How many there are, up to 250, or how many in each zone. They are named n1, n2 and so on, or after
            their zone: a1 in "a", and dc2-1 in "dc2".
        seed: Selects all random choices, including the order of tasks.
        latency: The one-way delay between zones, or between machines if there is only one zone. It is in seconds, or a
            string such as "40ms". The default is 0.5 ms, as within a zone.
        jitter: How far that delay varies in each direction. The default is a tenth of `latency`.
        loss: The share of packets that is lost on those paths, such as 0.02.
        config: An agent's `shoal.toml`. Its services, handlers and whatever concerns a real host are ignored.
        zone_settings: Settings for the machines of one zone, such as `{"b": {"datacenter": "dc2"}}`.
        **settings: Settings for every node, as in `Config.lan`. They override those in `config`.

    Raises:
        ConfigError: if a setting is unknown or invalid, or concerns a real host.
        InvalidRequest: if another argument is invalid, or Trio is already running in this thread.
    """
    require_async("script", script)
    if type(seed) is not int:
        raise invalid("seed", "an integer", seed)
    if trio.lowlevel.in_trio_run():
        raise InvalidRequest("simulate runs its own Trio loop: call it from a function that is not async")
    zones = name_machines(machines)
    shared = read_settings(read_config_file(config), settings)
    by_zone = dict.fromkeys(zones.values(), shared)
    if not isinstance(zone_settings, Mapping | None):
        raise invalid("zone_settings", "a dict with the settings of each zone", zone_settings)
    for zone, own in (zone_settings or {}).items():
        if zone not in by_zone:
            raise InvalidRequest(f"zone_settings: {describe_unknown('zone', str(zone), by_zone)}")
        if not isinstance(own, Mapping):
            raise invalid("each value of zone_settings", "a dict of settings", own)
        by_zone[zone] = read_settings(shared, own)
    between_zones = change_path(WITHIN_ZONE, latency, jitter, loss)
    given = {"latency": latency, "jitter": jitter, "loss": loss or None, "config": config, **settings}
    options = {key: str(value) for key, value in given.items() if value is not None}
    _allow_open_files(FILES_PER_MACHINE * len(zones) + FILES_SPARE)

    run = _Run(script, seed, zones, by_zone, between_zones, options)
    state = random.getstate()
    random.seed(f"shared {seed}")  # DNS shuffles its records with this generator, and programs may use it too
    try:
        return operations.simulate(run.main, seed=seed)
    except BaseException as raised:
        error = raised
    finally:
        random.setstate(state)
    while isinstance(error, BaseExceptionGroup):  # a program tends to fail on all machines at once
        error = error.exceptions[0]
    error.add_note(f"To replay this simulation, pass seed={seed}.")
    raise error


@dataclass(slots=True)
class _Run(Generic[T]):
    script: Callable[[Simulation], Awaitable[T]]
    seed: int
    zones: Mapping[str, str]
    settings_by_zone: Mapping[str, dict[str, Any]]
    between_zones: PathQuality
    options: dict[str, str]
    """The arguments as the page shows them."""
    observer: Observer | None = None

    async def main(self, cluster: operations.Cluster) -> Result[T]:
        self._create_machines(cluster)
        configs = map(Config.from_read, self.settings_by_zone.values())
        probe_interval_s = max(config.engine_settings().probe_interval_s for config in configs)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(show_progress, self._describe_progress)
            await form(cluster, Random(f"formation {self.seed}"), probe_interval_s)
            observer = self.observer = Observer(cluster)
            nursery.start_soon(observer.run)
            value = await self.script(Simulation(cluster, self.zones, observer, Steps(nursery), Random(self.seed)))
            nursery.cancel_scope.cancel()
        recording = self._record(observer)
        return Result(self.seed, value, observer.faults(), observer.false_verdicts(), observer.traffic(), recording)

    def _create_machines(self, cluster: operations.Cluster) -> None:
        for name, zone in self.zones.items():
            cluster.create_named(name, self.settings_by_zone[zone]).services = []
        has_zones = len(self.settings_by_zone) > 1
        for source, target in product(cluster.machines, repeat=2):
            is_near = has_zones and self.zones[source.name] == self.zones[target.name]
            source.interface.paths[target.address] = WITHIN_ZONE if is_near else self.between_zones

    def _describe_progress(self) -> str:
        if self.observer is None:
            return f"starting {len(self.zones)} simulated machines"
        return f"simulated {self.observer.now:.0f} s with seed {self.seed}"

    def _record(self, observer: Observer) -> Recording:
        """Return the run in the form that the report draws. Fields that it does not draw stay empty."""
        return Recording(
            scenario=getattr(self.script, "__name__", "script"),
            seed=self.seed,
            nodes=len(self.zones),
            profile="",
            digest="",
            violations=(),
            counts={},
            virtual_s=observer.now,
            wall_s=0.0,
            events=observer.moment_count,
            command="",
            options=self.options,
            timeline=tuple(observer.moments),
        )


def _allow_open_files(count: int) -> None:
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    if soft != resource.RLIM_INFINITY and soft < count:
        wanted = count if hard == resource.RLIM_INFINITY else min(count, hard)
        resource.setrlimit(resource.RLIMIT_NOFILE, (wanted, hard))
