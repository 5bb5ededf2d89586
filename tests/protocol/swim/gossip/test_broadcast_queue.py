"""The broadcast queue: the least transmitted claim first, only the newest about each member, and bounded."""

import pytest

from shoal.protocol.swim.gossip.broadcast_queue import BROADCASTS_MAX, RETRANSMITS_MIN, BroadcastQueue, retransmit_limit
from shoal.protocol.ulid import MemberId
from shoal.protocol.wire.claim import encoded_claim_size
from shoal.protocol.wire.key_change import KeyStep
from shoal.protocol.wire.message import Claim
from tests.protocol.wire.sample import author

A, B, C, D = (author(index) for index in range(1, 5))
ROOM = 10_000


@pytest.mark.parametrize(
    ("mult", "n", "expected"), [(4, 1, 6), (4, 9, 6), (4, 10, 8), (4, 99, 8), (4, 100, 12), (2, 5, 6), (2, 1000, 8)]
)
def test_broadcast_limit_grows_logarithmically(mult: int, n: int, expected: int) -> None:
    """The transmit limit is mult * ceil(log10(n + 1)), and at least six."""
    assert retransmit_limit(mult, n) == expected


def test_least_transmitted_broadcast_goes_first() -> None:
    queue = BroadcastQueue()
    first, second = Claim(A.record()), Claim(B.record())
    queue.add(first)
    queue.take(ROOM, 6)
    queue.add(second)
    assert queue.take(ROOM, 6) == [second, first]
    size = encoded_claim_size(second)
    assert queue.take(size, 6) == [second]


def test_broadcast_ends_after_its_limit() -> None:
    queue = BroadcastQueue()
    queue.add(Claim(A.record()))
    assert [len(queue.take(ROOM, 3)) for _ in range(4)] == [1, 1, 1, 0]
    assert len(queue) == 0


def test_broadcast_that_comes_back_is_sent_less_often() -> None:
    """Each copy that comes from others counts as one sent, down to six that are sent in any case."""
    queue, claim, limit = BroadcastQueue(), Claim(A.record()), RETRANSMITS_MIN + 4
    queue.add(claim)
    for _ in range(20):
        queue.record_heard(claim.statement, limit)
    assert [len(queue.take(ROOM, limit)) for _ in range(limit)] == [1] * RETRANSMITS_MIN + [0] * 4


@pytest.mark.parametrize(("limit", "spare"), [(2, 0), (6, 0), (7, 1), (12, 6)])
def test_reserved_transmissions_are_kept(limit: int, spare: int) -> None:
    """Callers with a reserve leave the last six transmissions, and the total stays the same."""
    queue = BroadcastQueue()
    queue.add(Claim(A.record()))
    assert sum(len(queue.take(ROOM, limit, reserve=6)) for _ in range(20)) == spare
    assert sum(len(queue.take(ROOM, limit)) for _ in range(20)) == limit - spare


def test_broadcast_is_not_counted_for_another_claim() -> None:
    """An older record of the member, and a claim that is not queued, count for nothing."""
    queue, limit = BroadcastQueue(), RETRANSMITS_MIN + 4
    queue.add(Claim(A.record(2)))
    for statement in (A.record(1), B.record(2), B.accuse(A.id)):
        queue.record_heard(statement, limit)
    assert [len(queue.take(ROOM, limit)) for _ in range(limit + 1)] == [1] * limit + [0]


def test_broadcast_to_possibly_dead_members_is_not_counted() -> None:
    """Without a limit, as for members that may be dead, transmissions are not counted."""
    queue = BroadcastQueue()
    queue.add(Claim(A.record()))
    for _ in range(50):
        assert queue.take(ROOM, None)
    assert len(queue.take(ROOM, 1)) == 1
    assert len(queue) == 0


def test_broadcast_of_a_newer_record_replaces_all_about_its_subject() -> None:
    """A newer record replaces all queued claims about its subject's older incarnations, and none about others."""
    queue = BroadcastQueue()
    for claim in (Claim(A.record(1)), Claim(B.accuse(A.id)), Claim(C.evict(A.id)), Claim(B.record(1))):
        queue.add(claim)
    newer = Claim(A.record(2))
    queue.add(newer)
    assert set(queue.take(ROOM, 6)) == {Claim(B.record(1)), newer}


def test_broadcasts_of_several_accusers_are_kept() -> None:
    """Accusations by several accusers are queued together; a second one by the same accuser replaces its first."""
    queue = BroadcastQueue()
    for claim in (Claim(B.accuse(A.id)), Claim(C.accuse(A.id)), Claim(C.accuse(A.id, salt=b"x"))):
        queue.add(claim)
    assert set(queue.take(ROOM, 6)) == {Claim(B.accuse(A.id)), Claim(C.accuse(A.id, salt=b"x"))}


def test_broadcast_of_a_revocation_is_independent_of_records() -> None:
    """A revocation and the records of its subject do not replace each other; a newer revocation replaces it."""
    queue = BroadcastQueue()
    older, newer, record = Claim(B.revoke(A.id, 1)), Claim(C.revoke(A.id, 2)), Claim(A.record(2))
    for claim in (Claim(A.record(1)), older, record, newer, Claim(B.revoke(D.id, 1))):
        queue.add(claim)
    assert set(queue.take(ROOM, 6)) == {record, newer, Claim(B.revoke(D.id, 1))}
    queue.drop(A.id)
    assert set(queue.take(ROOM, 6)) == {newer, Claim(B.revoke(D.id, 1))}


def test_broadcast_of_a_key_change_is_sent_twice_as_often() -> None:
    """A key change is transmitted twice as often, and each step of a key's rotation separately.

    No hash in an ack shows that a member missed one.
    """
    queue = BroadcastQueue()
    use, retire = Claim(A.change_key(KeyStep.USE, b"key1")), Claim(A.change_key(KeyStep.RETIRE, b"key1"))
    for claim in (use, retire, Claim(A.record())):
        queue.add(claim)
    sent = [queue.take(ROOM, 6) for _ in range(13)]
    assert sum(use in claims for claims in sent) == sum(retire in claims for claims in sent) == 12
    assert sum(Claim(A.record()) in claims for claims in sent) == 6


def test_broadcasts_about_one_member_can_be_dropped() -> None:
    queue = BroadcastQueue()
    for claim in (Claim(A.record()), Claim(B.accuse(A.id)), Claim(C.record())):
        queue.add(claim)
    queue.drop(A.id)
    assert queue.take(ROOM, 6) == [Claim(C.record())]


@pytest.mark.slow
def test_broadcast_queue_is_bounded_and_drops_the_most_sent() -> None:
    queue = BroadcastQueue()
    sent = Claim(A.record())
    queue.add(sent)
    queue.take(ROOM, 100)
    for number in range(BROADCASTS_MAX + 5):
        queue.add(Claim(B.accuse(MemberId(number.to_bytes(16, "big")))))
    assert len(queue) == BROADCASTS_MAX
    assert sent not in queue.take(BROADCASTS_MAX * 200, None)
