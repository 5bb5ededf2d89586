"""The evidence that a cluster exists: the addresses of seeds that have rejected this node.

A rejection stands until the address admits this node, becomes a member's, or is no longer among the seeds. Silence does
not end it, or a seed's restart would let the node start a second cluster.
"""

from collections.abc import Callable, Container
from typing import Final

from shoal.node.cluster.attempt import Attempt
from shoal.protocol.address import Address
from shoal.protocol.bounded import put_bounded
from shoal.protocol.refusal import Refusal

REJECTIONS_MAX: Final = 64
"""Addresses whose rejection is remembered. One is enough as evidence."""


class SeedRejections:
    """The last rejection from each address."""

    def __init__(self, live_addresses: Callable[[], Container[Address]]) -> None:
        self.ignored: frozenset[Refusal] = frozenset()
        """The rejections that are no evidence, given this node's past."""
        self._live_addresses = live_addresses
        self._reasons: dict[Address, str] = {}

    @property
    def reason(self) -> str:
        """The oldest rejection that stands, or an empty string."""
        if not self._reasons:
            return ""
        members = self._live_addresses()
        return next((reason for address, reason in self._reasons.items() if address not in members), "")

    def record(self, address: Address, attempt: Attempt) -> None:
        """Record the result of a join."""
        if attempt.joined or attempt.is_self or attempt.refusal in self.ignored:
            self._reasons.pop(address, None)
        elif attempt.refusal is not None:
            put_bounded(self._reasons, address, attempt.reason or attempt.refusal.sentence, REJECTIONS_MAX)

    def retain(self, addresses: Container[Address]) -> None:
        """Forget the rejections from all other addresses."""
        self._reasons = {address: reason for address, reason in self._reasons.items() if address in addresses}
