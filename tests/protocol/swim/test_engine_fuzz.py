"""Well-formed input in any order and at any time raises nothing and breaks no invariant of the engine."""

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from shoal.protocol.error import MalformedMessage
from shoal.protocol.purpose import Purpose
from shoal.protocol.status import Status
from shoal.protocol.swim.effects import Dial, Effect, PersistReserve, Send
from shoal.protocol.swim.engine import Engine
from shoal.protocol.swim.members.admission import Terms
from shoal.protocol.swim.members.view_hash import NO_FINGERPRINT, ViewHash, entry_fingerprint
from shoal.protocol.swim.settings import Settings
from shoal.protocol.swim.sync.join_check import Candidate
from shoal.protocol.swim.sync.listing import END, MEMBERS_END, START, position_of
from shoal.protocol.wire.field import INCARNATION_MAX
from shoal.protocol.wire.message import (
    Ack,
    Forgotten,
    Heartbeat,
    Join,
    JoinAnswer,
    KeysShown,
    Message,
    Nack,
    NoSeat,
    Packet,
    Ping,
    PingReq,
    RecordReq,
    ShowKeys,
    StreamMessage,
    StreamPing,
    StreamPong,
    Summary,
    SyncBuckets,
    SyncClaims,
    SyncEnd,
    SyncRoot,
    SyncSummaries,
    Topic,
    TwinPing,
)
from shoal.protocol.wire.packet import PACKET_SIZE_MAX, decode_packet, encode_packet
from shoal.protocol.wire.statement import CAPABILITIES, Process, Revocation, decode_statement
from shoal.simulations.world.shared_view import build_view
from tests.protocol.swim.bench import FIRST, ME, make_engine
from tests.protocol.swim.strategies import PEOPLE, ages, claims, incarnations, some_claims, who
from tests.protocol.wire.sample import Author, open_any
from tests.support.effort import examples

numbers = st.integers(0, 3)
key_ids = st.lists(st.sampled_from([b"key1", b"key2"]), max_size=2).map(tuple)
ids = who.map(lambda w: w.id)
messages: st.SearchStrategy[Message] = st.one_of(
    st.builds(Ping, numbers, st.binary(max_size=2)),
    st.builds(Ack, numbers, numbers),
    st.builds(PingReq, numbers, ids, st.sampled_from([0, 1, 500, 600_000])),
    st.builds(Nack, numbers),
    st.builds(Forgotten, ids, incarnations),
    st.just(ShowKeys()),
    st.just(Heartbeat()),
    st.builds(KeysShown, key_ids, numbers),
    st.builds(NoSeat, ids),
    st.builds(RecordReq, ids, incarnations),
    st.builds(TwinPing, numbers, st.builds(Process, incarnations, numbers), st.just(PEOPLE[1].record().address)),
)
topics = st.sampled_from(Topic)
packets = st.builds(Packet, st.lists(messages, max_size=3).map(tuple), some_claims)
stream_messages: st.SearchStrategy[StreamMessage] = st.one_of(
    st.builds(StreamPing, numbers),
    st.builds(StreamPong, numbers, numbers),
    st.builds(Join, claims),
    st.builds(JoinAnswer, claims, st.booleans()),
    st.just(SyncRoot(bytes(16), bytes(16))),
    st.just(SyncBuckets(bytes(4_096), bytes(16))),
    st.builds(
        SyncSummaries,
        st.just(bytes(range(256))),
        st.sampled_from([START, MEMBERS_END]),
        st.sampled_from([MEMBERS_END, END]),
        st.lists(st.builds(Summary, topics, ids, incarnations, st.just(bytes(16))), max_size=4)
        .map(lambda lines: sorted(lines, key=lambda line: position_of((line.topic, line.id))))
        .map(tuple),
    ),
    st.builds(
        SyncClaims,
        some_claims,
        st.lists(st.tuples(topics, ids), max_size=3).map(tuple),
        st.lists(st.tuples(ids, incarnations, ages), max_size=2).map(tuple),
        st.booleans(),
    ),
    st.just(SyncEnd()),
)

steps = st.one_of(
    st.tuples(st.just("packet"), who, packets),
    st.tuples(st.just("opened"), who, st.integers(1, 6), st.sampled_from([None, *Purpose])),
    st.tuples(st.just("proposed"), who, st.integers(1, 6), st.sampled_from(Purpose), st.booleans()),
    st.tuples(st.just("revoke"), who, st.booleans()),
    st.tuples(st.just("stream"), st.integers(1, 6), stream_messages),
    st.tuples(st.sampled_from(["closed", "sent"]), st.integers(1, 6)),
    st.tuples(st.just("time"), st.sampled_from([0.01, 0.3, 1.0, 7.0, 40.0, 90_000.0])),
    st.tuples(st.just("force"), who, st.booleans()),
    st.tuples(st.sampled_from(["join", "invite", "leave", "tags", "terms"])),
)


