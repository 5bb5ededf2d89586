"""A batch is acknowledged only if nothing in it was dropped, and a gap makes its receiver ask the owner."""

import pytest

from shoal.protocol.swim.effects import FactMerged, FactsMissing, Send
from shoal.protocol.swim.facts import publisher
from shoal.protocol.swim.members.coverage import Coverage, coverage
from shoal.protocol.swim.members.fact_digest import COUNT_KEY
from shoal.protocol.swim.relay.ring import position_of
from shoal.protocol.wire.message import Claim, Packet
from shoal.protocol.wire.packet import decode_packet, encode_packet
from shoal.protocol.wire.relay import FactAck, FactBatch, FactRequest
from shoal.protocol.wire.statement import CAPABILITIES, COUNTS_FACTS
from tests.protocol.swim.bench import ME, PEER, SUBJECT, advance, only, started
from tests.protocol.wire.sample import open_any

T = 1_700_000_000_000


class Pair:
    """An owner, and a leaf that gets its facts from a third member."""

    def __init__(self):
        self.owner = started(SUBJECT)
        self.owner.set_capabilities(0.0, CAPABILITIES | COUNTS_FACTS)
        self.leaf = started(ME, None, PEER.record(), self.owner.local.record)
        self._number = 100

    def publish(self, key):
        return only(FactMerged, self.owner.put_fact(0.0, T, key, b"value"))[0].fact

    def deliver(self, now, fact, open_statement=open_any):
        """Return whether the leaf acknowledges a batch."""
        advance(self.leaf, now)
        self._number += 1
        position = position_of(self.leaf.local.record)
        packet = Packet((FactBatch(self._number, position, position, wants_ack=True),), (Claim(fact),))
        effects = self.leaf.handle_packet(now, PEER.id, decode_packet(encode_packet(packet), open_statement))
        return any(ack.number == self._number and ack.received & 1 for ack in messages(effects, FactAck, PEER))

    @property
    def coverage(self):
        return coverage(self.leaf.membership.facts, self.owner.local.record)


def messages(effects, kind, to):
    sent = (message for send in only(Send, effects) if send.to == to.id for message in send.packet.messages)
    return [message for message in sent if type(message) is kind]


def test_a_fact_over_the_rate_limit_is_not_acknowledged_and_counts_as_missing(monkeypatch):
    monkeypatch.setattr(publisher, "SYNCED_BURST", 4)
    pair = Pair()
    pair.owner.facts.allowance = publisher.Budget(1.0, 100)  # an owner that does not pace itself
    assert all(pair.deliver(0.1, pair.publish(key)) for key in (b"a", b"b", b"c", COUNT_KEY))
    assert pair.coverage is Coverage.CURRENT
    dropped = pair.publish(b"d")
    assert not pair.deliver(0.1, dropped)
    assert pair.coverage is Coverage.GAP
    assert pair.deliver(0.15, dropped)
    assert pair.coverage is Coverage.CURRENT


def test_a_fact_that_cannot_be_verified_is_not_acknowledged():
    pair = Pair()
    fact = pair.publish(b"a")
    assert not pair.deliver(0.1, fact, open_statement=lambda _: None)
    assert pair.deliver(0.1, fact)
    assert pair.deliver(0.1, fact), "a duplicate was not dropped"


def test_a_copy_is_loading_until_its_count_arrives():
    pair = Pair()
    first, second = pair.publish(b"a"), pair.publish(b"b")
    assert pair.coverage is Coverage.LOADING
    pair.deliver(0.1, second)
    assert pair.coverage is Coverage.UNVERIFIED
    pair.deliver(0.1, first)
    assert pair.coverage is Coverage.LOADING
    pair.deliver(0.1, pair.publish(COUNT_KEY))
    assert pair.coverage is Coverage.CURRENT
    pair.publish(b"c")
    pair.owner.set_tags(0.2, {"new": "record"}, ())
    assert pair.coverage is Coverage.OUTDATED


@pytest.mark.parametrize("is_only_reordered", [True, False])
def test_a_gap_is_requested_unless_it_closes_by_itself(is_only_reordered):
    pair = Pair()
    verified, late, early = map(pair.publish, (COUNT_KEY, b"a", b"b"))
    pair.deliver(0.1, verified)
    pair.deliver(0.1, early)
    if is_only_reordered:
        pair.deliver(0.11, late)
    requests = messages(advance(pair.leaf, 0.25), FactRequest, SUBJECT)
    assert requests == ([] if is_only_reordered else [FactRequest(verified.version)])
    assert not only(FactsMissing, advance(pair.leaf, 2.0))
    assert bool(only(FactsMissing, advance(pair.leaf, 2.2))) is not is_only_reordered
