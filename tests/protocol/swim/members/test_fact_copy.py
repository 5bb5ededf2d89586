"""A fact in the overflow store is part of the node's copy of its owner's facts, like one in the main store."""

from dataclasses import replace

import pytest

from shoal.protocol.swim.members import fact_store
from shoal.protocol.swim.members.coverage import COUNT_SIZE, Coverage, coverage
from shoal.protocol.swim.members.fact_digest import COUNT_KEY
from shoal.protocol.swim.members.fact_store import FactOutcome, Facts
from shoal.protocol.swim.members.view_hash import ViewHash
from shoal.protocol.wire.fact import fact_id
from shoal.protocol.wire.statement import COUNTS_FACTS, RELAYS_FACTS
from tests.protocol.swim.bench import ME, PEER, SUBJECT, started
from tests.protocol.wire.fact_sample import sign_fact, sign_watermark

LIMIT = 4


@pytest.fixture(autouse=True)
def small_store(monkeypatch):
    monkeypatch.setattr(fact_store, "FACTS_TOTAL_MAX", LIMIT)
    monkeypatch.setattr(fact_store, "OLD_MIN_S", 0.0)


def values(count):
    return [sign_fact(PEER, b"%d" % number, 10 + number, b"v") for number in range(count)]


def store_with(facts):
    store = Facts(ViewHash(), ME.id)
    for fact in facts:
        store.merge(fact)
    return store


def test_fact_is_found_by_id_until_it_is_removed():
    """A part of a large value names its head only by ID."""
    first, second, *_ = every = values(LIMIT + 2)
    store = store_with(every)
    assert store.find_in_copy(PEER.id, fact_id(PEER.id, first.key)) is first
    store.merge(sign_watermark(PEER, first.version))
    assert store.find_in_copy(PEER.id, fact_id(PEER.id, first.key)) is None
    assert store.find_in_copy(PEER.id, fact_id(PEER.id, second.key)) is second
    store.drop(PEER.id)
    assert store.find_in_copy(PEER.id, fact_id(PEER.id, second.key)) is None


def test_receiving_a_fact_again_is_not_a_change():
    """The catalog holds back a deletion until it sees the fact that was merged last, which is never a known one."""
    every = values(LIMIT + 1)
    store = store_with(every)
    before = replace(store.digest(PEER.id))
    assert store.merge(every[0]) is FactOutcome.KNOWN
    assert store.digest(PEER.id) == before


def test_copy_reaches_the_count_of_an_owner_without_digests():
    count = sign_fact(PEER, COUNT_KEY, 99, (2 * LIMIT).to_bytes(COUNT_SIZE))
    store = store_with([*values(2 * LIMIT), count])
    assert coverage(store, replace(PEER.record(), capabilities=COUNTS_FACTS)) is Coverage.UNKNOWN


@pytest.mark.parametrize(("capabilities", "is_stale"), [(RELAYS_FACTS, True), (0, False)], ids=["tree", "no tree"])
def test_value_of_the_previous_process_makes_a_copy_stale_if_its_owner_can_be_told(capabilities, is_stale):
    store = store_with([sign_fact(PEER, b"leftover", 1, b"v")])
    record = replace(PEER.record(5), begun=5, capabilities=capabilities)
    store.handle_restart(record)
    for fact in values(LIMIT):
        store.merge(fact)
    assert coverage(store, record).is_stale is is_stale


def test_watermark_waits_for_the_replacement_of_a_fact():
    owner = started(PEER)
    for number in range(LIMIT + 1):
        owner.put_fact(0.0, 1_000, b"%d" % number, b"v")
    oldest, *_ = every = list(owner.membership.facts.of(PEER.id).values())
    engine = started(ME, None, PEER.record(), *every)
    assert not engine.facts.allows_relayed(0.0, sign_watermark(PEER, oldest.version))


def test_facts_return_to_the_view_hash_in_batches_as_capacity_allows(monkeypatch):
    monkeypatch.setattr(fact_store, "REFILLED_AT_ONCE", 1)
    others = [sign_fact(SUBJECT, b"%d" % number, 1, b"v") for number in range(2)]
    store = store_with([*values(LIMIT + 1), *others])
    store.drop(SUBJECT.id)
    before = replace(store.digest(PEER.id))
    for expected in (LIMIT - 1, LIMIT, LIMIT):
        store.refill()
        assert len(store.of(PEER.id)) == expected
    assert store._hash.digest == store_with(store)._hash.digest
    assert (store.digest(PEER.id), store.pop_dropped()) == (before, [])


def test_refill_keeps_to_the_quota_of_the_owner(monkeypatch):
    store = store_with(values(LIMIT + 2))
    monkeypatch.setattr(fact_store, "FACTS_MAX", LIMIT)
    store.merge(sign_fact(PEER, b"5", 99))
    store.refill()
    assert len(store.of(PEER.id)) == LIMIT
