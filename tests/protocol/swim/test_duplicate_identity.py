"""Two processes of one identity: which is admitted, which is refused, and which ends if both were admitted."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from shoal.protocol.address import Address
from shoal.protocol.purpose import Purpose
from shoal.protocol.refusal import Refusal
from shoal.protocol.status import Status
from shoal.protocol.swim.duplicate_identity import (
    ASKED_AT_ONCE,
    ASKS,
    ESTABLISHED_INTERVALS,
    QUESTIONS_MAX,
    REFUSED_PAUSE,
)
from shoal.protocol.swim.effects import Cloned, Contact, Dial, DuplicateFound, Effect, Send, StreamClose, StreamVerdict
from shoal.protocol.swim.engine import Engine
from shoal.protocol.swim.own_record import DUPLICATES_BURST, RESERVE_STEP
from shoal.protocol.swim.settings import Settings
from shoal.protocol.swim.sync.join_check import Candidate
from shoal.protocol.wire.message import Ack, Packet, Ping, TwinPing
from shoal.protocol.wire.statement import Process, Record
from tests.protocol.swim.bench import (
    FIRST,
    ME,
    PEER,
    SUBJECT,
    advance,
    deliver_claim,
    deliver_message,
    make_engine,
    messages_to,
    only,
    profile_of,
    started,
    statements_to,
    status,
)
from tests.protocol.wire.sample import HOME, author

ELSEWHERE = Address("10.9.9.9", 1)
HELD = SUBJECT.record(FIRST)
"""The subject's known record: its process began at incarnation 5, with start 1, at HOME."""
LATER, OLDER = Process(FIRST + 1, 7), Process(FIRST - 1, 7)
STREAM = 7


def engine_with_subject() -> Engine:
    """Return an engine that lists the subject and a peer."""
    return started(ME, None, PEER.record(FIRST), HELD)


def propose(
    engine: Engine, process: Process, address: Address = ELSEWHERE, purpose: Purpose = Purpose.SYNC, now: float = 0.0
) -> list[Effect]:
    """Propose a stream of a process that proved the subject's identity."""
    candidate = Candidate(SUBJECT.id, SUBJECT.key, "n3", "", address, purpose, process)
    return engine.handle_stream_proposed(now, STREAM, candidate, dialled=False)


def twin_ping(effects: list[Effect]) -> TwinPing:
    """Return the ping that asks the subject's listed process about its twin."""
    (ping,) = [message for message in messages_to(effects, SUBJECT.id) if isinstance(message, TwinPing)]
    return ping


def verdicts(effects: list[Effect], stream: int = STREAM) -> list[Refusal | None]:
    """Return the verdicts about a stream."""
    return [effect.refusal for effect in only(StreamVerdict, effects) if effect.stream == stream]


# --- at a stream's start ------------------------------------------------------------------------


@pytest.mark.parametrize("purpose", list(Purpose))
def test_twin_is_refused_while_the_holder_answers(purpose: Purpose) -> None:
    """A second process of an identity is refused, for every purpose, if the listed one answers at its address."""
    engine = engine_with_subject()
    effects = propose(engine, LATER, purpose=purpose)
    assert verdicts(effects) == []
    ping = twin_ping(effects)
    assert (ping.twin, ping.address) == (LATER, ELSEWHERE)
    (dial,) = only(Dial, effects)
    assert (dial.to, dial.address, dial.purpose) == (SUBJECT.id, HOME, Purpose.PING)
    effects = deliver_message(engine, 0.1, Ack(ping.number, 0), sender=SUBJECT)
    assert verdicts(effects) == [Refusal.ID_IN_USE]
    assert only(StreamClose, effects) == [StreamClose(dial.stream)]
    assert engine.membership.get(SUBJECT.id).record is HELD  # type: ignore[union-attr]


