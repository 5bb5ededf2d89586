"""Corroboration: a node that learns of an accusation probes the suspect itself, and may shorten the suspicion."""

from itertools import pairwise

import pytest

from shoal.protocol.status import Status
from shoal.protocol.swim.detector.corroboration import CORROBORATIONS_MAX, CORROBORATORS, LATE_FIRST, LATE_LAST
from shoal.protocol.swim.detector.evidence import PathKind, PathResult, PathTried, is_gone
from shoal.protocol.swim.detector.suspicion import GONE_SHARE, Suspicion, suspicion_shortest_s
from shoal.protocol.swim.effects import Dial, Effect, Send, StreamClose
from shoal.protocol.swim.engine import Engine
from shoal.protocol.swim.settings import Settings
from shoal.protocol.wire.message import Ack, Nack, Ping, PingReq
from tests.protocol.swim.bench import FIRST, ME, SUBJECT, advance, deliver_claim, deliver_message, only, started, status
from tests.protocol.wire.sample import Author, author

CROWD = [author(number) for number in range(10, 18)]
SHORTEST_S = suspicion_shortest_s(4, 10, 1.0)
GONE_S = GONE_SHARE * 4


def accused(*, corroborate: bool = True, accusers: int = 3) -> tuple[Engine, list[Effect]]:
    """Return an engine among ten members that probes nobody, with the effects of accusations of SUBJECT at time 0."""
    people = (SUBJECT.record(FIRST), *(who.record(FIRST) for who in CROWD))
    engine = started(ME, Settings.lan(corroborate=corroborate, final_probe=False), *people)
    engine.prober.stop()
    effects: list[Effect] = []
    for who in CROWD[:accusers]:
        effects += deliver_claim(engine, 0.0, who.accuse(SUBJECT.id, FIRST), sender=who)
    return engine, effects


def pings(effects: list[Effect], to: Author = SUBJECT) -> list[Ping]:
    """Return the pings to one member."""
    return [m for s in only(Send, effects) if s.to == to.id for m in s.packet.messages if isinstance(m, Ping)]


def requests(effects: list[Effect]) -> dict[bytes, PingReq]:
    """Return the ping requests, by relay."""
    return {s.to: m for s in only(Send, effects) for m in s.packet.messages if isinstance(m, PingReq)}


def run_corroboration(engine: Engine, *, nacks: bool, refused: bool) -> None:
    """Leave the first ping unanswered; then deliver nacks of all relays, and a refused connection, as asked."""
    effects = advance(engine, 0.6)
    (dial,) = only(Dial, effects)
    assert dial.to == SUBJECT.id
    if refused:
        engine.handle_port_refused(0.61, dial.stream, "connection refused")
    advance(engine, 0.9)
    if nacks:
        for relay, request in requests(effects).items():
            deliver_message(engine, 0.9, Nack(request.number), sender=next(who for who in CROWD if who.id == relay))


def failed_at(engine: Engine) -> float:
    """Return when the subject is declared failed, to a tenth of a second."""
    for tenth in range(6, 400):
        advance(engine, tenth / 10)
        if status(engine) is Status.FAILED:
            return tenth / 10
    raise AssertionError("never")


def test_corroboration_pings_the_suspect_with_the_accusation() -> None:
    """The first accusation starts one ping of the suspect, which carries the accusation; later ones start none."""
    _, effects = accused()
    assert len(pings(effects)) == 1
    assert any(s.packet.claims for s in only(Send, effects) if s.to == SUBJECT.id)


def test_corroboration_uses_relays_and_a_stream_after_a_timeout() -> None:
    """A suspect that does not answer is pinged again, through relays and by a stream, as in a probe."""
    engine, _ = accused()
    effects = advance(engine, 0.6)
    assert len(requests(effects)) == engine.context.settings.indirect_probes
    assert len(pings(effects)) == 1
    assert len(only(Dial, effects)) == 1


def test_corroboration_ends_with_an_ack() -> None:
    """An ack ends the corroboration, and leaves the suspicion timeout as it was."""
    engine, effects = accused()
    deliver_message(engine, 0.1, Ack(pings(effects)[0].number, 0), sender=SUBJECT)
    later = advance(engine, SHORTEST_S - 0.1)
    assert (only(Dial, later), requests(later), len(engine.corroborator)) == ([], {}, 0)
    assert status(engine) is Status.SUSPECT


def test_refused_connection_shortens_the_suspicion() -> None:
    """A suspect whose port refuses connections, and that no relay reaches, is declared failed sooner."""
    engine, _ = accused()
    run_corroboration(engine, nacks=True, refused=True)
    assert failed_at(engine) == pytest.approx(GONE_S, abs=0.11)
    assert len(engine.corroborator) == 0
    member = engine.membership.get(SUBJECT.id)
    assert member is not None
    assert list(member.evidence)[-1].note == "its port refuses connections: the process is gone"


