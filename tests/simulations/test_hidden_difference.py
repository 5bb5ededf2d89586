"""An insider cannot hide a revocation with facts whose marks cancel it out in the view hash."""

from collections.abc import Sequence
from itertools import count, islice, product

import pytest

from shoal.protocol.swim.members import view_hash
from shoal.protocol.swim.members.fact_store import Facts
from shoal.protocol.swim.members.view_hash import DIGEST_SIZE, ViewHash, bucket_digest
from shoal.protocol.wire.fact import Fact, fact_id
from shoal.simulations.attackers.signer import own_signer
from shoal.simulations.world import Node, World
from tests.simulations.playbook import local_cluster

SUM_SIZE = 3
"""Bytes of each mark that are summed, to keep the search short. With 8 bytes and 16 facts it takes 1 to 8 s."""
SUM_RANGE = 1 << (8 * SUM_SIZE)
CHOICE_COUNT = 160
"""Values for each of four keys: 655 million sums, for 16.8 million numbers."""


def add_up(marks: Sequence[bytes]) -> int:
    """A weak hash that sums the marks."""
    return sum(int.from_bytes(mark[:SUM_SIZE], "big") for mark in marks) % SUM_RANGE


def digest_by_sum(marks: Sequence[bytes]) -> bytes:
    """Return a bucket's digest under the weak hash."""
    return add_up(marks).to_bytes(DIGEST_SIZE, "big") if marks else bucket_digest(marks)


def marks_in(node: Node, bucket: int) -> Sequence[bytes]:
    """Return the marks in one bucket of a node's view hash."""
    return node.engine.membership.hash.share().fingerprints[bucket]


def mark_of(fact: Fact) -> int:
    """Return a fact's contribution to the sum."""
    view = ViewHash()
    Facts(view).merge(fact)
    return add_up(view.share().fingerprints[fact_id(fact.owner, fact.key)[-1]])


def make_up_for(world: World, insider: Node, difference: int, bucket: int) -> list[Fact]:
    """Find four facts of an insider, all in one bucket, whose marks add up to a number."""
    signer, version = own_signer(world, insider), world.unix_ms(insider)
    keys = (b"%d" % number for number in count() if fact_id(insider.id, b"%d" % number)[-1] == bucket)
    choices = [
        [(mark_of(fact), fact) for value in range(CHOICE_COUNT) for fact in [signer.fact(key, at, b"%d" % value)]]
        for at, key in enumerate(islice(keys, 4), version)
    ]
    first = {(one + other) % SUM_RANGE: [a, b] for (one, a), (other, b) in product(*choices[:2])}
    for (one, a), (other, b) in product(*choices[2:]):
        begun = first.get((difference - one - other) % SUM_RANGE)
        if begun is not None:
            return [*begun, a, b]
    raise AssertionError("no such facts: try more values")


@pytest.mark.slow
@pytest.mark.parametrize("is_sum", [False, True], ids=["production hash", "additive hash"])
def test_crafted_facts_cannot_hide_a_revocation(monkeypatch: pytest.MonkeyPatch, is_sum: bool) -> None:
    """With an additive bucket hash, the absent member would list the revoked one forever."""
    if is_sum:
        monkeypatch.setattr(view_hash, "bucket_digest", digest_by_sum)
    world, nodes = local_cluster(5)
    subject, insider, away = nodes[2:]
    world.crash(subject)
    world.run(30.0)
    world.network.cut([away], nodes[:4])
    world.revoke(nodes[0], subject.id)
    world.run(30.0)
    bucket = subject.id[-1]
    difference = add_up(marks_in(away, bucket)) - add_up(marks_in(nodes[0], bucket))
    for fact in make_up_for(world, insider, difference, bucket):
        insider.engine.facts._publish(insider.now(world.now), fact)  # `put_fact` would add a digest
        world.perform_request(insider, insider.engine.context.drain())
    world.run(60.0)
    assert add_up(marks_in(away, bucket)) == add_up(marks_in(nodes[0], bucket)), "the attack must take effect"
    world.network.heal()
    world.run(600.0)
    assert away.engine.membership.revocations.is_revoked(subject.id) is not is_sum
