"""A node's own facts: how it publishes, removes, republishes and limits them, and meets those of an earlier start."""

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from shoal.protocol.error import InvalidRequest
from shoal.protocol.swim.effects import Effect, FactDropped, FactMerged, Send
from shoal.protocol.swim.engine import Engine
from shoal.protocol.swim.facts import publisher
from shoal.protocol.swim.members.fact_store import FactOutcome, Facts
from shoal.protocol.swim.members.view_hash import ViewHash
from shoal.protocol.wire.fact import FACT_KEY_SIZE_MAX, FACT_SIZE_MAX, WATERMARK_KEY, Fact, size_without_digest
from shoal.protocol.wire.message import Claim, Packet
from tests.protocol.swim.bench import ME, PEER, advance, deliver_claim, only, started, statements_to
from tests.protocol.wire.fact_sample import sign_fact, sign_watermark
from tests.protocol.wire.sample import author
from tests.support.effort import examples

T = 1_700_000_000_000
"""Unix time, in ms, of the first facts."""


def engine_with(*entries: tuple[bytes, bytes]) -> Engine:
    """Return an engine with a peer and some published facts of version T."""
    engine = started(ME, None, PEER.record())
    for key, value in entries:
        engine.put_fact(0.0, T, key, value)
    return engine


def own(engine: Engine) -> dict[bytes, bytes]:
    """Return the node's own facts by key, without tombstones and watermark."""
    return {fact.key: fact.value for fact in engine.membership.facts.of(ME.id).values() if fact.value}


def published(effects: list[Effect]) -> list[Fact | None]:
    """Return the facts that the effects publish."""
    return [effect.fact for effect in only(FactMerged, effects)]


# --- publishing -------------------------------------------------------------------------------------


def test_put_publishes_and_broadcasts_a_signed_fact() -> None:
    """A new fact is signed, has the wall clock's time as version, is published to listeners and broadcast."""
    engine = engine_with()
    (fact,) = published(engine.put_fact(0.0, T, b"web", b"80"))
    assert fact is not None
    assert (fact.owner, fact.key, fact.version, fact.value) == (ME.id, b"web", T, b"80")
    assert fact.raw[:64] == ME.sign(fact.raw[64:])
    sent = [claim.statement for send in only(Send, engine.handle_timer(0.0)) for claim in send.packet.claims]
    assert fact in sent


def test_put_of_the_same_value_publishes_nothing() -> None:
    engine = engine_with((b"web", b"80"))
    assert engine.put_fact(1.0, T + 1_000, b"web", b"80") == []


def test_versions_increase_when_the_clock_stops_or_goes_backward() -> None:
    engine = engine_with()
    facts = [published(engine.put_fact(0.0, at, b"k%d" % n, b"v"))[0] for n, at in enumerate((T, T, T - 9_000, T + 50))]
    assert [fact.version for fact in facts if fact] == [T, T + 1, T + 2, T + 50]


def test_remove_leaves_a_tombstone_of_a_larger_version() -> None:
    """Removing a fact leaves a tombstone of a larger version; removing an unknown one publishes nothing.

    The key can be used again.
    """
    engine = engine_with((b"web", b"80"))
    (fact,) = published(engine.put_fact(0.0, T, b"web", None))
    assert fact is not None
    assert (fact.value, fact.version) == (b"", T + 1)
    assert engine.put_fact(0.0, T, b"web", None) == []
    assert engine.put_fact(0.0, T, b"never", None) == []
    engine.put_fact(0.0, T, b"web", b"81")
    assert own(engine) == {b"web": b"81"}


def test_watermark_cannot_be_put_or_removed_by_hand() -> None:
    engine = engine_with()
    with pytest.raises(InvalidRequest, match="key of 1 to 512 bytes"):
        engine.put_fact(0.0, T, WATERMARK_KEY, b"v")
    assert engine.put_fact(0.0, T, WATERMARK_KEY, None) == []


