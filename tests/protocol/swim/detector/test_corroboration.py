"""Corroboration: a node that learns of an accusation probes the suspect itself, and may shorten the suspicion."""

from itertools import pairwise

import pytest

from shoal.protocol.status import Status
from shoal.protocol.swim.detector.corroboration import CHECKS_RESERVED, CORROBORATIONS_MAX, CORROBORATORS, LATE_MIN
from shoal.protocol.swim.detector.suspicion import Suspicion
from shoal.protocol.swim.effects import Dial, Effect, Send, StreamClose
from shoal.protocol.swim.engine import Engine
from shoal.protocol.swim.settings import Settings, suspicion_shortest_s
from shoal.protocol.swim.values.evidence import PathKind, PathResult, PathTried, is_gone
from shoal.protocol.wire.message import Ack, Nack, Ping
from tests.protocol.swim.bench import FIRST, ME, SUBJECT, advance, deliver_claim, deliver_message, only, started, status
from tests.protocol.swim.detector.effects import CROWD, pings, requests, verdict_at
from tests.protocol.wire.sample import author

SHORTEST_S = suspicion_shortest_s(4, 10, 1.0)
GONE_S = 3.3


def accused(*, accusers: int = 3, final_probe: bool = False, **settings) -> tuple[Engine, list[Effect]]:
    """Return an engine among ten members that probes nobody, with the effects of accusations of SUBJECT at time 0."""
    people = (SUBJECT.record(FIRST), *(who.record(FIRST) for who in CROWD))
    engine = started(ME, Settings.lan(final_probe=final_probe, **settings), *people)
    engine.prober.stop()
    effects: list[Effect] = []
    for who in CROWD[:accusers]:
        effects += deliver_claim(engine, 0.0, who.accuse(SUBJECT.id, FIRST), sender=who)
    return engine, effects


def nack_all(engine: Engine, now: float, effects: list[Effect]) -> None:
    """Answer every ping request among the effects with a nack."""
    for relay, request in requests(effects).items():
        deliver_message(engine, now, Nack(request.number), sender=next(who for who in CROWD if who.id == relay))


def dial_out(engine: Engine) -> tuple[float, int]:
    """Leave the first ping unanswered. Return when the suspect is dialed, and the stream."""
    while True:
        now = engine.next_deadline()
        for dial in only(Dial, engine.handle_timer(now)):
            assert dial.to == SUBJECT.id
            return now, dial.stream


def run_corroboration(engine: Engine, *, nacks: bool, refused: bool) -> None:
    """Leave the pings unanswered; then deliver a refused connection, and nacks of all relays, as asked."""
    now, stream = dial_out(engine)
    if refused:
        effects = engine.handle_port_refused(now, stream, "connection refused")
    else:
        now += 0.6
        effects = advance(engine, now)
    assert requests(effects)
    if nacks:
        nack_all(engine, now, effects)


def test_corroboration_pings_the_suspect_with_the_accusation() -> None:
    """The first accusation starts one ping of the suspect, which carries the accusation; later ones start none."""
    _, effects = accused()
    assert len(pings(effects)) == 1
    assert any(s.packet.claims for s in only(Send, effects) if s.to == SUBJECT.id)


def test_corroboration_uses_relays_and_a_stream_after_a_timeout() -> None:
    """A suspect that does not answer is pinged again and dialed, and then pinged through relays."""
    engine, _ = accused()
    direct = advance(engine, 0.4)
    assert (len(pings(direct)), len(only(Dial, direct)), requests(direct)) == (1, 1, {})
    indirect = advance(engine, 0.9)
    assert (len(pings(indirect)), only(Dial, indirect)) == (1, [])
    assert len(requests(indirect)) == engine.context.settings.indirect_probes


def test_corroboration_ends_with_an_ack() -> None:
    engine, effects = accused()
    deliver_message(engine, 0.1, Ack(pings(effects)[0].number, 0), sender=SUBJECT)
    later = advance(engine, SHORTEST_S - 0.1)
    assert (only(Dial, later), requests(later), len(engine.corroborator)) == ([], {}, 0)
    assert status(engine) is Status.SUSPECT


