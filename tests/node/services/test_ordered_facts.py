"""Facts that arrive after a gap are held back, over a real fact store."""

import pytest
import trio

from shoal.node.services.ordered_facts import HOLD_INTERVALS, OrderedFacts
from shoal.protocol.swim.effects import FactMerged
from shoal.protocol.swim.members.fact_digest import digest_term
from shoal.protocol.swim.members.membership import Membership
from shoal.protocol.swim.settings import Settings
from shoal.protocol.wire.fact import Fact, encode_fact, fact_id
from shoal.protocol.wire.message import Claim
from tests.protocol.wire.sample import author

SETTINGS = Settings.wan()
HOLD_S = HOLD_INTERVALS * SETTINGS.probe_interval_s


class Owner:
    def __init__(self, id, *, signs_digest):
        self.id = id
        self._signs_digest = signs_digest
        self._version = 1_000
        self._terms = {}

    def publish(self, key, value=b"value"):
        self._version += 1
        self._terms[key] = digest_term(fact_id(self.id, key), key, self._version, value)
        digest = sum(self._terms.values()) % 2**64 if self._signs_digest else None
        fields = (self.id, key, self._version, value, b"", digest)
        return Fact(encode_fact(*fields), *fields)

    def deploy(self):
        return self.publish(b"new"), self.publish(b"old", b"")


class Receiver:
    def __init__(self):
        self.effects = []
        self.membership = Membership(author(1).id, SETTINGS)
        self.ordered = OrderedFacts(self.membership, self.effects.append)

    @property
    def shown(self):
        return [effect.fact for effect in self.effects if isinstance(effect, FactMerged)]

    def meet(self, number, *, signs_digest=True):
        self.membership.apply(0.0, Claim(author(number).record(1, name=f"n{number}")))
        owner = Owner(author(number).id, signs_digest=signs_digest)
        self.receive(owner.publish(b"old"))
        self.effects.clear()
        return owner

    def receive(self, *facts):
        for fact in facts:
            self.membership.facts.merge(fact)
            self.ordered.handle_fact(FactMerged(fact.owner, fact))


@pytest.fixture
async def node(nursery):
    receiver = Receiver()
    nursery.start_soon(receiver.ordered.run)
    await trio.sleep(1)
    return receiver


async def test_facts_in_order_are_shown_at_once(node, autojump_clock):
    for fact in node.meet(2).deploy():
        node.receive(fact)
        assert node.shown[-1] is fact


async def test_held_facts_are_shown_once_and_in_order_when_the_gap_closes(node, autojump_clock):
    owner = node.meet(2)
    registration, deletion = owner.deploy()
    later = owner.publish(b"later")
    node.receive(later, deletion)
    assert not node.effects
    node.receive(registration)
    assert node.shown == [registration, deletion, later]
    await trio.sleep(2 * HOLD_S)
    assert node.shown == [registration, deletion, later]


async def test_fact_that_closes_a_gap_does_not_overtake_earlier_ones(node, autojump_clock):
    owner = node.meet(2)
    owner.publish(b"old", b"a change that is lost")
    registration, deletion = owner.deploy()
    node.receive(registration, deletion)
    assert node.shown == [registration, deletion]


async def test_gap_delays_no_other_owner(node, autojump_clock):
    owner, other = node.meet(2), node.meet(3)
    _, deletion = owner.deploy()
    unrelated = other.publish(b"new")
    node.receive(deletion, unrelated)
    assert node.shown == [unrelated]


async def test_owner_without_digests_is_not_delayed(node, autojump_clock):
    _, deletion = node.meet(2, signs_digest=False).deploy()
    node.receive(deletion)
    assert node.shown == [deletion]


async def test_timeout_counts_from_the_first_held_fact(node, autojump_clock):
    owner = node.meet(2)
    _, deletion = owner.deploy()
    node.receive(deletion)
    await trio.sleep(HOLD_S - 1)
    node.receive(later := owner.publish(b"later"))
    assert not node.effects
    await trio.sleep(2)
    assert node.shown == [deletion, later]
    node.receive(last := owner.publish(b"last"))
    assert node.shown == [deletion, later, last]


async def test_order_holds_again_once_an_expired_gap_has_closed(node, autojump_clock):
    owner = node.meet(2)
    registration, deletion = owner.deploy()
    node.receive(deletion)
    await trio.sleep(HOLD_S + 1)
    owner.publish(b"lost")
    node.receive(registration, owner.publish(b"held"))
    assert node.shown == [deletion, registration]


async def test_facts_are_shown_at_the_limit(node, autojump_clock, monkeypatch):
    limit = 16
    monkeypatch.setattr("shoal.node.services.ordered_facts.HELD_MAX", limit)
    owner = node.meet(2)
    owner.publish(b"lost")
    facts = [owner.publish(b"key%d" % number) for number in range(limit)]
    node.receive(*facts[1:])
    assert not node.effects
    node.receive(facts[0])
    assert node.shown == facts


async def test_held_facts_of_a_removed_owner_are_never_shown(node, autojump_clock):
    owner = node.meet(2)
    owner.publish(b"lost")
    node.receive(owner.publish(b"held"))
    node.membership.facts.drop(owner.id)
    node.ordered.handle_fact(FactMerged(owner.id, None))
    await trio.sleep(2 * HOLD_S)
    assert node.shown == [None]
