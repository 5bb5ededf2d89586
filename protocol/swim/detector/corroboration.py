"""Corroboration: a member that receives an accusation probes the suspect itself.

Accusations from others can shorten a suspicion only to its minimum, because an insider can create any number of
identities. Going below the minimum takes first-hand evidence, so the member runs a full probe:

|-- ping --|-- ping again, and dial --|-- ping again, and ping-req to k relays --|
 short wait        probe timeout                  rest of the interval

Any response ends the corroboration. The ping carries the accusation, so the ack carries the refutation. If nothing
responds, a relay sends a nack and the TCP connection is refused, then the host is up and the process has exited
(`evidence.is_gone`). This member then waits only for the restart grace period. A refused connection cuts the second
step short and gives the relays only the short wait, so that the result is known before that period ends.

If the host accepts the connection, the process is paused or overloaded. The corroboration ends there, without a
handshake or relays, which would add to its backlog. If the dial gets no response and a relay sends a nack, the host is
down or cut off (`evidence.is_host_silent`). While that is the expected result, pings are plain and one relay is asked.

A firewall that rejects packets instead of dropping them looks like an exited process, and so does an on-path attacker
who drops the traffic and forges a reset. Either one makes a member fail sooner than silence would.

If every relay is silent, other relays are tried, since a whole rack may have failed. An accuser whose own relays were
silent does the same.

In a large cluster about 64 members corroborate immediately. The rest wait for a random delay and go ahead only if there
has been no refutation. A live suspect therefore sees little traffic, and every member still confirms an exit.

A closed watch connection starts the same probe at its second step (`check`). If that one fails, it ends in an
accusation. So does a ring check (`check_host`), but only with conclusive evidence.

This is an extension to SWIM and Lifeguard, controlled by `Settings.corroborate`. A failure costs each member six to
fifteen datagrams and one connection. A false accusation costs 64 members one ping and ack each.
"""

from collections.abc import Callable
from dataclasses import dataclass

from shoal.protocol.swim.context import Context
from shoal.protocol.swim.detector.evidence import PathResult, is_gone, is_host_silent
from shoal.protocol.swim.detector.ping import Pinger
from shoal.protocol.swim.detector.probe import Prober
from shoal.protocol.swim.detector.probe_attempt import ProbeAttempt
from shoal.protocol.swim.detector.suspicion import Finding, gone_timeout_s, grace_margin_s, host_timeout_s
from shoal.protocol.swim.detector.suspicion_table import SuspicionTable
from shoal.protocol.swim.effects import StreamClose
from shoal.protocol.swim.gossip.gossiper import Gossiper
from shoal.protocol.swim.timers import Timer
from shoal.protocol.ulid import MemberId

CORROBORATORS = 64
"""Average number of members that corroborate immediately, whatever the cluster size. A thousand simultaneous
connections would overwhelm a suspect that is only slow."""
LATE_MIN, LATE_MAX = 0.8, 5.0
"""The other members corroborate in the second half of the timeout for an exited process, which is clamped to this
range of probe intervals. A refutation spreads within one interval. For a silent host, they start early enough to
finish within the host timeout."""
ROUNDS_MAX = 4
"""Sets of relays to try while all are silent. If a third of 60 members fail together, some observers pick only dead
relays, and with a single round they would need 45 s instead of 9 s."""
DIALS_MAX = 3
"""Dials per check of a watched member. An exiting process may close its listener after its connections, and a dial
that arrives in between is reset instead of refused."""
CORROBORATIONS_MAX = 56
"""Concurrent corroborations, which leaves the probe cycle some of the transport's 64 dials. Further suspects wait."""
CHECKS_RESERVED = 4
"""Slots kept for members that nobody has accused yet, since the whole cluster waits for those results."""
ATTEMPTS_MAX = 4
"""Corroborations per suspicion of a silent host, while they are inconclusive."""