def operate(engine: Engine, now: float, step: tuple[object, ...]) -> list[Effect]:
    """Call the engine as an operator's request does."""
    match step:
        case ("force", subject, bool(prune)):
            return engine.force_leave(now, subject.id, prune=prune)  # type: ignore[attr-defined]
        case ("join",):
            return engine.join(now, PEOPLE[1].record().address)[1]
        case ("leave",):
            return engine.leave(now)
        case ("tags",):
            return engine.set_tags(now, {"at": str(now)}, ())
        case ("revoke", Author() as subject, bool(revoked)) if subject.id != ME.id:
            statement = decode_statement(engine.sign_revocation(subject.id, int(now), revoked=revoked))
            assert isinstance(statement, Revocation)
            return engine.merge_revocation(now, statement)
        case ("invite",):
            return engine.invite(now, PEOPLE[1].record().address)[1]
        case ("terms",):
            engine.change_terms(Terms("", int(now) % 8, expired=int(now) % 2 == 1))
    return []


def act(engine: Engine, now: float, step: tuple[object, ...]) -> list[Effect]:
    """Run one step of a plan; a stream that raises MalformedMessage is closed, as by the node."""
    match step:
        case ("packet", sender, Packet() as packet):
            return engine.handle_packet(now, sender.id, packet)  # type: ignore[attr-defined]
        case ("opened", Author() as peer, int(stream), purpose):
            return engine.handle_stream_opened(now, stream, peer.id, purpose)  # type: ignore[arg-type]
        case ("proposed", Author() as peer, int(stream), Purpose() as purpose, bool(dialled)):
            candidate = Candidate(peer.id, peer.key, "twin", "", PEOPLE[1].record().address, purpose, Process(1, 1))
            return engine.handle_stream_proposed(now, stream, candidate, dialled=dialled)
        case ("stream", int(stream), message):
            try:
                return engine.handle_stream_message(now, stream, message)  # type: ignore[arg-type]
            except MalformedMessage:
                return engine.handle_stream_closed(now, stream)
        case ("sent", int(stream)):
            return engine.handle_stream_sent(now, stream)
        case ("closed", int(stream)):
            return engine.handle_stream_closed(now, stream, None, "reset")
    return operate(engine, now, step)


def check(engine: Engine, effects: list[Effect]) -> None:
    """Check the invariants of the member list and of all effects."""
    own = engine.own_member
    assert own.status is (Status.LEFT if engine.standing.has_left else Status.ALIVE)
    assert own.record is engine.local.record
    scratch = ViewHash()
    for member in engine.membership:
        scratch.replace(member.id, NO_FINGERPRINT, entry_fingerprint(member.entry))
    for line in engine.membership.revocations.summaries(bytes(range(256))):
        scratch.replace(line.id, NO_FINGERPRINT, line.mark)
        if engine.membership.revocations.is_revoked(line.id) and line.id != ME.id:
            assert engine.membership.get(line.id) is None
            assert engine.context.book.get(line.id) is None
    assert engine.membership.hash.digest == scratch.digest
    failed = [member for member in engine.membership if member.status is Status.FAILED]
    evicted_suspects = [m for m in engine.membership if m.is_live and m.entry.eviction and m.entry.accusations]
    assert engine.membership.seats_taken == engine.membership.live_count + len(failed) - len(evicted_suspects)
    assert set(engine.membership.live_ids()) == {m.id for m in engine.membership if m.is_live}
    for name in {member.record.name for member in engine.membership}:
        bearers = [member for member in engine.membership if member.record.name == name]
        bearers.sort(key=lambda member: (not member.is_live, member.id))
        assert engine.membership.names.ids(name) == tuple(member.id for member in bearers)
        assert [engine.membership.shown_name(member) for member in bearers].count(name) == 1
    for effect in effects:
        if isinstance(effect, Send):
            data = encode_packet(effect.packet)
            assert len(data) <= PACKET_SIZE_MAX - 100
            assert decode_packet(data, open_any) == effect.packet
            assert effect.to != ME.id
        if isinstance(effect, Dial):
            assert effect.to != ME.id
        if isinstance(effect, PersistReserve):
            assert effect.incarnation <= INCARNATION_MAX


@pytest.mark.slow
@given(st.lists(steps, min_size=5, max_size=40), st.integers(0, len(PEOPLE)))
@settings(max_examples=examples(200), deadline=None)
def test_engine_survives_any_well_formed_input(plan: list[tuple[object, ...]], counted: int) -> None:
    """Well-formed input raises nothing but MalformedMessage on a stream, and no invariant breaks after any step.

    The shared view that the engine starts from, empty or not, is unchanged at the end.
    """
    shared_view = build_view(
        [person.record(FIRST, capabilities=CAPABILITIES) for person in PEOPLE[:counted]], Settings.local()
    )
    before = repr(shared_view)
    engine = make_engine(settings=Settings.local(), shared_view=shared_view)
    effects = engine.start(0.0)
    now, incarnation = 0.0, FIRST
    for step in plan:
        if step[0] == "time":
            end = now + float(step[1])  # type: ignore[arg-type]
            for _ in range(400):
                due = engine.next_deadline()
                if due is None or due > end:
                    break
                now = max(now, due)
                effects += engine.handle_timer(now)
            now = max(now, end)
        else:
            effects += act(engine, now, step)
        check(engine, effects)
        assert engine.local.incarnation >= incarnation
        incarnation = engine.local.incarnation
        effects = []
    assert repr(shared_view) == before
    assert all(not row.evidence for row in shared_view.rows.values())
