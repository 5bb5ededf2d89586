"""This node's own events: numbering, batching, pacing and backpressure.

An event is sent at once if the node is idle. Under load, events wait in a short queue and share a segment, and so a
signature. The queue stops draining when the next segment would evict one that a live member may still need. When it is
full, `fire` raises `Backpressure`.
"""

from collections import deque
from typing import NamedTuple

from shoal.protocol.budget import Budget
from shoal.protocol.error import Backpressure, InvalidRequest, MalformedMessage
from shoal.protocol.swim.context import Context, Sign
from shoal.protocol.swim.messaging.event_peers import EventPeers
from shoal.protocol.swim.messaging.event_reader import EventReader
from shoal.protocol.swim.messaging.event_window import EventWindow, run_of
from shoal.protocol.swim.own_record import OwnRecord
from shoal.protocol.swim.timers import Timer
from shoal.protocol.swim.values.event import EventFilter, UserEvent
from shoal.protocol.ulid import MemberId
from shoal.protocol.wire.field import U63_MAX
from shoal.protocol.wire.segment import SEGMENT_EVENTS_MAX, Head, Segment, encode_segment
from shoal.protocol.wire.user_event import EventBody, encode_event, join_events

QUEUE_SIZE_MAX = 64 * 1024
"""Bytes of events that wait to be sent: a third of a second at the full rate."""
BATCH_S = 0.1
BATCH_BURST = 4
"""Segments that are not full: four at once, then one per 100 ms. Each costs every member a wakeup and a disk write."""
SEGMENT_PAUSE_S = 0.005
DATAGRAM_PAUSE_S = 0.0005
"""A sender signs at most 200 segments, and pushes at most 2,000 datagrams, per second."""
BURST_S = 0.08
"""How far a sender may run ahead of that rate: 16 segments, a sixth of Linux's default receive buffer."""
HOLD_S = 30.0
"""How long a segment is protected from eviction while a live member has not acknowledged it."""
BLOCKED_PAUSE_S = 0.1
"""How often a blocked queue checks whether it may continue."""
ARRAY_HEADER_SIZE = 3


class Piece(NamedTuple):
    """A queued small event, or one part of a large one."""

    number: int
    data: bytes
    part: int | None = None
    is_last: bool = True


class EventWriter:
    """Cuts this node's events into signed segments and pushes them."""

    def __init__(
        self,
        context: Context,
        local: OwnRecord,
        sign: Sign,
        peers: EventPeers,
        window: EventWindow,
        reader: EventReader,
    ) -> None:
        self._context = context
        self._local = local
        self._sign = sign
        self._peers = peers
        self._window = window
        self._reader = reader
        self.run = run_of(local.profile.start)
        self._number = 0
        self._queue: deque[Piece] = deque()
        self.queued_size = 0
        self._batches = Budget(BATCH_S, BATCH_BURST)
        self._paid_until = float("-inf")
        """When the segments sent so far would have been sent at the steady rate."""
        self.acked: dict[MemberId, int] = {}
        """How many segments of this run each peer is known to have read."""

    def fire(self, now: float, name: str, payload: bytes, filter: EventFilter, *, coalesce: bool) -> UserEvent:
        """Queue an event, and send it if the rate limit allows. See `Engine.fire_event`."""
        context = self._context
        if self._context.standing.has_left:
            raise InvalidRequest("this node has left the cluster: join before firing an event")
        ltime = min(self._reader.ltime + 1, U63_MAX)
        try:
            data = encode_event(EventBody(ltime, name, payload, coalesce, filter))
        except MalformedMessage as error:
            raise InvalidRequest(str(error)) from None
        if self.queued_size >= QUEUE_SIZE_MAX:
            raise Backpressure(BLOCKED_PAUSE_S)
        if not self._queue:
            self._resume_run()
        self._reader.ltime = ltime
        self._number += 1
        self._enqueue(data)
        if context.timers.deadline(Timer.EVENT_FLUSH) is None:
            self.handle_timer(now)
        return UserEvent(context.own_id, self.run, self._number, ltime, name, payload, filter, coalesce)

    def _resume_run(self) -> None:
        """Start a new run if the start ID has changed, as it does when a running machine is cloned."""
        run = run_of(self._local.profile.start)
        if run != self.run:
            self.run = run
            self.acked = {}
        log = self._window.logs.get((self._context.own_id, run))
        self._number = 0 if log is None else log.number

    def _enqueue(self, data: bytes) -> None:
        if len(data) + ARRAY_HEADER_SIZE <= self._peers.segment_data_max:
            self._queue.append(Piece(self._number, data))
        else:
            data = join_events([data])
            for part, start in enumerate(range(0, len(data), self._peers.segment_data_max)):
                stop = start + self._peers.segment_data_max
                self._queue.append(Piece(self._number, data[start:stop], part, stop >= len(data)))
        self.queued_size += len(data)

    def record_head(self, peer: MemberId, head: Head) -> None:
        """Record a peer's position in this node's run as its acknowledgment."""
        self.acked[peer] = max(head.end, self.acked.get(peer, 0))

    def handle_timer(self, now: float) -> None:
        """Send as many segments as the rate limit and the window allow."""
        while self._queue:
            if self._paid_until > now + BURST_S:
                pause_s = self._paid_until - now - BURST_S + SEGMENT_PAUSE_S
            elif self._is_blocked(now):
                pause_s = BLOCKED_PAUSE_S
            elif self._is_partial() and not self._batches.take(now):
                pause_s = BATCH_S
            else:
                self._send_segment(now)
                continue
            self._context.timers.arm(now + pause_s, Timer.EVENT_FLUSH)
            return

    def flush(self, now: float) -> None:
        """Send the whole queue at once, because this node is about to leave."""
        while self._queue:
            self._send_segment(now)

    def _is_partial(self) -> bool:
        return self.queued_size < self._peers.segment_data_max and self._queue[0].part is None

    def _is_blocked(self, now: float) -> bool:
        victim = self._window.next_victim(self._context.own_id)
        if victim is None or victim.segment.run != self.run or now - victim.at >= HOLD_S:
            return False
        return any(self.acked.get(id, 0) <= victim.segment.index for id in self._peers.ring)

    def _send_segment(self, now: float) -> None:
        own_id = self._context.own_id
        queue = self._queue
        first = queue.popleft()
        batch, size = [first.data], len(first.data)
        while first.part is None and queue and queue[0].part is None and len(batch) < SEGMENT_EVENTS_MAX:
            if size + len(queue[0].data) + ARRAY_HEADER_SIZE > self._peers.segment_data_max:
                break
            batch.append(queue.popleft().data)
            size += len(batch[-1])
        self.queued_size -= size
        log = self._window.open(now, own_id, self.run, 0, now)
        data = join_events(batch) if first.part is None else first.data
        fields = (own_id, self.run, log.end, first.number, len(batch) if first.is_last else 0, first.part or 0, data)
        body = encode_segment(*fields)
        segment = Segment(self._sign(body) + body, *fields)
        datagrams = self._peers.push(now, segment, 0, own_id)
        self._paid_until = max(now, self._paid_until) + max(SEGMENT_PAUSE_S, datagrams * DATAGRAM_PAUSE_S)
        self._window.add(now, log, segment, now)
