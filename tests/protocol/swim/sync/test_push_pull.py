"""One sync between two engines: what each stage accepts, what it costs, and that both views are equal afterwards."""

import tracemalloc
from collections.abc import Sequence

import pytest

from shoal.protocol.error import MalformedMessage
from shoal.protocol.swim.context import Context
from shoal.protocol.swim.effects import KeyChangeReceived
from shoal.protocol.swim.engine import Engine
from shoal.protocol.swim.keys.keyring import Keyring
from shoal.protocol.swim.sync import push_pull as sync_module
from shoal.protocol.swim.sync.listing import END, MEMBERS_END, START, claims_about, position_of
from shoal.protocol.swim.sync.push_pull import EXPECTED, PushPullSync, SyncStage
from shoal.protocol.wire.message import (
    Claim,
    Join,
    KeyringOffer,
    StreamMessage,
    StreamPing,
    Summary,
    SyncBuckets,
    SyncClaims,
    SyncEnd,
    SyncKey,
    SyncRoot,
    SyncSummaries,
    Topic,
)
from shoal.protocol.wire.statement import Statement
from shoal.protocol.wire.sync import CLAIMS_MAX, SUMMARIES_MAX
from tests.protocol.swim.bench import ACCUSER, ME, PEER, SUBJECT, only
from tests.protocol.swim.sync.conversation import exchange, packet, pair, sync
from tests.protocol.wire.sample import author

ALL = bytes(range(256))


def crowd(count: int) -> list[Statement]:
    """Return records of many members like those of a real cluster."""
    tags = {"region": "global", "dc": "dc1"}
    return [author(1_000 + index).record(1_700_000_000_000, tags=tags) for index in range(count)]


@pytest.mark.slow
def test_sync_of_equal_views_is_short() -> None:
    """A sync of two equal views of 1,000 members takes two messages and 64 bytes at most."""
    one, other = pair(*crowd(1_000))
    conversation = sync(one, other)
    assert [type(message) for message in conversation.messages] == [SyncRoot, SyncEnd]
    assert conversation.size < 64


@pytest.mark.slow
def test_sync_of_ten_differences_in_a_thousand_moves_only_those() -> None:
    """Ten differing members among a thousand cost ten claims and less than 16 KiB."""
    people = crowd(1_000)
    one, other = pair(*people)
    for index in range(5):
        one.handle_packet(0.0, PEER.id, packet(author(3_000 + index).record(7)))
        other.handle_packet(0.0, ME.id, packet(author(4_000 + index).record(7)))
    conversation = sync(one, other)
    assert one.membership.hash.digest == other.membership.hash.digest
    claims = [claim for m in conversation.messages if isinstance(m, SyncClaims) for claim in m.claims]
    assert len(claims) == 10
    assert conversation.size < 16 * 1024


@pytest.mark.parametrize("forward", [True, False])
def test_sync_removes_every_kind_of_difference(forward: bool) -> None:
    """A sync removes every kind of difference: missing, outdated, accused, evicted and left members."""
    one, other = pair(SUBJECT.record(5), ACCUSER.record(5), author(7).record(5), author(8).record(5))
    one.handle_packet(0.0, PEER.id, packet(ACCUSER.accuse(SUBJECT.id, 5), author(9).record(5)))
    one.handle_packet(0.0, PEER.id, packet(author(7).record(6)))
    other.handle_packet(0.0, ME.id, packet(PEER.evict(SUBJECT.id, 5), author(8).record(5, has_left=True)))
    sync(*((one, other) if forward else (other, one)))
    assert one.membership.hash.digest == other.membership.hash.digest
    for engine in (one, other):
        member = engine.membership.get(SUBJECT.id)
        assert member is not None
        assert member.entry.accusations
        assert member.entry.eviction


