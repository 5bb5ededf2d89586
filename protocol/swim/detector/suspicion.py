"""Suspicion timeouts: how long an accused member has to refute (SWIM section 4.2, Lifeguard section 4.2).

shortest = alpha * max(1, log10 n) * probe interval        longest = beta * shortest
expected = alpha - 2: the further accusers that are waited for; 0 if the cluster is too small to have them
timeout  = max(shortest, longest - (longest - shortest) * ln(C + 1) / ln(expected + 1))

C is the number of confirmations. They never push the timeout below `shortest`, because an insider can create any number
of identities. Only this node's own probe of the suspect can. It has asked the suspect itself, so no refutation has to
spread, and neither cluster size nor confirmations matter:

the port is closed (`evidence.is_gone`)          gone = grace + margin, where margin = min(grace / 10, probe timeout)
the host is silent (`evidence.is_host_silent`)   the host timeout
the host accepts connections                     the timeout above
no conclusion                                    the timeout above, or the host timeout if that is longer

Silence is inconclusive once anything suggests that the host is up, including an accusation without `host_silent`. A
paused process looks like a dead host once its accept queue is full, but its first accuser dialed before that. An
unhealthy observer multiplies the host timeout by its awareness score + 1, up to the timeout for no conclusion.

If the host may be up, an observer whose own host is saturated multiplies the timeout by its awareness floor + 1
(`stall`), up to `longest`. The suspect may be waiting for the same cores.

The margin is the wait for the final probe's last ping, which is sent once the restart grace period is over. A closed
port without a relay's nack cannot shorten the timeout, but it does extend it to `gone` if the grace period is longer.

A member that announced a restart is not accused until its stop grace period is over (`planned_restart`). That period
replaces the restart grace period, so for such a member `gone` is the margin alone. Its own announcement replaces the
confirmations, which a lone survivor would never get.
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


def host_timeout_s(settings: Settings, live_count: int = 1) -> float:
    """Return the suspicion timeout for a silent host: the setting, or else the shortest one among ten members.

    A restarting container is silent too, so a longer restart grace period raises the default, up to the shortest
    timeout among `live_count` members.
    """
    if settings.host_timeout_s is not None and settings.corroborate:
        return settings.host_timeout_s
    shortest_s = suspicion_shortest_s(settings.suspicion_alpha, live_count, settings.probe_interval_s)
    return max(settings.suspicion_alpha * settings.probe_interval_s, min(settings.restart_grace_s or 0.0, shortest_s))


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
    host_s: float = 0.0
    """The timeout if `is_silent`."""
    accusers: set[MemberId] = field(default_factory=set)
    seen_gone: bool = False
    """Whether this node has first-hand evidence that the process exited."""
    seen_refused: bool = False
    """Whether this node found the port closed, with or without a relay's nack."""
    gone_paths: tuple[PathTried, ...] = ()
    """The probe results behind `seen_gone`, which the verdict cites."""
    silent_paths: tuple[PathTried, ...] = ()
    """The results of this node's probe that found the host silent, if any did."""
    seen_accepted: bool = False
    """Whether the host accepted a connection from this node."""
    may_be_up: bool = False
    """Whether anything, first-hand or not, suggests that the host is up. It is never reset."""
    awareness: int = 0
    """The awareness score when the timer last fired. It omits the floor, since load does not silence a kernel."""
    load: int = 0
    """The highest awareness floor that this node had when it set the timer or ended a final probe."""
    corroboration_count: int = 0

    @classmethod
    def begin(
        cls, now: float, incarnation: int, live_count: int, settings: Settings, *, is_overdue: bool = False
    ) -> "Suspicion":
        """Start the clock; without Lifeguard's suspicion the wait is always the shortest."""
        shortest = suspicion_shortest_s(settings.suspicion_alpha, live_count, settings.probe_interval_s)
        gone = grace_margin_s(settings) if is_overdue else gone_timeout_s(settings)
        host = host_timeout_s(settings, live_count)
        if not settings.lha_suspicion:
            return cls(incarnation, now, shortest, shortest, 0, gone, host)
        expected = 0 if is_overdue else confirmations_expected(settings.suspicion_alpha, live_count)
        return cls(incarnation, now, shortest, shortest * settings.suspicion_beta, expected, gone, host)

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
    def is_silent(self) -> bool:
        """Whether this node found the host silent, and nothing contradicts that."""
        return bool(self.silent_paths) and not self.may_be_up

    @property
    def lacks_evidence(self) -> bool:
        """Whether the host is reported to be silent, but this node has yet to see that for itself."""
        return not (self.silent_paths or self.may_be_up)

    @property
    def timeout_s(self) -> float:
        """The current timeout. The first accuser opens the suspicion, and the others confirm it."""
        if self.seen_gone:
            return self.gone_s
        timeout_s = suspicion_timeout_s(self.shortest_s, self.longest_s, self.expected, max(0, len(self.accusers) - 1))
        if self.seen_refused:
            return max(timeout_s, self.gone_s)
        if self.may_be_up:
            timeout_s = min(self.longest_s, timeout_s * (self.load + 1))
        if self.seen_accepted:
            return timeout_s
        timeout_s = max(timeout_s, self.host_s)
        return min(timeout_s, self.host_s * (self.awareness + 1)) if self.is_silent else timeout_s

    @property
    def deadline(self) -> float:
        """When the member is declared failed unless it refutes."""
        return self.started_at + self.timeout_s
