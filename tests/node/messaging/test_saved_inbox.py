"""Unread direct messages survive a clean restart, and each still reaches one reader."""

import pytest
import trio

from shoal import blocking
from shoal.node.config.config import Config
from shoal.node.messaging import direct
from shoal.node.messaging.values import Message, SendFailed
from shoal.node.startup import open_node

PAYLOADS = [b"first", bytes(range(256)), b""]


@pytest.fixture
def config(tmp_path):
    return Config.local(name="a", bind="127.0.0.1:0", http="off", data_dir=tmp_path / "a")


async def fill(node):
    for payload in PAYLOADS:
        await node.send("a", payload)


async def unread(node):
    return [(await anext(node.messages())).payload for _ in range(node.messages().waiting_count)]


async def test_each_message_is_read_once_and_in_order(config):
    async with open_node(config) as node:
        await fill(node)
        first = await anext(node.messages())
    assert [message async for message in node.messages()] == [], "they belong to the next start"
    async with open_node(config) as node:
        await node.send("a", b"later")
    async with open_node(config) as node:
        assert node.messages().waiting_count == 3
        assert await anext(node.messages()) == Message("a", first.sender_id, PAYLOADS[1])
        assert await unread(node) == [b"", b"later"]
    async with open_node(config) as node:
        assert await unread(node) == []


async def test_an_id_from_before_the_restart_acknowledges_only_its_own_message(config):
    async with open_node(config) as node:
        await fill(node)
        cursor = node.messages().peek()
        first, _, last = [await anext(cursor) for _ in PAYLOADS]
        assert node.messages().acknowledge(last.id)
    async with open_node(config) as node:
        await node.send("a", b"later")
        assert [node.messages().acknowledge(one.id) for one in (first, last)] == [True, False]
        assert await unread(node) == [PAYLOADS[1], b"later"]


async def test_canceled_node_saves_its_inbox(config):
    with trio.CancelScope() as scope:
        async with open_node(config) as node:
            await fill(node)
            scope.cancel()
            await trio.sleep_forever()
    async with open_node(config) as node:
        assert await unread(node) == PAYLOADS


async def test_restored_messages_count_against_the_limit(config, monkeypatch):
    monkeypatch.setattr(direct, "INBOX_SIZE_MAX", sum(map(len, PAYLOADS)))
    async with open_node(config) as node:
        await fill(node)
    async with open_node(config) as node:
        with pytest.raises(SendFailed, match="full"):
            await node.send("a", b"more")


@pytest.mark.parametrize("content", [b"", b"[]", b'{"next_id": 1, "messages": {"x": 1}}', b"\xff"])
async def test_damaged_file_is_reported_and_kept(config, caplog, content):
    async with open_node(config):
        (path := config.data_dir / "inbox.json").write_bytes(content)
    async with open_node(config) as node:
        await fill(node)
        assert await unread(node) == PAYLOADS
    assert f"cannot restore the unread direct messages in {path}" in caplog.text
    assert path.read_bytes() == content


async def test_stop_does_not_overwrite_a_file_that_could_not_be_restored(config):
    async with open_node(config) as node:
        await fill(node)
    path = config.data_dir / "inbox.json"
    truncated = path.read_bytes()[:-1]
    path.write_bytes(truncated)
    async with open_node(config) as node:
        await node.send("a", b"later")
    async with open_node(config) as node:
        assert await unread(node) == [b"later"]
    assert (config.data_dir / "inbox.json.damaged").read_bytes() == truncated


def test_embedded_node_keeps_what_its_iterator_has_not_returned(config):
    with blocking.Cluster(config) as cluster:
        for payload in PAYLOADS:
            cluster.send("a", payload)
        assert next(cluster.messages()).payload == PAYLOADS[0]
    with blocking.Cluster(config) as cluster:
        messages = cluster.messages(timeout=10)
        assert [next(messages).payload for _ in PAYLOADS[1:]] == PAYLOADS[1:]