@pytest.mark.slow
def test_sync_of_two_thousand_unknown_members_has_bounded_frames() -> None:
    one, other = pair()
    one.handle_packet(0.0, PEER.id, packet(*crowd(2_000)))
    sync(one, other)
    assert len(other.membership) == 2_002
    assert one.membership.hash.digest == other.membership.hash.digest


def test_sync_spreads_a_reap() -> None:
    one, other = pair(SUBJECT.record(5))
    for engine in (one, other):
        engine.handle_packet(0.0, ACCUSER.id, packet(ACCUSER.accuse(SUBJECT.id, 5)))
        engine.suspicions.declare_failed(0.0, SUBJECT.id)
    one.handle_packet(0.0, PEER.id, packet(PEER.evict(SUBJECT.id, 5, prune=True)))
    assert one.membership.get(SUBJECT.id) is None
    sync(one, other)
    other.handle_timer(0.0)
    assert other.membership.get(SUBJECT.id) is None
    assert one.membership.hash.digest == other.membership.hash.digest


def keyring_with(change):
    keyring = Keyring.generate(1, bytes)
    keyring.merge_change(change, lambda _: 0.0)
    return keyring


def test_sync_exchanges_keyrings_that_differ() -> None:
    """Two sides with different keyrings offer them, although their views are equal."""
    one, other = pair()
    ours, theirs = ME.add_key(b"k" * 32), PEER.add_key(b"l" * 32)
    one.keys.set_keys(0.0, keyring_with(ours), None)
    other.keys.set_keys(0.0, keyring_with(theirs), None)
    conversation = sync(one, other)
    assert [m.changes for m in conversation.messages if isinstance(m, KeyringOffer)] == [(ours,), (theirs,)]
    assert only(KeyChangeReceived, one.context.drain()) == [KeyChangeReceived(PEER.id, theirs)]
    assert only(KeyChangeReceived, other.context.drain()) == [KeyChangeReceived(ME.id, ours)]


@pytest.mark.parametrize("forward", [True, False])
def test_sync_sends_revocations_before_it_offers_keys(forward: bool) -> None:
    """A sync sends revocations before it offers keys, and facts after them.

    No member holds a new key that has not learned from whom it is to be kept.
    """
    one, other = pair(SUBJECT.record(5))
    added = ME.add_key(b"k" * 32)
    one.keys.set_keys(0.0, keyring_with(added), None)
    one.handle_packet(0.0, ME.id, packet(ME.revoke(SUBJECT.id, 7)))
    one.put_fact(0.0, 1, b"key", b"value")
    order: list[str] = []
    for message in sync(*((one, other) if forward else (other, one))).messages:
        if isinstance(message, KeyringOffer):
            order.append("keys")
        elif isinstance(message, SyncClaims):
            order += [type(claim.statement).__name__ for claim in message.claims]
    assert [kind for kind in dict.fromkeys(order) if kind != "Record"] == ["Revocation", "keys", "Fact"]


def test_sync_accepts_one_offer_of_keys() -> None:
    """A second offer of keys, or one between equal keyrings, raises MalformedMessage."""
    one, other = pair()
    side = waiting(one, other, SyncStage.PAGE)
    with pytest.raises(MalformedMessage, match="already received, or the keyrings match"):
        side.receive(0.0, KeyringOffer(()))
    side = exchange(one, other, SyncStage.ROOT)
    side.receive(0.0, SyncRoot(bytes(16), b"x" * 16))
    side.next_message(0.0)
    side.receive(0.0, KeyringOffer(()))
    assert isinstance(side.next_message(0.0), KeyringOffer)
    with pytest.raises(MalformedMessage):
        side.receive(0.0, KeyringOffer(()))


MESSAGES: list[StreamMessage] = [
    SyncRoot(bytes(16), bytes(16)),
    SyncBuckets(bytes(4_096), bytes(16)),
    SyncSummaries(b"", START, END, ()),
    SyncClaims((), (), (), True),
    SyncEnd(),
    KeyringOffer(()),
    StreamPing(1),
    Join(Claim(SUBJECT.record())),
]


