"""Events, queries and messages between real nodes on loopback."""

import shutil
from contextlib import asynccontextmanager

import pytest
import trio

from shoal.node.config.config import Config
from shoal.node.messaging import coalescer
from shoal.node.messaging.values import Backpressure, QueryResponse, QuerySummary
from shoal.node.startup import open_node
from shoal.node.storage.backup import restore_backup, write_backup
from tests.support.polling import until


@pytest.fixture
def start(tmp_path):
    """Return a function that runs a node, joined to `seed`. A name keeps its data directory and port."""
    addresses = {}

    @asynccontextmanager
    async def run(name, seed=None):
        key_file = None if seed is None else seed.config.data_dir / "cluster.key"
        bind = addresses.get(name, "127.0.0.1:0")
        async with open_node(Config.lan(name=name, data_dir=tmp_path / name, bind=bind, key_file=key_file)) as node:
            addresses[name] = str(node.address)
            with trio.fail_after(30):
                if seed is not None:
                    await node.join([str(seed.address)])
                    await until(lambda: (seen := seed.membership.find(name)) and seen.record == node.local.record, 30)
                yield node

    return run


async def take(events, count):
    return [await anext(events) for _ in range(count)]


@pytest.mark.slow
async def test_events_queries_and_messages(start):
    async with start("a") as a, start("b", a) as b:
        here, there = a.subscribe(), b.subscribe()
        fired = [await a.fire("e", bytes([number]) * 8_192) for number in range(3)]
        await a.fire("not-b", nodes=["a"])
        last = await a.fire("last")
        assert await take(there, 4) == [*fired, last]
        assert [event.name for event in await take(here, 5)][3:] == ["not-b", "last"]

        with b.respond("load") as queries, a.query("load", b"?") as query:
            asked = await anext(queries)
            assert (asked.sender, asked.payload) == ("a", b"?")
            asked.respond(bytes(65_536))
            *results, summary = [result async for result in query]
        assert [result.payload for result in results if type(result) is QueryResponse] == [bytes(65_536)]
        assert summary == QuerySummary(responded=("b",), declined=("a",))

        await a.send("b", b"m" * 65_536)
        message = await anext(b.messages())
        assert (message.sender, message.payload) == ("a", b"m" * 65_536)


@pytest.mark.slow
async def test_restart_repeats_nothing_and_catches_up(start):
    async with start("a") as a:
        async with start("b", a) as b:
            events = b.subscribe()
            assert await a.fire("seen") == await anext(events)
        missed = [await a.fire("missed", bytes([number])) for number in range(3)]
        async with start("b", a) as b:
            await until(lambda: len(b.messaging.recent()) >= 3, 30)
            first, second = b.subscribe(), b.subscribe()
            later = await a.fire("later")
            assert await take(first, 4) == [*missed, later]
            assert await anext(second) == later


@pytest.mark.slow
async def test_held_event_survives_a_restart_and_is_delivered_once(start, monkeypatch):
    async with start("a") as a:
        async with start("b", a) as b:
            held = await a.fire("held", coalesce=True)
            await until(lambda: b.messaging.events.coalescer.deadline < float("inf"), 30)
        monkeypatch.setattr(coalescer, "QUIET_S", 0.01)
        async with start("b", a) as b:
            assert await anext(b.subscribe()) == held
        later = await a.fire("later", coalesce=True)
        async with start("b", a) as b:
            assert await anext(b.subscribe()) == later


@pytest.mark.long
async def test_newcomer_gets_old_events_only_by_replay(start):
    async with start("a") as a:
        old = await a.fire("old")
        await trio.sleep(0.5)
        async with start("b", a) as b:
            replay, events = b.subscribe(replay=True), b.subscribe()
            assert await anext(replay) == old
            new = await a.fire("new")
            assert await anext(events) == await anext(replay) == new
            assert await take(b.subscribe(replay=True), 2) == [old, new]


@pytest.mark.long
async def test_burst_arrives_whole_and_in_order(start):
    async with start("a") as a, start("b", a) as b:
        events = b.subscribe()
        fired = [await a.fire("e", b"%64d" % number) for number in range(5_000)]
        assert await take(events, 5_000) == fired


@pytest.mark.long
async def test_backpressure_waits_or_raises_and_drops_nothing(start):
    async with start("a") as a, start("b", a) as b:
        events, fired = b.subscribe(), []
        with pytest.raises(Backpressure):
            for _ in range(5_000):
                fired.append(await a.fire("e", bytes(8_192), wait_s=0))
        fired += [await a.fire("e", bytes(8_192)) for _ in range(20)]
        assert await take(events, len(fired)) == fired


async def test_query_names_a_responder_that_stays_silent(start):
    async with start("a") as a:
        with a.respond():
            results = [result async for result in a.query("q", timeout=0.05)]
        assert results[-1] == QuerySummary(unfinished=("a",))


@pytest.mark.slow
async def test_restored_backup_resumes_at_its_cursors(start, tmp_path):
    async with start("a") as a:
        async with start("b", a) as b:
            events = b.subscribe()
            assert await a.fire("seen") == await anext(events)
            write_backup(tmp_path / "b", tmp_path / "backup")
        shutil.rmtree(tmp_path / "b")
        restore_backup(tmp_path / "backup", tmp_path / "b")
        missed = await a.fire("missed")
        async with start("b", a) as b:
            assert await anext(b.subscribe()) == missed


async def test_events_are_delivered_while_writes_fail(start, tmp_path):
    async with start("a") as a:
        events = a.subscribe()
        (tmp_path / "a").rename(tmp_path / "moved")
        for _ in range(2):
            assert await a.fire("e") == await anext(events)
        assert a.storage_failure
        (tmp_path / "moved").rename(tmp_path / "a")
