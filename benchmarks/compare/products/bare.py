"""A minimal Python loop that pings and acks as often as Shoal. It gives a lower bound on an engine's cost."""

import sys
from pathlib import Path

from shoal.benchmarks.compare.products.kinship import Kinship
from shoal.benchmarks.compare.products.product import NodeSpec

PROGRAM = Path(__file__).with_name("bare_node.py")


class Bare(Kinship):
    """Logs in the format of `kinship_node`. It detects no failures, so only its idle figures are meaningful."""

    name = "bare"
    may_be_plain = False

    def why_not(self) -> str:
        """Return an empty string, since this needs only Shoal's dependencies."""
        return ""

    def version(self) -> str:
        return "from this checkout"

    def command(self, node: NodeSpec) -> list[str]:
        return [sys.executable, str(PROGRAM), node.name, node.address, node.key.hex(), *node.seeds]

    def environ(self) -> dict[str, str]:
        return {}
