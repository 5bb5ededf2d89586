"""One probe from its ping to its result, and how it changes the awareness score."""

import pytest

from shoal.protocol.status import Status
from shoal.protocol.swim.effects import Dial, Effect, Send
from shoal.protocol.swim.engine import Engine
from shoal.protocol.swim.settings import Settings
from shoal.protocol.swim.values.evidence import PathKind, PathResult
from shoal.protocol.wire.message import Ack, Nack, Packet, Ping, PingReq
from shoal.protocol.wire.statement import Accusation
from tests.protocol.swim.bench import (
    ACCUSER,
    FIRST,
    ME,
    PEER,
    SUBJECT,
    deliver_message,
    messages_to,
    only,
    started,
    status,
)
from tests.protocol.wire.sample import Author, author

PEOPLE = [PEER, SUBJECT, ACCUSER, author(5), author(6)]


class Bench:
    """An engine in its first probe; its clock advances from deadline to deadline."""

    def __init__(self, settings: Settings | None = None, people: list[Author] = PEOPLE) -> None:
        self.engine: Engine = started(ME, settings, *(who.record(FIRST) for who in people))
        for who in people:
            self.engine.context.times.of(who.id).add(0.001)
        self.now = 0.0
        self.engine.context.awareness.apply_delta(3)
        while self.engine.prober.current is None:
            self.step()
        probe = self.engine.prober.current
        self.probe = probe
        self.target = next(who for who in people if who.id == probe.subject)
        self.engine.context.times.forget(self.target.id)

    def step(self) -> list[Effect]:
        """Call the timer at the next deadline."""
        due = self.engine.next_deadline()
        assert due is not None
        self.now = max(self.now, due)
        return self.engine.handle_timer(self.now)

    def time_out(self) -> list[Effect]:
        """Advance until the probe asks relays."""
        while True:
            effects = self.step()
            if self.probe.timed_out:
                return effects

    def fail(self) -> list[Effect]:
        """Advance until the probe has ended."""
        while True:
            effects = self.step()
            if self.engine.prober.current is not self.probe:
                return effects

    @property
    def relay_number(self) -> int:
        """Return the number that relays were asked with."""
        assert self.probe.relay_number is not None
        return self.probe.relay_number

    @property
    def score(self) -> int:
        """Return the engine's awareness score, which is 3 before the probe."""
        return self.engine.context.awareness.score


def test_probe_answered_in_time_lowers_awareness_and_measures_the_round_trip() -> None:
    bench = Bench()
    deliver_message(bench.engine, bench.now + 0.02, Ack(bench.probe.number, 0), sender=bench.target)
    assert bench.engine.prober.current is None
    assert bench.score == 2
    assert bench.engine.round_trip_s(bench.target.id) == pytest.approx(0.02)


@pytest.mark.parametrize("wrong", ["number", "sender"])
def test_probe_ignores_acks_of_others(wrong: str) -> None:
    """An ack with another number, or from another member, does not end the probe."""
    bench = Bench()
    other = next(who for who in PEOPLE if who is not bench.target)
    number = bench.probe.number + (wrong == "number")
    deliver_message(bench.engine, bench.now, Ack(number, 0), sender=other if wrong == "sender" else bench.target)
    assert bench.engine.prober.current is bench.probe


def test_probe_timeout_asks_relays_a_stream_and_the_target_again() -> None:
    """After its timeout a probe asks three relays, dials a stream, and pings the target again with an introduction.

    The relays get what is left of the interval as their budget.
    """
    bench = Bench()
    effects = bench.time_out()
    asked = {
        send.to: message
        for send in only(Send, effects)
        for message in send.packet.messages
        if isinstance(message, PingReq)
    }
    assert len(asked) == 3
    assert not {bench.target.id, ME.id} & set(asked)
    left_ms = 1000 * 4 * (1.0 - 0.5)  # the score of 3 stretches both interval and timeout fourfold
    assert {message.budget_ms for message in asked.values()} <= {int(left_ms), int(left_ms) - 1}
    assert [message for message in messages_to(effects, bench.target.id) if isinstance(message, Ping)]
    assert any(send.introduce for send in only(Send, effects) if send.to == bench.target.id)
    assert [dial.to for dial in only(Dial, effects)] == [bench.target.id]


@pytest.mark.parametrize("late", [True, False])
def test_late_ack_leaves_awareness_unchanged(late: bool) -> None:
    """A late ack, or one through a relay, ends the probe; it changes no score and measures no round trip."""
    bench = Bench()
    bench.time_out()
    relay = next(who for who in PEOPLE if who.id in bench.probe.relays)
    number = bench.probe.number if late else bench.relay_number
    deliver_message(bench.engine, bench.now, Ack(number, 0), sender=bench.target if late else relay)
    assert bench.engine.prober.current is None
    assert bench.score == 3
    assert bench.engine.round_trip_s(bench.target.id) is None


def test_direct_and_relay_sequence_numbers_are_not_interchangeable() -> None:
    """Otherwise a relay could leak the number to the target, which could then prove an address it does not own."""
    bench = Bench()
    bench.time_out()
    relay = next(who for who in PEOPLE if who.id in bench.probe.relays)
    assert bench.relay_number != bench.probe.number
    deliver_message(bench.engine, bench.now, Ack(bench.relay_number, 0), sender=bench.target)
    deliver_message(bench.engine, bench.now, Ack(bench.probe.number, 0), sender=relay)
    assert bench.engine.prober.current is bench.probe


