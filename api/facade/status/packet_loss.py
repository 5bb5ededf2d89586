"""Locates packet loss, from the outcomes of the probes that the members report (`probe_log`).

A lost probe does not say which end is at fault. If n3 drops 40% of what it receives, it loses 40% of its own probes,
and n1 and n2 lose 40% of their probes of n3. Among three members, n1 thus loses 20% in all, although it is healthy.
Only the comparison shows the cause: nothing is lost between n1 and n2. So the probes of all reports are pooled, and:

1. A *host* is named if the probes to and from it are lost more often than the remaining ones, and with several peers.
2. Otherwise a *path* is named if the probes between its two ends are lost more often than the remaining ones.
3. The probes of what was named are set aside, and the search is repeated. Loss that remains is attributed to nobody.

A member takes part in about 80 probes per minute, whatever the size of the cluster. That is a small sample, so every
comparison is a likelihood-ratio test, whose threshold grows with the number of members that could fail it by chance.

Loss is a note and not a finding, because the cluster still works. A member that fails because of it is a finding.
"""

from collections import defaultdict
from collections.abc import Iterable, Mapping
from math import log
from typing import Final, NamedTuple

import msgspec

from shoal.api.facade.status.finding import Kind, list_names
from shoal.api.facade.status.report import Report, short_id
from shoal.node.runtime.scheduler import Steps
from shoal.node.transport.path_check import Reach

TOLERATED_SHARE: Final = 0.04
"""The share of probes that is lost if 2% of the packets are, since a probe takes two."""
NOTICE_SHARE: Final = 0.1
"""A smaller share of lost probes is not reported, however large the sample."""
DISRUPTIVE_SHARE: Final = 0.25
"""From this share, the status query and its tests of paths fail by chance."""
BLOCKED_SHARE: Final = 0.9
"""From this share, a path is blocked and not lossy. `reachability` reports that."""
EVIDENCE_MIN: Final = 7.0
"""The log-likelihood ratio that chance exceeds in about one test in 10,000."""
CONTRAST_DISCOUNT: Final = 2.0
"""How much less evidence it takes to locate loss that is certain. Among three members, few probes are left to compare
with. If all hosts lose packets, one is then named by chance in about one status of 1,000."""
SECOND_PEER_EVIDENCE_MIN: Final = 3.0
"""The ratio that a host's loss must keep without its worst peer. It only has to tell a host from a path."""
RECENT_INTERVALS: Final = 20
"""Loss has ended if no probe was lost for this many probe intervals."""
PLACES_MAX: Final = 5
"""Hosts and paths that are named."""


class Count(msgspec.Struct):
    """A number of probes, and how many of them were lost."""

    sent: int = 0
    lost: int = 0
    recently_lost: int = 0

    def __add__(self, other: Count) -> Count:
        return Count(self.sent + other.sent, self.lost + other.lost, self.recently_lost + other.recently_lost)

    def __sub__(self, other: Count) -> Count:
        return Count(self.sent - other.sent, self.lost - other.lost, self.recently_lost - other.recently_lost)

    def __str__(self) -> str:
        return f"{self.share:.0%} ({self.lost:,} of {self.sent:,})"

    @property
    def share(self) -> float:
        """The share that was lost, or 0 without any probes."""
        return self.lost / self.sent if self.sent else 0.0

    def evidence_against(self, share: float) -> float:
        """Return the log of how much likelier this count is at its own loss rate than at the given one."""
        outcomes = ((self.lost, share), (self.sent - self.lost, 1 - share))
        return sum(count * log(count / (self.sent * expected)) for count, expected in outcomes if count)

    def is_lossy(self, evidence_min: float) -> bool:
        """Return whether clearly more than the tolerated share is lost."""
        return self.share >= NOTICE_SHARE and self.evidence_against(TOLERATED_SHARE) >= evidence_min

    def stands_out_from(self, rest: Count, evidence_min: float) -> bool:
        """Return whether these probes are lossy, and clearly more so than the rest."""
        if not self.is_lossy(evidence_min) or self.share <= rest.share:
            return False
        pooled_share = (self + rest).share
        contrast = self.evidence_against(pooled_share) + rest.evidence_against(pooled_share)
        return contrast >= evidence_min - CONTRAST_DISCOUNT


class Loss(NamedTuple):
    """Packet loss in one place."""

    ids: tuple[str, ...]
    """One host, the two ends of a path, or nobody if the probes do not single out a place."""
    probes: Count
    rest: Count
    """The probes elsewhere."""

    def describe(self, names: Mapping[str, str]) -> str:
        """Return the note, given the members' names by ID."""
        if not self.ids:
            return f"Packet loss: {self.probes} of recent probes were lost. They do not single out one host."
        who = list_names(names[id] for id in self.ids)
        place, probes = (f"at {who}", "to or from it") if len(self.ids) == 1 else (f"between {who}", "between them")
        evidence = f"{self.probes} of recent probes {probes} were lost, and {self.rest} of the others"
        return f"Packet loss {place}: {evidence}."


