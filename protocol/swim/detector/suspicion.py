"""Suspicion timeouts: how long an accused member has to refute (SWIM section 4.2, Lifeguard section 4.2).

shortest = alpha * max(1, log10 n) * probe interval        longest = beta * shortest
expected = alpha - 2: the further accusers that are waited for; 0 if the cluster is too small to have them
timeout  = max(shortest, longest - (longest - shortest) * ln(C + 1) / ln(expected + 1))

C is the number of confirmations. They never push the timeout below `shortest`, because an insider can create any number
of identities. A member that has seen for itself that the process exited (`evidence.is_gone`) waits 0.55 * alpha probe
intervals, regardless of cluster size and confirmations.
"""

from dataclasses import dataclass, field
from math import log, log10

from shoal.protocol.swim.settings import Settings
from shoal.protocol.ulid import MemberId

GONE_SHARE = 0.55
"""Timeout for an exited process, as a fraction of the shortest timeout in a small cluster: 2.2 s in the lan profile.
With the preceding 1 s probe, that covers the 2 s restart delay of the shipped systemd unit. It does not grow with the
cluster, because no refutation has to spread."""


def suspicion_shortest_s(alpha: int, live_count: int, probe_interval_s: float) -> float:
    """Return the shortest wait among `live_count` members (alive or suspect, self included)."""
    return alpha * max(1.0, log10(max(1, live_count))) * probe_interval_s


def confirmations_expected(alpha: int, live_count: int) -> int:
    """Return K: how many further accusers there will be if the member is dead; 0 in tiny clusters."""
    expected = alpha - 2
    return expected if live_count - 2 >= expected else 0


def suspicion_timeout_s(shortest_s: float, longest_s: float, expected: int, confirmations: int) -> float:
    """Return the wait after `confirmations` of `expected` independent ones."""
    if expected < 1:
        return shortest_s
    share = log(confirmations + 1) / log(expected + 1)
    return max(shortest_s, longest_s - (longest_s - shortest_s) * share)


@dataclass(slots=True)
class Suspicion:
    """The suspicion timer for one member at one incarnation."""

    incarnation: int
    started_at: float
    shortest_s: float
    longest_s: float
    expected: int
    gone_s: float
    """The timeout if `seen_gone`."""
    accusers: set[MemberId] = field(default_factory=set)
    seen_gone: bool = False
    """Whether this node has first-hand evidence that the process exited."""

    @classmethod
    def begin(cls, now: float, incarnation: int, live_count: int, settings: Settings) -> "Suspicion":
        """Start the clock; without Lifeguard's suspicion the wait is always the shortest."""
        shortest = suspicion_shortest_s(settings.suspicion_alpha, live_count, settings.probe_interval_s)
        gone = GONE_SHARE * settings.suspicion_alpha * settings.probe_interval_s
        if not settings.lha_suspicion:
            return cls(incarnation, now, shortest, shortest, 0, gone)
        expected = confirmations_expected(settings.suspicion_alpha, live_count)
        return cls(incarnation, now, shortest, shortest * settings.suspicion_beta, expected, gone)

    def confirm(self, accuser: MemberId) -> bool:
        """Count an accuser once; return whether its confirmation was still needed (and is worth passing on)."""
        if accuser in self.accusers or len(self.accusers) > self.expected:
            return False
        self.accusers.add(accuser)
        return True

    def shorten_to_minimum(self) -> None:
        """Use the shortest timeout, because other members have already waited for the longest."""
        self.longest_s = self.shortest_s

    @property
    def timeout_s(self) -> float:
        """The current timeout. The first accuser opens the suspicion, and the others confirm it."""
        if self.seen_gone:
            return self.gone_s
        return suspicion_timeout_s(self.shortest_s, self.longest_s, self.expected, max(0, len(self.accusers) - 1))

    @property
    def deadline(self) -> float:
        """When the member is declared failed unless it refutes."""
        return self.started_at + self.timeout_s