def test_refused_connection_counts_as_all_confirmations() -> None:
    """Such evidence of this node counts as all confirmations, even with a single accuser."""
    engine, _ = accused(accusers=1)
    run_corroboration(engine, nacks=True, refused=True)
    assert failed_at(engine) == pytest.approx(GONE_S, abs=0.11)


@pytest.mark.parametrize(("nacks", "refused"), [(True, False), (False, True), (False, False)])
def test_silence_does_not_shorten_a_suspicion(nacks: bool, refused: bool) -> None:
    """Nacks alone, a refused connection alone, or silence do not shorten the suspicion."""
    engine, _ = accused()
    run_corroboration(engine, nacks=nacks, refused=refused)
    assert failed_at(engine) == pytest.approx(SHORTEST_S, abs=0.11)


def test_ack_through_a_relay_ends_the_corroboration() -> None:
    """An ack through a relay ends the corroboration, even if the port refuses connections."""
    engine, _ = accused()
    effects = advance(engine, 0.6)
    (dial,) = only(Dial, effects)
    (one, request), (other, _), *_ = requests(effects).items()
    engine.handle_port_refused(0.61, dial.stream, "connection refused")
    deliver_message(engine, 0.7, Nack(request.number), sender=next(who for who in CROWD if who.id == other))
    deliver_message(engine, 0.8, Ack(request.number, 0), sender=next(who for who in CROWD if who.id == one))
    assert failed_at(engine) == pytest.approx(SHORTEST_S, abs=0.11)


def test_stream_that_opens_ends_the_corroboration() -> None:
    """A stream that the suspect accepts is closed, and ends the corroboration."""
    engine, _ = accused()
    effects = advance(engine, 0.6)
    (dial,) = only(Dial, effects)
    for relay, request in requests(effects).items():
        deliver_message(engine, 0.7, Nack(request.number), sender=next(who for who in CROWD if who.id == relay))
    closed = only(StreamClose, engine.handle_stream_opened(0.8, dial.stream, SUBJECT.id))
    assert [effect.stream for effect in closed] == [dial.stream]
    assert failed_at(engine) == pytest.approx(SHORTEST_S, abs=0.11)


def test_stream_of_an_ended_corroboration_is_closed() -> None:
    """The stream of a corroboration that has ended is closed.

    A hostile member could else invent silent hosts, and use up the streams that syncs need.
    """
    engine, _ = accused()
    (dial,) = only(Dial, advance(engine, 0.6))
    assert [effect.stream for effect in only(StreamClose, advance(engine, 1.5))] == [dial.stream]
    engine.handle_stream_closed(1.6, dial.stream, None, "given up")
    assert len(engine.corroborator) == 0


def test_nack_of_an_unasked_member_is_ignored() -> None:
    """Nacks of members that were not asked are ignored."""
    engine, _ = accused()
    effects = advance(engine, 0.6)
    (dial,) = only(Dial, effects)
    asked = requests(effects)
    stranger = next(who for who in CROWD if who.id not in asked)
    engine.handle_port_refused(0.61, dial.stream, "connection refused")
    deliver_message(engine, 0.7, Nack(next(iter(asked.values())).number), sender=stranger)
    assert failed_at(engine) == pytest.approx(SHORTEST_S, abs=0.11)


def test_refutation_during_a_corroboration_counts() -> None:
    """A refutation during a corroboration makes the suspect alive: the result is about its earlier incarnation."""
    engine, _ = accused()
    advance(engine, 0.6)
    deliver_claim(engine, 0.7, SUBJECT.record(FIRST + 1), sender=SUBJECT)
    advance(engine, 1.5)
    assert (status(engine), len(engine.corroborator)) == (Status.ALIVE, 0)


def test_wait_for_a_process_that_is_gone_does_not_grow_with_the_cluster() -> None:
    """The shortest suspicion grows with the cluster; that of a process seen to be gone is the same in any."""
    small, large = (Suspicion.begin(0.0, FIRST, count, Settings.lan()) for count in (5, 10_000))
    assert small.gone_s == large.gone_s == pytest.approx(2.2)
    assert large.shortest_s == 4 * small.shortest_s


def test_corroboration_is_in_the_evidence() -> None:
    """A failed corroboration is in the suspect's evidence, with all paths that were tried."""
    engine, _ = accused()
    run_corroboration(engine, nacks=True, refused=True)
    advance(engine, 1.2)
    member = engine.membership.get(SUBJECT.id)
    assert member is not None
    (entry,) = [entry for entry in member.evidence if entry.event == "corroborated"]
    assert {path.result for path in entry.paths} == {PathResult.SILENCE, PathResult.NACK, PathResult.REFUSED}


