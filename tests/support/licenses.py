"""Licenses signed by a test issuer."""

from typing import Any

from shoal.node.cluster.license import ClusterLicense
from shoal.node.storage.store import Store
from shoal.protocol.license.license import License, issue_license
from shoal.protocol.license.signing_key import SigningKey

START_MS = 1_790_000_000_000
"""2026-09-21T13:33:20Z."""
DAY_MS = 86_400_000
EXPIRY_MS = START_MS + 100 * DAY_MS
"""2026-12-30T13:33:20Z."""
ISSUER = SigningKey.generate(lambda size: b"\1" * size)


def make_license(issued_day: int = 0, key: SigningKey = ISSUER, **changes: Any) -> License:
    """Return a license for five nodes, issued some days after the start."""
    values: dict[str, Any] = {"license_id": "acme", "max_nodes": 5, "expires_at_ms": EXPIRY_MS}
    return issue_license(key, issued_at_ms=START_MS + issued_day * DAY_MS, **(values | changes))


def cluster_license_of(current: License | None, store: Store, changes: list[License] | None = None) -> ClusterLicense:
    """Return a ClusterLicense that trusts the issuer."""
    return ClusterLicense(current, (ISSUER.public_key,), store, changes.append if changes is not None else None)


DAY_S, HOUR_S, EXPIRY_S = 86_400.0, 3_600.0, EXPIRY_MS / 1000
