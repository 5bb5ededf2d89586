"""A shared view of a cluster to start engines with: equal to one learned by gossip, and never changed by them."""

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from shoal.protocol.error import InvalidRequest
from shoal.protocol.purpose import Purpose
from shoal.protocol.status import Status
from shoal.protocol.swim.effects import ChangeKind, Contact, ForgetContact, PersistContact, Send, StartRaised
from shoal.protocol.swim.engine import Engine
from shoal.protocol.swim.members.merge import MemberState
from shoal.protocol.swim.members.shared_view import EMPTY_VIEW, SharedView
from shoal.protocol.swim.members.view_hash import ViewHash
from shoal.protocol.swim.settings import DAY_S, Settings
from shoal.protocol.swim.sync.join_check import Candidate
from shoal.protocol.swim.timers import Timer
from shoal.protocol.ulid import MemberId
from shoal.protocol.wire.message import Ack, Claim, Packet, Ping
from shoal.protocol.wire.statement import Process, Record
from shoal.simulations.world.shared_view import build_view
from tests.protocol.swim.bench import (
    ACCUSER,
    FIRST,
    ME,
    PEER,
    SUBJECT,
    advance,
    changes,
    deliver_claim,
    deliver_message,
    kinds,
    make_engine,
    messages_to,
    only,
    profile_of,
    statements_to,
    status,
)
from tests.protocol.swim.strategies import PEOPLE, some_claims
from tests.protocol.wire.sample import Author, author
from tests.support.effort import examples

LAN = Settings.lan(final_probe=False, corroborate=False)
MANY = [author(index) for index in range(1, 41)]


def own_record(who: Author, incarnation: int = FIRST) -> Record:
    """Return the record that an engine of a test's member signs."""
    return make_engine(who, incarnation=incarnation).local.record


def shared_view_of(*people: Author) -> SharedView:
    """Return a shared view of some members, with the records that their engines sign."""
    return build_view([own_record(who) for who in people], LAN)


def begun(who: Author, shared_view: SharedView) -> Engine:
    """Start an engine with a shared view at time 0; it has no effects."""
    engine = make_engine(who, LAN, shared_view=shared_view)
    assert engine.start(0.0) == []
    return engine


def crash(engine: Engine, who: Author, until: float) -> None:
    """Answer all probes but those of one member, until a time."""
    while (due := engine.next_deadline()) is not None and due <= until:
        for send in only(Send, engine.handle_timer(due)):
            for message in send.packet.messages:
                if isinstance(message, Ping) and send.to != who.id:
                    engine.handle_packet(due, send.to, Packet((Ack(message.number, engine.membership.hash.hint),)))


# --- its content --------------------------------------------------------------------------------


@pytest.mark.slow
def test_shared_view_equals_a_view_learned_by_records() -> None:
    """An engine with a shared view has the view hash, statuses, names and contacts of one that merged each record."""
    learned = make_engine(ME, LAN)
    learned.start(0.0)
    for who in MANY[1:]:
        deliver_claim(learned, 0.0, own_record(who))
    counted = begun(ME, shared_view_of(*MANY))
    for engine in (learned, counted):
        assert engine.membership.hash.digest == learned.membership.hash.digest
        assert engine.membership.hash.encode_buckets() == learned.membership.hash.encode_buckets()
        assert {m.id: m.status for m in engine.membership} == {who.id: Status.ALIVE for who in MANY}
        assert sorted(engine.membership.live_ids()) == [who.id for who in MANY]
        assert len(engine.membership) == engine.membership.live_count == len(MANY)
        assert all(engine.membership.find(f"n{who.key[0]}") is engine.membership.get(who.id) for who in MANY)
        assert [engine.context.book.get(who.id) for who in MANY[1:]] == [
            Contact.of(own_record(who)) for who in MANY[1:]
        ]
        assert engine.own_member.record is engine.local.record


def test_shared_view_causes_no_events_or_broadcasts() -> None:
    """A shared view publishes and broadcasts nothing, and starts the timers for probes and syncs."""
    engine = begun(ME, shared_view_of(*MANY))
    assert len(engine.gossip.queue) == 0
    timers = engine.context.timers
    assert timers.deadline(Timer.GOSSIP) is None
    assert timers.deadline(Timer.PROBE) is not None
    assert timers.deadline(Timer.SYNC) is not None
    assert deliver_claim(engine, 0.0, own_record(PEER)) == []


def test_shared_view_without_the_node_itself_makes_the_node_broadcast_its_record() -> None:
    engine = begun(ME, shared_view_of(*MANY[1:]))
    assert engine.membership.live_count == len(MANY)
    assert statements_to(advance(engine, 0.1), PEER.id) or len(engine.gossip.queue) == 1