@pytest.mark.parametrize(
    ("process", "address"),
    [(Process(FIRST, 1), ELSEWHERE), (LATER, HOME)],
    ids=["same process, new address", "restart at its address"],
)
def test_process_that_cannot_be_a_twin_is_admitted_immediately(process: Process, address: Address) -> None:
    """The same process at a new address, or a restart at the old address, is admitted without a question."""
    assert verdicts(propose(engine_with_subject(), process, address)) == [None]


def test_restart_elsewhere_is_admitted_after_three_timeouts() -> None:
    engine = engine_with_subject()
    propose(engine, LATER)
    assert verdicts(advance(engine, 0.5 * ASKS - 0.01)) == []
    assert verdicts(advance(engine, 0.5 * ASKS)) == [None]


def test_restart_elsewhere_is_admitted_when_the_old_port_refuses() -> None:
    engine = engine_with_subject()
    (dial,) = only(Dial, propose(engine, LATER))
    assert verdicts(engine.handle_port_refused(0.01, dial.stream, "refused")) == [None]
    assert verdicts(advance(engine, 10.0)) == []


@pytest.mark.parametrize(("start", "verdict"), [(1, Refusal.ID_IN_USE), (LATER.start, None)])
def test_stream_to_the_holder_shows_which_process_is_there(start: int, verdict: Refusal | None) -> None:
    """A stream to the listed address shows by its handshake which process is there.

    Datagrams may be blocked; and on one machine the old address may lead to the newcomer itself.
    """
    engine = engine_with_subject()
    (dial,) = only(Dial, propose(engine, LATER))
    there = Candidate(SUBJECT.id, SUBJECT.key, "n3", "", HOME, Purpose.PING, Process(FIRST, start))
    effects = engine.handle_stream_proposed(0.01, dial.stream, there, dialled=True)
    assert verdicts(effects) == [verdict]
    assert verdicts(effects, dial.stream) == [None]
    assert engine.handle_stream_opened(0.02, dial.stream, SUBJECT.id) == [StreamClose(dial.stream)]


def test_stream_to_the_holder_that_breaks_decides_nothing() -> None:
    """A stream to the listed process that breaks decides nothing: the ack of a ping does."""
    engine = engine_with_subject()
    effects = propose(engine, LATER)
    (dial,) = only(Dial, effects)
    assert verdicts(engine.handle_stream_closed(0.01, dial.stream, None, "reset")) == []
    assert verdicts(deliver_message(engine, 0.1, Ack(twin_ping(effects).number, 0), sender=SUBJECT)) == [
        Refusal.ID_IN_USE
    ]


def test_older_twin_is_admitted_to_learn_that_it_lost() -> None:
    """An older twin, which was cut off while a later one took its place, is admitted to learn that it lost."""
    engine = engine_with_subject()
    effects = propose(engine, OLDER)
    assert verdicts(deliver_message(engine, 0.1, Ack(twin_ping(effects).number, 0), sender=SUBJECT)) == [None]


def test_twin_named_in_the_stored_record_is_admitted() -> None:
    """A twin whose start is named in the stored record is admitted: both processes have met already."""
    engine = started(ME, None, PEER.record(FIRST), SUBJECT.record(FIRST, twin=LATER.start))
    assert verdicts(propose(engine, LATER)) == [None]
    assert verdicts(propose(engine, Process(FIRST - 1, LATER.start))) == []


@pytest.mark.parametrize("other", [Status.FAILED, Status.LEFT, None])
def test_process_of_a_member_that_is_not_live_is_admitted(other: Status | None) -> None:
    """A process whose identity failed, left or is unknown here is admitted without a question."""
    engine = started(ME, None, PEER.record(FIRST))
    if other is not None:
        deliver_claim(engine, 0.0, SUBJECT.record(FIRST, has_left=other is Status.LEFT))
    if other is Status.FAILED:
        deliver_claim(engine, 0.0, PEER.accuse(SUBJECT.id, FIRST))
        advance(engine, 60.0)
    assert status(engine) is other
    assert verdicts(propose(engine, LATER, now=60.0)) == [None]


