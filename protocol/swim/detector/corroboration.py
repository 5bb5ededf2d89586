"""Corroboration: a member that receives an accusation probes the suspect itself.

Accusations from others can shorten a suspicion only to its minimum, because an insider can create any number of
identities. Going below the minimum takes first-hand evidence, so the member runs a full probe:

0            probe timeout                              interval
|-- ping ----|-- ping again, ping-req to k relays, -----|
                 and a stream

Any response ends the corroboration. The ping carries the accusation, so the ack carries the refutation. If nothing
responds, a relay sends a nack and the TCP connection is refused, then the host is up and the process has exited
(`evidence.is_gone`). This member then waits only a fraction of the minimum suspicion timeout.

A dead host, a paused process and a partition refuse no connections, so they get the normal timeout. A firewall that
rejects packets instead of dropping them does look like an exited process, and so does an on-path attacker who drops the
traffic and forges a reset. Either one makes a member fail sooner than silence would.

If the port is closed and every relay is silent, other relays are tried, since a whole rack may have failed. An accuser
whose own relays were silent does the same.

In a large cluster about 64 members corroborate immediately. The rest wait for a random delay and go ahead only if there
has been no refutation. A live suspect therefore sees little traffic, and every member still confirms an exit.

This is an extension to SWIM and Lifeguard, controlled by `Settings.corroborate`. A failure costs each member about ten
datagrams and one connection. A false accusation costs 64 members one ping and ack each.
"""

from dataclasses import dataclass

from shoal.protocol.swim.context import Context
from shoal.protocol.swim.detector.evidence import PathResult
from shoal.protocol.swim.detector.ping import Pinger
from shoal.protocol.swim.detector.probe_attempt import ProbeAttempt
from shoal.protocol.swim.detector.suspicion_table import SuspicionTable
from shoal.protocol.swim.effects import StreamClose
from shoal.protocol.swim.gossip.gossiper import Gossiper
from shoal.protocol.swim.timers import Timer
from shoal.protocol.ulid import MemberId

CORROBORATORS = 64
"""Average number of members that corroborate immediately, whatever the cluster size. A thousand simultaneous
connections would overwhelm a suspect that is only slow."""
LATE_FIRST, LATE_LAST = 1.5, 5.0
"""Range of the other members' delay, in probe intervals. A refutation spreads within one interval."""
ROUNDS_MAX = 4
"""Sets of relays to try while all are silent. If a third of 60 members fail together, some observers pick only dead
relays, and with a single round they would need 45 s instead of 9 s."""
CORROBORATIONS_MAX = 32
"""Concurrent corroborations. Further suspects get the normal suspicion timeout."""


@dataclass(slots=True)
class Corroboration(ProbeAttempt):
    """The state of one corroboration."""

    answered: bool = False
    round_count: int = 0
    """Number of relay sets tried so far."""

    @property
    def has_no_witness(self) -> bool:
        """Whether the port is closed and every relay is silent, so the relays may have failed too."""
        return (
            self.stream_result is PathResult.REFUSED
            and bool(self.relays)
            and all(result is PathResult.SILENCE for result in self.relays.values())
        )


