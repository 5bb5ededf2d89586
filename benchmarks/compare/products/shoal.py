"""Shoal itself: by default, only the nodes with odd numbers serve HTTP."""

import json
import sys
from copy import copy
from pathlib import Path
from typing import Self

from shoal.benchmarks.compare.events import Observation, ObservedStatus
from shoal.benchmarks.compare.products.product import NodeSpec, Product
from shoal.node.storage.key_file import write_key_file
from shoal.node.version import VERSION
from shoal.protocol.swim.effects import ChangeKind

KEY_FILE = "cluster.key"
STATUSES = {
    ChangeKind.JOIN.value: ObservedStatus.ALIVE,
    ChangeKind.ALIVE.value: ObservedStatus.ALIVE,
    ChangeKind.RESTART.value: ObservedStatus.ALIVE,
    ChangeKind.SUSPECT.value: ObservedStatus.SUSPECT,
    ChangeKind.FAILED.value: ObservedStatus.FAILED,
    ChangeKind.LEAVE.value: ObservedStatus.LEFT,
}


class Shoal(Product):
    """`shoal agent` from this checkout."""

    name = "shoal"
    may_be_plain = False

    def __init__(self, *flags: str, serves_http: bool | None = None) -> None:
        self._flags = flags
        self._serves_http = serves_http

    def why_not(self) -> str:
        """Return an empty string, since Shoal is always installed."""
        return ""

    def version(self) -> str:
        """Return this tree's version; its commit is shown with the machine."""
        return VERSION

    def prepare(self, directory: Path, key: bytes) -> None:
        """Write a key file with a newly generated key and cluster ID."""
        write_key_file(directory / KEY_FILE)

    def program(self, node: NodeSpec) -> tuple[str, ...]:
        """Return the words that run `shoal`."""
        return (sys.executable, "-m", "shoal")

    def command(self, node: NodeSpec) -> list[str]:
        command = [
            *self.program(node),
            *("agent", "--name", node.name, "--bind", node.address, "--log-json"),
            *("--http", f"127.0.0.1:{node.side_port}" if self.has_http(node.number) else "off"),
            *("--data-dir", str(node.directory / node.name), "--key-file", str(node.directory / KEY_FILE)),
            *self._flags,
        ]
        for seed in node.seeds:
            command += ["--join", seed]
        return command

    def parse(self, line: str) -> Observation | None:
        if '"event": "member-' not in line:
            return None
        try:
            entry = json.loads(line)
        except ValueError:
            return None
        status, name = STATUSES.get(entry.get("event")), entry.get("name")
        if status is None or not isinstance(name, str):
            return None
        return Observation(status, name, entry.get("incarnation"))

    def with_api(self) -> Product:
        return self._with_http(serves_http=True)

    def without_api(self) -> Self:
        """Return the product configured so that no node serves HTTP."""
        return self._with_http(serves_http=False)

    def _with_http(self, *, serves_http: bool) -> Self:
        product = copy(self)
        product._serves_http = serves_http  # a copy of this object
        return product

    def has_http(self, number: int) -> bool:
        return number % 2 == 1 if self._serves_http is None else self._serves_http
