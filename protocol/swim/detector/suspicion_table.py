"""Tracks suspects from their first accusation until they refute or are declared failed.

Just before a suspicion expires, the suspect gets a final probe of a few pings. If it responds, it is not declared
failed.
"""

from collections import deque
from collections.abc import Callable

from shoal.protocol.status import Status
from shoal.protocol.swim.context import Context, Sign
from shoal.protocol.swim.detector.evidence import (
    GONE,
    HOST_SILENT,
    LISTED_ACCUSED,
    REPLACED,
    PathResult,
    PathTried,
    dial_result,
    is_gone,
    is_host_silent,
)
from shoal.protocol.swim.detector.ping import Pinger
from shoal.protocol.swim.detector.suspicion import Finding, Suspicion, confirmations_expected, grace_margin_s
from shoal.protocol.swim.effects import ChangeKind
from shoal.protocol.swim.gossip.gossiper import Gossiper
from shoal.protocol.swim.member_events import MemberEvent
from shoal.protocol.swim.members.member import Member
from shoal.protocol.swim.timers import Timer
from shoal.protocol.ulid import MemberId
from shoal.protocol.wire.message import Claim
from shoal.protocol.wire.statement import (
    Accusation,
    Eviction,
    encode_accusation,
    encode_eviction,
)

CHECKS_PER_ROUND = 16
"""Batch size for checking old accusations, which a newcomer receives in bulk in its first sync."""
FINAL_PROBES_MAX = 128
"""Concurrent final probes: a quarter of `PINGS_MAX`, so that many suspects cannot starve other pings. The rest wait for
one probe timeout."""
FINAL_PINGS = 3
"""Pings per final probe. At 14 % packet loss, one ping fails one time in 4, and three fail one time in 57."""
SILENT_FINAL_PINGS = 5
"""Pings per final probe of a silent host, whose refutation has had less time to arrive by gossip."""
RESUMED_INTERVALS = 10
"""For this many probe intervals after a pause, a member's silence is inconclusive: its accept queue may be full."""
REGOSSIP_FACTOR = 2
"""In a mass failure, much of an accusation's gossip goes to hosts that are not yet known to be dead. To make up for
that, a node gossips it again after corroborating it, with this multiple of the suspects' share as the probability."""
CHECKS_MAX = 16_384
"""The capacity of the member list."""


