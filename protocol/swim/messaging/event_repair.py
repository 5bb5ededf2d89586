"""Gap repair: requests missing segments from any member that may have them, and serves such requests.

Runs with gaps take turns, so a long backlog from one sender does not delay another. A peer that lacks the first missing
segment responds with its head, which counts as a denial. A gap is given up, and its events are reported as lost, when:

* the sender itself has evicted it to make room, or a peer has evicted it because of its age;
* a peer has read past it, and `DENIERS_MAX` peers (or all, including failed ones) have denied it;
* it has been denied for `GIVE_UP_S`, which outlasts a short partition from its only holder.
"""

from itertools import islice

import msgspec

from shoal.protocol.bounded import back_off
from shoal.protocol.budget import Budget
from shoal.protocol.swim.context import Context
from shoal.protocol.swim.messaging.event_peers import EventPeers
from shoal.protocol.swim.messaging.event_reader import EventReader
from shoal.protocol.swim.messaging.event_window import WINDOW_S, EventWindow, may_be_full
from shoal.protocol.swim.messaging.run_log import Floor, RunLog, age_ms
from shoal.protocol.swim.timers import Timer
from shoal.protocol.ulid import MemberId
from shoal.protocol.wire.segment import REQUEST_SEGMENTS_MAX, Head, LogHeads, SegmentPush, SegmentRequest
from shoal.protocol.wire.statement import CAN_EVENTS

ROUND_SHARE = 0.1
"""The interval between repair rounds, as a fraction of the probe timeout: 50 ms in the lan profile."""
ROUND_SEGMENTS_MAX = 64
"""Segments requested per round. The responses fit in Linux's default receive buffer."""
ATTEMPTS_PER_STEP = 8
BACKOFF_MAX = 20
"""The pause between requests doubles after every eight that bring nothing, up to this many rounds."""
DOUBT_REQUESTS = 4
DOUBT_ANY_REQUESTS = 16
"""After this many requests that bring nothing, the path to the source or the sender is checked; later, to any peer."""
DENIERS_MAX = 16
OLD_DENIERS_MAX = 3
"""Enough for events from before this node joined, which only a replay would show."""
GIVE_UP_S = 120.0
GIVE_UP_DENIALS = 16
SERVED_PER_S = 4_000
SERVED_BURST = 256
"""The rate limit on segments sent in response to requests, from all peers together."""


class Gap(msgspec.Struct):
    """The search for the first missing segment of a run."""

    index: int
    since: float
    source: MemberId
    """The peer that most recently showed that it has later segments."""
    due: float
    attempts: int = 0
    requests: int = 0
    """Like `attempts`, but never reset by a head."""
    denials: int = 0
    deniers: set[MemberId] = msgspec.field(default_factory=set)
    floor: Floor | None = None
    """The lowest floor above the gap that a peer has reported."""


