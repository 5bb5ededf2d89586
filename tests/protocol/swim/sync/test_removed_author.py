"""A newcomer learns that a member is gone, even if the members that said so are no longer listed."""

from dataclasses import replace

import pytest

from shoal.protocol.status import Status
from shoal.protocol.swim.sync.push_pull import SyncStage
from shoal.protocol.wire.message import SyncClaims
from shoal.protocol.wire.statement import Record, statement_author
from tests.protocol.swim.bench import ACCUSER, ME, PEER, SUBJECT, deliver_claim, exchange_messages, started
from tests.protocol.swim.sync.conversation import exchange


def drop_unverifiable(message):
    if not isinstance(message, SyncClaims):
        return message
    known = {claim.statement.id for claim in message.claims if isinstance(claim.statement, Record)}
    return replace(message, claims=tuple(one for one in message.claims if statement_author(one.statement) in known))


def join(seed):
    newcomer = started(PEER)
    sides = exchange(newcomer, seed, SyncStage.ANSWER), exchange(seed, newcomer, SyncStage.ROOT)
    exchange_messages(*sides, 100.0, drop_unverifiable)
    return newcomer


@pytest.mark.parametrize("is_author_listed", [False, True])
@pytest.mark.parametrize("expected", [Status.FAILED, Status.LEFT])
def test_verdict_outlives_its_author(expected, is_author_listed):
    seed = started(ME, None, ACCUSER.record(), SUBJECT.record(), ACCUSER.accuse(SUBJECT.id))
    seed.suspicions.declare_failed(0.0, SUBJECT.id)
    if expected is Status.LEFT:
        deliver_claim(seed, 0.0, ACCUSER.evict(SUBJECT.id))
    if not is_author_listed:
        seed.reaper.reap(0.0, seed.membership.get(ACCUSER.id), 0.0)
    newcomer = join(seed)
    member = newcomer.membership.get(SUBJECT.id)
    assert (member.serf_status, member.gone_at) == (expected, 0.0)
    assert [one.accuser for one in member.entry.accusations] == [ACCUSER.id if is_author_listed else ME.id]
    assert newcomer.membership.hash.digest == seed.membership.hash.digest


def test_open_suspicion_is_not_endorsed():
    seed = started(ME, None, ACCUSER.record(), SUBJECT.record(), ACCUSER.accuse(SUBJECT.id))
    seed.reaper.reap(0.0, seed.membership.get(ACCUSER.id), 0.0)
    assert join(seed).membership.get(SUBJECT.id).status is Status.ALIVE