@dataclass(slots=True)
class Corroboration(ProbeAttempt):
    """The state of one corroboration."""

    short_s: float = 0.0
    """The short wait."""
    accuses: bool = False
    """Whether a closed watch connection or a ring check started it, rather than an accusation."""
    expects_silence: bool = False
    """Whether the host is probably down."""
    dial_count: int = 0
    round_count: int = 0
    """Number of relay sets tried so far."""
    awaits_nack: bool = False
    """Whether the port is closed and the short wait is over, so that a nack completes the evidence."""

    @property
    def is_watch_check(self) -> bool:
        """Whether it ends in an accusation even without conclusive evidence."""
        return self.accuses and not self.expects_silence

    @property
    def is_ring_check(self) -> bool:
        """Whether it ends in an accusation only with conclusive evidence."""
        return self.accuses and self.expects_silence

    @property
    def has_no_witness(self) -> bool:
        """Whether the evidence lacks only a relay's nack. The relays may have failed too."""
        if self.expects_silence and self.stream_result is PathResult.SILENCE:
            return not is_host_silent(self.paths())
        return (
            self.stream_result is PathResult.REFUSED
            and bool(self.relays)
            and all(result is PathResult.SILENCE for result in self.relays.values())
        )


Step = Callable[[float, Corroboration], None]


