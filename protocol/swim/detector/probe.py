"""Probes: the failure detector asks one member after the other (SWIM section 3.1 and 4.3, Lifeguard 4.1).

0            probe timeout                              interval
|-- ping ----|-- ping again, ping-req to k relays, -----|
                 and a stream

Both times stretch with awareness. An ack from the target or from an asked relay, or a pong on the stream, ends the
probe well; silence until the interval ends it with an accusation. A relay's ack alone is checked (`hearsay`).

Each interval has one probe. It begins at the interval's end at the latest, and earlier where the node is awake anyway,
because another has just pinged it (`piggyback_probe`, ours): to wake up costs an idle process more than the probe. So a
member is asked as often as before; between two probes of one node pass up to two intervals.
"""

from collections.abc import Callable
from dataclasses import dataclass

from shoal.protocol.swim.context import Context
from shoal.protocol.swim.detector.evidence import PathResult
from shoal.protocol.swim.detector.probe_attempt import ProbeAttempt
from shoal.protocol.swim.detector.probe_ring import ProbeRing
from shoal.protocol.swim.detector.relayed_ack import Accuse, RelayedAckCheck
from shoal.protocol.swim.detector.suspicion import suspicion_shortest_s
from shoal.protocol.swim.gossip.gossiper import Gossiper
from shoal.protocol.swim.timers import Timer
from shoal.protocol.ulid import MemberId
from shoal.protocol.wire.message import Ping

ANSWERED_INTERVALS = 3
"""Probe intervals within which somebody must have answered, for one that did not to be taken for silent itself."""

Measure = Callable[[float, MemberId, float], None]
SettleProbe = Callable[[float, MemberId], float | None]
"""Returns the round trip of a probe whose answer a simulated world knows; None: send it."""


@dataclass(slots=True)
class Probe(ProbeAttempt):
    """The one probe under way."""

    began_at: float = 0.0
    timed_out: bool = False
    early_s: float = 0.0
    """By how much it began before its time, to which the next one keeps."""
    is_retry: bool = False
    """Whether it was begun anew after a stall."""


