"""What a holder of the cluster key must not make an honest node do."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from shoal.protocol.purpose import Purpose
from shoal.protocol.refusal import Refusal
from shoal.protocol.status import Status
from shoal.protocol.swim.effects import Dial, ForgetContact, PersistContact, Send, StreamVerdict
from shoal.protocol.swim.members import address_book
from shoal.protocol.swim.members.membership import LIST_FACTOR_MAX
from shoal.protocol.swim.members.name_index import NameIndex
from shoal.protocol.swim.settings import Settings
from shoal.protocol.swim.sync.join_check import Candidate
from shoal.protocol.swim.sync.reasons import SyncReason
from shoal.protocol.swim.updates.claim_filter import ACCUSATIONS_BURST
from shoal.protocol.ulid import MemberId
from shoal.protocol.wire.message import Ack, Claim, Forgotten, Packet, Ping, PingReq
from shoal.protocol.wire.statement import Process
from tests.protocol.swim.bench import (
    FIRST,
    ME,
    PEER,
    SUBJECT,
    advance,
    deliver_claim,
    deliver_message,
    messages_to,
    only,
    started,
    status,
)
from tests.protocol.wire.sample import author

NEW = author(9)


def test_repeated_accusation_does_not_silence_its_accuser() -> None:
    """An insider crowds an honest accusation out of the eight that are kept, and repeats it: the next one counts."""
    crowd = [author(100 + number) for number in range(200)]
    engine = started(ME, None, PEER.record(FIRST), SUBJECT.record(FIRST), NEW.record(FIRST))
    for who in crowd:
        deliver_claim(engine, 0.0, who.accuse(NEW.id, FIRST))
    for _ in range(2 * ACCUSATIONS_BURST):
        deliver_claim(engine, 0.0, PEER.accuse(NEW.id, FIRST), sender=crowd[0])
    member = engine.membership.get(NEW.id)
    assert member is not None
    assert PEER.accuse(NEW.id, FIRST) not in member.entry.accusations
    deliver_claim(engine, 0.0, PEER.accuse(SUBJECT.id, FIRST))
    assert status(engine) is Status.SUSPECT


def test_packet_of_many_pings_is_answered_once() -> None:
    """A packet of 60 pings gets one answer: the sender's address may be forged, and 60 would amplify an attack."""
    engine = started(ME, None, *(author(10 + index).record(FIRST) for index in range(20)))
    pings = tuple(Ping(number) for number in range(60))
    effects = engine.handle_introduced(0.0, PEER.id, Packet(pings), PEER.record(FIRST))
    assert messages_to(effects, PEER.id).count(Ack(0, engine.membership.hash.hint)) == 1
    assert len([send for send in only(Send, effects) if send.to == PEER.id]) == 1


def test_packet_of_many_ping_requests_asks_one_target_once() -> None:
    """A packet of 60 ping requests for one target causes one ping, so that a relay does not amplify traffic."""
    engine = started(ME, None, PEER.record(FIRST), SUBJECT.record(FIRST))
    requests = tuple(PingReq(number, SUBJECT.id, 500) for number in range(60))
    effects = engine.handle_packet(0.0, PEER.id, Packet(requests))
    assert len([send for send in only(Send, effects) if send.to == SUBJECT.id]) == 1


def test_newcomer_that_claims_the_holders_address_does_not_have_it_accused() -> None:
    """A newcomer that claims a live member's address and name is refused; the member is neither accused nor evicted."""
    engine = started(ME, None, PEER.record(FIRST))
    claimed = Candidate(NEW.id, NEW.key, "n2", "", PEER.record(FIRST).address, Purpose.JOIN, Process(1, 1))
    effects = engine.handle_stream_proposed(0.0, 7, claimed, dialled=False)
    (ping,) = [message for message in messages_to(effects, PEER.id) if isinstance(message, Ping)]
    answered = deliver_message(engine, 0.1, Ack(ping.number, 0))
    assert only(StreamVerdict, answered) == [StreamVerdict(7, Refusal.NAME_IN_USE)]
    holder = engine.membership.get(PEER.id)
    assert holder is not None
    assert (holder.entry.accusations, holder.entry.eviction) == ((), None)


def test_shared_names_are_shown_without_a_scan(monkeypatch: pytest.MonkeyPatch) -> None:
    """The display names of members that share a name cost no scan of them: with 3,000 of one name a scan took 5 s."""
    membership = started().membership
    monkeypatch.setattr(NameIndex, "ids", None)
    for index in range(100, 1, -1):
        membership.apply(0.0, Claim(author(index).record(FIRST, name="same")))
    shown = [membership.shown_name(member) for member in membership if member.record.name == "same"]
    assert (shown.count("same"), len(set(shown))) == (1, 99)
    assert membership.name_holder("same") is membership.get(author(2).id)


