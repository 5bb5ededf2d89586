"""Suspicion timeouts: how long an accused member has to refute (SWIM section 4.2, Lifeguard section 4.2).

shortest = alpha * max(1, log10 n) * probe interval        longest = beta * shortest
expected = alpha - 2: the further accusers that are waited for; 0 if the cluster is too small to have them
timeout  = max(shortest, longest - (longest - shortest) * ln(C + 1) / ln(expected + 1))

C is the number of confirmations. They never push the timeout below `shortest`, because an insider can create any number
of identities. A member that has seen for itself that the process exited (`evidence.is_gone`) uses another timeout,
regardless of cluster size and confirmations, because no refutation has to spread:

gone     = grace + margin                                  margin = min(grace / 10, probe timeout)

The margin is the wait for the final probe's last ping, which is sent once the restart grace period is over. A closed
port without a relay's nack cannot shorten the timeout, but it does extend it to `gone` if the grace period is longer.

A member that announced a restart is not accused until its stop grace period is over (`planned_restart`). That period
replaces the restart grace period, so for such a member `gone` is the margin alone.
"""

from dataclasses import dataclass, field
from math import log, log10

from shoal.protocol.swim.detector.evidence import PathTried
from shoal.protocol.swim.settings import Settings
from shoal.protocol.ulid import MemberId

GRACE_INTERVALS_MIN, GRACE_INTERVALS_MAX = 2, 3
"""The default restart grace period is alpha - 1 probe intervals, clamped to this range."""
MARGIN_SHARE = 0.1


def restart_grace_s(settings: Settings) -> float:
    """Return how long an exited process may take to return: the setting, or else the profile's default."""
    if settings.restart_grace_s is not None:
        return settings.restart_grace_s
    return max(GRACE_INTERVALS_MIN, min(GRACE_INTERVALS_MAX, settings.suspicion_alpha - 1)) * settings.probe_interval_s


def grace_margin_s(settings: Settings) -> float:
    """Return how long to wait for an ack from a process that may have exited."""
    return min(MARGIN_SHARE * restart_grace_s(settings), settings.probe_timeout_s)


def gone_timeout_s(settings: Settings) -> float:
    """Return the suspicion timeout for a process that has exited."""
    return restart_grace_s(settings) + grace_margin_s(settings)


def suspicion_shortest_s(alpha: int, live_count: int, probe_interval_s: float) -> float:
    """Return the shortest wait among `live_count` members (alive or suspect, self included)."""
    return alpha * max(1.0, log10(max(1, live_count))) * probe_interval_s


def confirmations_expected(alpha: int, live_count: int) -> int:
    """Return K, the number of further accusers expected if the member is dead. It is 0 in tiny clusters."""
    expected = alpha - 2
    return expected if live_count - 2 >= expected else 0


def suspicion_timeout_s(shortest_s: float, longest_s: float, expected: int, confirmations: int) -> float:
    """Return the timeout once `confirmations` of the `expected` independent confirmations have arrived."""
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
    seen_refused: bool = False
    """Whether this node found the port closed, with or without a relay's nack."""
    gone_paths: tuple[PathTried, ...] = ()
    """The probe results behind `seen_gone`, which the verdict cites."""

    @classmethod
    def begin(
        cls, now: float, incarnation: int, live_count: int, settings: Settings, *, is_overdue: bool = False
    ) -> "Suspicion":
        """Start the clock; without Lifeguard's suspicion the wait is always the shortest."""
        shortest = suspicion_shortest_s(settings.suspicion_alpha, live_count, settings.probe_interval_s)
        gone = grace_margin_s(settings) if is_overdue else gone_timeout_s(settings)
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
        timeout_s = suspicion_timeout_s(self.shortest_s, self.longest_s, self.expected, max(0, len(self.accusers) - 1))
        return max(timeout_s, self.gone_s) if self.seen_refused else timeout_s

    @property
    def deadline(self) -> float:
        """When the member is declared failed unless it refutes."""
        return self.started_at + self.timeout_s