def test_refused_connection_shortens_the_suspicion() -> None:
    """A suspect whose port refuses connections, and that no relay reaches, is declared failed sooner."""
    engine, _ = accused()
    run_corroboration(engine, nacks=True, refused=True)
    assert verdict_at(engine) == pytest.approx(GONE_S)
    assert len(engine.corroborator) == 0
    member = engine.membership.get(SUBJECT.id)
    assert member is not None
    assert list(member.evidence)[-1].note == "connection refused: the process has exited"


@pytest.mark.parametrize("own_probe_first", [True, False])
def test_verdict_cites_the_probe_that_showed_the_exit(own_probe_first: bool) -> None:
    """An inconclusive probe, earlier or later, does not replace the evidence for the shorter timeout."""
    engine, _ = accused()
    member, silence = engine.membership.get(SUBJECT.id), (PathTried(PathKind.DIRECT, PathResult.SILENCE),)
    if own_probe_first:
        engine.suspicions.accuse(0.0, member, silence)
    run_corroboration(engine, nacks=True, refused=True)
    advance(engine, 1.0)
    if not own_probe_first:
        engine.suspicions.accuse(1.0, member, silence)
    assert verdict_at(engine) == pytest.approx(GONE_S)
    assert is_gone(list(engine.membership.get(SUBJECT.id).evidence)[-1].paths)


def test_refused_connection_counts_as_all_confirmations() -> None:
    """Such evidence of this node counts as all confirmations, even with a single accuser."""
    engine, _ = accused(accusers=1)
    run_corroboration(engine, nacks=True, refused=True)
    assert verdict_at(engine) == pytest.approx(GONE_S)


@pytest.mark.parametrize(("nacks", "refused"), [(True, False), (False, True), (False, False)])
def test_silence_does_not_shorten_a_suspicion(nacks: bool, refused: bool) -> None:
    """Nacks alone, a refused connection alone, or silence do not shorten the suspicion."""
    engine, _ = accused()
    run_corroboration(engine, nacks=nacks, refused=refused)
    assert verdict_at(engine) == pytest.approx(SHORTEST_S)


def test_ack_through_a_relay_ends_the_corroboration() -> None:
    """An ack through a relay ends the corroboration, even if the port refuses connections."""
    engine, _ = accused()
    now, stream = dial_out(engine)
    (one, request), (other, _), *_ = requests(engine.handle_port_refused(now, stream, "connection refused")).items()
    deliver_message(engine, now + 0.05, Nack(request.number), sender=next(who for who in CROWD if who.id == other))
    deliver_message(engine, now + 0.1, Ack(request.number, 0), sender=next(who for who in CROWD if who.id == one))
    assert verdict_at(engine) == pytest.approx(SHORTEST_S)


def test_stream_that_opens_ends_the_corroboration() -> None:
    engine, _ = accused()
    _, stream = dial_out(engine)
    nack_all(engine, 0.8, advance(engine, 0.8))
    closed = only(StreamClose, engine.handle_stream_opened(0.8, stream, SUBJECT.id))
    assert ([effect.stream for effect in closed], len(engine.corroborator)) == ([stream], 0)
    assert verdict_at(engine) == pytest.approx(SHORTEST_S)


def test_stream_of_an_ended_corroboration_is_closed() -> None:
    """The stream of a corroboration that has ended is closed.

    A hostile member could otherwise invent silent hosts, and use up the streams that syncs need.
    """
    engine, _ = accused()
    (dial,) = only(Dial, advance(engine, 0.6))
    assert [effect.stream for effect in only(StreamClose, advance(engine, 1.5))] == [dial.stream]
    engine.handle_stream_closed(1.6, dial.stream, None, "given up")
    assert len(engine.corroborator) == 0


def test_nack_of_an_unasked_member_is_ignored() -> None:
    engine, _ = accused()
    now, stream = dial_out(engine)
    asked = requests(engine.handle_port_refused(now, stream, "connection refused"))
    stranger = next(who for who in CROWD if who.id not in asked)
    deliver_message(engine, now, Nack(next(iter(asked.values())).number), sender=stranger)
    assert verdict_at(engine) == pytest.approx(SHORTEST_S)


def test_refutation_during_a_corroboration_counts() -> None:
    """A refutation during a corroboration makes the suspect alive: the result is about its earlier incarnation."""
    engine, _ = accused()
    advance(engine, 0.6)
    deliver_claim(engine, 0.7, SUBJECT.record(FIRST + 1), sender=SUBJECT)
    advance(engine, 1.5)
    assert (status(engine), len(engine.corroborator)) == (Status.ALIVE, 0)