def waiting(one: Engine, other: Engine, stage: SyncStage) -> PushPullSync:
    """Return a side in a stage, with nothing left to send."""
    begins = stage in (SyncStage.ANSWER, SyncStage.CLAIMS, SyncStage.KEYS, SyncStage.END)
    side = exchange(one, other, SyncStage.ANSWER if begins else SyncStage.ROOT)
    side.next_message(0.0)
    if stage is SyncStage.CLAIMS:
        side.receive(0.0, SyncBuckets(bytes(4_096), bytes(16)))
    elif stage is SyncStage.KEYS:
        side.receive(0.0, SyncBuckets(one.membership.hash.encode_buckets(), b"x" * 16))
    elif stage is SyncStage.END:
        side.receive(0.0, SyncBuckets(one.membership.hash.encode_buckets(), bytes(16)))
    elif stage is not SyncStage.ROOT and stage is not SyncStage.ANSWER:
        side.receive(0.0, SyncRoot(bytes(16), bytes(16)))
    if stage is SyncStage.DONE:
        while side.next_message(0.0):
            pass
        side.receive(0.0, SyncEnd())
    while side.next_message(0.0):
        pass
    assert side.stage is stage
    return side


@pytest.mark.parametrize("stage", SyncStage)
@pytest.mark.parametrize("message", MESSAGES, ids=lambda message: type(message).__name__)
def test_sync_stage_accepts_only_expected_messages(stage: SyncStage, message: StreamMessage) -> None:
    """Each stage accepts its own messages; any other raises MalformedMessage and leaves the stage."""
    one, other = pair()
    side = waiting(one, other, stage)
    if isinstance(message, EXPECTED[stage]) and not (stage is SyncStage.PAGE and isinstance(message, KeyringOffer)):
        side.receive(0.0, message)
        assert side.has_more or isinstance(message, KeyringOffer | SyncClaims | SyncEnd)
    else:
        with pytest.raises(MalformedMessage):
            side.receive(0.0, message)
        assert side.stage is stage


def test_sync_side_refuses_a_request_during_its_answer() -> None:
    """A new request to a side that has not sent its whole answer raises MalformedMessage."""
    one, other = pair(*(author(3_000 + index).record() for index in range(200)))
    side = waiting(one, other, SyncStage.PAGE)
    side.receive(0.0, SyncSummaries(ALL, START, END, ()))
    assert side.next_message(0.0)
    assert side.has_more
    with pytest.raises(MalformedMessage):
        side.receive(0.0, SyncSummaries(ALL, START, END, ()))


A_LINE = Summary(Topic.MEMBER, SUBJECT.id, 1, bytes(16))
A_PLACE = position_of((Topic.MEMBER, SUBJECT.id))
STRETCHES = {
    "one that goes back": SyncSummaries(ALL, START, END, ()),
    "an empty one": SyncSummaries(ALL, MEMBERS_END, MEMBERS_END, ()),
    "a line behind its end": SyncSummaries(ALL, MEMBERS_END, A_PLACE, (A_LINE,)),
    "a line before its beginning": SyncSummaries(ALL, MEMBERS_END, END, (A_LINE,)),
    "a line of another bucket": SyncSummaries(b"", A_PLACE[:1], MEMBERS_END, (A_LINE,)),
    "a line twice": SyncSummaries(ALL, A_PLACE[:1], MEMBERS_END, (A_LINE, A_LINE)),
    "one that ends early": SyncSummaries(ALL, START, A_PLACE, (A_LINE,)),
}