BAD: dict[str, tuple[bytes, bytes, str]] = {
    "no value": (b"k", b"", "a fact must have a value and a key of 1 to 512 bytes"),
    "a key too long": (bytes(FACT_KEY_SIZE_MAX + 1), b"v", "a fact must have a value and a key of 1 to 512 bytes"),
    "too large": (b"k", bytes(4_000), "fact is too large: 4099 bytes (the limit is 4096)"),
}


@pytest.mark.parametrize(("key", "value", "sentence"), BAD.values(), ids=BAD)
def test_put_beyond_a_bound_is_refused_and_changes_nothing(key: bytes, value: bytes, sentence: str) -> None:
    """A fact beyond a bound raises InvalidRequest; the stored fact and the next version are unchanged."""
    engine = engine_with((b"k", b"before"))
    with pytest.raises(InvalidRequest) as refused:
        engine.put_fact(0.0, T, key, value)
    assert str(refused.value) == sentence
    assert own(engine) == {b"k": b"before"}
    (fact,) = published(engine.put_fact(0.0, T, b"next", b"v"))
    assert fact is not None
    assert fact.version == T + 1


def test_put_of_the_largest_fact_is_published() -> None:
    engine = engine_with()
    (fact,) = published(engine.put_fact(0.0, T, b"k", bytes(3_997)))
    assert fact is not None
    assert len(fact.raw) == FACT_SIZE_MAX


def test_put_beyond_the_count_is_refused(monkeypatch: pytest.MonkeyPatch) -> None:
    """A fact beyond the count raises InvalidRequest; held keys may still change, and a removal makes room."""
    monkeypatch.setattr(publisher, "OWN_FACTS_MAX", 3)
    engine = engine_with((b"a", b"1"), (b"b", b"1"), (b"c", b"1"))
    with pytest.raises(InvalidRequest, match=r"publishes 3 facts totaling \d+ bytes \(the limits are 3 facts"):
        engine.put_fact(0.0, T, b"d", b"1")
    engine.put_fact(0.0, T, b"a", b"2")
    engine.put_fact(0.0, T, b"b", None)
    engine.put_fact(0.0, T, b"d", b"1")
    assert own(engine) == {b"a": b"2", b"c": b"1", b"d": b"1"}


def test_put_beyond_the_total_size_is_refused(monkeypatch: pytest.MonkeyPatch) -> None:
    """A fact beyond the total size raises InvalidRequest; the fact that it replaces does not count."""
    monkeypatch.setattr(publisher, "OWN_FACTS_SIZE_MAX", 1_000)
    engine = engine_with((b"a", bytes(700)))
    with pytest.raises(InvalidRequest, match="publishes 1 facts totaling 799 bytes"):
        engine.put_fact(0.0, T, b"b", bytes(200))
    engine.put_fact(0.0, T, b"a", bytes(range(1, 201)))
    engine.put_fact(0.0, T, b"b", bytes(200))
    assert set(own(engine)) == {b"a", b"b"}


def test_bytes_are_counted_as_facts_come_and_go() -> None:
    engine = engine_with(*((b"%d" % n, b"v" * n) for n in range(1, 30)))
    for n in range(1, 20):
        engine.put_fact(0.0, T, b"%d" % n, None)
    standing = [fact for fact in engine.membership.facts.of(ME.id).values() if fact.value]
    assert engine.facts._live_count == len(standing) == 10
    assert engine.facts._size == sum(size_without_digest(fact) for fact in standing)


# --- compaction -------------------------------------------------------------------------------------


@pytest.mark.slow
def test_compaction_keeps_facts_and_bounds_tombstones() -> None:
    """A node that sets and removes facts endlessly holds its facts, a few tombstones and a watermark."""
    engine = engine_with((b"stays", b"1"))
    for n in range(400):
        engine.put_fact(10.0 * n, T + 10_000 * n, b"%d" % n, b"v")
        engine.put_fact(10.0 * n, T + 10_000 * n, b"%d" % n, None)
        advance(engine, 10.0 * n + 1.0)
        assert len(engine.membership.facts) <= 2 * publisher.TOMBSTONES_MIN
    assert own(engine) == {b"stays": b"1"}
    assert engine.membership.facts.get(ME.id, WATERMARK_KEY) is not None


