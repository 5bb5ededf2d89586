"""What the engine does for one event is the same among many members as among a few."""

from functools import cache
from random import Random

import pytest
from hypothesis import given
from hypothesis import strategies as st

from shoal.protocol.status import Status
from shoal.protocol.swim.gossip.broadcast_queue import CATCH_UP_SIZE_MAX
from shoal.protocol.swim.members.address_proof import AddressProofs
from shoal.protocol.swim.members.fact_store import FACTS_TOTAL_MAX
from shoal.protocol.swim.members.live_set import ring_position
from shoal.protocol.wire.message import Claim
from tests.protocol.swim.bench import FIRST, ME, PEER, SUBJECT, deliver_claim, started
from tests.protocol.wire.fact_sample import sign_fact
from tests.protocol.wire.sample import HOME, author
from tests.support.work import count_lines

FEW, MANY = 100, 600
CLAIM_SIZE_MAX = 700


@cache
def crowd(size):
    return [author(1_000 + number) for number in range(size)]


def record_of(who, incarnation=FIRST, **fields):
    return who.record(incarnation, begun=FIRST, name=who.id.hex(), **fields)


def sync(engine, statements, age_s=0, now=0.0):
    claims = [Claim(one, 0 if hasattr(one, "address") else age_s) for one in statements]
    engine.updates.accept_all(now, PEER.id, claims)
    engine.context.drain()


def among(size):
    engine = started(ME, None, PEER.record(FIRST))
    sync(engine, map(record_of, crowd(size)))
    return engine


def fail(engine, who):
    engine.membership.mark_failed(0.0, engine.membership.get(who.id))


@pytest.mark.parametrize("size", [FEW, MANY])
@pytest.mark.parametrize("news", ["joined", "restarted", "left", "failed"])
def test_a_node_that_catches_up_gossips_only_a_little_of_it(size, news):
    engine = among(size if news == "restarted" else 0)
    for who in crowd(size):
        engine.gossip.queue.drop(who.id)
    for who in crowd(size):  # one message each: large records leave room for only a few in a frame
        statements = [record_of(who, FIRST + 1, has_left=news == "left")]
        if news == "failed":
            statements.append(PEER.accuse(who.id, FIRST + 1))
        sync(engine, statements, age_s=3_600)
    assert len(engine.membership) == size + 2
    assert 0 < engine.gossip.queue.size <= CATCH_UP_SIZE_MAX + 2 * CLAIM_SIZE_MAX


def test_a_few_records_from_a_sync_are_all_passed_on():
    engine = among(20)
    assert all(engine.gossip.queue.has_record(who.id) for who in crowd(20))


def test_news_is_passed_on_while_a_node_catches_up():
    engine = among(FEW)
    suspect, queued = crowd(FEW)[-1], crowd(FEW)[0]
    deliver_claim(engine, 1.0, SUBJECT.record(FIRST))
    deliver_claim(engine, 1.0, PEER.accuse(suspect.id, FIRST))
    refutation, update = record_of(suspect, FIRST + 1), record_of(queued, FIRST + 1)
    sync(engine, [refutation, update], now=1.0)
    gossiped = [claim.statement for claim in engine.gossip.queue.take(1 << 20, None)]
    assert {SUBJECT.record(FIRST).raw, refutation.raw, update.raw} <= {one.raw for one in gossiped}


READS = {
    "usage": lambda engine: engine.membership.facts.usage(),
    "datacenter": lambda engine: engine.context.datacenters.has_alive_member("dc1"),
    "neighbors": lambda engine: engine.context.datacenters.sample_neighbors(Random(1), ME.id, 2),
    "recent failures": lambda engine: engine.context.book.failed_since(0.0),
}


@pytest.mark.slow
@pytest.mark.parametrize("read", READS)
def test_a_read_after_one_failure_does_not_visit_the_other_members(read):
    def work(size):
        engine = among(size)
        for who in crowd(size):
            engine.membership.facts.merge(sign_fact(who, b"key", FIRST + 1, b"value"))
        for who in crowd(size)[1::3]:
            fail(engine, who)
            engine.context.book.mark_failed(who.id, 1.0, 0.0)
        READS[read](engine)
        fail(engine, crowd(size)[0])
        return count_lines(lambda: READS[read](engine))

    assert work(MANY) <= 1.5 * work(FEW)


def test_choosing_gossip_targets_checks_only_a_few_members():
    def checks(size, live):
        proofs, checked = AddressProofs(lambda _: 0, {}), []
        for who in crowd(size):
            proofs.prove(who.id, HOME)
        ids = {who.id for who in crowd(size)[:live]}
        chosen = proofs.sample(Random(1), 3, lambda id: checked.append(id) or id in ids)
        assert len(set(chosen) & ids) == 3
        return len(checked)

    assert checks(MANY, live=MANY) == checks(FEW, live=FEW)
    assert checks(MANY, live=3) > MANY, "the last live members are still found"


def test_the_watch_ring_is_not_sorted_again_after_a_change(monkeypatch):
    def positions_read(size):
        engine, read = among(size), []
        next(engine.context.ring_successors())
        with monkeypatch.context() as patch:
            counting = lambda id: read.append(id) or ring_position(id)  # noqa: E731
            patch.setattr("shoal.protocol.swim.members.live_set.ring_position", counting)
            fail(engine, crowd(size)[0])
            next(engine.context.ring_successors())
        return len(read)

    assert positions_read(MANY) <= 2 * positions_read(FEW)


STEPS = st.tuples(
    st.sampled_from(crowd(5)),
    st.sampled_from(["east", "west", "accuse", "fail", "leave", "drop", "put", "put another", "delete"]),
)


@pytest.mark.slow
@given(st.lists(STEPS, max_size=40))
def test_the_indexes_agree_with_the_member_list(steps):
    engine = among(5)
    membership = engine.membership
    for version, (who, step) in enumerate(steps, FIRST + 1):
        member = membership.get(who.id)
        if step in ("east", "west", "leave"):
            membership.apply(0.0, Claim(record_of(who, version, tags={"dc": step}, has_left=step == "leave")))
        elif member is None:
            continue
        elif step == "accuse":
            membership.apply(0.0, Claim(PEER.accuse(who.id, member.incarnation)))
        elif step == "fail":
            fail(engine, who)
        elif step == "drop":
            membership.drop(member)
        else:
            key = b"other" if step == "put another" else b"key"
            membership.facts.merge(sign_fact(who, key, version, b"" if step == "delete" else b"value"))

        alive_owners = {one.id for one in membership if one.serf_status is Status.ALIVE}
        values = [fact for fact in membership.facts if fact.value and fact.owner in alive_owners]
        assert membership.facts.usage() == len(values) / FACTS_TOTAL_MAX
        for name in ("east", "west"):
            statuses = [one.status for one in membership if ("dc", name) in one.record.tags]
            assert engine.context.datacenters.has_alive_member(name) == (Status.ALIVE in statuses)
        ring = sorted((one.id for one in membership if one.is_live), key=ring_position)
        own = ring.index(ME.id)
        assert list(engine.context.ring_successors()) == ring[own + 1 :] + ring[:own]
