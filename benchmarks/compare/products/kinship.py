"""kinship, from PyPI: a SWIM implementation in Rust with a Python interface."""

import os
import subprocess
import sys
from importlib.util import find_spec
from pathlib import Path

from shoal.benchmarks.compare.events import Observation, ObservedStatus
from shoal.benchmarks.compare.products.product import PEERS, NodeSpec, Product

FOLDER = PEERS / "kinship"
PROGRAM = Path(__file__).with_name("kinship_node.py")
PLAIN = "plain"
"""Passed in place of the key to disable encryption."""
VERSION_MAX_S = 10.0
_MARK = "member "
STATUSES = {status.value: status for status in ObservedStatus}


class Kinship(Product):
    """Runs `kinship_node` with the current interpreter."""

    name = "kinship"

    def why_not(self) -> str:
        if (FOLDER / "kinship").is_dir() or find_spec("kinship") is not None:
            return ""
        return "kinship is not installed: run `make peers` or `pip install kinship`."

    def version(self) -> str:
        """Return the version of the package that the nodes import."""
        asked = "import importlib.metadata as m; print(m.version('kinship'))"
        done = subprocess.run(
            [sys.executable, "-P", "-c", asked], capture_output=True, text=True, check=False, timeout=VERSION_MAX_S,
            env={**os.environ, **self.environ()},
        )  # fmt: skip
        return done.stdout.strip() or "(unknown version)"

    def command(self, node: NodeSpec) -> list[str]:
        """Return the command line. -P keeps this file from shadowing the kinship package."""
        return [
            *(sys.executable, "-P", str(PROGRAM), node.name, node.address, node.key.hex() or PLAIN, *node.seeds),
        ]

    def environ(self) -> dict[str, str]:
        """Return the environment that makes the package importable."""
        return {"PYTHONPATH": str(FOLDER)} if FOLDER.is_dir() else {}

    def parse(self, line: str) -> Observation | None:
        """Read a line of `kinship_node`."""
        if not line.startswith(_MARK):
            return None
        status, _, name = line.removeprefix(_MARK).strip().partition(" ")
        return Observation(STATUSES[status], name) if status in STATUSES and name else None
