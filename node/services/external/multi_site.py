"""Whether a cluster with scoped external nodes has had several datacenters, as a record of the cluster.

A new host in a site that is cut off sees only one datacenter. Without this record it would register nodes under the
plain keys, which another site may be using (`placement`). A member of 0.11.0 would also move the site's scoped nodes
there, where the deregistrations of the other sites do not reach them.
"""

from shoal.node.records.store import PlainStore
from shoal.protocol.catalog.external import MULTI_SITE_KEY


class MultiSite(PlainStore[bool]):
    """It has one record or none, and that never ends."""

    prefix = MULTI_SITE_KEY
    key_sizes = (0,)

    def encode(self, record: bool) -> bytes:
        """Return the value of the fact."""
        return b"\x01"

    def decode(self, key: bytes, value: bytes) -> bool:
        """Accept any value."""
        return True

    def supersedes(self, record: bool, other: bool) -> bool:
        """Return False: there is only one version."""
        return False

    def set(self) -> None:
        """Add the record."""
        self.merge(MULTI_SITE_KEY, record=True)
