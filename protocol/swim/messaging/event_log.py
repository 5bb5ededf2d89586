"""User events: routes their messages, and runs the anti-entropy that reveals gaps which no later segment does.

    A                                B
    |-- ping, LogHash -------------->|   the hashes differ
    |<------------- LogHeads, reply -|
    |-- LogHeads ------------------->|   B is behind in a run
    |<-------------- SegmentRequest -|
    |-- SegmentPush ---------------->|

The hash rides on probes while any run is active. For a few gossip intervals after each change it is also sent to a
random peer, which repairs the loss of a run's last segment quickly. A node that has seen no events sends nothing.
"""

from collections.abc import Sequence
from typing import assert_never

from shoal.protocol.swim.context import Context, Sign
from shoal.protocol.swim.detector.probe import Prober
from shoal.protocol.swim.effects import PersistJoinTime
from shoal.protocol.swim.gossip.gossiper import Gossiper
from shoal.protocol.swim.messaging.event_peers import EventPeers
from shoal.protocol.swim.messaging.event_reader import EventReader
from shoal.protocol.swim.messaging.event_repair import EventRepair
from shoal.protocol.swim.messaging.event_window import EventWindow
from shoal.protocol.swim.messaging.event_writer import EventWriter
from shoal.protocol.swim.messaging.tunnels import Tunnels
from shoal.protocol.swim.own_record import OwnRecord
from shoal.protocol.swim.timers import Timer
from shoal.protocol.swim.values.event import Cursor, EventFilter, UserEvent
from shoal.protocol.ulid import MemberId
from shoal.protocol.wire.segment import HEADS_MAX, Head, LogHash, LogHeads, SegmentMessage, SegmentPush, SegmentRequest
from shoal.protocol.wire.statement import CAN_EVENTS

HASH_ROUNDS = 6
"""Gossip intervals after a change in which the hash is sent to a random peer."""
ROTATING_HEADS_MAX = 3 * HEADS_MAX
"""An exchange carries one message of the most recently changed runs, and this many of the others in rotation."""
ACK_SEGMENTS = 32
"""In a small cluster, a reader sends its head to the sender whenever it has read this many more segments."""