@pytest.mark.slow
@settings(max_examples=examples(40), deadline=None)
@given(st.lists(st.tuples(st.integers(0, 9), st.sampled_from((b"", b"1", b"2"))), max_size=80), st.randoms())
def test_observer_that_missed_facts_converges_after_a_sync(faults: list[tuple[int, bytes]], random: object) -> None:
    """An observer that received part of the facts, in any order, ends with the owner's facts after a sync."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(publisher, "TOMBSTONES_MIN", 3)
        engine = engine_with()
        received: list[Fact] = []
        for n, (key, value) in enumerate(faults):
            received += [fact for fact in published(engine.put_fact(0.0, T + n, b"%d" % key, value or None)) if fact]
    random.shuffle(received)  # type: ignore[attr-defined]
    observer = Facts(ViewHash())
    for fact in received[: len(received) // 2]:
        observer.merge(fact)
    for fact in engine.membership.facts:
        observer.merge(fact)
    assert {f.raw for f in observer} == {f.raw for f in engine.membership.facts}
    for fact in received:
        assert observer.merge(fact) is not FactOutcome.NEWS


def test_compaction_removes_no_current_fact_at_an_observer() -> None:
    """A watermark removes no current fact at an observer that receives it first.

    Facts arrive in no certain order, and of more than 256 that are written again gossip drops the first: a watermark
    that is sent while they are on their way would remove current facts at observers.
    """
    engine = engine_with(*((b"stays%d" % n, b"1") for n in range(20)))
    observer = started(PEER, None, ME.record())
    for fact in list(engine.membership.facts):
        deliver_claim(observer, 0.0, fact, sender=ME)
    watermark = None
    for n in range(200):
        engine.put_fact(0.0, T + n, b"%d" % n, b"v")
        for news in published(engine.put_fact(0.0, T + n, b"%d" % n, None)):
            if news is not None and news.key == WATERMARK_KEY:
                watermark = news
        if watermark is not None:
            break
    if watermark is not None:  # published with the facts that were written again: it may arrive first
        deliver_claim(observer, 1.0, watermark, sender=ME)
    current = {fact.key for fact in observer.membership.facts.of(ME.id).values() if fact.value}
    assert current >= {b"stays%d" % n for n in range(20)}


def test_put_succeeds_when_tombstones_fill_the_quota(monkeypatch: pytest.MonkeyPatch) -> None:
    """A fact that is set within the bounds is held, although long keys leave large tombstones."""
    monkeypatch.setattr(publisher, "OWN_FACTS_SIZE_MAX", 20_000)
    monkeypatch.setattr("shoal.protocol.swim.members.fact_store.FACTS_SIZE_MAX", 40_000)
    engine = engine_with(*((b"s%d" % n, bytes(130)) for n in range(80)))
    for n in range(79):
        key = b"%03d" % n + bytes(500)
        engine.put_fact(0.0, T, key, b"v")
        assert own(engine).get(key) == b"v", n
        engine.put_fact(0.0, T, key, None)


# --- facts of an earlier start ----------------------------------------------------------------------


def test_old_fact_is_superseded_by_the_current_value() -> None:
    """A fact of an earlier start with another value and a later version is superseded by the current value."""
    engine = engine_with((b"web", b"80"))
    (fact,) = published(deliver_claim(engine, 1.0, sign_fact(ME, b"web", T + 500, b"79")))
    assert fact is not None
    assert (fact.version, fact.value) == (T + 501, b"80")
    (later,) = published(engine.put_fact(1.0, T + 10, b"other", b"v"))
    assert later is not None
    assert later.version == T + 502


def test_old_fact_is_superseded_by_one_of_the_largest_size() -> None:
    """A fact of the largest size can still be superseded, after a clock that began in 1970.

    Its size is limited so that the larger version of an earlier start fits.
    """
    engine, size = started(), 3_990
    with pytest.raises(InvalidRequest, match="the limit is 4096"):
        while engine.put_fact(0.0, 10, b"web", bytes(size)):
            size += 1
    (fact,) = published(deliver_claim(engine, 1.0, sign_fact(ME, b"web", T, b"79")))
    assert fact is not None
    assert (fact.version, len(fact.raw)) == (T + 1, FACT_SIZE_MAX)


def test_old_fact_without_a_current_one_is_removed() -> None:
    """A fact of an earlier start that the node no longer has, as after a lost disk, is removed by a tombstone."""
    engine = engine_with()
    (fact,) = published(deliver_claim(engine, 1.0, sign_fact(ME, b"old", T + 500, b"79")))
    assert fact is not None
    assert (fact.key, fact.version, fact.value) == (b"old", T + 501, b"")


def test_old_tombstone_is_adopted_and_an_outdated_one_answered() -> None:
    """A tombstone of an earlier start is adopted; an outdated one is answered with the current fact."""
    engine = engine_with((b"web", b"80"))
    tombstone = sign_fact(ME, b"old", T - 500)
    assert published(deliver_claim(engine, 1.0, tombstone)) == [tombstone]
    effects = deliver_claim(engine, 1.0, sign_fact(ME, b"web", T - 1))
    assert published(effects) == []
    assert statements_to(effects, PEER.id) == [engine.membership.facts.get(ME.id, b"web")]
    assert own(engine) == {b"web": b"80"}


def test_later_tombstone_of_an_earlier_start_is_superseded() -> None:
    """A tombstone of an earlier start with a later version does not remove the current fact: that is republished."""
    engine = engine_with((b"web", b"80"))
    (fact,) = published(deliver_claim(engine, 1.0, sign_fact(ME, b"web", T + 5)))
    assert fact is not None
    assert (fact.version, fact.value) == (T + 6, b"80")


def test_own_watermark_of_an_earlier_start_removes_no_current_fact() -> None:
    """A watermark of an earlier start removes no current fact: all are republished above it.

    The node adopts it, and republishes no fact that it had removed.
    """
    engine = engine_with((b"a", b"1"), (b"b", b"1"))
    engine.put_fact(0.0, T, b"b", None)
    watermark = sign_watermark(ME, T + 900)
    published_facts = published(deliver_claim(engine, 1.0, watermark))
    assert own(engine) == {b"a": b"1"}
    assert watermark in published_facts
    assert set(engine.membership.facts.of(ME.id)) == {b"a", WATERMARK_KEY}
    assert all(f.version > T + 900 for k, f in engine.membership.facts.of(ME.id).items() if k != WATERMARK_KEY)


def test_own_watermark_below_all_facts_republishes_none() -> None:
    engine = engine_with(*((b"%d" % n, b"v") for n in range(20)))
    watermark = sign_watermark(ME, T - 5_000)
    assert published(deliver_claim(engine, 1.0, watermark)) == [watermark]


def test_own_fact_wins_against_one_of_the_same_version() -> None:
    """Of two facts of the same version from different starts the current value wins at every observer."""
    for salt in (b"", b"1", b"2", b"3", b"4", b"5"):
        engine = engine_with((b"web", b"80"))
        foreign = sign_fact(ME, b"web", T, b"79", salt=salt)
        observer = Facts(ViewHash())
        observer.merge(foreign)
        for fact in (*engine.membership.facts, *published(deliver_claim(engine, 1.0, foreign))):
            assert fact is not None
            observer.merge(fact)
        held = observer.get(ME.id, b"web")
        assert held is not None
        assert held.value == b"80", salt


def test_own_fact_below_the_watermark_is_answered_with_it() -> None:
    engine = engine_with((b"a", b"1"))
    watermark = sign_watermark(ME, T + 900)
    deliver_claim(engine, 1.0, watermark)
    before = len(engine.membership.facts)
    effects = deliver_claim(engine, 2.0, sign_fact(ME, b"long ago", T + 10, b"v"))
    assert published(effects) == []
    assert statements_to(effects, PEER.id) == [watermark]
    assert len(engine.membership.facts) == before


def advance_from(engine: Engine, since: float, until: float) -> None:
    """Call the engine's timer at each deadline, never before `since`."""
    now = since
    while (due := engine.next_deadline()) is not None and due <= until:
        now = max(now, due)
        engine.handle_timer(now)