def test_timeout_for_an_exited_process_is_independent_of_cluster_size() -> None:
    """The shortest suspicion grows with the cluster; that of a process seen to be gone is the same in any."""
    small, large = (Suspicion.begin(0.0, FIRST, count, Settings.lan()) for count in (5, 10_000))
    assert small.gone_s == large.gone_s == pytest.approx(3.3)
    assert large.shortest_s == 4 * small.shortest_s


@pytest.mark.slow
def test_corroboration_is_in_the_evidence() -> None:
    engine, _ = accused()
    run_corroboration(engine, nacks=True, refused=True)
    advance(engine, 1.2)
    member = engine.membership.get(SUBJECT.id)
    assert member is not None
    (entry,) = [entry for entry in member.evidence if entry.event == "corroborated"]
    assert {path.result for path in entry.paths} == {PathResult.SILENCE, PathResult.NACK, PathResult.REFUSED}


def test_corroboration_can_be_disabled() -> None:
    """With `corroborate` off no ping is sent on an accusation, and a refused connection shortens nothing."""
    engine, effects = accused(corroborate=False)
    assert pings(effects) == []
    assert verdict_at(engine) == pytest.approx(SHORTEST_S)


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
    assert verdict_at(engine) == pytest.approx(GONE_S)


@pytest.mark.slow
@pytest.mark.parametrize("refuted", [False, True])
def test_most_of_a_large_cluster_corroborates_later_unless_refuted(refuted: bool) -> None:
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
    assert all(LATE_MIN / 2 <= at <= GONE_S + 0.1 for at in asked_at)


def test_corroborations_are_bounded() -> None:
    crowd = [author(number) for number in range(10, 10 + 2 * CORROBORATIONS_MAX)]
    engine = started(ME, Settings.lan(members_max=500), *(who.record(FIRST) for who in crowd))
    engine.prober.stop()
    for accuser, who in pairwise(crowd):
        deliver_claim(engine, 0.0, accuser.accuse(who.id, FIRST), sender=accuser)
    assert len(engine.corroborator) == CORROBORATIONS_MAX - CHECKS_RESERVED
    for who in crowd:
        engine.corroborator.check(0.0, who.id)
    assert len(engine.corroborator) == CORROBORATIONS_MAX


def test_large_cluster_has_few_corroborators() -> None:
    """In a large cluster about CORROBORATORS members probe a suspect, not all of them."""
    crowd = [author(number) for number in range(1, 250)]
    engine = started(crowd[0], Settings.lan(), *(who.record(FIRST) for who in crowd[1:]))
    engine.prober.stop()
    looked = 0
    for accuser, who in pairwise(crowd[1:]):
        looked += len(pings(deliver_claim(engine, 0.0, accuser.accuse(who.id, FIRST), sender=accuser), who))
        if len(engine.corroborator) == CORROBORATIONS_MAX - CHECKS_RESERVED:
            break
    accused_count = engine.counters.suspicions
    assert 0.5 * CORROBORATORS / 249 < looked / accused_count < 2 * CORROBORATORS / 249


# --- the restart grace period -------------------------------------------------------------------


@pytest.mark.parametrize("final_probe", [False, True])
@pytest.mark.parametrize(("grace_s", "earliest", "latest"), [(0, 0.04, 0.061), (None, 3.3, 3.3), (30, 30.5, 30.5)])
def test_verdict_follows_the_grace_period(grace_s, earliest, latest, final_probe):
    engine, _ = accused(restart_grace_s=grace_s, final_probe=final_probe)
    run_corroboration(engine, nacks=True, refused=True)
    assert earliest <= round(verdict_at(engine), 6) <= latest


@pytest.mark.parametrize(("grace_s", "expected"), [(0, SHORTEST_S), (30, 30.5)])
def test_accusations_alone_get_the_normal_timeout_or_a_longer_grace_period(grace_s, expected):
    engine, _ = accused(accusers=len(CROWD), restart_grace_s=grace_s, final_probe=True)
    assert verdict_at(engine) == pytest.approx(expected)


