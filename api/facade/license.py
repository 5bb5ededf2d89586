"""The cluster's license."""

from shoal.node.node import Node
from shoal.node.runtime.host import wall_time
from shoal.protocol.license.license import License


class Licensing:
    """The license that this node runs under, and its use of seats."""

    def __init__(self, node: Node) -> None:
        self._node = node

    @property
    def seats_taken(self) -> int:
        """How many members count toward the limit: all that have not left."""
        return self._node.membership.seats_taken

    def current(self) -> License | None:
        """Return the license in force, or None under the open license."""
        return self._node.licensing.current

    def warnings(self) -> tuple[str, ...]:
        """Return warnings if the license expires within 30 days, has expired, or has fewer seats than members."""
        return self._node.licensing.warnings(wall_time(), self.seats_taken)

    async def apply(self, text: str) -> License:
        """Replace the license with a later one of the same identity, given as the text of its file."""
        license = await self._node.licensing.apply(text)
        await self._node.history.commit_action("license-apply", self._node.config.name, "had a license applied")
        return license