class SuspicionTable:
    """The open suspicions by member, with their timers."""

    def __init__(self, context: Context, gossip: Gossiper, pinger: Pinger, sign: Sign) -> None:
        self._context = context
        self._gossip = gossip
        self._pinger = pinger
        self._sign = sign
        self._suspicions: dict[MemberId, Suspicion] = {}
        self._paths: dict[MemberId, tuple[PathTried, ...]] = {}
        self._checks: deque[MemberId] = deque(maxlen=CHECKS_MAX)
        self._final_probe_count = 0

    def suspicion(self, id: MemberId) -> Suspicion | None:
        """Return a member's running suspicion."""
        return self._suspicions.get(id)

    def is_in_mass_failure(self, id: MemberId) -> bool:
        """Return whether a member is one of several suspects whose hosts are reported to be silent."""
        suspicion = self._suspicions.get(id)
        if suspicion is None or suspicion.finding > Finding.SILENT:
            return False
        return any(other is not suspicion and other.finding <= Finding.SILENT for other in self._suspicions.values())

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
        self._paths[member.id] = paths
        if context.settings.corroborate:
            self._apply_evidence(now, member.id, paths)
        if (suspicion := self._suspicions.get(member.id)) is None:
            host_silent = dial_result(paths) is PathResult.SILENCE and not self._may_be_up(now, member.id, paths)
        elif self.is_in_mass_failure(member.id):  # the host timeout needs no confirmations
            return
        else:
            host_silent = suspicion.finding <= Finding.SILENT
        claim = Claim(self.sign_accusation(member, host_silent=host_silent))
        status_before = member.status
        context.membership.apply(now, claim)
        self.handle_accused(now, member, claim, status_before)
        if context.settings.corroborate and (suspicion := self._suspicions.get(member.id)) is not None:
            self._apply_evidence(now, member.id, paths)
            lacks_nack = dial_result(paths) is PathResult.REFUSED and suspicion.finding is not Finding.GONE
            if lacks_nack or suspicion.finding <= Finding.SILENT:
                context.publish(now, MemberEvent.SUSPECTED, member.id)

    def sign_accusation(self, member: Member, *, host_silent: bool) -> Accusation:
        """Sign an accusation. The caller applies and broadcasts it."""
        fields = (self._context.own_id, member.id, member.record.incarnation, host_silent)
        body = encode_accusation(*fields)
        return Accusation(self._sign(body) + body, *fields)

    def _may_be_up(self, now: float, id: MemberId, paths: tuple[PathTried, ...] = ()) -> bool:
        """Return whether this node has its own reason not to take a member's host for dead."""
        settings, times = self._context.settings, self._context.times.find(id)
        return (
            not settings.corroborate
            or (times is not None and now - times.resumed_at < RESUMED_INTERVALS * settings.probe_interval_s)
            or any(path.result in (PathResult.ACK, PathResult.ACCEPTED, PathResult.REFUSED) for path in paths)
        )

    def handle_sign_of_life(self, now: float, id: MemberId) -> None:
        """Rule out the host timeout for the rest of a member's suspicion."""
        suspicion = self._suspicions.get(id)
        if suspicion is not None and suspicion.finding <= Finding.SILENT:
            before, suspicion.finding = suspicion.finding, Finding.MAY_BE_UP
            if before is Finding.SILENT:
                self._arm(now, id, suspicion)

    def handle_corroborated(self, now: float, id: MemberId, paths: tuple[PathTried, ...]) -> None:
        """Record that a suspect did not respond to this node's corroboration."""
        self._context.record_evidence(
            now, self._context.membership.writable(id), "corroborated", by=self._context.own_id, paths=paths
        )
        self._paths.setdefault(id, paths)
        self._apply_evidence(now, id, paths)
        suspect_share = len(self._suspicions) / self._context.membership.live_count
        if self.is_in_mass_failure(id) and self._context.rng.random() < REGOSSIP_FACTOR * suspect_share:
            self._gossip.broadcast(now, *self._gossip.accusations_against(now, id))

    def _apply_evidence(self, now: float, id: MemberId, paths: tuple[PathTried, ...]) -> None:
        """Record what this node's own probe showed about a suspect, and move its timer accordingly."""
        context, suspicion, result = self._context, self._suspicions.get(id), dial_result(paths)
        if suspicion is None or suspicion.finding is Finding.GONE:
            return
        timeout_s = suspicion.timeout_s
        finding = Finding.UNKNOWN
        if result is PathResult.REFUSED:
            finding = Finding.GONE if is_gone(paths) else Finding.REFUSED
        elif result is PathResult.ACCEPTED:
            finding, suspicion.was_accepted = Finding.ACCEPTED, True
        elif self._may_be_up(now, id, paths):
            finding = Finding.MAY_BE_UP
        elif is_host_silent(paths) and now - context.behind_at > context.settings.probe_interval_s:
            finding = Finding.SILENT
        if finding >= suspicion.finding:
            suspicion.finding, suspicion.paths = finding, paths
        if result is PathResult.REFUSED or suspicion.timeout_s != timeout_s:
            self._arm(now, id, suspicion)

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
        accusations, eviction, age_s = member.entry.accusations, member.entry.eviction, member.age_s(now)
        claims = []
        if all(get(one.accuser) is None for one in accusations):
            host_silent = all(one.host_silent for one in accusations)
            claims.append(Claim(self.sign_accusation(member, host_silent=host_silent), age_s))
        if eviction is not None and get(eviction.issuer) is None:
            claims.append(Claim(self.evict(now, member, prune=eviction.prune).statement, age_s))
        return claims

    def handle_accused(self, now: float, member: Member, claim: Claim, status_before: Status) -> None:
        """Open or confirm a suspicion, and rebroadcast the accusation if confirmations are still needed."""
        accusation = claim.statement
        if not isinstance(accusation, Accusation) or member.status is not Status.SUSPECT:
            return
        context = self._context
        suspicion = self._suspicions.get(member.id)
        opened = suspicion is None or suspicion.incarnation != accusation.incarnation
        if suspicion is None or opened:
            live, is_overdue = context.membership.live_count, member.record.stop_grace_s > 0
            suspicion = Suspicion.begin(now, accusation.incarnation, live, context.settings, is_overdue=is_overdue)
            self._suspicions[member.id] = suspicion
        if not accusation.host_silent or self._may_be_up(now, member.id):
            self.handle_sign_of_life(now, member.id)
        if not suspicion.confirm(accusation.accuser):
            return
        if suspicion.finding is not Finding.SILENT:
            self._arm(now, member.id, suspicion)
        if opened or not self.is_in_mass_failure(member.id):
            self._gossip.broadcast(now, claim)
        confirmations = len(suspicion.accusers) - 1
        if opened or status_before is Status.ALIVE:
            context.counters.suspicions += 1
            paths, note = self._own_paths(accusation), LISTED_ACCUSED if member.listed_accused else ""
            context.change(now, ChangeKind.SUSPECT, member, by=accusation.accuser, paths=paths, note=note)
            had_time = (
                claim.age_s >= suspicion.longest_s and now - member.first_seen < context.settings.probe_interval_s
            )
            if had_time or member.listed_accused:
                self._check_later(now, member.id)
            if not had_time and accusation.accuser != context.own_id:
                context.publish(now, MemberEvent.SUSPECTED, member.id)
        else:
            context.record_evidence(now, member, "confirmed", by=accusation.accuser, confirmations=confirmations)

    def _own_paths(self, accusation: Accusation) -> tuple[PathTried, ...]:
        return self._paths.get(accusation.subject, ()) if accusation.accuser == self._context.own_id else ()

    # --- verdicts -------------------------------------------------------------------------------

    def handle_refuted(self, now: float, id: MemberId) -> None:
        """End a suspicion because of a newer record, and remember if the member had been paused."""
        if (suspicion := self._suspicions.get(id)) is not None and suspicion.was_accepted:
            self._context.times.of(id).resumed_at = now
        self.clear(id)

    def clear(self, id: MemberId) -> None:
        """End a suspicion without a verdict."""
        self._paths.pop(id, None)
        if self._suspicions.pop(id, None) is not None:
            self._context.timers.disarm(Timer.SUSPICION, id)

    def postpone(self, stall_s: float) -> None:
        """Exclude a stall of this process from every suspicion, so that a timer that is set again stays postponed."""
        for suspicion in self._suspicions.values():
            suspicion.started_at += stall_s

    def handle_timer(self, now: float, id: MemberId) -> None:
        """Start a suspect's final probe, or declare it failed if final probes are disabled."""
        suspicion = self._suspicions.get(id)
        if suspicion is not None and suspicion.finding is Finding.SILENT:
            suspicion.awareness = self._context.awareness.lifeguard_score
            if suspicion.awareness and now < (at := self._timer_at(id, suspicion)):  # poll, since it may improve
                self._context.timers.arm(min(at, now + self._context.settings.probe_timeout_s), Timer.SUSPICION, id)
                return
        if suspicion is None or not self._context.settings.final_probe:
            self.declare_failed(now, id)
        elif suspicion.finding is Finding.GONE and now < self._timer_at(
            id, suspicion
        ):  # local health has improved since
            self._arm(now, id, suspicion)
        else:
            self._probe_finally(now, id, suspicion)

    def _arm(self, now: float, id: MemberId, suspicion: Suspicion) -> None:
        suspicion.load = max(suspicion.load, self._context.awareness.floor)
        at = max(now, self._timer_at(id, suspicion))  # a past deadline would look like a stall
        self._context.timers.arm(at, Timer.SUSPICION, id)

    def _timer_at(self, id: MemberId, suspicion: Suspicion) -> float:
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
        context, timeout_s = self._context, suspicion.timeout_s

        def done(at: float, answered: bool) -> None:
            self._final_probe_count -= 1
            if self._suspicions.get(id) is not suspicion:
                return
            suspicion.load = max(suspicion.load, context.awareness.floor)
            if answered:  # alive, but its refutations are rate-limited
                suspicion.finding = min(max(suspicion.finding, Finding.MAY_BE_UP), Finding.REFUSED)
                self._gossip.request_refutation(at, id)
                context.timers.arm(at + context.settings.probe_interval_s, Timer.SUSPICION, id)
            elif suspicion.timeout_s > timeout_s and suspicion.deadline > at:
                self._arm(at, id, suspicion)  # new evidence extended the timeout
            elif (
                suspicion.finding is Finding.SILENT
                and context.behind_at > now
                and at < suspicion.started_at + suspicion.longest_s
            ):
                self._arm(at, id, suspicion)  # the ack may be waiting in the socket
            else:
                self.declare_failed(at, id)

        left_s = suspicion.deadline - now
        fits = left_s >= context.settings.probe_timeout_s and suspicion.finding is not Finding.GONE
        wait_s = left_s if fits else self._final_probe_s(id, suspicion)
        if self._pinger.is_busy or self._final_probe_count >= FINAL_PROBES_MAX:
            context.timers.arm(now + wait_s, Timer.SUSPICION, id)
        else:
            self._final_probe_count += 1
            claims = self._gossip.accusations_against(now, id)
            if suspicion.finding >= Finding.REFUSED and (member := context.membership.get(id)) is not None:
                # The acks of a process that restarted below this incarnation look like replays until it learns of it.
                claims = (Claim(member.record), *claims)
            is_plain = suspicion.finding is Finding.SILENT
            times = SILENT_FINAL_PINGS if is_plain else FINAL_PINGS
            self._pinger.ask(
                now, id, wait_s, done, claims=claims, introduce=True, is_brief=True, is_plain=is_plain, times=times
            )

    def declare_failed(self, now: float, id: MemberId) -> None:
        """End a suspicion with a verdict."""
        suspicion = self._suspicions.pop(id, None)
        member = self._context.membership.get(id)
        if suspicion is None or member is None or member.status is not Status.SUSPECT:
            return
        if suspicion.incarnation != member.record.incarnation:
            return
        context = self._context
        was_listed_accused = member.listed_accused
        context.membership.mark_failed(now, member)
        context.counters.failures += 1
        paths = self._paths.pop(id, ())
        note = LISTED_ACCUSED if was_listed_accused else ""
        if suspicion.finding is Finding.GONE:
            paths, note = suspicion.paths, GONE
        elif suspicion.finding is Finding.SILENT:
            paths, note = suspicion.paths, note or HOST_SILENT
        kind = ChangeKind.LEAVE if member.entry.eviction else ChangeKind.FAILED
        by = member.entry.eviction.issuer if member.entry.eviction else None
        status, confirmations = None, max(0, len(suspicion.accusers) - 1)
        if (successor := context.membership.successor(member)) is not None:
            kind, status, by, note = ChangeKind.LEAVE, Status.LEFT, by or successor.id, REPLACED
        context.change(now, kind, member, status=status, by=by, paths=paths, confirmations=confirmations, note=note)
        context.publish(now, MemberEvent.FAILED, id)
        if not confirmations_expected(context.settings.suspicion_alpha, context.membership.live_count):
            for other, waiting in self._suspicions.items():  # too few members are left to confirm them
                waiting.expected = 0
                if context.timers.deadline(Timer.SUSPICION, other) is not None:
                    self._arm(now, other, waiting)

    # --- old accusations ------------------------------------------------------------------------

    def _check_later(self, now: float, id: MemberId) -> None:
        self._checks.append(id)
        if self._context.timers.deadline(Timer.CHECK) is None:
            self._context.timers.arm(now, Timer.CHECK)

    def handle_check_timer(self, now: float) -> None:
        """Ping a batch of members that were already accused when this node learned of them.

        If the accusation is older than the longest suspicion, the subject has had time to refute. If it does not answer
        this ping either, it fails after the shortest timeout. It does not fail immediately, because the sender could
        have lied about the age and the ping could have been lost.
        """
        context = self._context
        for _ in range(min(CHECKS_PER_ROUND, len(self._checks))):
            if self._pinger.is_busy:
                break
            id = self._checks.popleft()
            if id in self._suspicions:
                wait_s = context.awareness.scale(context.settings.probe_interval_s)
                self._pinger.ask(
                    now, id, wait_s, self._checked(id), claims=self._gossip.accusations_against(now, id), introduce=True
                )
        if self._checks:
            context.timers.arm(now + context.settings.gossip_interval_s, Timer.CHECK)

    def _checked(self, id: MemberId) -> Callable[[float, bool], None]:
        def done(now: float, answered: bool) -> None:
            suspicion, member = self._suspicions.get(id), self._context.membership.get(id)
            if answered or suspicion is None or member is None:
                return
            if member.age_s(now) >= suspicion.longest_s:
                suspicion.shorten_to_minimum()
                self._arm(now, id, suspicion)

        return done
