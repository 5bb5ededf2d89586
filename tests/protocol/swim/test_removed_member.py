"""Per-member state is dropped along with the member, so that churn cannot exhaust memory."""

from collections.abc import Callable

import pytest

from shoal.protocol.swim.engine import Engine
from shoal.protocol.swim.settings import Settings
from shoal.protocol.ulid import MemberId
from tests.protocol.swim.bench import FIRST, ME, PEER, SUBJECT, advance, deliver_claim, started


def revoke(engine: Engine) -> None:
    """Revoke the subject."""
    deliver_claim(engine, 2.0, PEER.revoke(SUBJECT.id, 9))


def reap(engine: Engine) -> None:
    """Have the subject leave, and be reaped."""
    deliver_claim(engine, 2.0, SUBJECT.record(FIRST, has_left=True))
    advance(engine, 2.0 + 2 * engine.context.settings.reap_after_s)


def leave(engine: Engine) -> None:
    """Have this node itself leave."""
    engine.leave(2.0)
    advance(engine, 20.0)


def traces(engine: Engine, id: MemberId) -> list[bool]:
    """Return what is held of a member: its times, proof and keys."""
    context, held = engine.context, engine.gossip.proofs
    return [
        context.times.find(id) is not None,
        id in held._proven,
        id in engine.keys._shown,
    ]


@pytest.mark.parametrize("remove", [revoke, reap, leave])
def test_peer_state_is_dropped_with_its_member(remove: Callable[[Engine], None]) -> None:
    """Nothing is held of a member that was revoked or reaped, or of anybody once this node has left."""
    engine = started(ME, Settings.local(reap_after_s=60.0), PEER.record(FIRST), SUBJECT.record(FIRST))
    engine.gossip.proofs.credit = lambda _: 0
    engine.context.times.of(SUBJECT.id).add(0.01)
    engine.anti_entropy.consider_hash(1.0, SUBJECT.id, engine.membership.hash.hint)
    engine.gossip.proofs.prove(SUBJECT.id, SUBJECT.record(FIRST).address)
    engine.keys.send_to(1.0, SUBJECT.id)
    engine.keys.record_shown(1.0, SUBJECT.id, [b"keys"])
    assert traces(engine, SUBJECT.id) == [True] * 3
    remove(engine)
    assert engine.membership.get(SUBJECT.id) is None
    assert traces(engine, SUBJECT.id) == [False] * 3


def test_periodic_sync_drops_agreements_of_former_members() -> None:
    """An ack that comes after its member's removal is remembered until the next periodic sync at most."""
    engine = started(ME, None, PEER.record(FIRST))
    for number in range(20):
        engine.anti_entropy.consider_hash(1.0, MemberId(bytes((number,)) * 16), engine.membership.hash.hint)
    assert len(engine.context.times) == 20
    engine.anti_entropy.handle_sync_timer(2.0)
    assert not len(engine.context.times)
