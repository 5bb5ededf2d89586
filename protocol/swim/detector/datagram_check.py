"""Detects members that are reachable over TCP but not over UDP.

SWIM hides this condition: relays and the TCP fallback keep the member alive, and probes only get slower. The usual
cause is a firewall that allows only TCP, or a wrong advertised address, and operators want to know about both.

One lost ping proves nothing. A member is checked when only a stream reached it, or when it reports during a join that
our datagrams don't arrive. The check sends three pings with one probe timeout each, opens another stream to confirm
that the member is still running, and sends a final ping:

|-- ping --|-- ping --|-- ping --|-- stream --|-- ping --|  DatagramsBlocked

Any ack from the member ends the check, even a late one. This distinguishes a paused process from a firewall: after
resuming, it answers the queued pings before it completes the handshake, and the final ping gives those acks time to
arrive. With 5 % loss in each direction, one check in ten thousand gives a false positive.
"""

from dataclasses import dataclass

from shoal.protocol.purpose import Purpose
from shoal.protocol.swim.context import Context
from shoal.protocol.swim.detector.ping import Pinger
from shoal.protocol.swim.effects import DatagramsBlocked, Dial, StreamClose
from shoal.protocol.ulid import MemberId

PINGS_EACH = 3
CHECKS_MAX = 8
"""Concurrent checks. Further members are checked after their next probe."""
PAUSE_S = 60.0
"""Minimum time between two reports about the same member."""


@dataclass(slots=True, eq=False)
class _Check:
    """The state of one check."""

    id: MemberId
    pings_left: int = PINGS_EACH
    is_awake: bool = False
    """Whether the second stream reached the member."""


class DatagramCheck:
    """Runs the checks and emits `DatagramsBlocked`."""

    def __init__(self, context: Context, pinger: Pinger) -> None:
        self._context = context
        self._pinger = pinger
        self._underway: dict[MemberId, _Check] = {}
        self._streams: dict[int, _Check] = {}
        """The check that owns each pending dial."""
        self._found_at: dict[MemberId, float] = {}
        """When each member was last reported, for reports within `PAUSE_S`."""

    def __len__(self) -> int:
        return len(self._underway)

    def begin(self, now: float, id: MemberId) -> None:
        """Start a check, unless one is running or the member was reported recently."""
        self._found_at = {found: at for found, at in self._found_at.items() if now < at + PAUSE_S}
        if id in self._underway or id in self._found_at or id == self._context.own_id:
            return
        if self._context.silent or len(self._underway) >= CHECKS_MAX:
            return
        self._underway[id] = _Check(id)
        self._ask(now, self._underway[id])

    def _ask(self, now: float, check: _Check) -> None:
        def done(at: float, answered: bool) -> None:
            if answered or self._underway.get(check.id) is not check:  # an ack has ended it already
                return
            if check.is_awake:
                self._conclude(at, check)
            elif check.pings_left:
                self._ask(at, check)
            elif not self._dial(check):
                del self._underway[check.id]

        if self._pinger.is_busy:  # an unsent ping must not count as lost
            del self._underway[check.id]
            return
        check.pings_left -= 1
        wait_s = self._context.awareness.scale(self._context.settings.probe_timeout_s)
        self._pinger.ask(now, check.id, wait_s, done, introduce=True)

    def _dial(self, check: _Check) -> bool:
        context = self._context
        address = context.address(check.id)
        if context.silent or address is None or not context.membership.is_live(check.id):
            return False
        stream = context.new_stream()
        self._streams[stream] = check
        context.emit(Dial(stream, check.id, address, Purpose.PING))
        return True

    # --- responses ------------------------------------------------------------------------------

    def handle_ack(self, sender: MemberId) -> None:
        """End a member's check: a datagram made the round trip."""
        self._underway.pop(sender, None)

    def handle_stream_opened(self, now: float, stream: int) -> bool:
        """Return whether a check dialed this stream. If so, send its final ping."""
        check = self._streams.pop(stream, None)
        if check is None:
            return False
        self._context.emit(StreamClose(stream))
        if self._underway.get(check.id) is check:
            check.is_awake = True
            self._ask(now, check)
        return True

    def _conclude(self, now: float, check: _Check) -> None:
        del self._underway[check.id]
        self._found_at[check.id] = now
        self._context.counters.datagrams_blocked += 1
        self._context.emit(DatagramsBlocked(check.id))

    def handle_stream_failed(self, stream: int) -> None:
        """End the check of a member that TCP can't reach either, and leave it to the failure detector."""
        check = self._streams.pop(stream, None)
        if check is not None and self._underway.get(check.id) is check:
            del self._underway[check.id]