def test_shared_view_of_the_node_alone_leaves_nothing_to_do() -> None:
    """A shared view of the node alone starts no timer."""
    assert begun(ME, shared_view_of(ME)).next_deadline() is None


def test_shared_view_of_everybody_is_probed_once_a_round() -> None:
    """Each member of a shared view is probed once per round, and never the node itself."""
    engine = begun(ME, shared_view_of(*MANY))
    engine.context.timers.disarm(Timer.WATCH)  # a watcher would also ping for the heartbeats that nobody sends here
    asked: list[MemberId] = []
    while len(asked) < 3 * (len(MANY) - 1):
        due = engine.next_deadline()
        assert due is not None
        for send in only(Send, engine.handle_timer(due)):
            asked.append(send.to)
            (ping,) = send.packet.messages
            assert isinstance(ping, Ping)
            engine.handle_packet(due, send.to, Packet((Ack(ping.number, engine.membership.hash.hint),)))
    del asked[::3]  # the turns of the successor
    half = len(MANY) - 1
    assert set(asked[:half]) == set(asked[half:]) == {who.id for who in MANY[1:]}


def test_shared_view_holds_a_later_record_of_this_node() -> None:
    """A node whose shared view has a later record of it, as after a lost disk, starts above that incarnation."""
    shared_view = build_view([own_record(ME, FIRST + 7), own_record(PEER)], LAN)
    engine = make_engine(ME, LAN, shared_view=shared_view)
    effects = engine.start(0.0)
    assert only(StartRaised, effects) == [StartRaised(FIRST + 8)]
    assert engine.own_member.record is engine.local.record
    assert engine.local.incarnation == FIRST + 8
    assert len(engine.gossip.queue) == 1


def test_shared_view_holds_an_earlier_record_of_this_node() -> None:
    """A node whose shared view has an earlier record of it, as after a restart, broadcasts the new one."""
    shared_view = build_view([own_record(ME, FIRST - 1), own_record(PEER)], LAN)
    engine = make_engine(ME, LAN, shared_view=shared_view)
    engine.start(0.0)
    assert engine.own_member.record is engine.local.record
    assert len(engine.gossip.queue) == 1


def test_shared_view_of_a_node_that_stays_out_waits_for_its_join() -> None:
    """A node with a shared view that starts with `stays_out` lists itself alone until it joins."""
    engine = make_engine(ME, LAN, shared_view=shared_view_of(*MANY))
    engine.start(0.0, stays_out=True)
    assert engine.next_deadline() is None
    assert len(engine.membership) == 1
    engine.rejoin(1.0)
    assert engine.context.timers.deadline(Timer.RETRY) is not None


def test_shared_view_members_on_disk_are_not_contacted() -> None:
    """Of the contacts on disk only those that are not live in the shared view are contacted."""
    contacts = [Contact.of(own_record(who)) for who in (PEER, SUBJECT)]
    engine = make_engine(ME, LAN, shared_view=shared_view_of(ME, PEER))
    engine.start(0.0, contacts)
    effects = engine.handle_timer(0.0)
    assert {send.to for send in only(Send, effects)} == {SUBJECT.id}


# --- sharing ------------------------------------------------------------------------------------


@pytest.mark.slow
def test_shared_view_is_copy_on_write() -> None:
    """An engine copies a member's entry when it first changes it; the shared view and other engines keep theirs."""
    shared_view = shared_view_of(*MANY)
    one, other = begun(ME, shared_view), begun(PEER, shared_view)
    before = repr(shared_view)
    crash(one, SUBJECT, 150.0)
    assert status(one) is Status.FAILED
    assert status(other) is Status.ALIVE
    assert one.membership.live_count == len(MANY) - 1
    assert other.membership.live_count == len(MANY)
    copied = {who.id for who in MANY if one.membership.get(who.id) is not shared_view.rows[who.id]}
    assert copied == {SUBJECT.id}
    assert one.round_trip_s(PEER.id) is not None
    assert repr(shared_view) == before
    assert not shared_view.rows[SUBJECT.id].evidence
    assert other.membership.hash.digest == ViewHash(shared_view.view).digest
    assert one.membership.hash.digest != other.membership.hash.digest


def test_shared_view_member_is_suspected_with_its_first_failed_probe() -> None:
    engine = begun(ME, shared_view_of(ME, SUBJECT))
    engine.context.timers.disarm(Timer.WATCH)  # a watcher would also ping for the heartbeats that nobody sends here
    effects = []
    while not engine.counters.probe_failures:
        due = engine.next_deadline()
        assert due is not None
        effects = engine.handle_timer(due)
    assert kinds(effects) == [ChangeKind.SUSPECT]
    assert status(engine) is Status.SUSPECT