def test_probe_ignores_relays_that_were_not_asked() -> None:
    bench = Bench(Settings.lan(indirect_probes=1))
    bench.time_out()
    idle = next(who for who in PEOPLE if who.id not in bench.probe.relays and who is not bench.target)
    deliver_message(bench.engine, bench.now, Ack(bench.relay_number, 0), sender=idle)
    assert bench.engine.prober.current is bench.probe


@pytest.mark.parametrize("nacks", [0, 1, 3])
def test_failed_probe_raises_awareness_by_the_missing_nacks(nacks: int) -> None:
    bench = Bench()
    bench.time_out()
    for who in [who for who in PEOPLE if who.id in bench.probe.relays][:nacks]:
        deliver_message(bench.engine, bench.now, Nack(bench.relay_number), sender=who)
    bench.fail()
    assert bench.score == 3 + 3 - nacks
    assert status(bench.engine, bench.target) is Status.SUSPECT


def test_failed_probe_ignores_relays_that_never_responded() -> None:
    """Relays that never answered before do not raise the awareness score by their silence.

    A holder of the cluster key can invent members that answer nobody.
    """
    bench = Bench()
    for who in PEOPLE:
        bench.engine.context.times.forget(who.id)
    bench.time_out()
    bench.fail()
    assert bench.score == 3


@pytest.mark.parametrize("others_answer", [True, False])
def test_failed_probe_ignores_unresponsive_relays(others_answer: bool) -> None:
    """A relay that ignored this node's own probe does not count, unless no member responds at all."""
    bench = Bench()
    bench.time_out()
    for id in bench.probe.relays:
        bench.engine.context.times.of(id).is_silent = True
    bench.engine.context.answered_at = bench.now if others_answer else -1_000.0
    bench.fail()
    assert bench.score == (3 if others_answer else 6)


def test_failed_probe_without_relays_raises_awareness_by_one() -> None:
    bench = Bench(people=[PEER])
    bench.fail()
    assert bench.score == 4


def test_failed_probe_accuses_with_evidence() -> None:
    """A failed probe accuses the target at its incarnation, and its evidence has the paths that were tried."""
    bench = Bench()
    bench.time_out()
    relays = [who for who in PEOPLE if who.id in bench.probe.relays]
    deliver_message(bench.engine, bench.now, Nack(bench.relay_number), sender=relays[0])
    bench.engine.handle_host_unreachable(bench.now, bench.probe.stream or 0, "no route to host")
    bench.fail()
    member = bench.engine.membership.get(bench.target.id)
    assert member is not None
    (accusation,) = member.entry.accusations
    assert (accusation.accuser, accusation.incarnation) == (ME.id, FIRST)
    failed = next(note for note in member.evidence if note.event == "probe-failed")
    assert [(path.kind, path.result) for path in failed.paths if path.relay in (None, relays[0].id)] == [
        (PathKind.DIRECT, PathResult.SILENCE),
        (PathKind.RELAY, PathResult.NACK),
        (PathKind.STREAM, PathResult.SILENCE),
    ]
    assert failed.paths[-1].detail == "no route to host"
    assert failed.awareness == 5  # 3 before, and two relays of three sent no nack


def test_probe_whose_target_leaves_accuses_nobody() -> None:
    bench = Bench()
    bench.time_out()
    bench.engine.handle_introduced(bench.now, bench.target.id, Packet(), bench.target.record(FIRST + 1, has_left=True))
    bench.fail()
    member = bench.engine.membership.get(bench.target.id)
    assert member is not None
    assert not [s for s in member.entry.accusations if isinstance(s, Accusation)]
    assert status(bench.engine, bench.target) is Status.LEFT


def test_probe_starts_again_after_a_stall_of_this_node() -> None:
    """A probe during which this node stalled starts again, and an ack of its first ping still counts."""
    bench = Bench()
    bench.time_out()
    woken = bench.now + 20.0
    bench.engine.handle_timer(woken)
    again = bench.engine.prober.current
    deliver_message(bench.engine, woken + 0.1, Ack(bench.probe.number, 0), sender=bench.target)
    assert again is not None
    assert (again.number, again.subject, again.began_at) == (bench.probe.number, bench.probe.subject, woken)
    assert bench.engine.prober.current is None
    assert bench.engine.counters.probe_failures == 0
    assert bench.engine.counters.stalls == 1


def test_probe_restarts_only_once_despite_repeated_stalls() -> None:
    bench = Bench()
    bench.time_out()
    now = bench.now
    for _ in range(8):
        now = max(now, bench.engine.next_deadline() or 0.0) + 1.0
        bench.engine.handle_timer(now)
    assert bench.engine.prober.current is None or bench.engine.prober.current.subject != bench.probe.subject
    assert bench.engine.counters.probe_failures


@pytest.mark.parametrize(("stall_s", "goes_on"), [(0.12, True), (0.24, True), (0.3, False)])
def test_probe_continues_after_a_brief_stall_of_this_node(stall_s: float, goes_on: bool) -> None:
    """Only a stall that could have cost an answer begins a probe again; lan has a probe timeout of 0.5 s.

    Otherwise a process that stalls for a moment once a second would never find a member dead.
    """
    bench = Bench()
    bench.time_out()
    due = bench.engine.next_deadline()
    assert due is not None
    bench.engine.handle_timer(due + stall_s)
    assert bench.engine.counters.stalls == 1
    assert (bench.engine.prober.current is bench.probe) is goes_on
