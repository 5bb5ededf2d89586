"""Accepting, replicating, storing and revoking cluster tokens, with real sockets and disks."""

import os
import sqlite3
import time
from contextlib import AsyncExitStack, asynccontextmanager, closing
from types import SimpleNamespace

import pytest
import trio

from shoal.node.clock import unix_ms
from shoal.node.cluster import cluster_tokens, token_replicas
from shoal.node.cluster.revoker import NotActive
from shoal.node.config.config import Config
from shoal.node.records.store import CARRIERS
from shoal.node.startup import bring_up
from shoal.node.storage.error import StoreError
from shoal.node.storage.key_file import write_key_file
from shoal.node.storage.store import Store
from shoal.protocol.error import InvalidRequest
from shoal.protocol.license.cluster_token import RECORD_PREFIX, Grant, TokenRecord, issue_token
from shoal.protocol.license.signing_key import SigningKey, format_public_key
from shoal.protocol.swim.peer_table import FirstSync
from tests.api.observe import count_calls
from tests.node.token_fixture import refuse_commit
from tests.support.polling import until

OPERATOR = SigningKey.generate(lambda size: b"\3" * size)
STRANGER = SigningKey.generate(lambda size: b"\4" * size)
DAY_S = 86_400


@pytest.fixture
def start(tmp_path):
    """Return a function that runs a node of one cluster, and joins it to `seed`."""
    write_key_file(tmp_path / "cluster.key")

    @asynccontextmanager
    async def start(name, seed=None, **changes):
        settings = {"cluster_tokens": True, "revocation_operator_key": format_public_key(OPERATOR.public_key)}
        files = {"data_dir": tmp_path / name, "key_file": tmp_path / "cluster.key"}
        async with bring_up(Config.local(name=name, bind="127.0.0.1:0", **files, **settings | changes)) as node:
            if seed is not None:
                assert (await node.join([str(seed.address)]))[0].joined
            yield node

    return start


@pytest.fixture
def clock(monkeypatch):
    """Return an object whose `ahead_s` moves the table's wall clock."""
    clock = SimpleNamespace(ahead_s=0)
    for module in (cluster_tokens, token_replicas):
        monkeypatch.setattr(module, "wall_time", lambda: time.time() + clock.ahead_s)
    return clock


def issue(node, *, key=OPERATOR, cluster_id=None, lifetime_s=DAY_S):
    times = {"created_ms": unix_ms(), "expires_ms": unix_ms() + lifetime_s * 1000}
    cluster_id = cluster_id or node.driver.keyring.cluster_id
    return issue_token(key, cluster_id, "test", ["node:read"], entropy=os.urandom, **times)


async def create(node, **options):
    token, grant = issue(node, **options)
    await node.cluster_tokens.register(grant)
    return token, grant


def accepts(node, token):
    return node.cluster_tokens.find(token) is not None


def listed(node):
    """Return whether each listed token is revoked, by ID."""
    return {token.id: token.is_revoked for token in node.cluster_tokens.list()}


def published(node):
    return [fact for fact in node.membership.facts if fact.key.startswith(RECORD_PREFIX)]


def carriers(node):
    return {fact.owner for fact in published(node) if fact.value and node.membership.is_live(fact.owner)}


def row_count(node):
    with closing(sqlite3.connect(node.config.data_dir / "state.db")) as connection:
        return connection.execute("SELECT count(*) FROM meta WHERE key GLOB 'token:*'").fetchone()[0]


async def test_only_the_operator_can_issue_a_token_and_only_for_this_cluster(start):
    async with start("a") as node:
        for token, grant in (issue(node, key=STRANGER), issue(node, cluster_id=b"x" * 16)):
            assert not accepts(node, token)
            with pytest.raises(InvalidRequest, match="not signed"):
                await node.cluster_tokens.register(grant)
            node.driver.publish(TokenRecord(grant).key, TokenRecord(grant).encode())
        node.publish(RECORD_PREFIX + b"junk", b"junk")
        assert listed(node) == {}