def test_corroboration_can_be_switched_off() -> None:
    """With `corroborate` off no ping is sent on an accusation, and a refused connection shortens nothing."""
    engine, effects = accused(corroborate=False)
    assert pings(effects) == []
    assert failed_at(engine) == pytest.approx(SHORTEST_S, abs=0.11)


def test_own_probe_with_a_refused_connection_shortens_the_suspicion() -> None:
    """A node whose own probe met a refused connection declares the member failed sooner, without another ping."""
    engine = started(ME, Settings.lan(final_probe=False), SUBJECT.record(FIRST), *(w.record(FIRST) for w in CROWD))
    member = engine.membership.get(SUBJECT.id)
    assert member is not None
    paths = (
        PathTried(PathKind.DIRECT, PathResult.SILENCE),
        PathTried(PathKind.RELAY, PathResult.NACK, CROWD[0].id),
        PathTried(PathKind.STREAM, PathResult.REFUSED),
    )
    engine.prober.stop()
    engine.suspicions.accuse(0.0, member, paths)
    assert failed_at(engine) == pytest.approx(GONE_S, abs=0.11)


@pytest.mark.parametrize("refuted", [False, True])
def test_the_others_of_a_large_cluster_ask_later_and_only_if_nobody_refutes(refuted: bool) -> None:
    """Each member of a large cluster asks a suspect for itself, most of them later; a refuted accusation is dropped."""
    people = [author(number) for number in range(20, 20 + 4 * CORROBORATORS)]
    asked_at = []
    for turn in range(8):
        engine = started(
            ME, Settings.lan(final_probe=False), SUBJECT.record(FIRST), *(who.record(FIRST) for who in people)
        )
        engine.prober.stop()
        if pings(deliver_claim(engine, 0.0, people[turn].accuse(SUBJECT.id, FIRST), sender=people[turn])):
            continue
        if refuted:
            deliver_claim(engine, 1.0, SUBJECT.record(FIRST + 1), sender=people[turn])
            engine.prober.stop()
        for tenth in range(1, 60):
            if pings(advance(engine, tenth / 10)):
                asked_at.append(tenth / 10)
                break
    assert (len(asked_at) > 3) is not refuted
    assert all(LATE_FIRST <= at <= LATE_LAST + 0.1 for at in asked_at)


def test_corroborations_are_bounded() -> None:
    """The number of corroborations at a time is bounded."""
    crowd = [author(number) for number in range(10, 10 + 2 * CORROBORATIONS_MAX)]
    engine = started(ME, Settings.lan(members_max=500), *(who.record(FIRST) for who in crowd))
    engine.prober.stop()
    for who in crowd[1:]:
        deliver_claim(engine, 0.0, crowd[0].accuse(who.id, FIRST), sender=crowd[0])
        if len(engine.corroborator) == CORROBORATIONS_MAX:
            break
    before = len(engine.corroborator)
    deliver_claim(engine, 0.0, crowd[1].accuse(crowd[0].id, FIRST), sender=crowd[1])
    assert len(engine.corroborator) == before <= CORROBORATIONS_MAX


def test_large_cluster_has_few_corroborators() -> None:
    """In a large cluster about CORROBORATORS members probe a suspect, not all of them."""
    crowd = [author(number) for number in range(1, 250)]
    engine = started(crowd[0], Settings.lan(), *(who.record(FIRST) for who in crowd[1:]))
    engine.prober.stop()
    looked = 0
    for accuser, who in pairwise(crowd[1:]):
        looked += len(pings(deliver_claim(engine, 0.0, accuser.accuse(who.id, FIRST), sender=accuser), who))
        if len(engine.corroborator) == CORROBORATIONS_MAX:
            break
    accused_count = engine.counters.suspicions
    assert 0.5 * CORROBORATORS / 249 < looked / accused_count < 2 * CORROBORATORS / 249


RELAYED = PathTried(PathKind.RELAY, PathResult.NACK)
REFUSED = PathTried(PathKind.STREAM, PathResult.REFUSED)


@pytest.mark.parametrize(
    ("paths", "gone"),
    [
        ((), False),
        ((REFUSED,), False),
        ((RELAYED,), False),
        ((RELAYED, REFUSED), True),
        ((RELAYED, REFUSED, PathTried(PathKind.RELAY, PathResult.ACK)), False),
        ((RELAYED, PathTried(PathKind.STREAM, PathResult.SILENCE)), False),
        ((PathTried(PathKind.RELAY, PathResult.SILENCE), REFUSED), False),
    ],
)
def test_member_is_gone_if_its_port_refuses_and_relays_get_no_answer(paths: tuple[PathTried, ...], gone: bool) -> None:
    """A member is gone if its port refuses connections, a relay sent a nack, and no path had an answer."""
    assert is_gone(paths) is gone