@pytest.mark.slow
@given(st.lists(st.tuples(st.integers(2, 6), st.integers(1, 9), st.sampled_from(["x", "y"]), st.booleans())))
def test_name_belongs_to_the_live_member_of_the_smallest_id(claims: list[tuple[int, int, str, bool]]) -> None:
    """The holder of a name is its live member of the smallest id, whatever records arrive in whatever order."""
    membership = started().membership
    for who, incarnation, name, has_left in claims:
        membership.apply(0.0, Claim(author(who).record(incarnation, name=name, has_left=has_left)))
        if who == 2 and (held := membership.get(author(2).id)) is not None:
            membership.mark_failed(0.0, held)
    for name in ("x", "y"):
        bearers = [member for member in membership if member.record.name == name]
        newest = max((member.id for member in bearers), default=None)
        assert membership.names.holder(name) == min((one.id for one in bearers if one.is_live), default=newest)
        assert membership.names.is_disputed(name) == (sum(member.is_live for member in bearers) > 1)
        assert set(membership.names.ids(name)) == {member.id for member in bearers}


def test_identity_churn_leaves_the_list_bounded() -> None:
    """Identities that join and leave endlessly keep the list bounded: the seats, and twice as many that left."""
    engine = started(ME, Settings.lan(members_max=4), SUBJECT.record(FIRST))
    for index in range(10, 60):
        deliver_claim(engine, 0.0, author(index).record(FIRST))
        deliver_claim(engine, 0.0, author(index).record(FIRST, has_left=True))
    assert len(engine.membership) == 2 + LIST_FACTOR_MAX * 4
    assert status(engine, SUBJECT) is Status.ALIVE
    assert status(engine, author(59)) is Status.LEFT
    assert status(engine, author(10)) is None


def test_awareness_is_raised_by_accusations_only() -> None:
    """Only an accusation raises the awareness score: a node that was reaped or evicted need not be slow."""
    engine = started(ME, None, PEER.record(FIRST))
    deliver_message(engine, 0.0, Forgotten(ME.id, engine.local.incarnation))
    deliver_claim(engine, 0.0, PEER.evict(ME.id, engine.local.incarnation))
    assert engine.local.incarnation == FIRST + 2
    assert engine.context.awareness.score == 0
    deliver_claim(engine, 0.0, PEER.accuse(ME.id, engine.local.incarnation))
    assert engine.context.awareness.score == 1


def test_disk_has_the_contacts_of_the_address_book(monkeypatch: pytest.MonkeyPatch) -> None:
    """The contacts on disk are those in the address book, also when a failed member finds no room there."""
    monkeypatch.setattr(address_book, "CONTACTS_MAX", 3)
    engine = started()
    stored: set[MemberId] = set()
    passers = [author(20 + number) for number in range(10)]
    effects = [effect for who in passers for effect in deliver_claim(engine, 0.0, who.record(FIRST))]
    effects += advance(engine, 120.0)
    assert engine.membership.live_count == 1
    for effect in effects:
        if isinstance(effect, PersistContact):
            stored.add(effect.contact.id)
        elif isinstance(effect, ForgetContact):
            stored.discard(effect.id)
    assert stored == set(engine.context.book.ids())
    assert engine.context.book._attempts.keys() <= stored


def test_displaced_contact_is_stored_again_once_it_fails() -> None:
    """A member that was displaced from the address book is stored again once it fails, and is reconnected to.

    Otherwise an insider that fills the book with 32,768 identities could keep a partition from healing.
    """
    engine = started(ME, None, PEER.record(FIRST), SUBJECT.record(FIRST))
    engine.context.book.remove(SUBJECT.id)
    deliver_claim(engine, 0.0, PEER.accuse(SUBJECT.id, FIRST))
    effects = advance(engine, 60.0)
    assert SUBJECT.id in [effect.contact.id for effect in only(PersistContact, effects)]
    assert engine.context.book.next_due_at() is not None


def test_slow_sync_with_one_peer_delays_no_other() -> None:
    """A peer that never ends its sync delays no sync with other peers; one with itself waits until that has ended."""
    engine = started(ME, None, PEER.record(FIRST), SUBJECT.record(FIRST))
    engine.syncs.request(1.0, PEER.id, SyncReason.RECONNECTED)
    (dial,) = only(Dial, engine.context.drain())
    engine.handle_stream_opened(1.0, dial.stream, PEER.id)
    engine.syncs.request(2.0, SUBJECT.id, SyncReason.RECONNECTED)
    assert [second.to for second in only(Dial, engine.context.drain())] == [SUBJECT.id]
    engine.syncs.request(30.9, PEER.id, SyncReason.RECONNECTED)
    assert only(Dial, engine.context.drain()) == []
    engine.handle_stream_closed(31.0, dial.stream, None, "timed out")
    engine.syncs.request(32.0, PEER.id, SyncReason.RECONNECTED)
    assert [again.to for again in only(Dial, engine.context.drain())] == [PEER.id]


def test_records_of_one_member_are_rate_limited() -> None:
    """Records of one member are accepted at a bounded rate: each costs every node a log line and a broadcast."""
    engine = started(ME, None, PEER.record(FIRST))
    for index in range(1, 1_001):
        deliver_claim(engine, index / 1_000, PEER.record(FIRST + index))
    assert engine.counters.records_over_budget >= 900
    deliver_claim(engine, 2.0, PEER.record(FIRST + 2_000))
    member = engine.membership.get(PEER.id)
    assert member is not None
    assert member.record.incarnation == FIRST + 2_000