def test_tombstones_of_lost_facts_are_compacted() -> None:
    engine = engine_with((b"a", b"1"))
    for n in range(600):
        deliver_claim(engine, 1.0, sign_fact(ME, b"%d" % n, T - 1_000 + n, b"v"))
    engine.put_fact(2.0, T + 10_000, b"b", b"1")
    engine.put_fact(2.0, T + 10_000, b"b", None)
    advance_from(engine, 2.0, 100.0)
    engine.put_fact(101.0, T + 20_000, b"b", b"1")
    engine.put_fact(101.0, T + 20_000, b"b", None)
    advance_from(engine, 101.0, 200.0)
    assert own(engine) == {b"a": b"1"}
    assert len(engine.membership.facts) <= 2 * publisher.TOMBSTONES_MIN


def test_put_succeeds_after_disk_loss(monkeypatch: pytest.MonkeyPatch) -> None:
    """New facts are held although others still hold the largest count of facts of an earlier start."""
    monkeypatch.setattr("shoal.protocol.swim.members.fact_store.FACTS_MAX", 300)
    engine = engine_with()
    for n in range(299):
        deliver_claim(engine, 1.0, sign_fact(ME, b"%d" % n, T - 1_000 + n, b"v"))
    for n in range(20):
        engine.put_fact(2.0, T + 10_000, b"new%d" % n, b"1")
    assert len(own(engine)) == 20


