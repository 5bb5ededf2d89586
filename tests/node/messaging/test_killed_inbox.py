"""Direct messages that have waited survive a kill and a failed start, and none comes twice."""

import errno
import os
import shutil
import stat
import time

import pytest
import trio

from shoal import blocking
from shoal.node.config.config import Config
from shoal.node.startup import open_node
from shoal.simulations.operations import simulated
from tests.support.polling import wait_until

pytestmark = pytest.mark.slow

PAYLOADS = [b"a", b"b", b"c", b"d"]


async def fill(machine):
    for payload in PAYLOADS:
        await machine.node.send(machine.name, payload)
    await trio.sleep(1)


async def kill_and_start(machine):
    await machine.crash()
    await machine.start()


async def unread(node):
    return [(await anext(node.messages())).payload for _ in range(node.messages().waiting_count)]


@pytest.mark.parametrize("has_restarted", [False, True])
@simulated(nodes=1)
async def test_each_message_comes_once_through_repeated_kills(cluster, has_restarted):
    n1 = cluster["n1"]
    await fill(n1)
    if has_restarted:
        await n1.restart()
    for payload in PAYLOADS:
        await kill_and_start(n1)
        assert n1.node.messages().waiting_count
        assert (await anext(n1.node.messages())).payload == payload
    await kill_and_start(n1)
    assert await unread(n1.node) == []


@simulated(nodes=1)
async def test_acknowledgments_and_requeues_survive_a_kill(cluster):
    n1 = cluster["n1"]
    await fill(n1)
    cursor = n1.node.messages().peek()
    ids = [(await anext(cursor)).id for _ in PAYLOADS]

    async def post(id, action):
        return (await n1.http(f"/v1/cluster/messages/{id}/{action}", "POST")).status

    assert [await post(ids[2], "ack"), await post(ids[2], "requeue")] == [200, 200]
    await trio.sleep(1)
    assert await post(ids[1], "ack") == 200
    await kill_and_start(n1)
    assert [await post(id, "ack") for id in ids[1:]] == [404, 404, 200]
    await kill_and_start(n1)
    assert await unread(n1.node) == [b"c", b"a"]


@simulated(nodes=1)
async def test_no_id_is_used_again_after_a_kill(cluster):
    n1 = cluster["n1"]
    await fill(n1)
    new_ids = set()
    for _ in range(3):
        await n1.node.send("n1", b"unsaved")
        cursor = n1.node.messages().peek()
        new_ids.add([await anext(cursor) for _ in range(n1.node.messages().waiting_count)][-1].id)
        await kill_and_start(n1)
    assert len(new_ids) == 3
    assert await unread(n1.node) == PAYLOADS


@pytest.mark.parametrize("fault", ["fill", "hang"])
@simulated(nodes=1)
async def test_failing_disk_does_not_stop_delivery(cluster, fault):
    n1 = cluster["n1"]
    await fill(n1)
    getattr(n1.disk, fault)()
    try:
        with trio.fail_after(15):
            assert [(await anext(n1.node.messages())).payload for _ in range(2)] == PAYLOADS[:2]
    finally:
        n1.disk.repair()
    await trio.sleep(6)
    await kill_and_start(n1)
    assert await unread(n1.node) == PAYLOADS[2:]


@pytest.fixture
def config(tmp_path):
    return Config.local(name="a", bind="127.0.0.1:0", http="off", data_dir=tmp_path / "a")


async def test_start_with_failing_directory_syncs_loses_nothing(config, monkeypatch):
    async with open_node(config) as node:
        for payload in PAYLOADS:
            await node.send("a", payload)
    fsync = os.fsync

    def fail_for_directory(descriptor):
        if stat.S_ISDIR(os.fstat(descriptor).st_mode):
            raise OSError(errno.EIO, "Input/output error")
        fsync(descriptor)

    monkeypatch.setattr(os, "fsync", fail_for_directory)
    async with open_node(config) as node:
        assert await unread(node) == PAYLOADS


def test_embedded_reader_that_polls_gets_each_message_once(config, tmp_path):
    def is_saved():
        return (config.data_dir / "inbox.json").exists()

    with blocking.Cluster(config) as cluster:
        messages = cluster.messages(timeout=0)
        assert next(messages) is None  # its pull is answered when the message arrives, and nobody takes the result
        cluster.send("a", b"first")
        wait_until("the message is saved", is_saved)
        shutil.copy(config.data_dir / "inbox.json", tmp_path)
        deadline = time.monotonic() + 30
        while (message := next(messages)) is None:
            assert time.monotonic() < deadline
            time.sleep(0.01)
        assert message.payload == b"first"
        assert not is_saved()
    shutil.copy(tmp_path / "inbox.json", config.data_dir)  # as after a kill before the read
    with blocking.Cluster(config) as cluster:
        assert next(cluster.messages(timeout=10)).payload == b"first"