def test_evidence_is_not_written_to_the_shared_view() -> None:
    shared_view = shared_view_of(*MANY)
    one, other = begun(ME, shared_view), begun(PEER, shared_view)
    one.context.record_evidence(1.0, shared_view.rows[SUBJECT.id], "first")
    one.context.record_evidence(1.0, shared_view.rows[SUBJECT.id], "second")
    held = one.membership.get(SUBJECT.id)
    assert held is not None
    assert [note.event for note in held.evidence] == ["first", "second"]
    assert not shared_view.rows[SUBJECT.id].evidence
    assert other.membership.get(SUBJECT.id) is shared_view.rows[SUBJECT.id]


def test_shared_view_member_whose_name_was_taken_is_superseded() -> None:
    """A member of a shared view whose name was taken over is evicted in the engine, and unchanged in the view."""
    shared_view = shared_view_of(*MANY)
    engine = begun(ME, shared_view)
    engine.prober.stop()
    newcomer = Candidate(
        author(99).id, author(99).key, "n3", "", profile_of(SUBJECT).address, Purpose.JOIN, Process(1, 1)
    )
    engine.handle_stream_proposed(0.0, 7, newcomer, dialled=False)
    effects = advance(engine, 1.0)
    assert kinds(effects) == [ChangeKind.SUSPECT]
    held = engine.membership.get(SUBJECT.id)
    assert held is not None
    assert held.entry.eviction is not None
    assert [note.event for note in held.evidence] == ["superseded", "probe-failed", "member-suspect"]
    assert shared_view.rows[SUBJECT.id].entry == MemberState(own_record(SUBJECT))


def test_shared_view_member_that_failed_returns() -> None:
    """A member of a shared view that failed joins again like any other, and is probed again."""
    engine = begun(ME, shared_view_of(*MANY))
    crash(engine, SUBJECT, 150.0)
    effects = deliver_claim(engine, 150.0, SUBJECT.record(FIRST + 1, name="n3"), sender=SUBJECT)
    assert kinds(effects) == [ChangeKind.JOIN]
    assert status(engine) is Status.ALIVE
    assert engine.membership.live_count == len(MANY)
    assert engine.context.book.failed_since(0.0) == []
    crash(engine, ME, 150.0 + 2 * len(MANY))
    assert engine.round_trip_s(SUBJECT.id) is not None


@pytest.mark.slow
def test_shared_view_member_is_reaped() -> None:
    """A failed member of a shared view is reaped by one engine, and stays in the others."""
    shared_view = shared_view_of(*MANY)
    one, other = begun(ME, shared_view), begun(PEER, shared_view)
    crash(one, SUBJECT, 150.0)
    one.prober.stop()
    assert ChangeKind.REAP in kinds(advance(one, DAY_S + 151.0))
    assert one.membership.get(SUBJECT.id) is None
    assert one.membership.find("n3") is None
    assert one.membership.forgotten(SUBJECT.id) is not None
    assert len(one.membership) == len(MANY) - 1
    assert one.context.book.get(SUBJECT.id) is not None
    assert other.membership.find("n3") is shared_view.rows[SUBJECT.id]


def test_shared_view_member_that_leaves_is_removed_from_one_address_book() -> None:
    """A member of a shared view that leaves is removed from the engine's address book, and from no other."""
    shared_view = shared_view_of(*MANY)
    one, other = begun(ME, shared_view), begun(PEER, shared_view)
    effects = deliver_claim(one, 1.0, SUBJECT.record(FIRST + 1, has_left=True), sender=SUBJECT)
    assert only(ForgetContact, effects) == [ForgetContact(SUBJECT.id)]
    assert one.context.book.get(SUBJECT.id) is None
    assert other.context.book.get(SUBJECT.id) is not None
    assert (status(one), status(other)) == (Status.LEFT, Status.ALIVE)


@pytest.mark.slow
def test_shared_view_member_changes_its_name_in_one_engine() -> None:
    """A member of a shared view can change its name in one engine, and keeps it in the others."""
    shared_view = shared_view_of(*MANY)
    one, other = begun(ME, shared_view), begun(PEER, shared_view)
    effects = deliver_claim(one, 1.0, SUBJECT.record(FIRST + 1, name="n4"), sender=SUBJECT)
    assert ChangeKind.CONFLICT in kinds(effects)
    assert only(PersistContact, effects)
    held = one.membership.get(SUBJECT.id)
    assert held is not None
    assert one.membership.shown_name(held) == "n4"  # the older id
    accuser = one.membership.get(ACCUSER.id)
    assert accuser is not None
    assert one.membership.shown_name(accuser).startswith("n4~")
    assert one.membership.find("n3") is None
    assert other.membership.find("n3") is shared_view.rows[SUBJECT.id]
    assert not other.membership.names.is_disputed("n4")
    assert shared_view.rows[SUBJECT.id].entry == MemberState(own_record(SUBJECT))


