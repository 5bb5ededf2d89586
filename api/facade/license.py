"""The cluster's license."""

import time
from dataclasses import dataclass

from shoal.node.node import Node
from shoal.protocol.license.license import License


@dataclass(frozen=True, slots=True)
class LicenseView:
    """The license in force."""

    license_id: str
    identity: str
    issuer: bytes
    max_nodes: int
    issued_at: float
    expires_at: float | None
    seats_taken: int


class Licensing:
    """The license that this node runs under, and its use of seats."""

    def __init__(self, node: Node) -> None:
        self._node = node

    def current(self) -> LicenseView | None:
        """Return the license in force, or None under the open license."""
        license = self._node.licensing.current
        return None if license is None else self._view(license)

    def warnings(self) -> tuple[str, ...]:
        """Return warnings if the license expires within 30 days, has expired, or has fewer seats than members."""
        return self._node.licensing.warnings(time.time(), self._node.membership.seats_taken)

    async def apply(self, text: str) -> LicenseView:
        """Replace the license with a later one of the same identity, given as the text of its file."""
        return self._view(await self._node.licensing.apply(text))

    def _view(self, license: License) -> LicenseView:
        return LicenseView(
            license_id=license.license_id,
            identity=license.identity,
            issuer=license.issuer,
            max_nodes=license.max_nodes,
            issued_at=license.issued_at_ms / 1000,
            expires_at=None if license.expires_at_ms is None else license.expires_at_ms / 1000,
            seats_taken=self._node.membership.seats_taken,
        )