class Corroborator:
    """Probes accused members and reports the results to the suspicion table."""

    def __init__(self, context: Context, gossip: Gossiper, pinger: Pinger, suspicion_table: SuspicionTable) -> None:
        self._context = context
        self._gossip = gossip
        self._pinger = pinger
        self._suspicion_table = suspicion_table
        self._in_flight: dict[int, Corroboration] = {}
        """By number."""
        self._streams: dict[int, int] = {}
        """The corroboration that owns each pending dial, by stream number."""

    def __len__(self) -> int:
        return len(self._in_flight)

    def begin(self, now: float, id: MemberId) -> None:
        """Corroborate an accusation, immediately or after a random delay."""
        context, settings = self._context, self._context.settings
        live_count = context.membership.live_count
        if settings.corroborate and live_count > CORROBORATORS and context.rng.random() * live_count >= CORROBORATORS:
            span = min(LATE_LAST - LATE_FIRST, live_count / CORROBORATORS - 1.0)  # about CORROBORATORS per interval
            wait_s = (LATE_FIRST + span * context.rng.random()) * settings.probe_interval_s
            context.timers.arm(now + wait_s, Timer.CORROBORATION, id)
        else:
            self._probe(now, id)

    def handle_timer(self, now: float, id: MemberId) -> None:
        """Corroborate an accusation that nobody has refuted yet."""
        if self._suspicion_table.suspicion(id) is not None:
            self._probe(now, id)

    def _probe(self, now: float, id: MemberId) -> None:
        context = self._context
        member = context.membership.get(id)
        if member is None or not context.settings.corroborate or context.silent or self._pinger.is_busy:
            return
        if len(self._in_flight) >= CORROBORATIONS_MAX:
            return
        number = context.number()  # for the relays; direct pings use their own numbers
        attempt = Corroboration(number, member.id, member.record.incarnation, relay_number=number)
        if number in self._in_flight:
            return
        self._in_flight[attempt.number] = attempt

        def done(at: float, answered: bool) -> None:
            if answered or not self._is_wanted(attempt):
                del self._in_flight[attempt.number]
            else:
                self._probe_indirectly(at, attempt)

        wait_s = context.awareness.scale(context.settings.probe_timeout_s)
        accusations_against = self._gossip.accusations_against(now, attempt.subject)
        self._pinger.ask(now, attempt.subject, wait_s, done, claims=accusations_against, introduce=True, is_brief=True)

    def _is_wanted(self, attempt: Corroboration) -> bool:
        suspicion = self._suspicion_table.suspicion(attempt.subject)
        return not self._context.silent and suspicion is not None and suspicion.incarnation == attempt.incarnation

    def _probe_indirectly(self, now: float, attempt: Corroboration) -> None:
        context = self._context
        settings = context.settings

        attempt.round_count += 1

        def done(at: float, answered: bool) -> None:
            is_open = not answered and not attempt.answered and self._is_wanted(attempt)
            if is_open and attempt.has_no_witness and attempt.round_count < ROUNDS_MAX:
                attempt.relays.clear()
                self._probe_indirectly(at, attempt)
                return
            del self._in_flight[attempt.number]
            if attempt.stream in self._streams:  # don't let a pending dial block other streams
                context.emit(StreamClose(attempt.stream))
            if is_open:
                self._suspicion_table.handle_corroborated(at, attempt.subject, attempt.paths())

        wait_s = context.awareness.scale(settings.probe_interval_s - settings.probe_timeout_s)
        attempt.ask_relays(now, context, self._gossip, wait_s)
        stream = attempt.dial(context)
        if stream is not None:
            self._streams[stream] = attempt.number
        self._pinger.ask(now, attempt.subject, wait_s, done, introduce=True, is_brief=True)

    # --- responses ------------------------------------------------------------------------------

    def handle_ack(self, sender: MemberId, number: int) -> bool:
        """Handle an ack forwarded by a relay. Return False if no corroboration is waiting for it."""
        attempt = self._in_flight.get(number)
        if attempt is None or sender not in attempt.relays:
            return False
        attempt.relays[sender] = PathResult.ACK
        attempt.answered = True
        return True

    def handle_nack(self, sender: MemberId, number: int) -> None:
        """Handle a relay's nack: it could not reach the suspect either."""
        attempt = self._in_flight.get(number)
        if attempt is not None:
            attempt.handle_nack(sender)

    def handle_stream_opened(self, stream: int) -> bool:
        """Return whether a corroboration dialed this stream. If so, the suspect is alive."""
        number = self._streams.pop(stream, None)
        if number is None:
            return False
        if number in self._in_flight:
            self._in_flight[number].answered = True
        return True

    def handle_stream_failed(self, stream: int, reason: str, *, refused: bool) -> None:
        """Record a failed dial. `refused` means that the host reported the port as closed."""
        attempt = self._in_flight.get(self._streams.pop(stream, -1))
        if attempt is not None:
            attempt.handle_stream_failed(reason, refused=refused)