@pytest.mark.parametrize(("grace_s", "expected"), [(0, SHORTEST_S), (30, 30.5)])
def test_closed_port_without_a_nack_can_only_extend_the_timeout(grace_s, expected):
    """The relays are silent if they restart together with the suspect."""
    engine, _ = accused(restart_grace_s=grace_s, final_probe=True)
    run_corroboration(engine, nacks=False, refused=True)
    assert verdict_at(engine) == pytest.approx(expected)


def test_long_grace_period_applies_if_the_port_is_found_closed_during_the_final_probe():
    engine, _ = accused(restart_grace_s=30, final_probe=True)
    advance(engine, SHORTEST_S - 0.1)
    engine.suspicions.handle_corroborated(SHORTEST_S - 0.1, SUBJECT.id, (RELAYED, REFUSED))
    assert verdict_at(engine) == pytest.approx(30.5)


def test_late_nack_completes_the_evidence():
    engine, _ = accused(restart_grace_s=0)
    now, stream = dial_out(engine)
    effects = engine.handle_port_refused(now, stream, "connection refused")
    advance(engine, 0.3)
    nack_all(engine, 0.3, effects)
    assert verdict_at(engine) == pytest.approx(0.3)


def test_other_relays_are_tried_while_all_are_silent():
    engine, _ = accused()
    run_corroboration(engine, nacks=False, refused=True)
    nack_all(engine, 1.2, advance(engine, 1.2))
    assert verdict_at(engine) == pytest.approx(GONE_S)


@pytest.mark.parametrize(("score", "later_score"), [(0, 0), (2, 2), (2, 0), (0, 2)])
@pytest.mark.parametrize("grace_s", [0.5, 2, 30])
def test_last_ping_follows_the_grace_period_whatever_the_local_health(grace_s, score, later_score):
    """A process that returns at the very end of the grace period must still be asked."""
    engine, _ = accused(restart_grace_s=grace_s, final_probe=True, corroborate=False)
    engine.context.awareness.apply_delta(score)
    engine.suspicions.handle_corroborated(0.0, SUBJECT.id, (RELAYED, REFUSED))
    engine.context.awareness.apply_delta(later_score - score)
    advance(engine, grace_s - 1e-6)
    assert pings(advance(engine, grace_s + 2))
    assert status(engine) is Status.FAILED


def test_suspect_that_answers_the_final_probe_is_no_longer_considered_gone():
    engine, _ = accused(restart_grace_s=0, final_probe=True, corroborate=False)
    engine.suspicions.handle_corroborated(0.0, SUBJECT.id, (RELAYED, REFUSED))
    (ping,) = pings(advance(engine, 0.0))
    deliver_message(engine, 0.0, Ack(ping.number, engine.membership.hash.hint), sender=SUBJECT)
    assert verdict_at(engine) == pytest.approx(SHORTEST_S)


RELAYED = PathTried(PathKind.RELAY, PathResult.NACK)
REFUSED = PathTried(PathKind.STREAM, PathResult.REFUSED)


@pytest.mark.parametrize(
    ("paths", "gone"),
    [
        ((), False),
        ((REFUSED,), True),
        ((RELAYED,), False),
        ((RELAYED, REFUSED), True),
        ((RELAYED, REFUSED, PathTried(PathKind.RELAY, PathResult.ACK)), False),
        ((RELAYED, PathTried(PathKind.STREAM, PathResult.SILENCE)), False),
        ((PathTried(PathKind.RELAY, PathResult.SILENCE), REFUSED), False),
    ],
)
def test_member_is_gone_if_its_port_refuses_and_relays_get_no_answer(paths: tuple[PathTried, ...], gone: bool) -> None:
    assert is_gone(paths) is gone


def test_a_relays_ack_to_an_address_challenge_does_not_vouch_for_the_suspect():
    engine, _ = accused()
    engine.gossip.proofs.credit = lambda _: 1_000  # no address is proven, as on a node that has just joined
    now, stream = dial_out(engine)
    asked = engine.handle_port_refused(now, stream, "connection refused")
    relay = next(who for who in CROWD if who.id in requests(asked))

    (challenge,) = pings(deliver_message(engine, now, Ping(7), sender=relay), relay)
    deliver_message(engine, now, Ack(challenge.number, None), sender=relay)
    nack_all(engine, now, asked)
    advance(engine, GONE_S + 0.01)

    assert status(engine, SUBJECT) is Status.FAILED