def test_duplicate_checks_are_bounded() -> None:
    """A newcomer causes one question however many streams it opens; beyond QUESTIONS_MAX newcomers get BUSY."""
    engine = engine_with_subject()
    first = propose(engine, LATER)
    assert messages_to(propose(engine, LATER), SUBJECT.id) == []
    for start in range(1, QUESTIONS_MAX):
        assert verdicts(propose(engine, Process(FIRST + 1, 100 + start))) == []
    assert verdicts(propose(engine, Process(FIRST + 1, 99))) == [Refusal.BUSY]
    answered = deliver_message(engine, 0.1, Ack(twin_ping(first).number, 0), sender=SUBJECT)
    assert verdicts(answered) == [Refusal.ID_IN_USE] * 2


# --- introductions ------------------------------------------------------------------------------


def introduce(engine: Engine, record: Record, now: float = 0.0) -> list[Effect]:
    """Deliver a ping with which a process introduces itself."""
    return engine.handle_introduced(now, SUBJECT.id, Packet((Ping(9),)), record)


def test_introduction_of_a_twin_is_held_back_while_the_holder_answers() -> None:
    engine = engine_with_subject()
    effects = introduce(engine, SUBJECT.record(FIRST + 1, start=7, address=ELSEWHERE))
    assert [type(message) for message in messages_to(effects, SUBJECT.id)] == [TwinPing]
    deliver_message(engine, 0.1, Ack(twin_ping(effects).number, 0), sender=SUBJECT)
    assert engine.membership.get(SUBJECT.id).record is HELD  # type: ignore[union-attr]


def test_introduction_of_a_restart_elsewhere_is_merged_when_the_old_port_refuses() -> None:
    """An introduction of a restart elsewhere is merged, and its address pinged, once the old address refuses."""
    engine, record = engine_with_subject(), SUBJECT.record(FIRST + 1, start=7, address=ELSEWHERE)
    (dial,) = only(Dial, introduce(engine, record))
    effects = engine.handle_port_refused(0.01, dial.stream, "refused")
    assert engine.membership.get(SUBJECT.id).record is record  # type: ignore[union-attr]
    assert [type(message) for message in messages_to(effects, SUBJECT.id)] == [Ping]
    assert [send.address for send in only(Send, effects) if send.to == SUBJECT.id] == [ELSEWHERE]


@pytest.mark.parametrize("answer", [None, Ack, Record], ids=["nobody answers", "an ack", "an ack with its record"])
def test_introduction_after_silence_is_merged_when_the_newcomer_answers(answer: type | None) -> None:
    """If the listed process is silent the newcomer is asked too: a node that hears neither is cut off itself."""
    engine, record = engine_with_subject(), SUBJECT.record(FIRST + 1, start=7, address=ELSEWHERE)
    introduce(engine, record)
    sent = advance(engine, ASKS * 0.5 + 0.1)
    assert engine.membership.get(SUBJECT.id).record is HELD  # type: ignore[union-attr]
    (asked,) = [send for send in only(Send, sent) if send.address == ELSEWHERE]
    assert asked.packet.claims == ()
    (ping,) = asked.packet.messages
    assert isinstance(ping, Ping)
    engine.handle_introduced(1.65, SUBJECT.id, Packet((Ping(9),)), record)  # as anybody can send it again
    assert engine.membership.get(SUBJECT.id).record is HELD  # type: ignore[union-attr]
    packet = Packet((Ack(ping.number, 0),))
    if answer is not None:
        engine.handle_introduced(1.7, SUBJECT.id, packet, record if answer is Record else None)
    assert (engine.membership.get(SUBJECT.id).record is record) is (answer is not None)  # type: ignore[union-attr]
    advance(engine, 4.0)
    assert (engine.membership.get(SUBJECT.id).record is record) is (answer is not None)  # type: ignore[union-attr]


def test_introduction_of_a_moved_process_is_merged_immediately() -> None:
    engine, record = engine_with_subject(), SUBJECT.record(FIRST + 1, begun=FIRST, address=ELSEWHERE)
    introduce(engine, record)
    assert engine.membership.get(SUBJECT.id).record is record  # type: ignore[union-attr]


