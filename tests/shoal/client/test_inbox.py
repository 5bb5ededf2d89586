"""The clients remove a direct message from a real node's inbox only when they return it."""

import asyncio
import threading
from concurrent.futures import ThreadPoolExecutor
from itertools import islice, takewhile

import pytest
import trio

import shoal
from shoal import blocking
from shoal.client import AsyncClient, Client, UnreachableError
from shoal.node.storage.key_file import write_key_file

pytestmark = pytest.mark.end_to_end

PAYLOADS = [b"%d" % number for number in range(20)]
SOON_S = 20.0


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    directory = tmp_path_factory.mktemp("inbox")
    write_key_file(key_file := directory / "cluster.key")
    config = shoal.Config.local(
        name="a", bind="127.0.0.1:0", http="127.0.0.1:0", key_file=key_file, data_dir=directory / "a"
    )
    with blocking.Cluster(config, serve_http=True) as running:
        yield running


@pytest.fixture
def client(node):
    """Return a client of a node that has `PAYLOADS` in its inbox."""
    for payload in PAYLOADS:
        node.send("a", payload)
    yield Client(node.http_url)
    unread(node)


def unread(node):
    """Empty the inbox, and return its payloads."""
    count = node.read(lambda running: running.messaging.inbox.waiting_count)
    return [message.payload for message in islice(node.messages(timeout=SOON_S), count)]


def test_closing_leaves_the_rest_in_order(node, client):
    for payload in PAYLOADS[:3]:
        with client.messages() as messages:
            assert next(messages) == {"event": "message", "sender": "a", "sender_id": node.local.id, "payload": payload}
    client.messages().close()
    assert unread(node) == PAYLOADS[3:]


def test_each_message_goes_to_one_reader(node, client):
    def read(_):
        with client.messages() as messages:
            return [*takewhile(bool, (message["payload"] for message in messages))]

    for _ in range(3):
        node.send("a", b"")
    with ThreadPoolExecutor(3) as pool:
        received = [payload for share in pool.map(read, range(3)) for payload in share]
    assert sorted(received, key=int) == PAYLOADS


@pytest.mark.parametrize("reaches_agent", [False, True])
def test_message_is_returned_once_if_its_acknowledgment_gets_no_response(node, client, monkeypatch, reaches_agent):
    call = client.call

    def fail_once(*arguments):
        monkeypatch.undo()
        if reaches_agent:
            call(*arguments)
        raise UnreachableError("no response")

    monkeypatch.setattr(client, "call", fail_once)
    with client.messages() as messages:
        assert [message["payload"] for message in islice(messages, 2)] == PAYLOADS[:2]
    assert unread(node) == PAYLOADS[2:]


def test_interrupted_read_loses_nothing(node, client, monkeypatch):
    call = client.call

    def interrupt(*arguments):
        monkeypatch.undo()
        call(*arguments)
        raise KeyboardInterrupt

    monkeypatch.setattr(client, "call", interrupt)
    with pytest.raises(KeyboardInterrupt), client.messages() as messages:
        next(messages)
    assert unread(node) == PAYLOADS


@pytest.mark.parametrize("library", ["asyncio", "trio"])
def test_read_that_is_canceled_after_its_acknowledgment_loses_nothing(node, client, monkeypatch, library):
    reader, is_acknowledged, is_canceled = AsyncClient(client.url), threading.Event(), threading.Event()
    call = reader.client.call

    def stall(*arguments):
        call(*arguments)
        is_acknowledged.set()
        assert is_canceled.wait(SOON_S)

    async def read():
        async with reader.messages() as messages:
            assert (await anext(messages))["payload"] == PAYLOADS[0]
            monkeypatch.setattr(reader.client, "call", stall)
            await anext(messages)

    async def on_asyncio():
        task = asyncio.create_task(read())
        assert await asyncio.to_thread(is_acknowledged.wait, SOON_S)
        task.cancel()
        is_canceled.set()
        with pytest.raises(asyncio.CancelledError):
            await task

    async def on_trio():
        async with trio.open_nursery() as nursery:
            nursery.start_soon(read)
            assert await trio.to_thread.run_sync(is_acknowledged.wait, SOON_S)
            nursery.cancel_scope.cancel()
            is_canceled.set()

    asyncio.run(on_asyncio()) if library == "asyncio" else trio.run(on_trio)
    assert unread(node) == PAYLOADS[1:]
