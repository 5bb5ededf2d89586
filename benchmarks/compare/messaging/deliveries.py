"""When each numbered payload was sent, and when and in which order it reached each receiver."""

from collections import defaultdict
from collections.abc import Collection
from math import floor

PAYLOAD_SIZE = 64


class Deliveries:
    """The record of one workload. Times are seconds on the monotonic clock."""

    def __init__(self, label: str, receivers: Collection[str]) -> None:
        """Start an empty record. `label` marks its payloads, so that stragglers of another workload are ignored."""
        self._prefix = f"{label} ".encode()
        self._receivers = frozenset(receivers)
        self._sent_at: list[float] = []
        self._last_at: dict[int, float] = {}
        self._seen: dict[str, set[int]] = defaultdict(set)
        self._highest: dict[str, int] = {}
        self._delivered = 0
        self._late = 0
        self.duplicates = 0

    def next_payload(self, at: float) -> bytes:
        """Return the next payload, whose latency counts from `at`."""
        self._sent_at.append(at)
        return (b"%b%d" % (self._prefix, len(self._sent_at) - 1)).ljust(PAYLOAD_SIZE)

    def record(self, receiver: str, payload: bytes, at: float) -> None:
        """Record an arrival."""
        if receiver not in self._receivers or not payload.startswith(self._prefix):
            return
        number = int(payload[len(self._prefix) :])
        if number in self._seen[receiver]:
            self.duplicates += 1
            return
        self._seen[receiver].add(number)
        self._last_at[number] = at
        self._delivered += 1
        if number < self._highest.get(receiver, 0):
            self._late += 1
        else:
            self._highest[receiver] = number

    @property
    def missing(self) -> int:
        """The number of deliveries still to come."""
        return len(self._sent_at) * len(self._receivers) - self._delivered

    @property
    def is_empty(self) -> bool:
        """Whether nothing has arrived."""
        return not self._delivered

    def delivered_percent(self) -> float:
        """Return the share of the expected deliveries that happened."""
        return _percent(self._delivered, self._delivered + self.missing)

    def ordered_percent(self) -> float:
        """Return the share of the deliveries that did not come after a later payload."""
        return _percent(self._delivered - self._late, self._delivered)

    def latencies(self) -> list[float]:
        """Return, in ascending order, how long each payload took to reach the last receiver that got it."""
        return sorted(at - self._sent_at[number] for number, at in self._last_at.items())

    def duration_s(self) -> float:
        """Return the time from the first payload to the last delivery."""
        return max(self._last_at.values()) - self._sent_at[0]


def _percent(part: int, whole: int) -> float:
    """Round down to a tenth, so that a single loss never prints as 100."""
    return floor(1000 * part / whole) / 10