def test_introduction_that_is_replayed_pings_the_holder_at_a_limited_rate() -> None:
    engine, record = engine_with_subject(), SUBJECT.record(FIRST + 1, start=7, address=ELSEWHERE)
    asked = 0
    for turn in range(300):
        for ping in messages_to(introduce(engine, record, turn * 0.01), SUBJECT.id):
            assert isinstance(ping, TwinPing)
            asked += 1
            deliver_message(engine, turn * 0.01, Ack(ping.number, 0), sender=SUBJECT)
    assert 2 <= asked <= 5


# --- which one goes on --------------------------------------------------------------------------


def test_holder_publishes_an_older_twins_start_in_its_record() -> None:
    """The listed process acks a TwinPing; if the twin is older, it also publishes the twin's start in its record.

    A later twin is refused by the member that asked; the older one reads in that record that it lost.
    """
    engine = started(ME, None, PEER.record(FIRST))
    effects = deliver_message(engine, 0.0, TwinPing(3, Process(FIRST + 9, 2), ELSEWHERE))
    assert only(DuplicateFound, effects) == [DuplicateFound(ELSEWHERE)]
    assert (engine.local.incarnation, [type(m) for m in messages_to(effects, PEER.id)]) == (FIRST, [Ack])
    effects = deliver_message(engine, 0.0, TwinPing(4, Process(FIRST - 1, 2), ELSEWHERE))
    assert (engine.local.incarnation, engine.local.record.twin) == (FIRST + 1, 2)
    assert engine.local.record in statements_to(effects, PEER.id)
    deliver_message(engine, 0.0, TwinPing(5, Process(FIRST - 1, 2), ELSEWHERE))
    assert engine.local.incarnation == FIRST + 1


def test_process_asked_about_itself_does_not_answer() -> None:
    """A process that gets a TwinPing about itself does not answer: it may be bound to the old address too."""
    engine = started(ME, None, PEER.record(FIRST))
    assert deliver_message(engine, 0.0, TwinPing(3, engine.local.process, ELSEWHERE)) == []


def test_invented_twins_are_answered_at_a_limited_rate() -> None:
    engine = started(ME, None, PEER.record(FIRST))
    for start in range(100):
        deliver_message(engine, 0.0, TwinPing(start, Process(FIRST - 1, 10 + start), ELSEWHERE))
    assert engine.local.incarnation == FIRST + DUPLICATES_BURST


def twins(one: int, other: int) -> tuple[Engine, Engine]:
    """Return two processes of one identity that began at these incarnations, and with different starts."""
    first, second = make_engine(ME, incarnation=one), make_engine(ME, incarnation=other)
    second.local.profile = profile_of(ME, start=2)
    second.local.update(0.0, second.local.profile)
    for engine in (first, second):
        engine.start(0.0)
    return first, second


@pytest.mark.slow
@given(st.integers(1, 50), st.integers(1, 50), st.lists(st.booleans(), min_size=6, max_size=20), st.integers(0, 9))
def test_greater_of_two_duplicate_processes_survives(one: int, other: int, turns: list[bool], ahead: int) -> None:
    """Of two processes that read each other's records the larger continues, in whatever order they read.

    Refutations before do not matter, and the incarnation does not keep rising.
    """
    first, second = twins(one, other)
    for number in range(ahead):
        first.set_tags(0.0, {"a": str(number)}, ())
    ended: set[int] = set()
    for turn in [*turns, True, False] * 2:
        reader, writer = (0, 1) if turn else (1, 0)
        engines = (first, second)
        if reader not in ended and only(Cloned, deliver_claim(engines[reader], 0.0, engines[writer].local.record)):
            ended.add(reader)
    loser = 0 if first.local.process < second.local.process else 1
    assert ended == {loser}
    assert max(first.local.incarnation, second.local.incarnation) <= max(one + ahead, other + 1) + 3


