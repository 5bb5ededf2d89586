"""The backlog's file is plain JSON with the items that have waited, and costs little to keep so."""

import errno
import json
import os
import threading
from contextlib import asynccontextmanager
from logging import getLogger
from random import Random

import msgspec
import pytest
import trio

from shoal.node.runtime.host import Host, running_on
from shoal.node.storage import backlog_file, stall
from shoal.node.storage.backlog import Backlog
from shoal.node.storage.backlog_file import BacklogFile


class Numbers:
    name = "numbers.json"
    description = "numbers"
    log = getLogger("shoal.test")

    def frame(self, queues):
        return [b'%b"%b":[' % (b"]," if index else b"{", name.encode()) for index, name in enumerate(queues)] + [b"]}"]

    def encode(self, key, item):
        return msgspec.json.encode((key, item))

    def decode(self, document):
        queues = msgspec.json.decode(document, type=dict[str, list[tuple[int, str]]])
        return {name: dict(items) for name, items in queues.items()}


class InlineHost(Host):
    """Does file work at once, so that a mock clock can't run ahead of it."""

    jobs = 0

    def uptime_s(self):
        return trio.current_time()

    async def run_abandonable(self, work, limiter):
        self.jobs += 1
        await trio.lowlevel.checkpoint()
        return work()


@asynccontextmanager
async def running(directory, host=None):
    with running_on(host or InlineHost()):
        backlog = Backlog(directory, Numbers())
        await backlog.load()
        async with trio.open_nursery() as nursery:
            nursery.start_soon(backlog.run)
            yield backlog
            nursery.cancel_scope.cancel()


def on_disk(directory):
    """Return the keys by queue, as any JSON parser reads them."""
    path = directory / Numbers.name
    queues = json.loads(path.read_bytes()) if path.exists() else {}
    return {name: [key for key, _ in items] for name, items in queues.items() if items}


async def take(backlog, key):
    await backlog.release(key)
    assert backlog.claim(key)


async def test_prompt_reader_and_idle_node_cause_no_write(tmp_path, autojump_clock):
    async with running(tmp_path, host := InlineHost()) as backlog:
        backlog.add(0, "")
        for key in range(1, 100):  # the queue is never empty
            backlog.add(key, "")
            await trio.sleep(0.2)
            await take(backlog, key - 1)
        await take(backlog, key)
        await trio.sleep(3600)
    assert host.jobs == 0


@pytest.mark.parametrize("seed", range(3))
async def test_file_has_what_has_waited_and_nothing_that_was_taken(tmp_path, autojump_clock, monkeypatch, seed):
    monkeypatch.setattr(os, "fsync", lambda _: None)
    rng = Random(seed)
    waiting = {}
    for start in range(0, 300, 100):
        async with running(tmp_path) as backlog:
            for key in range(start, start + 100):
                queue = rng.choice("ab")
                is_last = rng.random() < 0.9
                backlog.add(key, "x" * rng.randrange(500), queue, is_last=is_last)
                keys = waiting.setdefault(queue, [])
                keys.insert(len(keys) if is_last else 0, key)
                while keys and rng.random() < 0.45:
                    await take(backlog, taken := keys.pop(rng.choice([0, rng.randrange(len(keys))])))
                    assert taken not in on_disk(tmp_path).get(queue, [])
                if rng.random() < 0.5:
                    await trio.sleep(1)
                    assert on_disk(tmp_path) == {name: keys for name, keys in waiting.items() if keys}


async def test_large_backlog_is_not_rewritten_for_each_item(tmp_path, autojump_clock, monkeypatch):
    monkeypatch.setattr(os, "fsync", lambda _: None)
    sizes = []
    write_file = backlog_file.write_file
    monkeypatch.setattr(
        backlog_file, "write_file", lambda path, data: (sizes.append(len(data)), write_file(path, data))
    )
    async with running(tmp_path) as backlog:
        for key in range(200):
            backlog.add(key, "x" * 1_000)
            await trio.sleep(1)
    async with running(tmp_path) as backlog:
        for key in range(200):
            await take(backlog, key)
    assert sum(sizes) < 5 * 200 * 1_000
    assert not list(tmp_path.iterdir())


async def test_item_that_a_reader_leaves_behind_is_saved_again_and_can_still_be_claimed(tmp_path, autojump_clock):
    async with running(tmp_path) as backlog:
        backlog.add(1, "")
        await trio.sleep(1)
        await backlog.release(1)
        await trio.sleep(1)
        assert on_disk(tmp_path) == {"": [1]}
        assert not backlog.claim(1)
        await backlog.release(1)
        await trio.sleep(60)
        assert backlog.claim(1)
        assert on_disk(tmp_path) == {}


def test_write_that_is_cut_short_loses_no_other_item(tmp_path):
    file = BacklogFile(tmp_path, Numbers())
    file.save({"a": {1: "one", 2: "two"}, "b": {3: "three"}}, is_last=False)
    before = file.path.read_bytes()
    file.save({"a": {2: "two", 4: "four"}, "b": {3: "three"}}, is_last=False)
    after = file.path.read_bytes()
    assert len(before) == len(after)
    for cut in (offset for offset in range(len(before)) if before[offset] != after[offset]):
        for torn in (after[:cut] + before[cut:], before[:cut] + after[cut:]):
            file.path.write_bytes(torn)
            queues = BacklogFile(tmp_path, Numbers()).load()
            assert {2: "two"}.items() <= queues["a"].items() <= {1: "one", 2: "two", 4: "four"}.items()
            assert queues["b"] == {3: "three"}


@pytest.mark.parametrize("indent", [None, 2])
@pytest.mark.parametrize("failing_call", range(4))
async def test_one_failed_sync_neither_loses_nor_repeats(tmp_path, autojump_clock, monkeypatch, indent, failing_call):
    (tmp_path / Numbers.name).write_text(json.dumps({"a": [[key, ""] for key in range(5)]}, indent=indent))
    calls = iter(range(1_000))

    def fsync(_):
        if next(calls) == failing_call:
            raise OSError(errno.EIO, "Input/output error")

    monkeypatch.setattr(os, "fsync", fsync)
    async with running(tmp_path) as backlog:
        for key in range(3):
            await take(backlog, key)
            assert key not in on_disk(tmp_path).get("a", [])
        await trio.sleep(6)
        assert on_disk(tmp_path) == {"a": [3, 4]}


def test_hung_write_does_not_keep_the_event_loop_from_ending(tmp_path, monkeypatch):
    monkeypatch.setattr(stall, "STALL_S", 0.02)
    monkeypatch.setattr(stall, "POLL_S", 0.01)
    may_return, has_returned = threading.Event(), threading.Event()

    def hang(*_, **__):
        may_return.wait(30)
        has_returned.set()

    async def main():
        async with running(tmp_path, Host()) as backlog:
            backlog.add(1, "")

    monkeypatch.setattr(BacklogFile, "save", hang)
    trio.run(main)
    assert not has_returned.is_set()
    may_return.set()
