"""Tracks suspects from their first accusation until they refute or are declared failed.

Just before a suspicion expires, the suspect gets a final probe of a few pings. If it responds, it is not declared
failed.
"""

from functools import partial
from itertools import islice
from math import inf

from shoal.protocol.status import Status
from shoal.protocol.swim.context import Context, Sign
from shoal.protocol.swim.detector.late_accusations import LATE_INTERVALS, LateAccusations
from shoal.protocol.swim.detector.neighbor_check import NeighborCheck
from shoal.protocol.swim.detector.ping import Pinger
from shoal.protocol.swim.detector.suspicion import (
    Finding,
    Suspicion,
    configured_timeout_s,
    confirmations_expected,
    grace_margin_s,
)
from shoal.protocol.swim.effects import ChangeKind
from shoal.protocol.swim.gossip.gossiper import Gossiper
from shoal.protocol.swim.member_events import MemberEvent
from shoal.protocol.swim.members.member import Member
from shoal.protocol.swim.timers import Timer
from shoal.protocol.swim.values.evidence import (
    Cause,
    PathKind,
    PathResult,
    PathTried,
    dial_result,
    is_gone,
    is_host_silent,
)
from shoal.protocol.ulid import MemberId
from shoal.protocol.wire.message import Claim
from shoal.protocol.wire.statement import (
    Accusation,
    Eviction,
    encode_accusation,
    encode_eviction,
)

FINAL_PROBES_MAX = 128
"""Concurrent final probes: a quarter of `PINGS_MAX`, so that many suspects cannot starve other pings. The rest wait for
one probe timeout."""
FINAL_PINGS = 3
"""Pings per final probe. At 14 % packet loss, one ping fails one time in 4, and three fail one time in 57."""
SILENT_FINAL_PINGS = 5
"""Pings per final probe of a silent host, whose refutation has had less time to arrive by gossip. The rest of a
group gets `FINAL_PINGS`."""
RESUMED_INTERVALS = 10
"""For this many probe intervals after a pause, a member's silence is inconclusive: its accept queue may be full."""
WITNESS_INTERVALS = 4
"""Probe intervals for which one full probe stands for the other suspects of a mass failure."""
GROUP_MIN = 4
"""Silent suspects from which one full probe stands for all. Packet loss alone rarely produces so many at once."""
BRIEF_GROUP_MIN = 10
"""Silent suspects from which their accusations no longer fit in one datagram, and are relayed only briefly."""


