"""The expectations (`protocol.catalog.expectation`) as records of the cluster. They never expire."""

from collections.abc import Callable, Iterator
from typing import Final

from shoal.node.clock import unix_ms
from shoal.node.records.store import PlainStore
from shoal.protocol.catalog.expectation import DIGEST_SIZE, EXPECTATION_PREFIX, WILDCARD, Expectation, Where
from shoal.protocol.catalog.external import AHEAD_MAX_MS
from shoal.protocol.catalog.loss import Loss
from shoal.protocol.error import MalformedMessage

EXPECTATIONS_MAX: Final = 1_024
"""Beyond this, a write is rejected."""
RECORDS_MAX: Final = 4_096
"""Including tombstones, of which the oldest is then forgotten."""


class Expectations(PlainStore[Expectation]):
    """The latest version for each name or prefix."""

    prefix = EXPECTATION_PREFIX
    key_sizes = (DIGEST_SIZE,)

    def __init__(self, on_replaced: Callable[[], object]) -> None:
        super().__init__()
        self._on_replaced = on_replaced
        self._by_name: dict[str, Expectation] = {}
        self._prefix_lengths: set[int] = set()

    # --- the kind -------------------------------------------------------------------------------

    def encode(self, record: Expectation) -> bytes:
        """Return the value of an expectation's fact."""
        return record.encode()

    def decode(self, key: bytes, value: bytes) -> Expectation:
        """Decode that value."""
        expectation = Expectation.decode(value)
        if expectation.key != key:
            raise MalformedMessage("an expectation is published under another's key")
        return expectation

    def supersedes(self, record: Expectation, other: Expectation) -> bool:
        """Prefer the later write. All nodes break a tie alike."""
        return (record.written_at_ms, record.encode()) > (other.written_at_ms, other.encode())

    def admits(self, key: bytes, record: Expectation) -> bool:
        """Reject a version that is dated far ahead, and a new one that outranks no tombstone in a full table."""
        if record.written_at_ms >= unix_ms() + AHEAD_MAX_MS:
            return False
        has_room = len(self) < RECORDS_MAX or self.get(key) is not None
        if has_room:
            return True
        weakest = self._weakest()
        return weakest.where is Where.CLEARED and _rank(record) > _rank(weakest)

    def is_expendable(self, record: Expectation) -> bool:
        """Return whether it is a tombstone."""
        return record.where is Where.CLEARED

    def _weakest(self) -> Expectation:
        return min(self._records.values(), key=_rank)

    def _handle_replaced(self, key: bytes, before: Expectation | None, after: Expectation | None) -> None:
        if before is not None:
            del self._by_name[before.service]
        if after is not None:
            self._by_name[after.service] = after
            if after.is_prefix:
                self._prefix_lengths.add(len(after.service) - len(WILDCARD))
        if len(self) > RECORDS_MAX:
            self.discard(self._weakest().key)
        self._on_replaced()

    # --- queries --------------------------------------------------------------------------------

    def current(self) -> list[Expectation]:
        """Return those that have not been cleared, sorted by name."""
        return [one for _, one in sorted(self._by_name.items()) if one.where is not Where.CLEARED]

    def of(self, service: str) -> Expectation | None:
        """Return what applies to a service, given in lowercase. Its exact name comes before any prefix."""
        return next((one for one in self._matches(service) if one.where is not Where.CLEARED), None)

    def ignores(self, service: str) -> bool:
        """Return whether a service is never expected, so that its losses are not even recorded."""
        expectation = self.of(service)
        return expectation is not None and expectation.where is Where.NEVER

    def excuses(self, loss: Loss) -> bool:
        """Return whether a loss does not count, because its service is expected never, or in any datacenter."""
        expectation = self.of(loss.service)
        if expectation is not None:
            return expectation.where is not Where.DATACENTERS
        # A tombstone that 0.7.0 stored came without dismissals, so only its date shows which losses it has retired.
        dated = (tombstone for tombstone in self._matches(loss.service) if not tombstone.has_dismissed)
        return any(loss.at_ms <= tombstone.written_at_ms for tombstone in dated)

    def _matches(self, service: str) -> Iterator[Expectation]:
        prefixes = (service[:length] + WILDCARD for length in self._prefix_lengths)
        return filter(None, map(self._by_name.get, (service, *prefixes)))


def _rank(record: Expectation) -> tuple[bool, int]:
    return record.where is not Where.CLEARED, record.written_at_ms
