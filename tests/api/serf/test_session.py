"""The handshake, authentication, and what closes a connection."""

import msgpack
import pytest
import trio
import trio.testing

from shoal.api.serf import session
from shoal.api.serf.connection import SEND_TIMEOUT_S
from shoal.api.serf.framing import VALUE_SIZE_MAX
from shoal.node.events import bus
from tests.api.serf.client import NO_BODY, connect


async def test_the_handshake_comes_first_and_once(autojump_clock, node):
    async with connect(node, handshake=False) as client:
        assert await client.call("members") == "Handshake required"
        assert await client.is_closed()
    async with connect(node, handshake=False) as client:
        assert await client.call("handshake", {"Version": 2}) == "Unsupported IPC version"
        assert await client.call("handshake", {"Version": 1}, seq=2**64 - 1) == ""
        assert await client.call("handshake", {"Version": 1}) == "Handshake already performed"
        assert await client.call("auth", {"AuthKey": "any"}) == "Invalid authentication token"
        assert await client.call("auth", None) == ""
        assert await client.call("dance") == "Unsupported command"
        assert await client.is_closed()


async def test_a_secret_guards_every_command(autojump_clock, node):
    async with connect(node, b"sesame") as client:
        for key in ("", "sesam", "sesame\n"):
            assert await client.call("auth", {"AuthKey": key}) == "Invalid authentication token"
        for command in (*session.COMMANDS, "stream", "monitor", "stop", "query", "respond"):
            body = NO_BODY if command in session.WITHOUT_BODY else {"Name": "x"}
            assert await client.call(command, body) == "Authentication required"
        assert not node.is_leaving
        assert await client.call("auth", {"AuthKey": "sesame"}) == ""
        await trio.sleep(2 * session.LOGIN_TIMEOUT_S)
        assert len((await client.get("members"))["Members"]) == 3


async def test_a_client_that_never_authenticates_is_disconnected(autojump_clock, node):
    async with connect(node, b"sesame") as client:
        assert await client.is_closed()


@pytest.mark.parametrize(
    "data",
    [
        b"\xc1",
        b"POST / HTTP/1.1\r\n",
        b"\x91" * 2_000,
        msgpack.packb({"Command": "members", "Seq": -1}),
        msgpack.packb({"Command": "tags"}) + msgpack.packb({"Tags": ["a"]}),
        msgpack.packb({"Command": "event"}) + msgpack.packb({"Payload": bytes(VALUE_SIZE_MAX)}),
    ],
    ids=["not msgpack", "HTTP", "deep", "negative Seq", "wrong type", "oversized"],
)
async def test_a_malformed_request_closes_only_its_connection(autojump_clock, node, data):
    shared = session.Shared(node)
    async with connect(shared) as other, connect(shared) as client:
        await client.stream.send_all(data)
        assert await client.is_closed()
        assert (await other.get("members"))["Members"]


async def test_pipelined_requests_are_served_after_the_client_has_closed_its_side(autojump_clock, node):
    async with connect(node) as client:
        await client.send("tags", {"Tags": {"a": "b"}}, seq=2)
        await client.send("leave", seq=1)
        await client.stream.send_eof()
        assert [await client.read(), await client.read()] == [{"Seq": 2, "Error": ""}, {"Seq": 1, "Error": ""}]
        assert await client.is_closed()
    assert node.node.ending.is_set()


async def test_a_client_that_stops_reading_is_disconnected(autojump_clock, node):
    async with connect(node, pair=trio.testing.lockstep_stream_pair) as client:
        assert await client.call("stream", {"Type": "*"}) == ""
        node.user_event(2, "deploy")
        await trio.sleep(SEND_TIMEOUT_S + 1)
        with pytest.raises(trio.BrokenResourceError):
            await client.send("members")
        assert not node.messaging.responders.responders


async def test_a_client_that_falls_behind_the_history_is_disconnected(autojump_clock, node, monkeypatch):
    monkeypatch.setattr(bus, "USER_RING_MAX", 4)
    async with connect(node) as client:
        assert await client.call("stream", {"Type": "user"}) == ""
        for _ in range(5):
            node.user_event(2, "deploy")
        assert await client.is_closed()


async def test_streams_are_limited(autojump_clock, node, monkeypatch):
    monkeypatch.setattr(session, "STREAMS_MAX", 1)
    async with connect(node) as client:
        assert await client.call("stream", {"Type": "user"}, seq=1) == ""
        assert await client.call("stream", {"Type": "user"}, seq=2) != ""
        assert await client.call("stop", {"Stop": 1}) == ""
        assert await client.call("stream", {"Type": "user"}, seq=2) == ""