async def test_token_is_accepted_ahead_of_its_record_and_verified_once(start, monkeypatch):
    async with start("a") as node:
        token, grant = issue(node)
        verified, verify = [], Grant.is_signed_by
        monkeypatch.setattr(Grant, "is_signed_by", lambda *arguments: verified.append(1) or verify(*arguments))
        assert accepts(node, token)
        await until(lambda: carriers(node))
        parsed = count_calls(node.cluster_tokens, "_admit")
        assert accepts(node, token)
        assert (len(verified), parsed) == (1, [])
        assert await node.cluster_tokens.revoke(grant.id)
        assert not accepts(node, token)
        await node.cluster_tokens.register(grant)
        assert not accepts(node, token)


async def test_node_that_has_not_synced_accepts_only_tokens_that_it_knows(start):
    async with start("a") as node:
        known, _ = await create(node)
        node.peer_feed.start(FirstSync.JOINING)
        unknown, _ = issue(node)
        assert (accepts(node, known), accepts(node, unknown)) == (True, False)


async def test_setting_needs_the_operator_key(start, tmp_path):
    with pytest.raises(InvalidRequest, match="revocation_operator_key"):
        async with start("a", revocation_operator_key=None):
            pass
    assert not (tmp_path / "a").exists()


@pytest.mark.slow
async def test_node_without_the_setting_rejects_tokens_but_revokes_them(start):
    async with start("a") as a, start("b", a, cluster_tokens=False) as b:
        token, grant = await create(a)
        await until(lambda: listed(b))
        assert not accepts(b, token)
        with pytest.raises(InvalidRequest, match="--cluster-tokens"):
            await create(b)
        assert await b.cluster_tokens.revoke(grant.id)
        await until(lambda: not accepts(a, token))


@pytest.mark.slow
async def test_revocation_outlives_its_node_and_a_restart_of_the_cluster(start):
    async with start("a") as a:
        (revoked, grant), (kept, other) = await create(a), await create(a)
        async with start("down", a) as down:
            await until(lambda: len(listed(down)) == 2)
        async with start("lost", a) as lost:
            await until(lambda: len(listed(lost)) == 2)
            assert await lost.cluster_tokens.revoke(grant.id)
            await until(lambda: not accepts(a, revoked))
    async with start("down") as down, start("a", down) as a, start("late", down) as late:
        await until(lambda: all(listed(node) == {grant.id: True, other.id: False} for node in (down, a, late)))
        assert all(accepts(node, kept) and not accepts(node, revoked) for node in (down, a, late))


@pytest.mark.slow
async def test_two_members_carry_a_record_and_are_replaced(start):
    async with AsyncExitStack() as stack:
        older = await stack.enter_async_context(start("a", cluster_tokens=False, revocation_operator_key=None))
        nodes = [await stack.enter_async_context(start(name, older)) for name in "bcde"]
        await until(lambda: all(node.membership.live_count == 5 for node in nodes))
        _, grant = await create(nodes[-1])
        await until(lambda: all(map(listed, nodes)))
        for node in nodes:
            await node.cluster_tokens.revoke(grant.id)
        ids = sorted(node.local.id for node in nodes)
        await until(lambda: all(carriers(node) == set(ids[:CARRIERS]) for node in nodes))

        await next(node for node in nodes if node.local.id == ids[0]).leave(stay=True)
        await until(lambda: len(carriers(older)) == CARRIERS and ids[0] not in carriers(older))
        await trio.sleep(2 * older.engine.context.settings.probe_interval_s)
        await until(lambda: len(carriers(older)) == CARRIERS)
        before = published(older)
        await trio.sleep(4 * older.engine.context.settings.probe_interval_s)
        assert published(older) == before


