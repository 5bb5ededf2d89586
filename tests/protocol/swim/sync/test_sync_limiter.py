"""Syncs still start when other members occupy the sync slots or update their records constantly."""

from shoal.protocol.swim.effects import Dial
from shoal.protocol.swim.engine import Engine
from shoal.protocol.swim.sync.anti_entropy import AGREED_SKIPS_MAX
from shoal.protocol.swim.sync.sync_limiter import SYNCS_MAX
from shoal.protocol.wire.message import Claim, KeysShown, SyncEnd
from tests.protocol.swim.bench import ME, PEER, SUBJECT, deliver_claim, deliver_message, only, started
from tests.protocol.wire.sample import author


def quiet_engine() -> Engine:
    """Return an engine that knows two others, and has nothing to gossip."""
    engine = started(ME, None, PEER.record(5), SUBJECT.record(5))
    for id in (PEER.id, SUBJECT.id, ME.id):
        engine.gossip.queue.drop(id)
    engine.gossip.quiet_since = 0.0
    return engine


def test_sync_that_took_long_delays_the_next_with_that_peer() -> None:
    """A peer that drags a sync out for 5 s triggers no other for 40 s. Other peers are unaffected."""
    engine, began = quiet_engine(), []
    for now in (2.0, 10.0, 46.0, 48.0):
        engine.anti_entropy.consider_hash(now, PEER.id, int(now * 10))
        for dial in only(Dial, engine.context.drain()):
            began.append(now)
            engine.handle_stream_opened(now, dial.stream, PEER.id)
            engine.handle_stream_message(now + 5.0, dial.stream, SyncEnd())
    assert began == [2.0, 48.0]
    engine.anti_entropy.consider_hash(55.0, SUBJECT.id, 7)
    assert [dial.to for dial in only(Dial, engine.context.drain())] == [SUBJECT.id]


def test_periodic_sync_runs_when_all_slots_are_taken() -> None:
    engine = quiet_engine()
    holders = [author(number) for number in range(20, 20 + SYNCS_MAX)]
    for who in holders:
        deliver_claim(engine, 0.0, who.record(5))
        engine.gossip.queue.drop(who.id)
    engine.gossip.quiet_since = 0.0
    for place, who in enumerate(holders):
        engine.anti_entropy.consider_hash(2.0 + place, who.id, place)
    assert len(only(Dial, engine.context.drain())) == SYNCS_MAX
    engine.anti_entropy.consider_hash(9.0, PEER.id, 99)
    assert not only(Dial, engine.context.drain())
    for id in (who.id for who in holders):
        engine.membership.drop(engine.membership.get(id))  # type: ignore[arg-type]  # only the other two are left
    engine.anti_entropy._skipped = AGREED_SKIPS_MAX
    engine.anti_entropy.handle_sync_timer(9.5)
    assert len(only(Dial, engine.context.drain())) == 1


def test_constant_gossip_delays_a_sync_by_at_most_ten_seconds() -> None:
    engine = quiet_engine()
    for tenth in range(150):
        engine.gossip.broadcast(tenth / 10, Claim(SUBJECT.record(6 + tenth)))
        engine.anti_entropy.consider_hash(tenth / 10, PEER.id, 1)
        if only(Dial, engine.context.drain()):
            break
    assert tenth == 100


def test_unsolicited_view_hash_starts_no_sync() -> None:
    engine = quiet_engine()
    assert not only(Dial, deliver_message(engine, 3.0, KeysShown((), 1)))
    engine.keys.send_to(3.0, PEER.id)
    assert only(Dial, deliver_message(engine, 3.0, KeysShown((), 1)))
