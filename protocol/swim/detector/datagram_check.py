"""Detects paths that drop large datagrams or all of them, keeps each path's condition, and notices its recovery.

SWIM hides both faults: small pings, relays and the TCP fallback keep the member alive. The usual causes are a VPN or an
overlay with a small MTU, a firewall that allows only TCP, and a wrong advertised address. One lost ping proves nothing,
so there are two tests. Neither runs on a healthy path.

The *reachability test* starts when only a stream reached a member, or when the member reports during a join that our
datagrams don't arrive. It sends three pings with one probe timeout each, opens another stream to confirm that the
member is still running, and sends a final ping:

|-- ping --|-- ping --|-- ping --|-- stream --|-- ping --|  TCP_ONLY

Any ack from the member ends the test, even a late one. This distinguishes a paused process from a firewall: after
resuming, it answers the queued pings before it completes the handshake, and the final ping gives those acks time to
arrive. With 5 % loss in each direction, one test in ten thousand gives a false positive.

The *size test* starts when events or transfers keep getting lost. Each round sends five pings that are padded to a full
datagram, and five small ones. The ack of a padded ping is padded too, and ends the test.

|-- round --|-- round --|  SMALL_MTU, once ten small pings and no large one were answered

Random loss hits both sizes alike, so at any loss rate fewer than one test in 50,000 gives a false positive. A round
without any ack leads to the reachability test. The path is distrusted from the first failed round, so that messages
take a tunnel without waiting for the verdict.

A member that is merely behind looks like a faulty path, and a round adds ten datagrams to its queue. So a round whose
small pings are all late is the last, and a member that is accused or has just refuted must first answer one small ping
in time.
"""

import msgspec

from shoal.protocol.path_condition import PathCondition
from shoal.protocol.swim.context import Context
from shoal.protocol.swim.detector.ping import Pinger, ignore_answer
from shoal.protocol.swim.detector.suspicion_table import RESUMED_INTERVALS
from shoal.protocol.swim.effects import DatagramsBlocked, PathChanged
from shoal.protocol.swim.gossip.gossiper import PAYLOAD_CAPACITY, Gossiper
from shoal.protocol.swim.member_events import MemberEvent
from shoal.protocol.swim.values.evidence import PathResult
from shoal.protocol.ulid import MemberId

PINGS_EACH = 3
CHECKS_MAX = 8
"""Concurrent checks. Further members are checked after their next probe or their next loss."""
VERIFICATIONS_MAX = 64
"""Concurrent pings of `verify`, which must leave room for the failure detector's."""
PAUSE_S = 60.0
"""Minimum time between two reports that the same member is still reachable only over TCP."""

PADDED_PING_OVERHEAD = 17
"""The encoding of a padded ping, and the 4 bytes that gossip leaves unused."""
ROUND_PINGS = 5
ROUND_S = 0.5
ROUND_RTTS = 3
"""A round of the size test lasts for `ROUND_S` or this many round trips, whichever is longer."""
ROUNDS_MAX = 4
SMALL_ACKS_MIN = 10
SIZE_PAUSE_S = 2.0
"""Minimum time between two size tests of the same member, which limits their cost on a lossy network."""
GOSSIP_SIZE_MIN = 400
"""With this many bytes of gossip queued, a probe may have failed because of its size."""
DISTRUST_S = 10.0
"""How long a path is distrusted if no verdict follows."""
RECHECK_S = 10.0
"""Minimum time between two tests of whether a faulty path has recovered."""


class _Check(msgspec.Struct, eq=False):
    """The state of one check."""

    id: MemberId
    needs_size_test: bool = False
    """Whether a size test should follow if the reachability test gets an ack."""
    pings_left: int = PINGS_EACH
    is_awake: bool = False
    """Whether the second stream reached the member."""
    was_reached: bool = False
    is_size_test: bool = False
    """Which of the two tests is running."""
    round_count: int = 0
    small_acks: int = 0