def test_shared_view_member_that_is_accused_gets_the_accusation() -> None:
    """An accused member of a shared view gets the accusation with the ack of its ping (Lifeguard's buddy system)."""
    engine = begun(ME, shared_view_of(*MANY))
    deliver_claim(engine, 0.0, ACCUSER.accuse(SUBJECT.id, FIRST))
    assert status(engine) is Status.SUSPECT
    assert ACCUSER.accuse(SUBJECT.id, FIRST) in statements_to(
        deliver_message(engine, 0.1, Ping(5), sender=SUBJECT), SUBJECT.id
    )
    assert messages_to(deliver_message(engine, 0.1, Ping(5)), PEER.id) == [Ack(5, engine.membership.hash.hint)]


plans = st.lists(st.tuples(some_claims, st.sampled_from([0.0, 0.3, 7.0, 40.0, 90_000.0])), max_size=25)


@pytest.mark.slow
@given(plans)
@settings(max_examples=examples(12), deadline=None)
def test_shared_view_and_records_lead_to_the_same_events(plan: list[tuple[tuple[Claim, ...], float]]) -> None:
    """An engine with a shared view publishes the same changes as one that merged the records.

    It does so after any claims and pauses; only the order of probes is random.
    """
    records = [who.record(FIRST) for who in PEOPLE[1:]]
    learned, counted = make_engine(ME, LAN), make_engine(ME, LAN, shared_view=build_view(records, LAN))
    for engine in (learned, counted):
        engine.start(0.0)
    for record in records:
        deliver_claim(learned, 0.0, record)
    now = 1.0
    for claims, pause_s in plan:
        seen = []
        for engine in (learned, counted):
            engine.prober.stop()
            engine.context.timers.disarm(Timer.SYNC)
            engine.context.timers.disarm(Timer.WATCH)  # a watcher probes too, after a random delay
            effects = advance(engine, now) + engine.handle_packet(now, PEER.id, Packet((), claims))
            rows = {row.id: (row.entry, row.status, row.since, row.gone_at) for row in engine.membership}
            notes = {row.id: [note for note in row.evidence if note.at > 0.0] for row in engine.membership}
            contacts = [engine.context.book.get(who.id) for who in PEOPLE]
            seen.append((changes(effects), rows, notes, contacts, engine.membership.hash.encode_buckets()))
        assert seen[0] == seen[1]
        now += pause_s


# --- its members --------------------------------------------------------------------------------


@pytest.mark.parametrize(
    "records",
    [
        [PEER.record(1), PEER.record(2)],
        [PEER.record(1, has_left=True)],
        [PEER.record(1, license_id="other")],
        [PEER.record(1), SUBJECT.record(1, license_id="other")],
        [author(index).record(1) for index in range(4)],
    ],
    ids=["twice", "left", "license", "licenses", "too many"],
)
def test_shared_view_has_admissible_members_only(records: list[Record]) -> None:
    """A shared view refuses duplicates, members that left, different licenses, and more members than the limit."""
    with pytest.raises(InvalidRequest):
        build_view(records, Settings.lan(members_max=3))


def test_shared_view_made_for_other_settings_is_refused() -> None:
    with pytest.raises(InvalidRequest):
        make_engine(ME, Settings.lan(license_id="other"), shared_view=shared_view_of(PEER))
    with pytest.raises(InvalidRequest):
        make_engine(ME, Settings.lan(members_max=1), shared_view=shared_view_of(PEER, SUBJECT))


def test_empty_shared_view_fits_every_license() -> None:
    assert repr(build_view([], LAN)) == repr(EMPTY_VIEW)
    engine = make_engine(ME, Settings.lan(license_id="other"), shared_view=build_view([], LAN))
    engine.start(0.0)
    assert engine.membership.live_count == 1


def test_shared_view_records_when_its_members_became_known() -> None:
    shared_view = build_view([PEER.record(1)], LAN, since=5_000.0)
    row = shared_view.rows[PEER.id]
    assert (row.since, row.gone_at, row.first_seen) == (5_000.0, 5_000.0, 5_000.0)
