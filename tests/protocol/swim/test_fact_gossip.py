"""Facts by gossip and sync: which are accepted, answered, relayed and refused, and what is sent before them."""

from collections.abc import Sequence

import pytest

from shoal.protocol.swim.effects import Effect, FactMerged, Send
from shoal.protocol.swim.engine import Engine
from shoal.protocol.swim.facts import publisher
from shoal.protocol.swim.facts.publisher import FACTS_BURST, SYNCED_PERIOD, WATERMARKS_BURST
from shoal.protocol.swim.sync.push_pull import PushPullSync, SyncStage
from shoal.protocol.ulid import MemberId
from shoal.protocol.wire.claim import encoded_claim_size
from shoal.protocol.wire.fact import Fact
from shoal.protocol.wire.message import Claim, Packet, StreamMessage
from shoal.protocol.wire.packet import encode_packet
from shoal.protocol.wire.statement import statement_digest
from shoal.protocol.wire.stream import decode_stream_message, encode_stream_message
from tests.protocol.swim.bench import (
    ME,
    PEER,
    SUBJECT,
    advance,
    deliver_claim,
    exchange_messages,
    only,
    started,
    statements_to,
)
from tests.protocol.wire.fact_sample import sign_fact, sign_watermark
from tests.protocol.wire.sample import Author, author, open_any
from tests.support.effort import long_cases

T = 1_700_000_000_000
STRANGER = author(9)


def quiet_engine() -> Engine:
    """Return an engine that lists a peer and an owner of facts, with empty broadcast queues."""
    engine = started(ME, None, PEER.record(), SUBJECT.record())
    engine.gossip.queue._sent.clear()
    engine.gossip.queue._classes[:] = [{}]
    engine.gossip.queue._by_subject.clear()
    engine.gossip.queue.size = 0
    return engine


def published(effects: list[Effect]) -> list[Fact | None]:
    """Return the facts that the effects publish."""
    return [effect.fact for effect in only(FactMerged, effects)]


def held(engine: Engine, who: Author = SUBJECT) -> set[bytes]:
    """Return the raw facts that the engine holds of one owner."""
    return {fact.raw for fact in engine.membership.facts.of(who.id).values()}


# --- accepting --------------------------------------------------------------------------------------


def test_fact_of_a_member_is_stored_published_and_handed_to_the_tree() -> None:
    engine = quiet_engine()
    fact = sign_fact(SUBJECT, b"web", T, b"80")
    assert published(deliver_claim(engine, 3.0, fact)) == [fact]
    assert list(engine.fact_tree.outbox.values()) == [fact]
    assert not published(deliver_claim(engine, 3.1, fact))
    assert held(engine) == {fact.raw}


def test_fact_of_an_unlisted_owner_is_dropped() -> None:
    """A fact whose owner is not listed is dropped, also when the owner's record arrives later."""
    engine = quiet_engine()
    root = engine.membership.hash.digest
    assert deliver_claim(engine, 1.0, sign_fact(STRANGER, b"web", T, b"80")) == []
    assert (len(engine.membership.facts), engine.membership.hash.digest) == (0, root)
    deliver_claim(engine, 1.0, STRANGER.record())
    assert held(engine, STRANGER) == set()


def test_fact_in_one_packet_with_its_owners_record_is_accepted() -> None:
    """A fact that arrives in one packet with its owner's record is accepted: the record stands first."""
    engine = quiet_engine()
    fact = sign_fact(STRANGER, b"web", T, b"80")
    engine.handle_packet(1.0, PEER.id, Packet((), (Claim(STRANGER.record()), Claim(fact))))
    assert held(engine, STRANGER) == {fact.raw}


def test_stale_fact_is_answered_once_per_interval() -> None:
    """An outdated fact is answered with the newer one, or with the watermark, once per interval, sender and key."""
    engine = quiet_engine()
    new, watermark = sign_fact(SUBJECT, b"web", T + 9, b"81"), sign_watermark(SUBJECT, T + 5)
    old, gone = sign_fact(SUBJECT, b"web", T + 6, b"80"), sign_fact(SUBJECT, b"db", T, b"1")
    for fact in (new, watermark):
        deliver_claim(engine, 1.0, fact)
    advance(engine, 20.0)
    assert statements_to(deliver_claim(engine, 20.0, old), PEER.id) == [new]
    assert statements_to(deliver_claim(engine, 20.1, gone), PEER.id) == [watermark]
    assert statements_to(deliver_claim(engine, 20.2, old), PEER.id) == []
    assert statements_to(deliver_claim(engine, 20.2, old, sender=SUBJECT), SUBJECT.id) == [new]
    assert statements_to(deliver_claim(engine, 21.1, old), PEER.id) == [new]


def test_watermark_is_published_without_the_facts_it_removes() -> None:
    """A watermark removes older facts and is published alone; listeners conclude which facts it removes."""
    engine = quiet_engine()
    facts = [sign_fact(SUBJECT, b"%d" % n, T + n, b"v") for n in range(5)]
    for fact in facts:
        deliver_claim(engine, 1.0, fact)
    watermark = sign_watermark(SUBJECT, T + 3)
    assert published(deliver_claim(engine, 1.0, watermark)) == [watermark]
    assert held(engine) == {facts[4].raw, watermark.raw}


