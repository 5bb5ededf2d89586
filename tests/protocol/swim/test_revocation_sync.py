"""Syncs of revocations: a revoked member does not return by one, and a sync costs what differs."""

from dataclasses import replace

import pytest

from shoal.protocol.status import Status
from shoal.protocol.swim.engine import Engine
from shoal.protocol.swim.members import revocations as revocations_module
from shoal.protocol.swim.sync.listing import TOPICS
from shoal.protocol.swim.sync.push_pull import SyncStage
from shoal.protocol.ulid import MemberId
from shoal.protocol.wire.message import Claim, SyncBuckets, SyncClaims, SyncSummaries, Topic
from shoal.protocol.wire.statement import Revocation, Statement
from tests.protocol.swim.bench import ACCUSER, FIRST, PEER, SUBJECT, deliver_claim, exchange_messages, status
from tests.protocol.swim.sync.conversation import Conversation, exchange, pair, sync
from tests.protocol.wire.sample import author

NOW = 1.0
ABOUT = SUBJECT.id
REVOKED, REINSTATED = PEER.revoke(ABOUT, 10), PEER.revoke(ABOUT, 11, revoked=False)


def revocations_of_many(count: int) -> list[Revocation]:
    """Return revocations of ids that nobody knows."""
    return [PEER.revoke(author(5_000 + number).id, 1) for number in range(count)]


@pytest.mark.parametrize("forward", [True, False])
@pytest.mark.parametrize("holder", [0, 1])
def test_sync_does_not_bring_a_revoked_member_back(holder: int, forward: bool) -> None:
    """After a sync a revoked member is on neither list, whichever side knew of the revocation or began the sync."""
    engines = pair(SUBJECT.record(FIRST))
    deliver_claim(engines[holder], NOW, REVOKED)
    sync(*(engines if forward else engines[::-1]), now=NOW)
    for engine in engines:
        assert status(engine) is None
        assert engine.membership.revocations.get(ABOUT) == REVOKED
    assert engines[0].membership.hash.digest == engines[1].membership.hash.digest


@pytest.mark.parametrize("forward", [True, False])
def test_sync_spreads_a_reinstatement(forward: bool) -> None:
    """A newer reinstatement replaces the revocation; the member's record follows with the next sync."""
    engines = pair()
    deliver_claim(engines[0], NOW, REVOKED)
    for statement in (REVOKED, REINSTATED, SUBJECT.record(FIRST + 1)):
        deliver_claim(engines[1], NOW, statement)
    assert status(engines[1]) is Status.ALIVE
    for _ in range(2):
        sync(*(engines if forward else engines[::-1]), now=NOW)
    for engine in engines:
        assert status(engine) is Status.ALIVE
        assert engine.membership.revocations.get(ABOUT) == REINSTATED
    assert engines[0].membership.hash.digest == engines[1].membership.hash.digest


@pytest.mark.parametrize("forward", [True, False])
def test_sync_keeps_one_of_two_revocations_of_the_same_version(forward: bool) -> None:
    """Of two revocations of the same version both sides keep the same one, chosen by their digests."""
    engines = pair()
    deliver_claim(engines[0], NOW, PEER.revoke(ABOUT, 10))
    deliver_claim(engines[1], NOW, ACCUSER.revoke(ABOUT, 10, revoked=False))
    sync(*(engines if forward else engines[::-1]), now=NOW)
    for engine in engines:
        assert engine.membership.revocations.is_revoked(ABOUT)
    assert engines[0].membership.hash.digest == engines[1].membership.hash.digest


def claims_of(conversation: Conversation) -> list[Statement]:
    """Return the statements that went either way."""
    return [claim.statement for m in conversation.messages if isinstance(m, SyncClaims) for claim in m.claims]


def merge_all(engine: Engine, revocations: list[Revocation]) -> None:
    """Store revocations in an engine without the budget of gossip."""
    for statement in revocations:
        engine.updates.accept(NOW, PEER.id, Claim(statement))
    engine.context.drain()


