"""The endings of ephemeral members (`protocol.catalog.ending`) as records of the cluster, for up to `reap_after`.

An ephemeral member is removed from the list within minutes of its failure or leave. Suppose that A is cut off while B
deregisters a job and is switched off. A takes the job for lost, and by the time A is back, no peer has B's facts to
correct it. So the nodes that saw B end keep its last state as an *ending*: its incarnation, the version of its facts,
and the services that it still offered.

An ending stays on its node until it is *settled*, which means that the node has published all the losses that it found.
`loss_guesses` makes and settles endings.
"""

from collections.abc import Callable
from typing import Final

from shoal.node.clock import unix_ms
from shoal.node.records.store import PlainStore
from shoal.protocol.catalog.ending import ENDING_PREFIX, Ending
from shoal.protocol.ulid import ULID_SIZE

ENDINGS_MAX: Final = 2_048
"""Beyond this, the oldest is forgotten. It matters only to a host that has been away since then."""


class Endings(PlainStore[Ending]):
    """The latest known ending of each member."""

    prefix = ENDING_PREFIX
    key_sizes = (ULID_SIZE,)

    def __init__(self, lifetime_s: float, on_replaced: Callable[[], None]) -> None:
        super().__init__()
        self.unsettled: dict[bytes, Ending] = {}
        self._lifetime_ms = lifetime_s * 1_000
        self._on_replaced = on_replaced

    def encode(self, record: Ending) -> bytes:
        """Return the value of an ending's fact."""
        return record.encode()

    def decode(self, key: bytes, value: bytes) -> Ending:
        """Decode that value."""
        return Ending.decode(value)

    def supersedes(self, record: Ending, other: Ending) -> bool:
        """Prefer the later state, and then a settled ending. The dates make no difference."""
        return _rank(record) > _rank(other)

    def carriers_wanted(self, record: Ending) -> int:
        """Keep an ending on this node until it is settled."""
        return super().carriers_wanted(record) if record.is_settled else 0

    def is_expendable(self, record: Ending) -> bool:
        """Return True, because no lookup needs an ending."""
        return True

    def admits(self, key: bytes, record: Ending) -> bool:
        """Reject an ending that has expired, or is older than all in a full table."""
        if self._has_expired(record):
            return False
        has_room = len(self) < ENDINGS_MAX or self.get(key) is not None
        return has_room or record.at_ms > self._records[self._oldest_key].at_ms

    @property
    def _oldest_key(self) -> bytes:
        return min(self._records, key=lambda key: self._records[key].at_ms)

    def _handle_replaced(self, key: bytes, before: Ending | None, after: Ending | None) -> None:
        self.unsettled.pop(key, None)
        if after is not None and not after.is_settled:
            self.unsettled[key] = after
        if len(self) > ENDINGS_MAX:
            self.discard(self._oldest_key)
        self._on_replaced()

    def expire(self) -> None:
        """Forget the endings that are too old."""
        oldest_ms = unix_ms() - self._lifetime_ms
        for key in [key for key, ending in self._records.items() if ending.at_ms < oldest_ms]:
            self.discard(key)

    def _has_expired(self, ending: Ending) -> bool:
        return ending.at_ms < unix_ms() - self._lifetime_ms


def _rank(ending: Ending) -> tuple[int, int, bool]:
    return ending.incarnation, ending.fact_version, ending.is_settled