def test_put_succeeds_when_other_owners_fill_the_store(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("shoal.protocol.swim.members.fact_store.FACTS_TOTAL_MAX", 50)
    engine = engine_with()
    for n in range(60):
        deliver_claim(engine, 1.0, sign_fact(PEER, b"%d" % n, T + n, b"v"))
    engine.put_fact(2.0, T, b"web", b"80")
    assert own(engine) == {b"web": b"80"}


# --- the work of one turn ---------------------------------------------------------------------------


def test_facts_are_republished_in_batches(monkeypatch: pytest.MonkeyPatch) -> None:
    """Replaying facts from an earlier run never re-signs all live facts in one step, and the watermark loses none."""
    monkeypatch.setattr(publisher, "REPUBLISHED_AT_ONCE", 4)
    entries = [(b"k%d" % number, b"v") for number in range(20)]
    engine = engine_with(*entries)
    for number in range(publisher.TOMBSTONES_MIN + 1):
        assert len(published(deliver_claim(engine, 0.0, sign_fact(ME, b"old%d" % number, 1, b"v")))) <= 1 + 4
    engine.put_fact(0.0, T, b"k19", None)
    while engine.membership.facts.get(ME.id, WATERMARK_KEY) is None:
        assert len(published(engine.handle_timer(engine.next_deadline() or 0.0))) <= 4
    assert own(engine) == dict(entries[:-1])


def test_overflow_facts_count_toward_the_removal_limit_per_message(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(publisher, "FACTS_MAX", 10)
    owners = [author(number) for number in range(10, 15)]
    engine = started(ME, None, *(who.record() for who in owners))
    for who in owners:
        for number in range(10):
            engine.membership.facts.overflow.keep(sign_fact(who, b"%d" % number, 1, b"v"), lambda id: 0.0)
    effects = engine.handle_packet(0.0, PEER.id, Packet((), tuple(Claim(sign_watermark(who, 2)) for who in owners)))
    assert len(only(FactDropped, effects)) == 10


def test_watermark_scans_per_message_are_bounded(monkeypatch: pytest.MonkeyPatch) -> None:
    """Watermarks that remove nothing scan at most as many facts as the store can hold."""
    monkeypatch.setattr(publisher, "FACTS_TOTAL_MAX", 20)
    engine = started(ME, None, PEER.record(), *(sign_fact(PEER, b"%d" % number, T, b"v") for number in range(9)))
    claims = tuple(Claim(sign_watermark(PEER, version)) for version in range(1, 9))
    assert len(published(engine.handle_packet(0.0, PEER.id, Packet((), claims)))) == 2
