"""Retries of former members whose addresses have been reused."""

import pytest

from shoal.protocol.address import Address
from shoal.protocol.swim.effects import Contact, Dial, Send
from tests.protocol.swim.bench import ME, PEER, SUBJECT, deliver_claim, make_engine, profile_of

REUSED = Address("10.0.0.9", 7946)


def retrying(address):
    engine = make_engine()
    engine.gossip.proofs.credit = lambda _: 0
    engine.start(0.0, [Contact.of(SUBJECT.record(address=address), 0.0)])
    return engine


def is_retried(engine, since):
    for now in range(since, since + 300):
        engine.reconnector.handle_timer(now)
    return any(isinstance(one, Send | Dial) and one.to == SUBJECT.id for one in engine.context.drain())


@pytest.mark.parametrize("change", [{"has_left": True, "address": REUSED}, {"address": Address("10.0.0.8", 7946)}])
def test_retries_pause_while_another_member_responds_at_the_address(change):
    engine = retrying(REUSED)
    deliver_claim(engine, 0.0, PEER.record(address=REUSED))
    assert is_retried(engine, 0), "merely advertising the address must not keep a partition from healing"
    engine.gossip.proofs.prove(PEER.id, REUSED)
    assert not is_retried(engine, 300)
    deliver_claim(engine, 600.0, PEER.record(2, **change))
    assert is_retried(engine, 600)


def test_own_address_is_not_retried():
    assert not is_retried(retrying(profile_of(ME).address), 0)