@pytest.mark.slow
@pytest.mark.parametrize("forward", [True, False])
def test_sync_of_two_thousand_revocations_moves_only_the_difference(forward: bool) -> None:
    """With two thousand common revocations and ten new ones on each side, a sync moves twenty claims."""
    engines = pair()
    many = revocations_of_many(2_000)
    merge_all(engines[0], many)
    merge_all(engines[1], many)
    assert sync(*engines, now=NOW).size < 64
    merge_all(engines[0], [PEER.revoke(author(9_000 + number).id, 2) for number in range(10)])
    merge_all(engines[1], [PEER.revoke(author(5_000 + number).id, 2) for number in range(10)])
    conversation = sync(*(engines if forward else engines[::-1]), now=NOW)
    assert len(claims_of(conversation)) == 20
    lines = [line for m in conversation.messages if isinstance(m, SyncSummaries) for line in m.summaries]
    assert len(lines) <= 20 * (2_000 // 256 + 2)
    assert conversation.size < 20_000
    assert engines[0].membership.hash.digest == engines[1].membership.hash.digest


@pytest.mark.slow
@pytest.mark.parametrize("forward", [True, False])
def test_sync_of_a_newcomer_brings_two_thousand_revocations(forward: bool) -> None:
    """A newcomer gets two thousand revocations in one sync: gossip's budget does not apply, and each is sent once."""
    engines = pair(SUBJECT.record(FIRST))
    merge_all(engines[0], [*revocations_of_many(1_999), REVOKED])
    conversation = sync(*(engines if forward else engines[::-1]), now=NOW)
    revocations = [statement for statement in claims_of(conversation) if isinstance(statement, Revocation)]
    assert len(revocations) == len({statement.subject for statement in revocations}) == 2_000
    assert engines[0].membership.hash.digest == engines[1].membership.hash.digest
    assert status(engines[1]) is None


def test_sync_sends_revocations_before_members() -> None:
    """In listings, claims and requests of a sync revocations stand before members."""
    one, other = pair()
    for engine, who in ((one, author(30)), (other, author(40))):
        deliver_claim(engine, NOW, who.record(FIRST))
        deliver_claim(engine, NOW, PEER.revoke(author(who.key[0] + 1).id, 5))
    conversation = sync(one, other, now=NOW)
    for message in conversation.messages:
        if isinstance(message, SyncSummaries):
            topics = [line.topic for line in message.summaries]
            assert topics == sorted(topics, key=TOPICS.index)
        if isinstance(message, SyncClaims):
            kinds_ = [isinstance(claim.statement, Revocation) for claim in message.claims]
            assert kinds_ == sorted(kinds_, reverse=True)


def test_sync_request_for_an_unknown_revocation_gets_no_answer() -> None:
    """A request for a revocation that is not held gets no answer, and no member's statement in its place."""
    one, other = pair(SUBJECT.record(FIRST))
    side = exchange(one, other, SyncStage.ANSWER)
    side.next_message(NOW)
    side.receive(NOW, SyncBuckets(bytes(4_096), bytes(16)))
    side.next_message(NOW)
    wished: tuple[tuple[Topic, MemberId], ...] = ((Topic.REVOCATION, ABOUT), (Topic.REVOCATION, author(77).id))
    side.receive(NOW, SyncClaims((), wished, (), True))
    answers = list(iter(lambda: side.next_message(NOW), None))
    assert [claim for m in answers if isinstance(m, SyncClaims) for claim in m.claims] == []


def test_sync_ends_though_one_side_drops_a_revocation() -> None:
    """A sync ends at both sides although one of them drops a revocation, and their views still differ."""
    one, other = pair()
    merge_all(one, [REVOKED])
    initiator, responder = exchange(one, other, SyncStage.ANSWER), exchange(other, one, SyncStage.ROOT)
    exchange_messages(
        initiator,
        responder,
        NOW,
        lambda message: replace(message, claims=()) if isinstance(message, SyncClaims) else message,
    )
    assert initiator.is_done
    assert responder.is_done
    assert one.membership.hash.digest != other.membership.hash.digest


@pytest.mark.parametrize("forward", [True, False])
@pytest.mark.parametrize("revoked", [True, False])
def test_sync_sends_a_newer_revocation_outside_the_shared_store(
    monkeypatch: pytest.MonkeyPatch, revoked: bool, forward: bool
) -> None:
    """A sync sends a newer revocation that the shared store dropped to a peer that holds an older one.

    Without it the peer would contradict it permanently.
    """
    monkeypatch.setattr(revocations_module, "REVOCATIONS_MAX", 8)
    engines = pair(SUBJECT.record(FIRST))
    older, newer = PEER.revoke(ABOUT, 10, revoked=not revoked), ACCUSER.revoke(ABOUT, 11, revoked=revoked)
    flood = [ACCUSER.revoke(author(5_000 + number).id, 100 + number) for number in range(12)]
    merge_all(engines[0], [older, newer, *flood])
    merge_all(engines[1], [older, *flood])
    assert newer not in engines[0].membership.revocations.shared()
    sync(*(engines if forward else engines[::-1]), now=NOW)
    assert [engine.membership.revocations.get(ABOUT) for engine in engines] == [newer, newer]
    sync(*engines, now=NOW)
    assert engines[0].membership.hash.digest == engines[1].membership.hash.digest


@pytest.mark.parametrize("forward", [True, False])
def test_sync_sends_a_listed_members_revocation_outside_the_shared_store(
    monkeypatch: pytest.MonkeyPatch, forward: bool
) -> None:
    """A sync sends a revocation that the shared store dropped to a peer that still lists its subject.

    A peer that never received it would otherwise list the revoked member for as long as it lives.
    """
    monkeypatch.setattr(revocations_module, "REVOCATIONS_MAX", 8)
    engines = pair(SUBJECT.record(FIRST))
    flood = [ACCUSER.revoke(author(5_000 + number).id, 100 + number) for number in range(12)]
    merge_all(engines[0], [ACCUSER.revoke(ABOUT, 11), *flood])
    merge_all(engines[1], flood)
    assert status(engines[1]) is Status.ALIVE
    sync(*(engines if forward else engines[::-1]), now=NOW)
    assert status(engines[1]) is None
    assert engines[0].membership.hash.digest == engines[1].membership.hash.digest
