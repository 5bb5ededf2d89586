"""User events that have waited for a script survive a kill and a failed start, and none runs twice."""

import errno
import json
import os
import shutil
import socket
import stat
from contextlib import asynccontextmanager
from itertools import count
from pathlib import Path

import pytest
import trio

from shoal.agent import run
from shoal.agent.handlers import dispatch
from shoal.node.config.config import Config
from shoal.node.startup import StartFailed, bring_up
from shoal.node.storage import backlog
from tests.support.polling import until

pytestmark = pytest.mark.slow

WAIT_S = 15
FILE = Path("n1/handler-backlog.json")
HANDLER = "user=read x; echo $x >> out; for i in $(seq 750); do test -e go$x -o -e go && break; sleep 0.02; done"
"""Each run lasts until the test creates its file."""


@pytest.fixture(autouse=True)
def _in_tmp_path(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(dispatch, "DRAIN_S", 0.01)
    monkeypatch.setattr(dispatch, "FINISH_S", 0.01)
    monkeypatch.setattr(backlog, "WAIT_MIN_S", 0.02)
    monkeypatch.setattr(backlog, "WAIT_MAX_S", 0.03)
    Path("out").touch()
    yield
    Path("go").touch()


def settings(*handlers, http="off"):
    return Config.local(
        name="n1", bind="127.0.0.1:0", http=http, data_dir=Path("n1").absolute(), event_handlers=list(handlers)
    )


@asynccontextmanager
async def agent(*handlers, reloaded=()):
    config = settings(*handlers)
    async with bring_up(config) as node, trio.open_nursery() as nursery:
        running = run._Agent(node, config, lambda: settings(*reloaded))
        nursery.start_soon(running.run)
        await until(lambda: running._facade.handler_stats, WAIT_S)
        yield node, running._facade
        node.ending.set()


def started():
    return "".join(Path("out").read_text().split())


def saved_count():
    return FILE.read_text().count('"payload"') if FILE.exists() else 0


async def fire(node, payloads):
    for payload in payloads:
        await node.fire("deploy", payload.encode())


async def stop_with_a_backlog():
    async with agent(HANDLER) as (node, _):
        await fire(node, "abc")
        await until(started, WAIT_S)


async def run_the_rest():
    Path("go").touch()
    async with agent(HANDLER) as (node, _):
        await fire(node, "z")
        await until(lambda: "z" in started(), WAIT_S)
    assert not FILE.exists()


async def test_each_event_starts_once_through_repeated_kills():
    """A kill leaves the file as it is at that moment, so the test undoes what each stop writes."""
    for number, payload in zip(count(), "abc"):
        async with agent(HANDLER) as (node, _):
            if number == 0:
                await fire(node, "abcde")
                await until(lambda: saved_count() == 4, WAIT_S)
            await until(lambda payload=payload: payload in started(), WAIT_S)
            shutil.copy(FILE, "killed")
        shutil.copy("killed", FILE)
    await run_the_rest()
    assert started() == "abcdez"


async def test_reload_erases_the_events_of_a_removed_handler_only():
    async with agent(HANDLER, f"{HANDLER}; true", reloaded=[HANDLER]) as (node, facade):
        await fire(node, "abc")
        await until(lambda: saved_count() == 4, WAIT_S)
        await facade.reload()
        await until(lambda: saved_count() == 2, WAIT_S)
    await run_the_rest()
    assert started() == "aabcz"


async def test_start_with_failing_directory_syncs_loses_nothing(monkeypatch):
    await stop_with_a_backlog()
    fsync = os.fsync

    def fail_for_directory(descriptor):
        if stat.S_ISDIR(os.fstat(descriptor).st_mode):
            raise OSError(errno.EIO, "Input/output error")
        fsync(descriptor)

    monkeypatch.setattr(os, "fsync", fail_for_directory)
    await run_the_rest()
    assert started() == "abcz"


@pytest.mark.parametrize("handler", [HANDLER, "user=mistyped"])
async def test_failed_start_leaves_the_files_alone(handler):
    await stop_with_a_backlog()
    departures = Path("n1/handler-departures.json")
    departures.write_text(json.dumps({"other": [{"kind": "member-leave", "index": 1, "at": 1.0, "members": []}]}))
    with socket.create_server(("127.0.0.1", 0)) as taken:
        config = settings(handler, http=f"127.0.0.1:{taken.getsockname()[1]}")
        with pytest.RaisesGroup(StartFailed, flatten_subgroups=True):
            async with bring_up(config) as node:
                await run._Agent(node, config, lambda: config).run()
    assert departures.exists()
    await run_the_rest()
    assert started() == "abcz"
    assert not departures.exists()