class _Pool:
    """The probes that are not explained yet."""

    def __init__(self) -> None:
        self.total = Count()
        self.by_host: defaultdict[str, Count] = defaultdict(Count)
        self.by_path: defaultdict[str, defaultdict[str, Count]] = defaultdict(lambda: defaultdict(Count))
        """Each path is listed under both of its ends, with the probes in both directions."""

    def add(self, one: str, other: str, count: Count) -> None:
        self.total += count
        for end, far_end in ((one, other), (other, one)):
            self.by_host[end] += count
            self.by_path[end][far_end] += count

    def remove(self, ids: tuple[str, ...]) -> None:
        """Set aside the probes of a host or a path."""
        host, *far_ends = ids
        for peer in far_ends or list(self.by_path[host]):
            self.add(host, peer, Count() - self.by_path[host][peer])

    def find_worst(self, evidence_min: float) -> Loss | None:
        """Return the host or path that stands out the most, if any does."""
        lossy = [id for id, count in self.by_host.items() if count.is_lossy(SECOND_PEER_EVIDENCE_MIN)]
        if not lossy:
            return None
        host = max(lossy, key=lambda id: (self.by_host[id].evidence_against(TOLERATED_SHARE), id))
        paths = self.by_path[host]
        peer = max(paths, key=lambda id: (paths[id].lost, id))

        of_host, of_path = self.by_host[host], paths[peer]
        has_other_lossy_peers = (of_host - of_path).is_lossy(SECOND_PEER_EVIDENCE_MIN)
        ids, count = ((host,), of_host) if has_other_lossy_peers else ((host, peer), of_path)
        rest = self.total - count
        return Loss(ids, count, rest) if count.stands_out_from(rest, evidence_min) else None


def locate_losses(reports: Mapping[str, Report], live_ids: Iterable[str]) -> Steps[list[Loss]]:
    """Return where packets are being lost, given the reports by member ID."""
    if not any(report.lost_probes for report in reports.values()):
        return []
    # A starved process loses datagrams when its socket overflows, and its late timers are a finding already.
    starved = {id for id, report in reports.items() if report.has(Kind.TIMERS_LATE)}
    ids = {short_id(id): id for id in live_ids if id not in starved}
    pool = _Pool()
    for id, report in reports.items():
        if id in starved:
            continue
        probes = [(peer, Count(1)) for peer in report.delivered_probes]
        probes += [(peer, Count(1, 1, int(age < RECENT_INTERVALS))) for peer, age in report.lost_probes]
        for peer, count in probes:
            if peer in ids and ids[peer] != id and not _is_faulty(reports, id, ids[peer]):
                pool.add(id, ids[peer], count)
        yield

    evidence_min = EVIDENCE_MIN + log(len(ids) or 1)
    losses: list[Loss] = []
    while len(losses) < PLACES_MAX and (loss := pool.find_worst(evidence_min)) is not None:
        losses.append(loss)
        pool.remove(loss.ids)
        yield
    losses = [loss._replace(rest=pool.total) for loss in losses]
    if pool.total.is_lossy(evidence_min):
        losses.append(Loss((), pool.total, Count()))
    # Loss that has ended is located too, because its probes would otherwise count against everyone.
    return [loss for loss in losses if loss.probes.recently_lost and loss.probes.share < BLOCKED_SHARE]


def _is_faulty(reports: Mapping[str, Report], one: str, other: str) -> bool:
    """Return whether either end has found that a path drops all datagrams, or all large ones. That is a finding."""
    for end, far_end in ((one, other), (other, one)):
        report = reports.get(end)
        if report is not None and (far_end in report.paths or report.reach.get(far_end) == Reach.UNREACHABLE):
            return True
    return False


def is_explained(losses: Iterable[Loss], one: str, other: str, reach: str) -> bool:
    """Return whether packet loss explains the result of testing a path.

    One lossy host makes all connections of a test fail now and then, but hardly ever all of its pings as well.
    """
    if reach == Reach.UNREACHABLE:
        return is_disrupted((loss for loss in losses if not loss.ids), one, other)
    return reach == Reach.UDP_ONLY and is_disrupted(losses, one, other)


def is_disrupted(losses: Iterable[Loss], one: str, other: str) -> bool:
    """Return whether so much is lost between two members that a missing response needs no other explanation."""
    return any(loss.probes.share >= DISRUPTIVE_SHARE and {one, other}.issuperset(loss.ids) for loss in losses)