# --- budgets ----------------------------------------------------------------------------------------


@pytest.mark.slow
def test_gossiped_facts_are_rate_limited_per_owner() -> None:
    """Beyond its budget an owner's gossiped facts are dropped until time has passed; other owners keep theirs."""
    engine = quiet_engine()
    for n in range(FACTS_BURST + 50):
        deliver_claim(engine, 1.0, sign_fact(SUBJECT, b"web", T + n, b"v"))
    (fact,) = engine.membership.facts.of(SUBJECT.id).values()
    assert fact.version == T + FACTS_BURST - 1
    assert published(deliver_claim(engine, 1.0, sign_fact(PEER, b"web", T, b"v")))
    assert not published(deliver_claim(engine, 1.0, sign_fact(SUBJECT, b"web", T + 9_000, b"v")))
    assert published(deliver_claim(engine, 1.2, sign_fact(SUBJECT, b"web", T + 9_001, b"v")))


def test_synced_facts_are_rate_limited_per_owner(monkeypatch: pytest.MonkeyPatch) -> None:
    """An owner may sync all its facts and change each once; beyond that a rate limits it, and no other owner."""
    monkeypatch.setattr(publisher, "SYNCED_BURST", 20)
    engine = quiet_engine()

    def sync(at: float, *facts: Fact) -> int:
        engine.updates.accept_all(at, PEER.id, [Claim(fact) for fact in facts])
        return len(published(engine.context.drain()))

    assert sync(1.0, *(sign_fact(SUBJECT, b"%d" % n, T, b"v") for n in range(30))) == 20
    assert sync(1.0, sign_fact(PEER, b"web", T, b"v")) == 1
    interval_s = engine.context.settings.probe_interval_s
    later = [sign_fact(SUBJECT, b"%d" % n, T, b"v") for n in range(30)]
    assert sync(1.0 + 5.5 * SYNCED_PERIOD * interval_s, *later) == 5
    assert sync(1.0 + 60 * interval_s, *later) == 5
    assert len(held(engine)) == 30


def test_watermarks_of_one_owner_have_a_separate_budget() -> None:
    """Watermarks have a smaller budget than facts: each costs a scan of all facts of its owner, who needs few."""
    engine = quiet_engine()
    deliver_claim(engine, 1.0, sign_fact(SUBJECT, b"web", T + 1_000, b"v"))
    count = sum(bool(published(deliver_claim(engine, 1.0, sign_watermark(SUBJECT, T + n)))) for n in range(100))
    assert count == WATERMARKS_BURST
    assert published(deliver_claim(engine, 1.0, sign_fact(SUBJECT, b"web", T + 1_001, b"v")))


@pytest.mark.slow
def test_equivocator_has_no_more_than_its_budget() -> None:
    """Facts of the same version with ever larger digests spend the budget like any other news."""
    engine = quiet_engine()
    rising = [sign_fact(SUBJECT, b"web", T, b"v%d" % n) for n in range(FACTS_BURST + 200)]
    rising.sort(key=statement_digest)
    count = sum(bool(published(deliver_claim(engine, 1.0, fact))) for fact in rising)
    assert count <= FACTS_BURST + 1


@pytest.mark.slow
def test_facts_below_a_watermark_cost_no_budget() -> None:
    """Facts older than the watermark cost no budget, so a peer that replays them cannot block the owner's news."""
    engine = quiet_engine()
    deliver_claim(engine, 1.0, sign_watermark(SUBJECT, T + 100_000))
    for n in range(FACTS_BURST + 50):
        deliver_claim(engine, 1.0, sign_fact(SUBJECT, b"%d" % n, T + n, b"v"))
    fact = sign_fact(SUBJECT, b"web", T + 200_000, b"v")
    assert published(deliver_claim(engine, 1.0, fact)) == [fact]


# --- relaying ---------------------------------------------------------------------------------------


def sent_until(engine: Engine, until: float) -> list[Send]:
    """Run the engine's timers up to a time; return what it sent."""
    return only(Send, advance(engine, until))


def test_fact_set_after_a_leave_is_not_sent() -> None:
    """Facts that are set on a node that left are stored, and not sent until it returns."""
    engine = quiet_engine()
    engine.leave(1.0)
    advance(engine, 8.0)
    assert published(engine.put_fact(8.0, T, b"web", b"80"))
    assert all(not isinstance(c.statement, Fact) for send in sent_until(engine, 20.0) for c in send.packet.claims)


# --- syncs ------------------------------------------------------------------------------------------


