"""`api.facade.license.LicensingView` over `node.cluster.license`."""

import time
from collections.abc import Callable

from shoal.api.facade.license import LicenseView
from shoal.node.agent.stored import stored
from shoal.node.cluster.license import ClusterLicense
from shoal.protocol.license.license import License


class AgentLicensing:
    """The license of one node."""

    def __init__(
        self, cluster_license: ClusterLicense, seats_taken: Callable[[], int], now: Callable[[], float] = time.time
    ) -> None:
        self._cluster_license = cluster_license
        self._seats_taken = seats_taken
        self._now = now

    def current(self) -> LicenseView | None:
        """Return the license in force."""
        license = self._cluster_license.current
        return None if license is None else self._shown(license)

    def warnings(self) -> tuple[str, ...]:
        """Return what an operator should know."""
        return self._cluster_license.warnings(self._now(), self._seats_taken())

    async def apply(self, text: str) -> LicenseView:
        """Replace the license by a renewal."""
        return self._shown(await stored(self._cluster_license.apply(text)))

    def _shown(self, license: License) -> LicenseView:
        return LicenseView(
            license_id=license.license_id,
            identity=license.identity,
            issuer=license.issuer,
            max_nodes=license.max_nodes,
            issued_at=license.issued_at_ms / 1000,
            expires_at=None if license.expires_at_ms is None else license.expires_at_ms / 1000,
            seats_taken=self._seats_taken(),
        )
