"""The previous release of Shoal, unpacked from the git history and run under this interpreter."""

from pathlib import Path

from shoal.benchmarks.compare.products.product import NodeSpec
from shoal.benchmarks.compare.products.shoal import Shoal
from shoal.benchmarks.release import SHOAL, is_in_history, previous_release, unpack


class ReleasedShoal(Shoal):
    """`shoal agent` of that release, whose version is the product's name."""

    def __init__(self) -> None:
        super().__init__()
        self.name = previous_release()

    def why_not(self) -> str:
        """Return advice if this is a shallow clone or a source archive."""
        return "" if is_in_history(self.name) else f"Release {self.name} is not in the git history: use a full clone."

    def version(self) -> str:
        """Return the release's version."""
        return self.name

    def prepare(self, directory: Path, key: bytes) -> None:
        """Write the key file, and unpack the release beside it."""
        super().prepare(directory, key)
        unpack(self.name, directory)

    def program(self, node: NodeSpec) -> tuple[str, ...]:
        return ("env", f"PYTHONPATH={node.directory / self.name}", *SHOAL)
