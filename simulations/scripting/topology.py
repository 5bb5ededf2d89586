"""The zones and the network between them. What a script does to a zone also applies to machines that join it later."""

import resource
from collections.abc import Callable, Mapping, Sequence
from itertools import product
from typing import Any

from shoal.simulations.operations.cluster import Cluster
from shoal.simulations.operations.machine import Machine
from shoal.simulations.operations.network import PathQuality

WITHIN_ZONE = PathQuality(latency_s=0.0005, jitter_s=0.0002, loss=0.0)
FILES_PER_MACHINE = 12
"""A lock, three database files and an event loop's two sockets, twice while a crashed process unwinds."""
FILES_SPARE = 256

PathChange = Callable[[PathQuality], PathQuality]


class Topology:
    """Creates machines and connects them. A target is the name of a machine or a zone."""

    def __init__(self, cluster: Cluster, settings_by_zone: Mapping[str, dict[str, Any]], between: PathQuality) -> None:
        self.zones: dict[str, str] = {}
        """The zone of each machine."""
        self.settings_by_zone = settings_by_zone
        self._cluster = cluster
        self._between_zones = between
        self._splits: list[Sequence[str]] = []
        self._cuts: list[tuple[str, str]] = []
        self._path_changes: list[tuple[str, str, PathChange]] = []

    def machines(self, *targets: str) -> list[Machine]:
        """Return the machines of some targets, or all of them."""
        everyone = self._cluster.machines
        return [one for one in everyone if not targets or one.name in targets or self.zones[one.name] in targets]

    def create(self, zones: Mapping[str, str]) -> list[Machine]:
        """Add machines without starting them. `zones` has the zone of each."""
        self.zones |= zones
        _allow_open_files(FILES_PER_MACHINE * len(self.zones) + FILES_SPARE)
        for name, zone in zones.items():
            self._cluster.create_named(name, self.settings_by_zone[zone]).services = []
        has_zones = len(self.settings_by_zone) > 1
        for source, target in product(self._cluster.machines, repeat=2):
            is_near = has_zones and self.zones[source.name] == self.zones[target.name]
            source.interface.paths[target.public_address] = WITHIN_ZONE if is_near else self._between_zones
        for one, other, change in self._path_changes:
            self._apply_path_change(one, other, change)
        self._apply_faults()
        return self.machines(*zones)

    def are_linked(self, one: Machine, other: Machine) -> bool:
        """Return whether two machines can connect to each other."""
        return self._cluster.links.passes(one.name, other.name, "tcp")

    def split(self, side: Sequence[str]) -> None:
        """Separate some targets from all other machines."""
        self._splits.append(side)
        self._apply_faults()

    def cut_one_way(self, source: str, destination: str) -> None:
        """Drop the packets from one target to another."""
        self._cuts.append((source, destination))
        self._apply_faults()

    def heal(self) -> None:
        """End all splits and cuts."""
        self._splits.clear()
        self._cuts.clear()
        self._apply_faults()

    def change_paths(self, one: str, other: str, change: PathChange) -> None:
        """Change the paths between two targets, in both directions. If `change` raises, none has changed."""
        self._apply_path_change(one, other, change)
        self._path_changes.append((one, other, change))

    def _apply_path_change(self, one: str, other: str, change: PathChange) -> None:
        pairs = list(product(self.machines(one), self.machines(other)))
        paths = [change(source.interface.paths[target.public_address]) for source, target in pairs]
        for (source, target), path in zip(pairs, paths, strict=True):
            source.interface.paths[target.public_address] = path
            target.interface.paths[source.public_address] = path

    def _apply_faults(self) -> None:
        links = self._cluster.links
        links.heal()
        for side in self._splits:
            links.split(*self._names(*side))
        for source, destination in self._cuts:
            links.cut_one_way(self._names(source), self._names(destination))

    def _names(self, *targets: str) -> list[str]:
        return [machine.name for machine in self.machines(*targets)]


def _allow_open_files(count: int) -> None:
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    if soft != resource.RLIM_INFINITY and soft < count:
        wanted = count if hard == resource.RLIM_INFINITY else min(count, hard)
        resource.setrlimit(resource.RLIMIT_NOFILE, (wanted, hard))