class Prober:
    """Runs probes while there is anybody to probe; its timer is armed only then."""

    def __init__(
        self,
        context: Context,
        gossip: Gossiper,
        relayed_acks: RelayedAckCheck,
        accuse: Accuse,
        measure: Measure,
        settle: SettleProbe | None = None,
    ) -> None:
        """`measure` gets the round trip of each answered probe."""
        self._settle = settle
        self._context = context
        self._gossip = gossip
        self._relayed_acks = relayed_acks
        self._accuse = accuse
        self._measure = measure
        self._ring = ProbeRing(context.rng, context.shared_view, context.own_id)
        self._probe: Probe | None = None
        self._dialled: dict[int, Probe] = {}
        """Streams dialled for probes, until the shell reports how that ended: a probe may be over sooner."""

    @property
    def current(self) -> Probe | None:
        """The probe under way."""
        return self._probe

    def watch(self, now: float, id: MemberId) -> None:
        """Put a live member on the ring, and begin to probe if nothing was going on."""
        if id == self._context.own_id:
            return
        if id not in self._ring:
            self._ring.add(id)
        self.wake(now)

    def wake(self, now: float) -> None:
        """Arm the first probe, at a random moment of the interval so that nodes do not march in step."""
        context = self._context
        if context.silent or context.timers.deadline(Timer.PROBE) is not None:
            return
        context.timers.arm(now + context.rng.random() * context.settings.probe_interval_s, Timer.PROBE)

    def stop(self) -> None:
        """Stop probing; the probe under way is dropped."""
        self._probe = None
        self._context.timers.disarm(Timer.PROBE)
        self._context.timers.disarm(Timer.PROBE_TIMEOUT)

    def handle_timer(self, now: float) -> None:
        """End the present probe and begin the next."""
        context, probe = self._context, self._probe
        self._probe = None
        if probe is not None:
            context.timers.disarm(Timer.PROBE_TIMEOUT)
            self._fail(now, probe)
        if not context.silent:
            self._begin_next(now)

    def begin_early(self, now: float) -> None:
        """Begin this interval's probe, as this node is awake; not where one is under way, or was already.

        Nor while this node's awareness is raised: then it is to do less, and its intervals are longer.
        """
        context = self._context
        due = context.timers.deadline(Timer.PROBE)
        if self._probe is not None or due is None or context.awareness.score or not context.settings.piggyback_probe:
            return
        early_s = due - now
        if early_s <= context.settings.probe_interval_s:
            self._begin_next(now, early_s)

    def begin_anew(self, now: float) -> None:
        """Ping the same member again after a stall of this process: an answer may have come while it did not run.

        Under the same number, so that an answer to the first ping still counts. Once: a process that stands still every
        few seconds would else ask one dead member for ever.
        """
        probe = self._probe
        if probe is None or probe.is_retry:
            return
        self._probe = None
        self._context.timers.disarm(Timer.PROBE_TIMEOUT)
        if self._context.membership.is_live(probe.subject):
            self._begin(now, probe.subject, probe.number, probe.early_s, is_retry=True)
        else:
            self._context.timers.arm(now, Timer.PROBE)

    def _begin_next(self, now: float, early_s: float = 0.0) -> None:
        target = self._context.long_lived_peers.next_probe_target() or self._ring.next(self._context.membership.is_live)
        if target is not None:
            self._begin(now, target, self._context.number(), early_s)

    def _begin(
        self, now: float, target: MemberId, number: int, early_s: float = 0.0, *, is_retry: bool = False
    ) -> None:
        context = self._context
        context.counters.probes += 1
        if self._settle is not None and (rtt_s := self._settle(now, target)) is not None:
            context.times.of(target).add(rtt_s)
            self._measure(now, target, rtt_s)
            context.timers.arm(now + context.settings.probe_interval_s + early_s, Timer.PROBE)
            return
        member = context.membership.get(target)
        incarnation = member.record.incarnation if member else 0
        self._probe = Probe(number, target, incarnation, began_at=now, early_s=early_s, is_retry=is_retry)
        scale = context.awareness.scale
        context.timers.arm(now + scale(context.settings.probe_timeout_s), Timer.PROBE_TIMEOUT)
        context.timers.arm(now + scale(context.settings.probe_interval_s), Timer.PROBE)
        self._gossip.send(now, target, (Ping(number),), self._gossip.buddy_claims(now, target))

    def handle_timeout(self, now: float) -> None:
        """Ask in every other way: relays, a stream, and the same ping again with an introduction."""
        context, probe = self._context, self._probe
        if probe is None:
            return
        probe.timed_out = True
        left_s = context.awareness.scale(context.settings.probe_interval_s - context.settings.probe_timeout_s)
        context.timers.arm(now + left_s, Timer.PROBE)  # from now on: a stall may have brought both deadlines together
        self._gossip.send(
            now, probe.subject, (Ping(probe.number),), self._gossip.buddy_claims(now, probe.subject), introduce=True
        )
        probe.ask_relays(now, context, self._gossip, left_s)
        if context.settings.stream_fallback and probe.dial(context) is not None and probe.stream is not None:
            self._dialled[probe.stream] = probe

    def handle_ack(self, now: float, sender: MemberId, number: int) -> bool:
        """Handle an ack of the target itself or of a relay that was asked."""
        probe = self._probe
        if probe is None or number not in (probe.number, probe.relay_number):
            return False
        if sender == probe.subject and number == probe.number:
            self._record_rtt(now, probe)
            if self._context.traces:  # the usual end of a probe: not even the call
                self._context.trace("probe", sender, result="answered", rtt_s=now - probe.began_at)
            self._succeed(probe, -1 if not probe.timed_out else 0)
            return True
        if sender in probe.relays and number == probe.relay_number:
            self._context.counters.answered_by_relay += 1
            self._context.trace("probe", probe.subject, result="answered through another member")
            self._succeed(probe, 0)
            probe.relays[sender] = PathResult.ACK
            if probe.stream_result is not PathResult.ACK:
                self._relayed_acks.begin(now, probe, sender)
            return True
        return False

    def handle_nack(self, sender: MemberId, number: int) -> None:
        """Note that a relay is well but could not reach the target."""
        probe = self._probe
        if probe is not None and probe.relay_number == number:
            probe.handle_nack(sender)

    def handle_pong(self, sender: MemberId, number: int) -> None:
        """Handle the stream's answer: alive, though datagrams do not come through."""
        probe = self._probe
        if probe is not None and probe.number == number and sender == probe.subject:
            self._context.counters.answered_by_stream += 1
            self._context.trace("probe", probe.subject, result="answered by TCP only")
            self._succeed(probe, 0)

    def handle_stream_opened(self, stream: int) -> bool:
        """Return whether a stream that opened was dialled for a probe; its subject has then signed the handshake."""
        probe = self._dialled.pop(stream, None)
        if probe is None:
            return False
        probe.stream_result = PathResult.ACK
        self._relayed_acks.end(probe.subject)
        return True

    def handle_stream_failed(self, stream: int, reason: str, *, refused: bool) -> None:
        """Note why the stream gave no answer; the datagrams may still. `refused`: nobody listens at that port."""
        probe = self._dialled.pop(stream, self._probe)
        if probe is not None and probe.stream == stream:
            probe.handle_stream_failed(reason, refused=refused)

    def _record_rtt(self, now: float, probe: Probe) -> None:
        context, subject, began_at = self._context, probe.subject, probe.began_at
        if not probe.timed_out and context.stalled_at < began_at:
            rtt_s = now - began_at
            context.times.of(subject).add(rtt_s)
            context.counters.round_trips.add(rtt_s)
            self._measure(now, subject, rtt_s)

    def _succeed(self, probe: Probe, awareness: int) -> None:
        timers = self._context.timers
        timers.disarm(Timer.PROBE_TIMEOUT)
        if probe.early_s and (due := timers.deadline(Timer.PROBE)) is not None:
            timers.arm(due + probe.early_s, Timer.PROBE)
        self._probe = None
        self._context.awareness.apply_delta(awareness)

    def _count_missed(self, now: float, probe: Probe) -> int:
        """Return how many relays should have sent a nack, and did not (Lifeguard 4.1).

        In a crowd an old acquaintance's nack shows that this node is well. (Among 3,000 silent members all five real
        ones doubted themselves, and probed seven times as slowly.)
        """
        long_lived = self._context.long_lived_peers
        if long_lived.is_active and any(
            result is PathResult.NACK and id in long_lived for id, result in probe.relays.items()
        ):
            return 0
        return sum(result is not PathResult.NACK and self._is_proven(now, id) for id, result in probe.relays.items())

    def _is_proven(self, now: float, relay: MemberId) -> bool:
        """Return whether a relay's silence is evidence about this node: it was probed in turn, or would be failed.

        An insider makes identities that answer nobody, as many as it likes, and may refute what they are accused of. So
        one that was silent to this node's own probe, while others answered it, is no witness.
        """
        member, times = self._context.membership.get(relay), self._context.times.find(relay)
        settings = self._context.settings
        others_answer = now - self._context.answered_at < ANSWERED_INTERVALS * settings.probe_interval_s
        if member is None or (times is not None and times.is_silent and others_answer):
            return False
        live_count = self._context.membership.live_count
        shortest_s = suspicion_shortest_s(settings.suspicion_alpha, live_count, settings.probe_interval_s)
        longest_s = settings.suspicion_beta * shortest_s
        return now - member.first_seen > longest_s or (times is not None and times.rtt_s is not None)

    def _fail(self, now: float, probe: Probe) -> None:
        context = self._context
        if (
            context.membership.get(probe.subject) is None
        ):  # revoked, or reaped, while it was probed: nobody was to answer
            return
        context.counters.probe_failures += 1
        context.trace("probe", probe.subject, result="no answer", relays=len(probe.relays), stream=probe.stream_detail)
        context.awareness.apply_delta(self._count_missed(now, probe) if probe.relays else 1)
        context.times.of(probe.subject).is_silent = True
        member = context.membership.get(probe.subject)
        if member is not None and member.is_live and member.record.incarnation == probe.incarnation:
            self._accuse(now, member, probe.paths())