class Corroborator:
    """Probes accused members and reports the results to the suspicion table."""

    def __init__(
        self, context: Context, gossip: Gossiper, pinger: Pinger, prober: Prober, suspicion_table: SuspicionTable
    ) -> None:
        self._context = context
        self._gossip = gossip
        self._pinger = pinger
        self._prober = prober
        self._suspicion_table = suspicion_table
        self._in_flight: dict[int, Corroboration] = {}
        """By number."""
        self._streams: dict[int, int] = {}
        """The corroboration that owns each pending dial, by stream number."""

    def __len__(self) -> int:
        return len(self._in_flight)

    # --- starting -------------------------------------------------------------------------------

    def begin(self, now: float, id: MemberId) -> None:
        """Corroborate an accusation, immediately or after a random delay."""
        context, settings = self._context, self._context.settings
        live_count = context.membership.live_count
        if settings.corroborate and live_count > CORROBORATORS and context.rng.random() * live_count >= CORROBORATORS:
            latest_s, suspicion = gone_timeout_s(settings), self._suspicion_table.suspicion(id)
            if suspicion is not None and suspicion.finding is Finding.UNKNOWN:
                latest_s = min(latest_s, host_timeout_s(settings) - 2 * settings.probe_interval_s)
            first = min(LATE_MAX, max(LATE_MIN, latest_s / settings.probe_interval_s)) / 2
            span = min(first, live_count / CORROBORATORS - 1.0)  # about CORROBORATORS per interval, if they fit
            wait_s = (first + span * context.rng.random()) * settings.probe_interval_s
            context.timers.arm(now + wait_s, Timer.CORROBORATION, id)
        else:
            self.handle_timer(now, id)

    def handle_timer(self, now: float, id: MemberId) -> None:
        """Corroborate an accusation that nobody has refuted yet."""
        context, suspicion = self._context, self._suspicion_table.suspicion(id)
        if (
            not context.settings.corroborate
            or context.silent
            or suspicion is None
            or suspicion.finding is Finding.SILENT
        ):
            return
        if suspicion.finding is Finding.UNKNOWN and self._is_checking(id):
            return
        short_s = max(grace_margin_s(context.settings), self._pinger.shortest_wait_s(id))
        if attempt := self._register(id, short_s, accuses=False):
            suspicion.corroboration_count += 1
            attempt.expects_silence = suspicion.finding is Finding.UNKNOWN
            self._ping(now, attempt, short_s, self._probe_directly)
        else:
            self._retry(now, id)

    def _retry(self, now: float, id: MemberId) -> None:
        self._context.timers.arm(now + self._context.settings.probe_timeout_s, Timer.CORROBORATION, id)

    def _is_checking(self, id: MemberId) -> bool:
        return any(one.subject == id and self._is_wanted(one) for one in self._in_flight.values())

    def _is_probing(self, id: MemberId) -> bool:
        """Return whether the probe cycle is trying a member, which makes a ring check of that member redundant."""
        probe = self._prober.current
        return probe is not None and probe.subject == id

    def check_host(self, now: float, id: MemberId) -> None:
        """Probe a member that missed a ring check's ping, and accuse it if its host is silent or its port is closed."""
        if self._is_checking(id) or self._is_probing(id):
            return
        if attempt := self._register(id, self._pinger.shortest_wait_s(id), accuses=True):
            attempt.expects_silence = True
            self._probe_directly(now, attempt)

    def check(self, now: float, id: MemberId) -> None:
        """Probe a member whose watch connection has closed, and accuse it if it does not respond."""
        if attempt := self._register(id, self._pinger.shortest_wait_s(id), accuses=True):
            self._probe_directly(now, attempt)

    def _register(self, id: MemberId, short_s: float, *, accuses: bool) -> Corroboration | None:
        context = self._context
        member = context.membership.get(id)
        limit = CORROBORATIONS_MAX if accuses else CORROBORATIONS_MAX - CHECKS_RESERVED
        if member is None or context.silent or self._pinger.is_busy or len(self._in_flight) >= limit:
            return None
        number = context.number()  # for the relays; direct pings use their own numbers
        if number in self._in_flight:
            return None
        attempt = self._in_flight[number] = Corroboration(
            number, member.id, member.record.incarnation, relay_number=number, short_s=short_s, accuses=accuses
        )
        return attempt

    # --- steps ----------------------------------------------------------------------------------

    def _ping(self, now: float, attempt: Corroboration, wait_s: float, next_step: Step) -> None:
        """Ping the subject. If there is no ack and the attempt has not moved on in the meantime, run `next_step`."""
        round_count = attempt.round_count

        def done(at: float, answered: bool) -> None:
            if answered:
                self._succeed(at, attempt)
            elif not self._is_wanted(attempt):
                self._end(attempt)
            elif attempt.round_count == round_count:
                next_step(at, attempt)

        if self._pinger.is_busy:  # an unsent ping must not count as lost
            self._end(attempt)
            return
        wait_s, claims = self._context.awareness.scale(wait_s), self._gossip.accusations_against(now, attempt.subject)
        is_plain = attempt.expects_silence
        if is_plain and attempt.dial_count:
            claims = ()
        self._pinger.ask(
            now, attempt.subject, wait_s, done, claims=claims, introduce=True, is_brief=True, is_plain=is_plain
        )

    def _is_wanted(self, attempt: Corroboration) -> bool:
        if self._in_flight.get(attempt.number) is not attempt or self._context.silent:
            return False
        if attempt.is_ring_check and self._is_probing(attempt.subject):
            return False
        if attempt.accuses:
            member = self._context.membership.get(attempt.subject)
            return member is not None and member.is_live and member.record.incarnation == attempt.incarnation
        suspicion = self._suspicion_table.suspicion(attempt.subject)
        return suspicion is not None and suspicion.incarnation == attempt.incarnation

    def _probe_directly(self, now: float, attempt: Corroboration) -> None:
        self._dial(attempt)
        self._ping(now, attempt, self._context.settings.probe_timeout_s, self._probe_indirectly)

    def _dial(self, attempt: Corroboration) -> None:
        attempt.dial_count += 1
        attempt.record_dial(PathResult.SILENCE, "no answer")
        stream = attempt.dial(self._context)
        if stream is not None:
            self._streams[stream] = attempt.number

    @property
    def _round_s(self) -> float:
        settings = self._context.settings
        return settings.probe_interval_s - settings.probe_timeout_s

    def _probe_indirectly(self, now: float, attempt: Corroboration) -> None:
        self._ask_relays(now, attempt, self._round_s, self._end_round)

    def _ask_relays(self, now: float, attempt: Corroboration, wait_s: float, next_step: Step) -> None:
        attempt.round_count += 1
        attempt.awaits_nack = False
        needs_one = attempt.expects_silence and attempt.round_count == 1 and not attempt.accuses
        count = 1 if needs_one else self._context.settings.indirect_probes
        attempt.ask_relays(now, self._context, self._gossip, self._context.awareness.scale(wait_s), count)
        self._ping(now, attempt, wait_s, next_step)

    def _end_short_round(self, now: float, attempt: Corroboration) -> None:
        """Report a closed port. A corroboration waits for a late nack; an accuser corroborates afterward instead."""
        if attempt.accuses or is_gone(attempt.paths()):
            self._report(now, attempt)
        else:
            attempt.awaits_nack = True
            self._ping(now, attempt, self._round_s, self._end_round)

    def _end_round(self, now: float, attempt: Corroboration) -> None:
        if attempt.has_no_witness and not attempt.is_watch_check and attempt.round_count < ROUNDS_MAX:
            self._probe_indirectly(now, attempt)
        else:
            self._report(now, attempt)

    def _report(self, now: float, attempt: Corroboration) -> None:
        self._end(attempt)
        id, paths = attempt.subject, attempt.paths()
        member, suspicion = self._context.membership.get(id), self._suspicion_table.suspicion(id)
        if suspicion is not None and not attempt.is_watch_check:
            self._suspicion_table.handle_corroborated(now, id, paths)
            if suspicion.finding is Finding.UNKNOWN and suspicion.corroboration_count < ATTEMPTS_MAX:
                self._retry(now, id)
        elif member is not None and (attempt.is_watch_check or is_host_silent(paths) or is_gone(paths)):
            self._suspicion_table.accuse(now, member, paths)

    def _succeed(self, now: float, attempt: Corroboration) -> None:
        if self._is_wanted(attempt):
            self._suspicion_table.handle_sign_of_life(now, attempt.subject)
        self._end(attempt)

    def _end(self, attempt: Corroboration) -> None:
        if self._in_flight.get(attempt.number) is not attempt:
            return
        del self._in_flight[attempt.number]
        if attempt.stream in self._streams:  # don't let a pending dial block other streams
            self._context.emit(StreamClose(attempt.stream))

    # --- responses ------------------------------------------------------------------------------

    def handle_ack(self, now: float, sender: MemberId, number: int) -> bool:
        """Handle an ack forwarded by a relay. Return False if no corroboration is waiting for it."""
        attempt = self._in_flight.get(number)
        if attempt is None or sender not in attempt.relays:
            return False
        self._succeed(now, attempt)
        return True

    def handle_nack(self, now: float, sender: MemberId, number: int) -> None:
        """Handle a relay's nack: it could not reach the suspect either."""
        attempt = self._in_flight.get(number)
        if attempt is None:
            return
        attempt.handle_nack(now, self._context, sender)
        if attempt.awaits_nack and is_gone(attempt.paths()) and self._is_wanted(attempt):
            self._report(now, attempt)

    def handle_stream_opened(self, now: float, stream: int) -> bool:
        """Return whether a corroboration dialed this stream. If so, the suspect is alive."""
        number = self._streams.pop(stream, None)
        if number in self._in_flight:
            self._succeed(now, self._in_flight[number])
        return number is not None

    def handle_dial_result(self, now: float, stream: int, result: PathResult, detail: str) -> None:
        """Record how the host responded to a dial. Any result but `ACCEPTED` ends the stream."""
        number = self._streams.get(stream, -1) if result is PathResult.ACCEPTED else self._streams.pop(stream, -1)
        attempt = self._in_flight.get(number)
        if attempt is None or not self._is_wanted(attempt):
            return
        attempt.record_dial(result, detail)
        if result is PathResult.REFUSED and not attempt.round_count:
            self._ask_relays(now, attempt, attempt.short_s, self._end_short_round)
        elif result is PathResult.ACCEPTED and not attempt.is_watch_check:
            self._report(now, attempt)
        elif result is PathResult.UNKNOWN and attempt.is_watch_check and attempt.dial_count < DIALS_MAX:
            self._dial(attempt)