class EventLog:
    """The engine's entry point for user events."""

    def __init__(
        self, context: Context, gossip: Gossiper, tunnels: Tunnels, local: OwnRecord, prober: Prober, sign: Sign
    ) -> None:
        self._context = context
        self._local = local
        self._prober = prober
        self._peers = peers = EventPeers(context, gossip, tunnels)
        self._reader = reader = EventReader(context)
        self.window = window = EventWindow(context, reader)
        self.writer = EventWriter(context, local, sign, peers, window, reader)
        self.repair = EventRepair(context, peers, window, reader)
        self._is_returning = False
        self._rounds_left = 0
        self._rotation = 0

    @property
    def ltime(self) -> int:
        """The Lamport clock: the highest time of any event that this node has fired or read."""
        return self._reader.ltime

    # --- lifecycle ------------------------------------------------------------------------------

    def start(self, now: float, cursors: Sequence[Cursor], joined_at: float | None) -> None:
        """Restore the cursors. A returning member catches up from `joined_at`; a newcomer (None) starts from now."""
        self.window.restore(cursors)
        self._is_returning = joined_at is not None
        self._reader.joined_at = now if joined_at is None else joined_at

    def record_join(self, now: float) -> None:
        """Skip the events that were fired until now, even after a restart. A node that had left is a newcomer again."""
        self._is_returning = False
        self._reader.joined_at = now
        self._context.emit(PersistJoinTime(now))

    def record_handshake(self, now: float) -> None:
        """Date a newcomer's membership from the handshake that precedes it, so that it misses no later event."""
        if not self._is_returning and not self._context.standing.has_left and len(self._context.membership) == 1:
            self.record_join(now)

    def handle_removed(self, now: float, id: MemberId) -> None:
        """Drop the stored events of a member that was reaped, pruned or revoked."""
        self.writer.acked.pop(id, None)
        self.window.drop_sender(now, id)

    def fire(self, now: float, name: str, payload: bytes, filter: EventFilter, *, coalesce: bool) -> UserEvent:
        """See `Engine.fire_event`."""
        event = self.writer.fire(now, name, payload, filter, coalesce=coalesce)
        self._announce(now)
        return event

    # --- messages -------------------------------------------------------------------------------

    def handle(self, now: float, peer: MemberId, message: SegmentMessage) -> None:
        """Handle a message from an authenticated peer."""
        if self._context.standing.has_left or not self._local.record.capabilities & CAN_EVENTS:
            return
        match message:
            case SegmentPush():
                self._handle_push(now, peer, message)
            case SegmentRequest():
                self.repair.serve(now, peer, message)
            case LogHash():
                if message.hash != self.window.hash:
                    self._send_heads(now, peer, wants_reply=True)
            case LogHeads():
                self._handle_heads(now, peer, message)
            case _:
                assert_never(message)

    def _is_own(self, sender: MemberId, run: int) -> bool:
        return sender == self._context.own_id and run == self.writer.run

    def _handle_push(self, now: float, peer: MemberId, push: SegmentPush) -> None:
        context = self._context
        segment = push.segment
        at = now - push.age_ms / 1_000
        if context.membership.get(segment.sender) is None or self._is_own(segment.sender, segment.run):
            return
        known = self.window.logs.get((segment.sender, segment.run))
        if known is not None and (segment.index < known.end or segment.index in known.segments):
            context.counters.segments_duplicate += 1
            return
        context.counters.segments_received += 1
        if push.relay_until is not None:
            self._peers.push(now, segment, push.age_ms, push.relay_until)
        log = self.window.open(now, segment.sender, segment.run, segment.index + 1, at)
        end = log.end
        self.window.add(now, log, segment, at)
        if log.end // ACK_SEGMENTS > end // ACK_SEGMENTS and self._peers.is_direct and self.window.is_running(log):
            self._peers.send(now, log.sender, LogHeads((log.head(now),)))
        self.repair.watch(now, log, peer)
        self._announce(now)

    def _handle_heads(self, now: float, peer: MemberId, message: LogHeads) -> None:
        membership = self._context.membership
        if membership.get(peer) is None:
            return
        for head in message.heads:
            age_s = head.age_ms / 1_000
            if self._is_own(head.sender, head.run):
                self.writer.record_head(peer, head)
            elif self._is_useful(head):
                log = self.window.active.get((head.sender, head.run))
                is_active = age_s < self.window.active_for_s(head.sender)
                if is_active and (log is None or head.end > log.known_end):
                    log = self.window.open(now, head.sender, head.run, head.end, now - age_s)
                    self._prober.rider = self._hash_for
                if log is not None:
                    self.repair.record_head(now, peer, log, head)
        if message.wants_reply:
            self._send_heads(now, peer, wants_reply=False)

    def _is_useful(self, head: Head) -> bool:
        """Segments of an unlisted sender cannot be verified, so its head counts only if it says that they are gone."""
        return self._context.membership.get(head.sender) is not None or head.floor == head.end

    # --- anti-entropy ---------------------------------------------------------------------------

    def _send_heads(self, now: float, peer: MemberId, *, wants_reply: bool) -> None:
        logs = list(self.window.active.values())
        recent, others = logs[-HEADS_MAX:], logs[:-HEADS_MAX]
        if len(others) > ROTATING_HEADS_MAX:
            self._rotation = (self._rotation + ROTATING_HEADS_MAX) % len(others)
            others = (others[self._rotation :] + others)[:ROTATING_HEADS_MAX]
        heads = tuple(log.head(now) for log in recent + others)
        self._peers.send(now, peer, LogHeads(heads[:HEADS_MAX], wants_reply))
        for start in range(HEADS_MAX, len(heads), HEADS_MAX):
            self._peers.send(now, peer, LogHeads(heads[start : start + HEADS_MAX]))

    def _hash_for(self, peer: MemberId) -> tuple[LogHash, ...]:
        is_wanted = self.window.active and self._context.is_capable(peer, CAN_EVENTS)
        return (LogHash(self.window.hash),) if is_wanted else ()

    def send_hash(self, now: float, peer: MemberId) -> None:
        """Send the hash to a peer that the pings, on which it normally rides, may not reach."""
        for message in self._hash_for(peer):
            self._peers.send(now, peer, message)

    def _announce(self, now: float) -> None:
        context = self._context
        self._prober.rider = self._hash_for
        self._rounds_left = HASH_ROUNDS
        if context.timers.deadline(Timer.EVENT_HASH) is None:
            context.timers.arm(now + context.settings.gossip_interval_s, Timer.EVENT_HASH)

    def handle_timer(self, now: float) -> None:
        """Send the hash to a random peer."""
        context = self._context
        ring = self._peers.ring
        if context.standing.has_left or not ring:
            return
        self._peers.send(now, context.rng.choice(ring), LogHash(self.window.hash))
        self._rounds_left -= 1
        if self._rounds_left > 0:
            context.timers.arm(now + context.settings.gossip_interval_s, Timer.EVENT_HASH)