class SyncListener:
    """Merges what a sync brings into an engine, as the engine's own update handler does."""

    def __init__(self, engine: Engine) -> None:
        self._engine = engine
        self.endorse = engine.updates.endorse

    def accept_all(self, now: float, sender: MemberId, claims: Sequence[Claim]) -> list[Claim]:
        """Merge claims."""
        return self._engine.updates.accept_all(now, sender, claims)

    def handle_forgotten(self, now: float, id: MemberId, incarnation: int, age_s: int) -> None:
        """Merge the record of a reaped member."""
        self._engine.updates.handle_forgotten(now, id, incarnation, age_s)


def sync(initiator: Engine, responder: Engine) -> int:
    """Run a sync with every message encoded and decoded; return its size in bytes."""
    here = PushPullSync(
        initiator.context, responder.context.own_id, SyncListener(initiator), initiator.keys, SyncStage.ANSWER
    )
    there = PushPullSync(
        responder.context, initiator.context.own_id, SyncListener(responder), responder.keys, SyncStage.ROOT
    )
    size = 0

    def carry(message: StreamMessage) -> StreamMessage:
        nonlocal size
        data = encode_stream_message(message)
        size += len(data)
        return decode_stream_message(data, open_any)

    exchange_messages(here, there, 10.0, carry)
    assert here.is_done
    assert there.is_done
    for engine in (initiator, responder):
        engine.updates.pop_replies()
        engine.context.drain()
    return size


def pair() -> tuple[Engine, Engine]:
    """Return two engines that list each other and an owner of facts."""
    one = started(ME, None, SUBJECT.record())
    other = started(PEER, None, SUBJECT.record())
    deliver_claim(one, 0.0, other.local.record)
    deliver_claim(other, 0.0, one.local.record)
    return one, other


def fill(engine: Engine, who: Author, count: int, first: int = 0) -> None:
    """Store facts of one owner in an engine, without gossip."""
    for n in range(first, first + count):
        engine.membership.facts.merge(sign_fact(who, b"%d" % n, T + n, b"v" * 30))


def test_sync_brings_facts_both_ways() -> None:
    """A sync brings either side what it lacks: newer facts, tombstones, watermarks, and large ones."""
    one, other = pair()
    fill(one, SUBJECT, 300)
    fill(other, SUBJECT, 300, first=200)
    only_here, only_there = sign_fact(SUBJECT, b"here", T + 901, bytes(3_000)), sign_fact(SUBJECT, b"there", T + 900)
    for engine, facts in (
        (one, [only_here, sign_fact(SUBJECT, b"7", T + 999, b"new"), sign_fact(SUBJECT, b"pair", T + 500, b"a")]),
        (other, [only_there, sign_watermark(SUBJECT, T + 5), sign_fact(SUBJECT, b"pair", T + 500, b"b")]),
    ):
        for fact in facts:
            engine.membership.facts.merge(fact)
    sync(one, other)
    assert held(one) == held(other)
    assert one.membership.hash.digest == other.membership.hash.digest
    assert len(held(one)) == 500 - 6 + 3 + 1
    assert sync(one, other) <= 40  # two digests, and the end


@pytest.mark.slow
def test_sync_of_facts_costs_what_differs() -> None:
    """A sync costs what differs: one new fact among thousands takes a few summaries and that fact."""
    one, other = pair()
    for engine in (one, other):
        fill(engine, SUBJECT, 4_000)
    one.membership.facts.merge(sign_fact(SUBJECT, b"new", T, b"v"))
    assert sync(one, other) < 2_048 + 3_000
    assert held(one) == held(other)


def test_sync_drops_facts_of_an_unlisted_owner() -> None:
    one, other = pair()
    deliver_claim(other, 0.0, STRANGER.record())
    other.membership.facts.merge(sign_fact(STRANGER, b"web", T, b"v"))
    one.membership._forgotten[STRANGER.id] = (9, 0.0)
    sync(one, other)
    assert held(one, STRANGER) == set()


@pytest.mark.slow
@pytest.mark.parametrize("facts_each", [300, *long_cases(7_000)])
def test_large_sync_continues_across_pages(facts_each: int) -> None:
    one, other = pair()
    owners = [author(n) for n in range(300, 310)]
    for who in owners:
        deliver_claim(one, 0.0, who.record())
        deliver_claim(other, 0.0, who.record())
        fill(one, who, facts_each)
    fill(one, SUBJECT, 1_500)
    sync(one, other)
    assert len(other.membership.facts) == len(one.membership.facts)


def test_sync_continues_after_a_frame_reaches_its_scan_limit(monkeypatch):
    """A frame ends after LINES_MAX lines even if it has room left; the next frames carry the rest."""
    monkeypatch.setattr("shoal.protocol.swim.sync.push_pull.LINES_MAX", 16)
    one, other = pair()
    fill(one, SUBJECT, 100)
    sync(one, other)
    assert len(other.membership.facts) == len(one.membership.facts) >= 100


def test_claim_size_of_a_fact_is_that_in_a_packet() -> None:
    fact = sign_fact(SUBJECT, b"web", T, bytes(300))
    empty = len(encode_packet(Packet()))
    assert len(encode_packet(Packet((), (Claim(fact),)))) - empty <= encoded_claim_size(Claim(fact))