@pytest.mark.parametrize("stretch", STRETCHES.values(), ids=STRETCHES)
def test_sync_pages_must_be_consecutive_and_sorted(stretch: SyncSummaries) -> None:
    """This keeps a peer from forcing repeated comparisons, or tying up more than one page of memory."""
    one, other = pair()
    side = waiting(one, other, SyncStage.PAGE)
    if stretch.after == START and stretch.until == END:
        side.receive(0.0, SyncSummaries(ALL, START, MEMBERS_END, ()))
        while side.next_message(0.0):
            pass
    with pytest.raises(MalformedMessage):
        side.receive(0.0, stretch)


def test_sync_requests_beyond_the_listing_are_refused() -> None:
    """Requests for more members than were listed raise MalformedMessage, in however many frames they come."""
    one, other = pair()
    side = waiting(one, other, SyncStage.CLAIMS)
    wanted = tuple((Topic.MEMBER, author(3_000 + index).id) for index in range(SUMMARIES_MAX))
    side.receive(0.0, SyncClaims((), wanted, (), False))
    with pytest.raises(MalformedMessage, match="requested more entries"):
        side.receive(0.0, SyncClaims((), ((Topic.MEMBER, SUBJECT.id),), (), False))


def test_sync_sends_a_member_requested_twice_once() -> None:
    """A member that is requested many times is sent once, so that a small request has no large answer."""
    one, other = pair(SUBJECT.record(5))
    side = waiting(one, other, SyncStage.CLAIMS)
    side.receive(0.0, SyncClaims((), ((Topic.MEMBER, SUBJECT.id),) * SUMMARIES_MAX, (), True))
    answer = list(iter(lambda: side.next_message(0.0), None))
    assert [len(m.claims) for m in answer if isinstance(m, SyncClaims)] == [1]


@pytest.mark.slow
def test_sync_frame_is_composed_when_it_is_sent(monkeypatch: pytest.MonkeyPatch) -> None:
    """Each frame is composed when it is sent: for 2,000 requested members about a hundred are looked up at a time."""
    looked_up: list[SyncKey] = []

    def look_up(context: Context, now: float, key: SyncKey, *, to_newcomer: bool) -> Sequence[Claim]:
        looked_up.append(key)
        return claims_about(context, now, key, to_newcomer=to_newcomer)

    monkeypatch.setattr(sync_module, "claims_about", look_up)
    one, other = pair(*(author(3_000 + index).record() for index in range(2_000)))
    side = waiting(one, other, SyncStage.PAGE)
    side.receive(0.0, SyncSummaries(ALL, START, END, ()))
    frames = 0
    while side.next_message(0.0):
        frames += 1
        assert len(looked_up) <= (frames + 1) * CLAIMS_MAX
    assert frames >= 4
    assert len(looked_up) == 2_002  # the two of the pair, too


@pytest.mark.slow
def test_sync_with_a_slow_reader_holds_no_listing() -> None:
    """A sync with a slow reader holds no whole listing, so a peer that opens many streams does not fill the memory."""
    one, other = pair(*(author(3_000 + index).record() for index in range(2_000)))
    side = waiting(one, other, SyncStage.PAGE)
    tracemalloc.start()
    try:
        side.receive(0.0, SyncSummaries(ALL, START, MEMBERS_END, ()))
        assert side.has_more
        assert tracemalloc.get_traced_memory()[0] < 2_000 * 30
    finally:
        tracemalloc.stop()


def test_sync_ages_stay_within_the_decoders_bound() -> None:
    """The age of a leave that is claimed to be a hundred years old stays within the decoder's bound an hour later."""
    one, other = pair(SUBJECT.record(5))
    hundred_years_s = 100 * 365 * 86_400
    leaver = author(7)
    one.handle_packet(0.0, PEER.id, packet(leaver.record(5)))
    other.handle_packet(0.0, PEER.id, packet(leaver.record(5)))
    one.handle_packet(0.0, PEER.id, packet(leaver.record(6, has_left=True), age_s=hundred_years_s))
    one.handle_timer(0.0)
    assert one.membership.get(leaver.id) is None
    sync(one, other, now=3_600.0)
