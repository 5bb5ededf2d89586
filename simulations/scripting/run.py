"""The entry point: builds a cluster from its description, and runs a script on it."""

import random
import warnings
from collections.abc import Awaitable, Callable, Collection, Mapping
from contextlib import AsyncExitStack
from dataclasses import dataclass
from os import PathLike
from random import Random
from typing import Any, Unpack

import trio

from shoal.node.arguments import invalid
from shoal.node.config.config import Config, Given
from shoal.node.runtime.suggestion import describe_unknown
from shoal.protocol.error import InvalidRequest, first_error
from shoal.simulations import operations
from shoal.simulations.operations.formation import form
from shoal.simulations.operations.network import PathQuality
from shoal.simulations.scripting.arguments import Duration, change_path, name_machines, read_settings
from shoal.simulations.scripting.config_file import ConfigFile
from shoal.simulations.scripting.deployment import Deployment
from shoal.simulations.scripting.hints import explain_message
from shoal.simulations.scripting.log_labels import label_records
from shoal.simulations.scripting.observer import Observer
from shoal.simulations.scripting.programs import Programs
from shoal.simulations.scripting.progress import show_progress
from shoal.simulations.scripting.result import Recording, Result
from shoal.simulations.scripting.simulation import Simulation, require_async
from shoal.simulations.scripting.steps import Steps
from shoal.simulations.scripting.topology import WITHIN_ZONE, Topology


def simulate[T](
    script: Callable[[Simulation], Awaitable[T]],
    machines: int | Mapping[str, int] = 3,
    *,
    seed: int = 1,
    latency: Duration | None = None,
    jitter: Duration | None = None,
    loss: float = 0.0,
    config: str | PathLike[str] | None = None,
    zone_settings: Mapping[str, Given] | None = None,
    seeds: Collection[str] | None = None,
    is_temporary: bool = False,
    **settings: Unpack[Given],
) -> Result[T]:
    """Run a script on a formed cluster of whole nodes, with a simulated clock and network.

    Call it from synchronous code, in one thread at a time. An exception from the script or a program propagates with a
    note that gives the seed.

    Args:
        script: A Trio async function that takes a `Simulation`. The run ends when it returns.
        machines: How many there are, up to 250, or how many in each zone. They are named n1, n2 and so on, or after
            their zone: a1 in "a", and dc2-1 in "dc2".
        seed: Selects all random choices, including the order of tasks.
        latency: The one-way delay between zones, or between machines if there is only one zone. It is in seconds, or a
            string such as "40ms". The default is 0.5 ms, as within a zone.
        jitter: How far that delay varies in each direction. The default is a tenth of `latency`.
        loss: The share of packets that is lost on those paths, such as 0.02.
        config: An agent's `shoal.toml`. It gives the same errors and warnings as in the agent. Its handlers and
            whatever concerns a real host have no effect, and its services wait for `Simulation.run_services`.
        zone_settings: Settings for the machines of one zone, such as `{"b": {"datacenter": "dc2"}}`.
        seeds: The machines or zones that every node has in its `join` setting. A sole seed has no seeds itself. By
            default, each start gets three running machines, which a real program cannot count on.
        is_temporary: Run the nodes as `Cluster(config, is_temporary=True)` does. Each start has an empty disk, a new
            identity and a name such as n1-3fa2c1, and the node leaves on SIGTERM. This requires `seeds`.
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
    file = ConfigFile(config)
    shared = read_settings(file.settings, settings)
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
    deployment = Deployment(zones, seeds, Random(f"names {seed}"), is_temporary=is_temporary)
    given = {"latency": latency, "jitter": jitter, "loss": loss or None, "config": config, "seeds": seeds, **settings}
    options = {key: str(value) for key, value in given.items() if value is not None}
    file_warnings = file.warnings(shared)
    for warning in file_warnings:
        warnings.warn(warning, stacklevel=2)

    run = _Run(script, seed, zones, by_zone, between_zones, deployment, file, file_warnings, options)
    state = random.getstate()
    random.seed(f"shared {seed}")  # DNS shuffles its records with this generator, and programs may use it too
    try:
        with label_records(run.now):
            return operations.simulate(run.main, seed=seed)
    except BaseException as raised:
        error = first_error(raised)  # a program tends to fail on all machines at once
    finally:
        random.setstate(state)
    explain_message(error)
    error.add_note(f"To replay this simulation, pass seed={seed}.")
    raise error


@dataclass(slots=True)
class _Run[T]:
    script: Callable[[Simulation], Awaitable[T]]
    seed: int
    zones: Mapping[str, str]
    settings_by_zone: Mapping[str, dict[str, Any]]
    between_zones: PathQuality
    deployment: Deployment
    file: ConfigFile
    warnings: list[str]
    options: dict[str, str]
    """The arguments as the page shows them."""
    observer: Observer | None = None

    async def main(self, cluster: operations.Cluster) -> Result[T]:
        topology = Topology(cluster, self.settings_by_zone, self.between_zones)
        machines = topology.create(self.zones)
        self.deployment.prepare(machines, machines)
        configs = map(Config.from_read, self.settings_by_zone.values())
        probe_interval_s = max(config.engine_settings().probe_interval_s for config in configs)
        async with AsyncExitStack() as cleanup, trio.open_nursery() as nursery:
            nursery.start_soon(show_progress, self._describe_progress)
            await form(cluster, Random(f"formation {self.seed}"), probe_interval_s)
            observer = self.observer = Observer(cluster)
            nursery.start_soon(observer.run)
            steps = Steps(nursery)
            programs = Programs(steps, observer)
            cleanup.push_async_callback(programs.aclose)
            sim = Simulation(topology, self.file, observer, steps, programs, Random(self.seed), self.deployment)
            value = await self.script(sim)
            result = self._summarize(value, observer, programs)
            nursery.cancel_scope.cancel()
        return result

    def now(self) -> float | None:
        """Return the script's time, or None before it begins."""
        return None if self.observer is None else self.observer.now

    def _summarize(self, value: T, observer: Observer, programs: Programs) -> Result[T]:
        script_name = getattr(self.script, "__name__", "script")
        return Result(
            seed=self.seed,
            value=value,
            faults=observer.faults(),
            false_verdicts=observer.false_verdicts(),
            traffic=observer.traffic(),
            outages=observer.outages(),
            notes=(
                *observer.notes(),
                *programs.notes(),
                *self.file.describe_unused(),
                *(f"Warning: {one}" for one in self.warnings),
            ),
            _recording=Recording(
                script_name, self.options, observer.now, observer.timeline, self.deployment.describe()
            ),
        )

    def _describe_progress(self) -> str:
        if self.observer is None:
            return f"starting {len(self.zones)} simulated machines"
        return f"simulated {self.observer.now:.0f} s with seed {self.seed}"