async def test_expired_record_is_removed_only_for_room_and_cannot_return(start, clock, monkeypatch):
    monkeypatch.setattr(cluster_tokens, "RECORDS_MAX", 2)
    async with start("a") as node:
        (revoked, first), (kept, second) = await create(node), await create(node, lifetime_s=2 * DAY_S)
        await node.cluster_tokens.revoke(first.id)
        clock.ahead_s = 30 * DAY_S
        assert not accepts(node, kept)
        _, third = await create(node, lifetime_s=90 * DAY_S)
        await until(lambda: {fact.key for fact in published(node) if fact.value} == {TokenRecord(third).key})
        await until(lambda: row_count(node) == 2)
        clock.ahead_s = 0
        assert (accepts(node, revoked), accepts(node, kept)) == (False, True)
        assert listed(node) == {second.id: False, third.id: False}


async def test_revocation_that_arrived_under_a_wrong_clock_still_counts(start, clock):
    async with start("a") as node:
        token, grant = issue(node)
        record = TokenRecord(grant, is_revoked=True)
        clock.ahead_s = 9 * DAY_S
        node.driver.publish(record.key, record.encode())
        assert listed(node) == {grant.id: True}
        clock.ahead_s = 0
        assert not accepts(node, token)


async def test_full_table_blocks_new_tokens_but_no_revocation(start, monkeypatch):
    monkeypatch.setattr(cluster_tokens, "RECORDS_MAX", 2)
    async with start("a") as node:
        tokens = [await create(node, lifetime_s=days * DAY_S) for days in (2, 9)]
        with pytest.raises(InvalidRequest, match="already has 2 tokens"):
            await create(node)
        assert not accepts(node, issue(node)[0])
        assert await node.cluster_tokens.revoke(tokens[0][1].id)
        assert accepts(node, tokens[1][0])
        for days in (3, 4, 1):  # as if created and revoked in another partition
            tokens.append(issue(node, lifetime_s=days * DAY_S))
            record = TokenRecord(tokens[-1][1], is_revoked=True)
            node.driver.publish(record.key, record.encode())
        assert listed(node) == {tokens[2][1].id: True, tokens[3][1].id: True}
        assert not any(accepts(node, token) for token, _ in tokens)
    async with start("a") as node:
        assert row_count(node) == 2
        assert not any(accepts(node, token) for token, _ in tokens)


async def test_failing_disk_blocks_a_new_token_but_no_revocation(start, monkeypatch):
    async with start("a") as node:
        token, grant = await create(node)
        with monkeypatch.context() as patch:
            patch.setattr(Store, "_commit", refuse_commit)
            with pytest.raises(StoreError):
                await create(node)
            with pytest.raises(StoreError, match="is revoked"):
                await node.cluster_tokens.revoke(grant.id)
            assert listed(node) == {grant.id: True}
            assert [TokenRecord.decode(fact.value).is_revoked for fact in published(node)] == [True]
    async with start("a") as node:
        assert not accepts(node, token)


@pytest.mark.slow
async def test_node_that_has_left_revokes_locally_and_announces_it_when_it_returns(start):
    async with start("a") as a, start("b", a) as b:
        token, grant = await create(b)
        await until(lambda: listed(a))
        await b.leave(stay=True)
        assert not accepts(b, issue(b)[0])
        with pytest.raises(NotActive, match="this node only"):
            await b.cluster_tokens.revoke(grant.id)
        assert not accepts(b, token)
        await b.join([str(a.address)])
        await until(lambda: not accepts(a, token))


@pytest.mark.slow
async def test_another_operator_key_invalidates_tokens_and_keeps_their_revocations(start):
    async with start("a") as node:
        (revoked, grant), (kept, _) = await create(node), await create(node)
        await node.cluster_tokens.revoke(grant.id)
    async with start("a", revocation_operator_key=format_public_key(STRANGER.public_key)) as node:
        assert (accepts(node, kept), listed(node)) == (False, {})
    async with start("a") as node:
        assert (accepts(node, kept), accepts(node, revoked)) == (True, False)


async def test_damaged_record_stops_the_start(start, tmp_path):
    async with start("a") as node:
        await create(node)
    with closing(sqlite3.connect(tmp_path / "a" / "state.db")) as connection, connection:
        connection.execute("UPDATE meta SET value = 7 WHERE key GLOB 'token:*'")
    with pytest.raises(StoreError, match="invalid cluster token"):
        async with start("a"):
            pass