class DatagramCheck:
    """Runs the checks, and owns `Context.paths`."""

    def __init__(self, context: Context, gossip: Gossiper, pinger: Pinger) -> None:
        self._context = context
        self._gossip = gossip
        self._pinger = pinger
        self._underway: dict[MemberId, _Check] = {}
        self._found_at: dict[MemberId, float] = {}
        """When each member was last reported as reachable only over TCP."""
        self._tested_at: dict[MemberId, float] = {}
        """When each member's last size test or recheck began."""
        self._distrusted_until: dict[MemberId, float] = {}
        self._verifying_count = 0

    def __len__(self) -> int:
        return len(self._underway)

    @property
    def is_busy(self) -> bool:
        """Whether the verdict on some path is pending."""
        return bool(self._underway or self._verifying_count)

    @property
    def can_verify(self) -> bool:
        """Whether there is capacity for another call to `verify`."""
        return self._verifying_count < VERIFICATIONS_MAX and not self._pinger.is_busy

    def is_distrusted(self, now: float, id: MemberId) -> bool:
        """Return whether the path to a member is known or suspected to drop datagrams."""
        return id in self._context.paths or now < self._distrusted_until.get(id, now)

    def may_be_behind(self, now: float, id: MemberId) -> bool:
        """Return whether a member is accused or has recently lagged, so that a backlog would explain its silence."""
        context = self._context
        member = context.membership.get(id)
        is_accused = member is not None and bool(member.entry.accusations)
        recent_s = RESUMED_INTERVALS * context.settings.probe_interval_s
        return is_accused or context.times.has_lagged_since(id, now - recent_s)

    def forget(self, now: float, id: MemberId) -> None:
        """Drop what is known about the path to a member that is no longer live."""
        del now
        for table in (self._context.paths, self._underway, self._found_at, self._tested_at, self._distrusted_until):
            table.pop(id, None)

    # --- starting -------------------------------------------------------------------------------

    def begin(self, now: float, id: MemberId) -> None:
        """Start a reachability test, unless a check is running or the member was reported recently."""
        if id in self._underway or (id in self._found_at and now < self._found_at[id] + PAUSE_S):
            return
        if self._may_check(id) and len(self._underway) < CHECKS_MAX:
            check = self._underway[id] = _Check(id, needs_size_test=self._gossip.queue.size >= GOSSIP_SIZE_MIN)
            self._ask(now, check)

    def handle_slow_probe(self, now: float, id: MemberId, *, has_events: bool) -> None:
        """Check a member that a probe reached over a stream. If it may be missing events, use the faster test."""
        if self._context.paths.get(id) is PathCondition.TCP_ONLY:
            self._context.publish(now, MemberEvent.PATH_DISTRUSTED, id)
        elif has_events:
            self.doubt(now, id)
        self.begin(now, id)

    def doubt(self, now: float, id: MemberId) -> None:
        """Start a size test because datagrams to or from a member seem to get lost. Callers may repeat this freely."""
        context = self._context
        check = self._underway.get(id)
        address = context.address(id)
        if address is None or not self._may_check(id):
            return
        if id in context.paths:
            self.recheck(now, id)
        elif check is not None:
            if not check.is_size_test:
                check.needs_size_test = True
                self._distrust(now, id)
        elif id not in self._tested_at or now >= self._tested_at[id] + SIZE_PAUSE_S:
            if len(self._underway) >= CHECKS_MAX:
                self._distrust(now, id)
                return
            self._tested_at[id] = now
            check = self._underway[id] = _Check(id, needs_size_test=True)
            if self._gossip.proofs.is_proven(id, address):
                self._begin_size_test(now, check)
            else:  # large pings could be aimed at a third party
                self._ask(now, check)

    def verify(self, now: float, id: MemberId) -> None:
        """Send one full-size ping on an operator's request, and start a size test if it gets lost."""

        def done(at: float, answered: bool) -> None:
            self._verifying_count -= 1
            if not answered:
                self.doubt(at, id)
            elif id in self._context.paths:
                self._trust(at, id)

        address = self._context.address(id)
        if address and self.can_verify and self._may_check(id) and self._gossip.proofs.is_proven(id, address):
            self._verifying_count += 1
            self._pinger.ask(now, id, self._round_s(id) / 2, done, padding=self._full_padding(id))

    def _may_check(self, id: MemberId) -> bool:
        context = self._context
        return id != context.own_id and not context.standing.has_left and context.membership.is_live(id)

    def _distrust(self, now: float, id: MemberId) -> None:
        was_distrusted = self.is_distrusted(now, id)
        self._distrusted_until[id] = now + DISTRUST_S
        if not was_distrusted:
            self._context.publish(now, MemberEvent.PATH_DISTRUSTED, id)

    # --- the reachability test ------------------------------------------------------------------

    def _ask(self, now: float, check: _Check) -> None:
        def done(at: float, answered: bool) -> None:
            if answered or self._underway.get(check.id) is not check or check.was_reached:  # an ack has ended it
                return
            if check.is_awake:
                self._report_blocked(at, check.id)
            elif check.pings_left:
                self._ask(at, check)
            elif not self._dial(check):
                del self._underway[check.id]

        if self._pinger.is_busy:  # an unsent ping must not count as lost
            del self._underway[check.id]
            return
        check.pings_left -= 1
        wait_s = self._context.awareness.scale(self._context.settings.probe_timeout_s)
        self._pinger.ask(now, check.id, wait_s, done, introduce=True, padding=0)

    def _dial(self, check: _Check) -> bool:
        def done(at: float, result: PathResult, _detail: str) -> None:
            if self._underway.get(check.id) is not check or check.was_reached:
                return
            if result is PathResult.ACK:
                check.is_awake = True
                self._ask(at, check)
            elif result is not PathResult.ACCEPTED:  # TCP fails too, which is the failure detector's business
                del self._underway[check.id]

        return self._may_check(check.id) and self._pinger.dial(check.id, done) is not None

    def handle_ack(self, now: float, sender: MemberId) -> None:
        """Record that a datagram made the round trip."""
        if not (self._underway or self._context.paths):
            return
        check = self._underway.get(sender)
        if check is not None and not check.is_size_test:
            check.was_reached = True
            if check.needs_size_test and sender not in self._context.paths:
                self._begin_size_test(now, check)
            else:
                self._abandon(check)
        if self._context.paths.get(sender) is PathCondition.TCP_ONLY:
            self._trust(now, sender)
        else:
            self.recheck(now, sender)

    def _abandon(self, check: _Check) -> None:
        """End a check that found nothing against the path. A tunnel would only be more work for a slow member."""
        del self._underway[check.id]
        self._distrusted_until.pop(check.id, None)

    def _report_blocked(self, now: float, id: MemberId) -> None:
        context = self._context
        del self._underway[id]
        self._found_at[id] = now
        context.paths[id] = PathCondition.TCP_ONLY
        context.counters.datagrams_blocked += 1
        context.emit(DatagramsBlocked(id))
        context.publish(now, MemberEvent.PATH_DISTRUSTED, id)

    # --- the size test --------------------------------------------------------------------------

    def _round_s(self, id: MemberId) -> float:
        return self._context.awareness.scale(max(ROUND_S, ROUND_RTTS * (self._context.times.rtt_s(id) or 0.0)))

    def _full_padding(self, id: MemberId) -> int:
        return max(self._gossip.room(id, False), PAYLOAD_CAPACITY) - PADDED_PING_OVERHEAD

    def _begin_size_test(self, now: float, check: _Check) -> None:
        def done(at: float, answered: bool) -> None:
            if self._underway.get(check.id) is not check:
                return
            if answered:
                self._run_round(at, check)
            else:
                self._abandon(check)

        check.is_size_test = True
        if self.may_be_behind(now, check.id):
            self._pinger.ask(now, check.id, self._round_s(check.id), done, padding=0)
        else:
            self._run_round(now, check)

    def _run_round(self, now: float, check: _Check) -> None:
        def count(at: float, answered: bool) -> None:
            del at
            check.small_acks += answered

        def done(at: float, answered: bool) -> None:
            if self._underway.get(check.id) is not check:
                return
            if answered:
                self._trust(at, check.id)
            else:
                self._end_round(at, check)

        if self._pinger.is_busy or self._context.standing.has_left:
            del self._underway[check.id]
            return
        check.round_count += 1
        wait_s = self._round_s(check.id)
        self._pinger.ask(now, check.id, wait_s, done, padding=self._full_padding(check.id), times=ROUND_PINGS)
        for index in range(ROUND_PINGS):
            self._pinger.ask(now, check.id, wait_s, count, introduce=not index, padding=0)

    def _end_round(self, now: float, check: _Check) -> None:
        is_behind = check.was_reached and not check.small_acks
        if is_behind:
            self._abandon(check)
            return
        self._distrust(now, check.id)
        if check.small_acks >= SMALL_ACKS_MIN:
            del self._underway[check.id]
            self._context.paths[check.id] = PathCondition.SMALL_MTU
            self._context.emit(PathChanged(check.id, PathCondition.SMALL_MTU))
        elif not check.small_acks:
            check.is_size_test = False
            check.needs_size_test = False
            check.round_count = 0
            self._ask(now, check)
        elif check.round_count < ROUNDS_MAX:
            self._run_round(now, check)
        else:
            del self._underway[check.id]

    # --- recovery -------------------------------------------------------------------------------

    def recheck(self, now: float, id: MemberId) -> None:
        """Test whether a faulty path has recovered, unless that was done recently.

        Acks and tunnel traffic trigger this, so it needs no timer.
        """
        condition = self._context.paths.get(id)
        if condition is None or (id in self._tested_at and now < self._tested_at[id] + RECHECK_S):
            return

        def done(at: float, answered: bool) -> None:
            if answered:
                self._trust(at, id)

        self._tested_at[id] = now
        if condition is PathCondition.SMALL_MTU:
            self._pinger.ask(now, id, self._round_s(id), done, padding=self._full_padding(id))
        else:
            self._pinger.ask(now, id, self._round_s(id), ignore_answer, introduce=True, padding=0)

    def _trust(self, now: float, id: MemberId) -> None:
        for table in (self._underway, self._found_at, self._distrusted_until):
            table.pop(id, None)
        if self._context.paths.pop(id, None) is not None:
            self._context.emit(PathChanged(id, PathCondition.OK))
        self._context.publish(now, MemberEvent.PATH_TRUSTED, id)
