"""Finds the machine behind a member's name. They differ for temporary nodes, which have a new name at each start."""

from collections.abc import Iterable

from shoal.simulations.operations.machine import Machine


class NodeNames:
    """The names of the nodes that have run on each machine."""

    def __init__(self) -> None:
        self._machines: dict[str, str] = {}
        self._latest: dict[str, str] = {}

    def update(self, machines: Iterable[Machine]) -> bool:
        """Read the names with which the machines run or will start, and return whether one has been replaced."""
        latest = {machine.name: machine.settings["name"] for machine in machines}
        has_replaced = any(latest[machine] != name for machine, name in self._latest.items())
        self._latest = latest
        self._machines |= {name: machine for machine, name in latest.items()}
        return has_replaced

    def latest(self, machine: str) -> str:
        """Return the name of a machine's latest node."""
        return self._latest[machine]

    def machine_of(self, name: str) -> str:
        """Return the name of the machine on which a node runs or ran."""
        return self._machines.get(name, name)

    def is_replaced(self, name: str) -> bool:
        """Return whether another node has since started on a node's machine."""
        return self._latest.get(self.machine_of(name), name) != name