class EventRepair:
    """Tracks the gaps. Its timer runs only while there are any."""

    def __init__(self, context: Context, peers: EventPeers, window: EventWindow, reader: EventReader) -> None:
        self._context = context
        self._peers = peers
        self._window = window
        self._reader = reader
        self._round_s = context.settings.probe_timeout_s * ROUND_SHARE
        self._gaps: dict[RunLog, Gap] = {}
        """In the order in which they get their next turn."""
        self._served = Budget(1 / SERVED_PER_S, SERVED_BURST)

    def watch(self, now: float, log: RunLog, source: MemberId) -> Gap | None:
        """Start, update or end the search after a run has changed. The first request waits for datagrams in flight."""
        if log.end >= log.known_end:
            self._gaps.pop(log, None)
            return None
        gap = self._gaps.get(log)
        if gap is None or gap.index != log.end:
            due = now + self._round_s
            gap = self._gaps[log] = Gap(log.end, now, source, due if gap is None else min(due, gap.due))
        if self._context.timers.deadline(Timer.EVENT_REPAIR) is None:
            self._context.timers.arm(now + self._round_s, Timer.EVENT_REPAIR)
        return gap

    def record_head(self, now: float, peer: MemberId, log: RunLog, head: Head) -> None:
        """Learn from a peer's head that segments are missing, and whether that peer has them."""
        log.known_end = max(log.known_end, head.end)
        gap = self.watch(now, log, peer)
        if gap is None:
            return
        if head.floor <= log.end < head.end:
            gap.source, gap.attempts, gap.due = peer, 0, min(gap.due, now + self._round_s)
            gap.deniers.discard(peer)
            gap.since = now
            return
        gap.denials += 1
        if len(gap.deniers) < DENIERS_MAX:
            gap.deniers.add(peer)
        if head.floor > log.end:
            floor = Floor(head.floor, head.floor_number, now - head.floor_age_ms / 1_000)
            gap.floor = min(floor, gap.floor or floor)
            # A restarted sender's floor is only its stored cursor, and this node may not know of the restart yet.
            is_evicted_by_sender = peer == log.sender and self._window.is_running(log) and may_be_full(head)
            if is_evicted_by_sender or now - floor.at >= WINDOW_S:
                self._window.skip(now, log, floor)
        if gap.index == log.end:
            self._consider_giving_up(now, log, gap)
        self.watch(now, log, peer)

    def _consider_giving_up(self, now: float, log: RunLog, gap: Gap) -> None:
        is_overdue = now - gap.since >= GIVE_UP_S and gap.denials >= GIVE_UP_DENIALS
        if gap.floor is not None:
            if is_overdue or self._is_denied_by_enough(now, log, gap.floor, gap.deniers):
                self._window.skip(now, log, gap.floor)
        elif is_overdue:
            if (stored := log.first_unread()) is not None:
                self._window.skip_gap(now, log, stored)
            else:  # nothing waits behind the gap, and the holder's heads will reopen it if it returns
                log.known_end = log.end

    def _is_denied_by_enough(self, now: float, log: RunLog, floor: Floor, deniers: set[MemberId]) -> bool:
        """Failed members count as possible holders: just after a partition heals, the real ones are among them."""
        context = self._context
        if self._reader.is_old(now, log, floor):
            return len(deniers) >= min(OLD_DENIERS_MAX, len(self._peers.ring))
        return len(deniers) >= DENIERS_MAX or all(
            record.id in deniers or record.id == context.own_id or record.has_left
            for record in (member.record for member in context.membership)
            if record.capabilities & CAN_EVENTS
        )

    def handle_timer(self, now: float) -> None:
        """Run a round of requests."""
        if self._context.standing.has_left:
            self._gaps.clear()
        budget = ROUND_SEGMENTS_MAX
        for log, known in list(self._gaps.items()):
            gap = self.watch(now, log, known.source)
            if gap is not None and gap.due <= now and budget > 0:
                budget -= self._request(now, log, gap, min(budget, REQUEST_SEGMENTS_MAX))
                self._gaps[log] = self._gaps.pop(log)

    def _request(self, now: float, log: RunLog, gap: Gap, count: int) -> int:
        peer = self._choose_peer(log, gap)
        backoff = back_off(1, BACKOFF_MAX, gap.attempts // ATTEMPTS_PER_STEP)
        round_trip_s = None if peer is None else self._context.times.rtt_s(peer)
        gap.due = now + max(self._round_s * backoff, 1.5 * (round_trip_s or 0.0))
        gap.attempts += 1
        if peer is None:
            return 0
        enough = DOUBT_REQUESTS if peer in (gap.source, log.sender) else DOUBT_ANY_REQUESTS
        if gap.requests >= enough and peer not in gap.deniers:
            self._peers.doubt(now, peer)
        gap.requests += 1
        indexes = tuple(islice((index for index in range(log.end, log.known_end) if index not in log.segments), count))
        self._context.counters.segments_requested += len(indexes)
        self._peers.send(now, peer, SegmentRequest(log.sender, log.run, indexes))
        return len(indexes)

    def _choose_peer(self, log: RunLog, gap: Gap) -> MemberId | None:
        """Alternate between the source, the sender and a random peer, and prefer those that have not denied the gap."""
        context = self._context
        ring = self._peers.ring
        preferred = (gap.source, log.sender, context.own_id)[gap.attempts % 3]
        if preferred != context.own_id and preferred not in gap.deniers and context.membership.is_live(preferred):
            return preferred
        if self._peers.is_direct:
            ring = [id for id in ring if id not in gap.deniers] or ring
        return context.rng.choice(ring) if ring else None

    def serve(self, now: float, peer: MemberId, request: SegmentRequest) -> None:
        """Send the requested segments that this node has, and its head if it lacks the first."""
        log = self._window.logs.get((request.sender, request.run))
        if log is None or log.is_undated:
            log = RunLog(request.sender, request.run)
        self._window.expire(now, log)
        if request.indexes[0] not in log.segments:
            self._peers.send(now, peer, LogHeads((log.head(now),)))
        for index in request.indexes:
            stored = log.segments.get(index)
            if stored is not None and self._served.take(now):
                self._context.counters.segments_sent += 1
                self._peers.send(now, peer, SegmentPush(stored.segment, age_ms(now, stored.at)))