@pytest.mark.slow
@given(
    st.lists(
        st.tuples(st.integers(0, 2 * RESERVE_STEP), st.integers(0, 100), st.integers(2, 9), st.integers(2, 9)),
        max_size=12,
    )
)
def test_node_restored_from_a_backup_is_not_a_duplicate(past: list[tuple[int, int, int, int]]) -> None:
    """A node restored from a backup supersedes records of its earlier starts, and does not end as a twin."""
    engine = started(ME, None, PEER.record(FIRST))
    for begun, rise, start, twin in past:
        record = ME.record(begun + rise, begun=begun, start=start, twin=twin)
        assert only(Cloned, deliver_claim(engine, 0.0, record)) == []
    assert engine.local.incarnation > max((begun + rise for begun, rise, _, _ in past), default=0)


def test_machine_restored_from_a_snapshot_gets_a_new_start() -> None:
    """A machine restored from a snapshot meets later records of the same start, and continues under a new one."""
    engine = started(ME, None, PEER.record(FIRST))
    assert only(Cloned, deliver_claim(engine, 0.0, ME.record(FIRST + 9, begun=FIRST))) == []
    assert engine.local.incarnation == FIRST + 10
    assert engine.local.process.begun == FIRST
    assert engine.local.process.start != 1


def refused_until(engine: Engine, since: float, until: float, *, is_answered: bool) -> list[Effect]:
    """Refuse an engine with ID_IN_USE and run it; PEER answers its pings, or nobody does."""
    effects = engine.handle_stream_closed(since, engine.streams.dial_join(since, ELSEWHERE), Refusal.ID_IN_USE, "")
    for step in range(round(10 * since), round(10 * until)):
        news = advance(engine, step / 10)
        effects += news
        for ping in messages_to(news, PEER.id):
            if is_answered and isinstance(ping, Ping):
                deliver_message(engine, step / 10, Ack(ping.number, 0))
    return effects


@pytest.mark.parametrize("is_answered", [False, True])
@pytest.mark.parametrize("where", ["list", "address book"])
@pytest.mark.parametrize("made_up_count", [0, 2 * ASKED_AT_ONCE])
def test_node_refused_for_its_id_ends_unless_a_member_answers_it(
    is_answered: bool, where: str, made_up_count: int
) -> None:
    """A node refused with ID_IN_USE ends once it has asked all whom it knows, unless one of them has answered.

    Silent members that the liar made up are asked, too, and may come first.
    """
    records = [PEER.record(FIRST), *(author(100 + number).record(FIRST) for number in range(made_up_count))]
    if where == "list":
        engine = started(ME, Settings.lan(lha_probe=False), *records)
    else:
        engine = make_engine()
        engine.start(0.0, [Contact.of(record, 0.0) for record in records])
    effects = refused_until(engine, 0.0, 3 * REFUSED_PAUSE + 1, is_answered=is_answered)
    assert only(Cloned, effects) == ([] if is_answered else [Cloned(None)])


@pytest.mark.parametrize("answered_s", [2 * REFUSED_PAUSE, ESTABLISHED_INTERVALS + REFUSED_PAUSE])
def test_established_node_is_not_ended_by_a_refusal(answered_s: float) -> None:
    """A member that reaches only a liar survives a refusal, but a copy that was admitted seconds ago exits."""
    engine = started(ME, None, PEER.record(FIRST))
    effects = refused_until(engine, 0.0, answered_s, is_answered=True)
    effects += refused_until(engine, answered_s, answered_s + 2 * REFUSED_PAUSE, is_answered=False)
    assert only(Cloned, effects) == ([] if answered_s > ESTABLISHED_INTERVALS else [Cloned(None)])


def test_node_that_refuses_a_twin_does_not_end_itself() -> None:
    engine = started()
    engine.handle_stream_closed(0.0, engine.new_stream(), Refusal.ID_IN_USE, "")
    assert only(Cloned, advance(engine, 60.0)) == []
