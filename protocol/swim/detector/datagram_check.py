"""Finds members that answer on streams while datagrams between them and this node are lost.

SWIM hides it: the stream of a probe, or a relay, keeps such a member alive, and only the probes take longer. The cause
is a firewall that lets TCP through alone, or a wrong advertised address, and an operator wants to know.

One lost ping proves nothing. So a member that was reached by a stream, or reports at a join that our datagrams do not
arrive, is asked again: three pings, a probe timeout each, a stream once more, for it may be gone by now, and a last
ping:

|-- ping --|-- ping --|-- ping --|-- stream --|-- ping --|  DatagramsBlocked

Any ack of the member's ends the check, a late one too. So a process that stood still is not taken for one behind a
firewall: before it shook hands it answered the pings that waited in its socket, and the last ping leaves those answers
the time to arrive. At 5 % loss each way one check in ten thousand is wrong.
"""

from dataclasses import dataclass

from shoal.protocol.purpose import Purpose
from shoal.protocol.swim.context import Context
from shoal.protocol.swim.detector.ping import Pinger
from shoal.protocol.swim.effects import DatagramsBlocked, Dial, StreamClose
from shoal.protocol.ulid import MemberId

PINGS_EACH = 3
CHECKS_MAX = 8
"""Under way at once; where more members are cut off, the others have their turn with the next probe."""
PAUSE_S = 60.0
"""Between two checks of one member that was found cut off."""


@dataclass(slots=True, eq=False)
class _Check:
    """One check under way."""

    id: MemberId
    pings_left: int = PINGS_EACH
    is_awake: bool = False
    """Whether the second stream has reached it."""


class DatagramCheck:
    """Checks members that a stream has reached."""

    def __init__(self, context: Context, pinger: Pinger) -> None:
        self._context = context
        self._pinger = pinger
        self._underway: dict[MemberId, _Check] = {}
        self._streams: dict[int, _Check] = {}
        """Those dialled by a check, until the shell reports how that ended."""
        self._found_at: dict[MemberId, float] = {}
        """When a member was found cut off, within the last minute."""

    def __len__(self) -> int:
        return len(self._underway)

    def begin(self, now: float, id: MemberId) -> None:
        """Check a member, unless that is under way, or was just done."""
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

        if self._pinger.is_busy:  # a ping that is not sent is not answered either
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

    # --- what comes back ------------------------------------------------------------------------

    def handle_ack(self, sender: MemberId) -> None:
        """Note that a datagram went to a member, and its answer came back."""
        self._underway.pop(sender, None)

    def handle_stream_opened(self, now: float, stream: int) -> bool:
        """Return whether a stream that opened was dialled by a check, which then sends its last ping."""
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
        """Note that a member is not reached by a stream either: it is gone, and the failure detector finds that."""
        check = self._streams.pop(stream, None)
        if check is not None and self._underway.get(check.id) is check:
            del self._underway[check.id]