class SuspicionTable:
    """The open suspicions by member, with their timers."""

    def __init__(self, context: Context, gossip: Gossiper, pinger: Pinger, late: LateAccusations, sign: Sign) -> None:
        self._context = context
        self._gossip = gossip
        self._pinger = pinger
        self._late = late
        self._sign = sign
        self._neighbors = NeighborCheck(context, gossip, pinger)
        self._suspicions: dict[MemberId, Suspicion] = {}
        self._witnessed_at = -inf
        """When a full probe by this node last found a host silent."""
        self._final_probe_count = 0

    def suspicion(self, id: MemberId) -> Suspicion | None:
        """Return a member's running suspicion."""
        return self._suspicions.get(id)

    # --- mass failures --------------------------------------------------------------------------

    def __len__(self) -> int:
        return len(self._suspicions)

    def is_in_mass_failure(self, id: MemberId, size: int = 2) -> bool:
        """Return whether a member is one of at least `size` suspects whose hosts are reported to be silent."""
        if id not in self._suspicions or self._suspicions[id].finding > Finding.SILENT:
            return False
        return any(islice((one for one in self._suspicions.values() if one.finding <= Finding.SILENT), size - 1, None))

    def shares_evidence(self, id: MemberId) -> bool:
        """Return whether pings are enough for a suspect, given a witness.

        They are not on a path that loses them, or if the accusation may come from the far side of a healing split.
        """
        context = self._context
        if not self.is_in_mass_failure(id, GROUP_MIN) or (member := context.membership.get(id)) is None:
            return False
        accusers = filter(None, (context.membership.get(one.accuser) for one in member.entry.accusations))
        is_fresh = member.since - member.gone_at < LATE_INTERVALS * context.settings.probe_interval_s
        is_reliable = id not in context.paths and not context.times.of(id).is_relayed
        return is_fresh and is_reliable and any(one.status is Status.ALIVE for one in accusers)

    def has_witness(self, now: float) -> bool:
        """Return whether a recent full probe showed that hosts are silent although this node's network works."""
        return now - self._witnessed_at < WITNESS_INTERVALS * self._context.settings.probe_interval_s

    def is_covered(self, now: float, id: MemberId) -> bool:
        """Return whether the witness stands for a suspect, so that the final probe is the only one that it needs."""
        is_witnessed = self.has_witness(now) and self.shares_evidence(id)
        return is_witnessed and self._context.settings.final_probe and not self._may_be_up(now, id)

    def join_group(self, now: float, id: MemberId) -> None:
        """Give the host timeout to a suspect that `is_covered`."""
        self.raise_finding(now, id, Finding.SILENT, (PathTried(PathKind.DIRECT, PathResult.SILENCE),))

    # --- accusing -------------------------------------------------------------------------------

    def accuse(self, now: float, member: Member, paths: tuple[PathTried, ...]) -> None:
        """Sign an accusation against an unresponsive member, and handle it like any other accusation.

        A node that has announced its own restart accuses nobody, because it is not sent other members' announcements.
        """
        context = self._context
        if context.timers.deadline(Timer.STOP) is not None:
            return
        member = context.membership.writable(member.id)
        context.record_evidence(now, member, "probe-failed", by=context.own_id, paths=paths)
        finding = self._finding(now, member.id, paths) if context.settings.corroborate else Finding.MAY_BE_UP
        self.raise_finding(now, member.id, finding, paths)
        if (suspicion := self._suspicions.get(member.id)) is None:
            host_silent = dial_result(paths) is PathResult.SILENCE and finding <= Finding.SILENT
        elif self.is_in_mass_failure(member.id):  # the host timeout needs no confirmations
            return
        else:
            host_silent = suspicion.finding <= Finding.SILENT
        claim = Claim(self.sign_accusation(member, host_silent=host_silent))
        status_before = member.status
        context.membership.apply(now, claim)
        self.handle_accused(now, member, claim, status_before, paths)
        self.raise_finding(now, member.id, finding, paths)
        if finding not in (Finding.MAY_BE_UP, Finding.ACCEPTED):
            context.publish(now, MemberEvent.SUSPECTED, member.id)

    def sign_accusation(self, member: Member, *, host_silent: bool) -> Accusation:
        """Sign an accusation. The caller applies and broadcasts it."""
        fields = (self._context.own_id, member.id, member.record.incarnation, host_silent)
        body = encode_accusation(*fields)
        return Accusation(self._sign(body) + body, *fields)

    def _may_be_up(self, now: float, id: MemberId, paths: tuple[PathTried, ...] = ()) -> bool:
        """Return whether this node has its own reason not to take a member's host for dead."""
        settings = self._context.settings
        times = self._context.times.find(id)
        return (
            not settings.corroborate
            or (times is not None and now - times.resumed_at < RESUMED_INTERVALS * settings.probe_interval_s)
            or any(path.result in (PathResult.ACK, PathResult.ACCEPTED, PathResult.REFUSED) for path in paths)
        )

    def _finding(self, now: float, id: MemberId, paths: tuple[PathTried, ...]) -> Finding:
        """Return what a failed probe by this node shows. One that is conclusive by itself becomes the witness."""
        context = self._context
        result = dial_result(paths)
        if result is PathResult.REFUSED:
            return Finding.GONE if is_gone(paths) else Finding.REFUSED
        if self._may_be_up(now, id, paths):
            return Finding.ACCEPTED if result is PathResult.ACCEPTED else Finding.MAY_BE_UP
        if is_host_silent(paths) and now - context.behind_at > context.settings.probe_interval_s:
            self._witnessed_at = now
            return Finding.SILENT
        return Finding.SILENT if paths and self.shares_evidence(id) and self.has_witness(now) else Finding.UNKNOWN

    def raise_finding(self, now: float, id: MemberId, finding: Finding, paths: tuple[PathTried, ...] = ()) -> None:
        """Record a finding about a suspect unless a higher one overrules it, and move the timer accordingly."""
        suspicion = self._suspicions.get(id)
        if suspicion is None:
            return
        suspicion.was_accepted |= finding is Finding.ACCEPTED
        if finding > suspicion.finding or not suspicion.paths:
            suspicion.paths = paths or suspicion.paths
        timeouts = (suspicion.timeout_s, suspicion.member_s)
        suspicion.finding = max(finding, suspicion.finding)
        if (suspicion.timeout_s, suspicion.member_s) != timeouts:
            self._arm(now, id, suspicion)
        if finding >= Finding.REFUSED:
            self._limit_confirmations(now)

    def _limit_confirmations(self, now: float) -> None:
        """Stop waiting for confirmations if too few members are left to send them. A closed port sends none."""
        context = self._context
        alpha = self._context.settings.suspicion_alpha
        if context.membership.live_count - len(self._suspicions) >= alpha:
            return
        closed = {id for id, one in self._suspicions.items() if one.finding >= Finding.REFUSED}
        for id, suspicion in self._suspicions.items():
            count = context.membership.live_count - (len(closed) - 1 if id in closed else 0)
            if suspicion.expected and not confirmations_expected(alpha, count):
                suspicion.expected = 0
                if context.timers.deadline(Timer.SUSPICION, id) is not None:
                    self._arm(now, id, suspicion)

    def handle_corroborated(self, now: float, id: MemberId, paths: tuple[PathTried, ...]) -> None:
        """Record that a suspect did not respond to this node's corroboration."""
        context = self._context
        context.record_evidence(now, context.membership.writable(id), "corroborated", by=context.own_id, paths=paths)
        self.raise_finding(now, id, self._finding(now, id, paths), paths)

    def evict(self, now: float, member: Member, *, prune: bool) -> Claim:
        """Sign an eviction, which turns a member's failure into a leave. The caller applies and broadcasts it."""
        own = self._context.own_id
        body = encode_eviction(own, member.id, member.record.incarnation, prune)
        eviction = Eviction(self._sign(body) + body, own, member.id, member.record.incarnation, prune)
        return Claim(eviction, member.age_s(now) if not member.is_live else 0)

    def endorse(self, now: float, id: MemberId) -> list[Claim]:
        """Sign equivalents of the statements against a failed member whose authors are no longer listed.

        A peer that never met an author lacks its key, and would take the member for alive, or for failed instead of
        left. The equivalents need not be stored, because the view hash does not cover authors.
        """
        get = self._context.membership.get
        member = get(id)
        if member is None or member.serf_status is Status.ALIVE or member.record.has_left:
            return []
        accusations = member.entry.accusations
        eviction = member.entry.eviction
        age_s = member.age_s(min(now, member.gone_at + self._context.settings.reap_after_s - 1))  # as `claims_about`
        claims = []
        if all(get(one.accuser) is None for one in accusations):
            host_silent = all(one.host_silent for one in accusations)
            claims.append(Claim(self.sign_accusation(member, host_silent=host_silent), age_s))
        if eviction is not None and get(eviction.issuer) is None:
            claims.append(Claim(self.evict(now, member, prune=eviction.prune).statement, age_s))
        return claims

    def handle_accused(
        self, now: float, member: Member, claim: Claim, status_before: Status, paths: tuple[PathTried, ...] = ()
    ) -> None:
        """Open or confirm a suspicion, and rebroadcast the accusation if confirmations are still needed."""
        accusation = claim.statement
        if not isinstance(accusation, Accusation) or member.status is not Status.SUSPECT:
            return
        context = self._context
        suspicion = self._suspicions.get(member.id)
        opened = suspicion is None or suspicion.incarnation != accusation.incarnation
        arrives_suspect = member.first_seen == now and self._has_time_left(member, accusation, claim.age_s)
        if suspicion is None or opened:
            live_count = context.membership.live_count
            is_overdue = member.record.stop_grace_s > 0  # it announced a restart, and has not returned
            began = now - claim.age_s if arrives_suspect else now  # it has had that long to refute
            suspicion = Suspicion.begin(
                began, accusation.incarnation, live_count, context.settings, is_overdue=is_overdue
            )
            suspicion.is_evicted = member.entry.eviction is not None
            if context.datacenters.is_remote(member.id):
                waited_s = claim.age_s if member.listed_accused else 0  # before this node learned of the member
                suspicion.link_s = max(0.0, (context.settings.link_timeout_s or 0.0) - waited_s)
            self._suspicions[member.id] = suspicion

        # One sign of life from the host rules out the short host timeout.
        if not accusation.host_silent or self._may_be_up(now, member.id):
            self.raise_finding(now, member.id, Finding.MAY_BE_UP)

        is_counted = suspicion.confirm(accusation.accuser)
        if not is_counted:
            return
        # The host timeout needs no confirmations: they do not move its timer, and in a mass failure are not gossiped.
        if suspicion.finding is not Finding.SILENT:
            self._arm(now, member.id, suspicion)
        is_own_accusation = accusation.accuser == context.own_id
        if opened and not is_own_accusation and self.is_in_mass_failure(member.id, BRIEF_GROUP_MIN):
            self._gossip.broadcast_briefly(now, claim)
        elif opened or not self.is_in_mass_failure(member.id):
            self._gossip.broadcast(now, claim)

        is_confirmation = not opened and status_before is not Status.ALIVE
        if is_confirmation:
            context.record_evidence(
                now, member, "confirmed", by=accusation.accuser, confirmations=suspicion.confirmations
            )
            return

        context.counters.suspicions += 1
        cause = Cause.LISTED_ACCUSED if member.listed_accused else None
        context.change(now, ChangeKind.SUSPECT, member, by=accusation.accuser, paths=paths, cause=cause)

        # An old accusation against a newly listed member probably describes a failure that others have declared.
        is_newly_listed = now - member.first_seen < context.settings.probe_interval_s
        had_time_to_refute = is_newly_listed and not arrives_suspect and claim.age_s >= suspicion.longest_s
        if had_time_to_refute or member.listed_accused:
            self._late.check(now, member.id, partial(self._shorten_if_old, member.id))
        if not had_time_to_refute and not is_own_accusation:  # `accuse` decides whether to publish those
            context.publish(now, MemberEvent.SUSPECTED, member.id)

    def handle_evicted(self, now: float, id: MemberId) -> None:
        """Stop allowing for a proxy in front of a suspect that has been replaced or forced to leave."""
        if (suspicion := self._suspicions.get(id)) is not None:
            timeout_s = suspicion.timeout_s
            suspicion.is_evicted = True
            if suspicion.timeout_s != timeout_s:
                self._arm(now, id, suspicion)

    def _has_time_left(self, member: Member, accusation: Accusation, age_s: int) -> bool:
        """Return whether a new member is an ordinary suspect, rather than one whose failure is being verified."""
        settings = self._context.settings
        live_count = self._context.membership.live_count
        timeout_s = configured_timeout_s(settings, live_count, is_host_silent=accusation.host_silent)
        if self._context.datacenters.is_remote(member.id):
            timeout_s = max(timeout_s, settings.link_timeout_s or 0.0)
        return age_s < timeout_s and not member.listed_accused

    def _shorten_if_old(self, id: MemberId, now: float) -> None:
        """Use the shortest timeout for a suspect that missed a ping, if others have already waited for the longest.

        It does not fail at once, because the sender could have lied about the age and the ping could have been lost.
        """
        suspicion = self._suspicions.get(id)
        member = self._context.membership.get(id)
        if suspicion is not None and member is not None and member.age_s(now) >= suspicion.longest_s:
            suspicion.longest_s = suspicion.shortest_s
            self._arm(now, id, suspicion)

    # --- verdicts -------------------------------------------------------------------------------

    def handle_refuted(self, now: float, id: MemberId) -> None:
        """End a suspicion because of a newer record, and remember if the member had been paused."""
        if (suspicion := self._suspicions.get(id)) is not None and suspicion.was_accepted:
            self._context.times.of(id).resumed_at = now
        self.clear(id)

    def clear(self, id: MemberId) -> None:
        """End a suspicion without a verdict."""
        if self._suspicions.pop(id, None) is not None:
            self._context.timers.disarm(Timer.SUSPICION, id)

    def postpone(self, stall_s: float) -> None:
        """Exclude a stall of this process from every suspicion, so that a timer that is set again stays postponed."""
        for suspicion in self._suspicions.values():
            suspicion.started_at += stall_s

    def handle_timer(self, now: float, id: MemberId) -> None:
        """Ask a suspect's neighbors, start its final probe, or declare it failed if final probes are disabled."""
        context = self._context
        suspicion = self._suspicions.get(id)
        if suspicion is None:
            return
        suspicion.awareness = context.awareness.lifeguard_score
        if now < (at := self._timer_at(id, suspicion)):  # it depends on local health, which may change again
            context.timers.arm(min(at, now + context.settings.probe_timeout_s), Timer.SUSPICION, id)
        elif now < (at := self._final_probe_at(id, suspicion)):
            context.timers.arm(min(at, now + context.settings.probe_interval_s), Timer.SUSPICION, id)
            self._neighbors.begin(now, id, suspicion.incarnation, partial(self._rule_out_link, id, suspicion))
        elif not context.settings.final_probe:
            self.declare_failed(now, id)
        else:
            self._probe_finally(now, id, suspicion)

    def _rule_out_link(self, id: MemberId, suspicion: Suspicion, now: float, paths: tuple[PathTried, ...]) -> None:
        context = self._context
        if self._suspicions.get(id) is suspicion and suspicion.link_s:
            suspicion.link_s = 0.0
            member = context.membership.writable(id)
            context.record_evidence(now, member, "neighbor-confirmed", by=context.own_id, paths=paths)
            self._arm(now, id, suspicion)

    def _arm(self, now: float, id: MemberId, suspicion: Suspicion) -> None:
        suspicion.load = max(suspicion.load, self._context.awareness.floor)
        at = max(now, self._timer_at(id, suspicion))  # a past deadline would look like a stall
        self._context.timers.arm(at, Timer.SUSPICION, id)

    def _timer_at(self, id: MemberId, suspicion: Suspicion) -> float:
        """Return when to act first: early enough that asking the neighbors does not delay the verdict."""
        at = self._final_probe_at(id, suspicion)
        if suspicion.may_be_link:
            at -= suspicion.link_s - suspicion.member_s + self._neighbors.length_s
        return at

    def _final_probe_at(self, id: MemberId, suspicion: Suspicion) -> float:
        """Return when to start the final probe so that it ends by the deadline.

        For an exited process the last ping must follow the grace period, even if that delays the verdict.
        """
        settings = self._context.settings
        if not settings.final_probe:
            return suspicion.deadline
        length_s = self._final_probe_s(id, suspicion)
        if suspicion.finding is Finding.GONE:
            length_s = min(length_s, grace_margin_s(settings) + length_s * (FINAL_PINGS - 1) / FINAL_PINGS)
        return suspicion.deadline - length_s

    def _final_probe_s(self, id: MemberId, suspicion: Suspicion) -> float:
        """Return the length of the final probe, which is shorter for an exited process with a short grace period."""
        settings = self._context.settings
        length_s = settings.probe_timeout_s
        if suspicion.finding is Finding.GONE:
            length_s = min(length_s, max(FINAL_PINGS * grace_margin_s(settings), self._pinger.shortest_wait_s(id)))
        return self._context.awareness.scale(length_s)

    def _probe_finally(self, now: float, id: MemberId, suspicion: Suspicion) -> None:
        """Ping a suspect with the accusations against it, so that its ack carries the refutation.

        This bypasses the broadcast queues. A responsive member is therefore never declared failed, even if a flood of
        accusations or fake identities delays its refutation.
        """
        context = self._context
        timeout_s = suspicion.timeout_s

        def done(at: float, answered: bool) -> None:
            self._final_probe_count -= 1
            if self._suspicions.get(id) is not suspicion:
                return
            suspicion.load = max(suspicion.load, context.awareness.floor)
            is_extended = suspicion.timeout_s > timeout_s and suspicion.deadline > at
            may_be_unread = is_plain and context.behind_at > now and at < suspicion.started_at + suspicion.longest_s
            if answered:  # alive, but its refutations are rate-limited
                suspicion.finding = min(max(suspicion.finding, Finding.MAY_BE_UP), Finding.REFUSED)
                self._gossip.request_refutation(at, id)
                context.timers.arm(at + context.settings.probe_interval_s, Timer.SUSPICION, id)
            elif is_extended or may_be_unread:
                suspicion.was_probed = not is_extended
                self._arm(at, id, suspicion)
            else:
                self.declare_failed(at, id)

        wait_s = self._final_probe_s(id, suspicion)
        is_plain = suspicion.finding is Finding.SILENT
        if self._pinger.is_busy or self._final_probe_count >= FINAL_PROBES_MAX:
            context.timers.arm(now + wait_s, Timer.SUSPICION, id)
        else:
            self._final_probe_count += 1
            claims = self._gossip.accusations_against(now, id)
            if suspicion.finding >= Finding.REFUSED and (member := context.membership.get(id)) is not None:
                # The acks of a process that restarted below this incarnation look like replays until it learns of it.
                claims = (Claim(member.record), *claims)
            times = SILENT_FINAL_PINGS if is_host_silent(suspicion.paths) and is_plain else FINAL_PINGS
            if is_plain and suspicion.was_probed:  # more would cause the next stall
                times = 1
            self._pinger.ask(
                now, id, wait_s, done, claims=claims, introduce=True, is_brief=True, is_plain=is_plain, times=times
            )

    def declare_failed(self, now: float, id: MemberId) -> None:
        """End a suspicion with a verdict."""
        suspicion = self._suspicions.get(id)
        member = self._context.membership.get(id)
        self.clear(id)
        if suspicion is None or member is None or member.status is not Status.SUSPECT:
            return
        if suspicion.incarnation != member.record.incarnation:
            return
        context = self._context
        paths = suspicion.paths
        cause = Cause.LISTED_ACCUSED if member.listed_accused else None
        context.membership.mark_failed(now, member)
        context.counters.failures += 1
        if suspicion.finding is Finding.GONE:
            cause = Cause.EXITED
        elif suspicion.may_be_link:
            context.record_evidence(now, member, "link-timed-out")
        elif suspicion.finding is Finding.SILENT:
            cause = cause or Cause.HOST_SILENT
        kind = ChangeKind.LEAVE if member.entry.eviction else ChangeKind.FAILED
        by = member.entry.eviction.issuer if member.entry.eviction else None
        status = None
        confirmations = suspicion.confirmations
        if (successor := context.membership.successor(member)) is not None:
            kind, status, by, cause = ChangeKind.LEAVE, Status.LEFT, by or successor.id, Cause.REPLACED
        context.change(now, kind, member, status=status, by=by, paths=paths, confirmations=confirmations, cause=cause)
        context.publish(now, MemberEvent.FAILED, id)
        self._limit_confirmations(now)
