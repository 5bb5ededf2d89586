"""Corroboration: a member that receives an accusation asks the suspect itself, at once.

The accusations of others shorten a suspicion to the shortest wait, never below: identities cost nothing to an insider.
Only what a member has seen itself shortens it further. So it asks the suspect on the three ways of a probe:

0            probe timeout                              interval
|-- ping ----|-- ping again, ping-req to k relays, -----|
                 and a stream

An answer ends it; the ping carried the accusation, so the refutation comes with it. If nothing answers, a relay has no
answer either, and the port itself refuses, then the system of that host is well and the process is gone
(`evidence.is_gone`): this member, and it alone, then waits a share of the shortest suspicion. A silent host, a paused
process and a cut network refuse nothing, and their suspicion lasts as ever. Two others do refuse: a firewall that
rejects instead of dropping, and an attacker on the path who drops what both send and forges a refusal. Both make a
member fail that much sooner than silence does.

Where no relay says anything, either, others are asked: a whole rack may have died. So does an accuser whose own relays
were silent.

In a large cluster 64 members ask at once. The others ask later, each at another moment, and only if nobody has
refuted by then: a suspect that lives is so asked by few, and all see for themselves that a process is gone.

Ours beyond SWIM and Lifeguard; `Settings.corroborate` switches it off. It costs each member some ten datagrams and a
connection per failure, and 64 of them one datagram and its answer per wrong accusation.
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
"""Members that corroborate one accusation, on average, however many there are: a suspect that lives answers each, and a
thousand connections at once would end one that is merely slow."""
LATE_FIRST, LATE_LAST = 1.5, 5.0
"""Probe intervals after the accusation in which the others ask: a refutation is everywhere within one."""
ROUNDS_MAX = 4
"""Rounds of relays, while none says anything: when a third of 60 members died at once, some observers drew dead relays
alone, and held the dead alive for 45 s instead of 9."""
CORROBORATIONS_MAX = 32
"""Under way at once; further suspects wait for their suspicion alone."""


@dataclass(slots=True)
class Corroboration(ProbeAttempt):
    """One under way."""

    answered: bool = False
    round_count: int = 0
    """How often relays were asked."""

    @property
    def has_no_witness(self) -> bool:
        """Whether the port refuses, and no relay has said anything: they may be gone, too."""
        return (
            self.stream_result is PathResult.REFUSED
            and bool(self.relays)
            and all(result is PathResult.SILENCE for result in self.relays.values())
        )


class Corroborator:
    """Corroborates accusations, and reports to the suspicion table."""

    def __init__(self, context: Context, gossip: Gossiper, pinger: Pinger, suspicion_table: SuspicionTable) -> None:
        self._context = context
        self._gossip = gossip
        self._pinger = pinger
        self._suspicion_table = suspicion_table
        self._in_flight: dict[int, Corroboration] = {}
        """By number."""
        self._streams: dict[int, int] = {}
        """The number of the corroboration that dialled, by stream, until the shell reports how that ended."""

    def __len__(self) -> int:
        return len(self._in_flight)

    def begin(self, now: float, id: MemberId) -> None:
        """Corroborate the accusation of a member, at once or later."""
        context, settings = self._context, self._context.settings
        live_count = context.membership.live_count
        if settings.corroborate and live_count > CORROBORATORS and context.rng.random() * live_count >= CORROBORATORS:
            span = min(LATE_LAST - LATE_FIRST, live_count / CORROBORATORS - 1.0)  # as many an interval as at once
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
        number = context.number()  # its pings have others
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
            if attempt.stream in self._streams:  # a host that is silent holds up no other stream until that times out
                context.emit(StreamClose(attempt.stream))
            if is_open:
                self._suspicion_table.handle_corroborated(at, attempt.subject, attempt.paths())

        wait_s = context.awareness.scale(settings.probe_interval_s - settings.probe_timeout_s)
        attempt.ask_relays(now, context, self._gossip, wait_s)
        stream = attempt.dial(context)
        if stream is not None:
            self._streams[stream] = attempt.number
        self._pinger.ask(now, attempt.subject, wait_s, done, introduce=True, is_brief=True)

    # --- what comes back ------------------------------------------------------------------------

    def handle_ack(self, sender: MemberId, number: int) -> bool:
        """Handle a relay's ack for the suspect; return False if that relay was not asked."""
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
        """Return whether a stream that opened was dialled for a corroboration, which ends well with that."""
        number = self._streams.pop(stream, None)
        if number is None:
            return False
        if number in self._in_flight:
            self._in_flight[number].answered = True
        return True

    def handle_stream_failed(self, stream: int, reason: str, *, refused: bool) -> None:
        """Note that a stream gave no answer; `refused`: nobody listens at that port, by the host's system."""
        attempt = self._in_flight.get(self._streams.pop(stream, -1))
        if attempt is not None:
            attempt.handle_stream_failed(reason, refused=refused)
