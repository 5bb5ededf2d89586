"""A release of Shoal, unpacked from the git history and run under this interpreter."""

from pathlib import Path

from shoal.benchmarks.compare.products.product import NodeSpec
from shoal.benchmarks.compare.products.shoal import Shoal
from shoal.benchmarks.compare.row import RELEASE
from shoal.benchmarks.release import SHOAL, is_in_history, unpack


class ReleasedShoal(Shoal):
    """`shoal agent` of the release that the partition's targets refer to."""

    name = RELEASE

    def why_not(self) -> str:
        """Return advice if this is a shallow clone or a source archive."""
        return "" if is_in_history(RELEASE) else f"Release {RELEASE} is not in the git history: use a full clone."

    def version(self) -> str:
        """Return the release's version."""
        return RELEASE

    def prepare(self, directory: Path, key: bytes) -> None:
        """Write the key file, and unpack the release beside it."""
        super().prepare(directory, key)
        unpack(RELEASE, directory)

    def program(self, node: NodeSpec) -> tuple[str, ...]:
        return ("env", f"PYTHONPATH={node.directory / RELEASE}", *SHOAL)
