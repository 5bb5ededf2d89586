"""What an agent's listeners keep in memory for their clients. A budget of a few MiB stands in for the real one."""

import gc
import socket
import tracemalloc
from contextlib import AsyncExitStack, asynccontextmanager, suppress
from dataclasses import replace

import msgpack
import pytest
import trio
from trio.testing import wait_all_tasks_blocked

from shoal.agent.http import start_http
from shoal.agent.rpc import start_rpc
from shoal.api.facade.client_memory import ClientMemory, Shares
from shoal.api.http.server.connection import HALF_CLOSED_S
from shoal.protocol.address import Address
from tests.api.http_client import RawClient
from tests.api.memory_node import ADMIN_TOKEN, MemoryNode
from tests.api.serf.client import Client

pytestmark = pytest.mark.slow

MIB = 1 << 20
BUDGET = 10 * MIB
"""The shares in `running`, and a quarter more for what the test and its clients allocate."""
LOCAL = Address("127.0.0.1", 0)
TOKEN = f"Authorization: Bearer {ADMIN_TOKEN}\r\n"
SECRET = "a secret"


def head(method, target, size, extra=""):
    return f"{method} {target} HTTP/1.1\r\nHost: localhost\r\nContent-Length: {size}\r\n{extra}\r\n".encode()


class Agent:
    def __init__(self, node, listening, rpc, clients):
        self.node, self.http, self.consul, self.rpc = node, listening.http, listening.consul_http, rpc
        self._clients = clients

    async def connect(self, address, data=b""):
        """Send `data`, unless the agent closes the connection first."""
        connection = trio.socket.socket()
        connection.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4_096)
        await connection.connect((address.host, address.port))
        client = RawClient(await self._clients.enter_async_context(trio.SocketStream(connection)))
        with suppress(trio.BrokenResourceError):
            await client.send(data)
        return client

    async def watch(self, extra="", body=b""):
        index = (await (await self.connect(self.consul)).fetch("GET", "/v1/catalog/services")).headers["x-consul-index"]
        return await self.connect(
            self.consul, head("GET", f"/v1/catalog/services?index={index}", len(body), extra) + body
        )

    async def register(self, body):
        client = await self.connect(self.consul, head("PUT", "/v1/agent/service/register", len(body), TOKEN) + body)
        assert (await client.read_answer()).status == 200


@asynccontextmanager
async def running(tmp_path, server="h11", connections_max=200):
    secret = tmp_path / "secret"
    secret.touch(0o600)
    secret.write_text(SECRET)
    node = MemoryNode()
    node.client_memory = ClientMemory(Shares(MIB, 2 * MIB), Shares(3 * MIB, 2 * MIB))
    config = replace(node.config, http=LOCAL, consul_http=LOCAL, acl=True, http_server=server, rpc_auth_file=secret)
    config = replace(config, loopback_reads=True)  # so that a client can watch without a token
    async with trio.open_nursery() as nursery, AsyncExitStack() as clients:
        listening = await start_http(nursery, node, config, trio.Event(), connections_max)
        with trio.fail_after(120):
            yield Agent(node, listening, await start_rpc(nursery, node, config, LOCAL), clients)
        nursery.cancel_scope.cancel()


@asynccontextmanager
async def keeping_at_most(size):
    """Measure the memory itself, because the budget's own count would miss what nobody has claimed."""
    gc.disable()  # a full collection can be far off in a real agent
    tracemalloc.start()
    try:
        yield
        await wait_all_tasks_blocked(0.2)
        assert tracemalloc.get_traced_memory()[0] < size
    finally:
        tracemalloc.stop()
        gc.enable()


both_servers = pytest.mark.parametrize("server", ["h11", "hypercorn"])


@both_servers
async def test_blocking_query_keeps_no_body(tmp_path, server):
    body = bytes(MIB)
    async with running(tmp_path, server) as agent:
        await agent.watch()
        async with keeping_at_most(3 * MIB):
            watchers = [await agent.watch(TOKEN, body) for _ in range(8)]
        await agent.register(b'{"Name": "web"}')
        for watcher in watchers:
            assert "web" in (await watcher.read_answer()).json


@both_servers
async def test_bad_token_is_rejected_before_the_body_arrives(tmp_path, server):
    async with running(tmp_path, server) as agent:
        client = await agent.connect(agent.consul, head("PUT", "/v1/agent/service/register", MIB))
        assert (await client.read_answer()).status == 403
        await client.send(bytes(MIB))
        assert (await client.fetch("GET", "/livez")).status == 200


@both_servers
async def test_unfinished_uploads_are_bounded_and_spare_a_caller_with_a_token(tmp_path, server):
    body = b'{"Name": "web"}'.ljust(MIB)
    unfinished = head("POST", "/v1/cluster/sign-in", MIB) + body[:-1]
    async with running(tmp_path, server) as agent:
        watcher = await agent.watch()
        upload = await agent.connect(agent.consul, head("PUT", "/v1/agent/service/register", MIB, TOKEN) + body[:-1])
        async with keeping_at_most(BUDGET):
            for address in (agent.http, agent.consul) * 8:
                await agent.connect(address, unfinished)
        await upload.send(body[-1:])
        assert (await upload.read_answer()).status == 200
        assert (await watcher.read_answer()).status == 200


@both_servers
async def test_long_heads_are_bounded(tmp_path, server):
    async with running(tmp_path, server) as agent:
        await agent.watch()
        async with keeping_at_most(BUDGET):
            for _ in range(50):
                await agent.watch(f"X-Padding: {'x' * 60_000}\r\n")


@pytest.mark.parametrize(
    ("framing", "rest"),
    [("Content-Length: 1", b"xGET /"), ("Transfer-Encoding: chunked", b"0\r\nX-Trailer: ")],
    ids=["next request", "trailer"],
)
async def test_input_that_arrives_with_a_body_is_claimed(tmp_path, framing, rest):
    async with running(tmp_path) as agent:
        client = await agent.connect(
            agent.http, f"GET /livez HTTP/1.1\r\nHost: localhost\r\n{framing}\r\n\r\n".encode()
        )
        await wait_all_tasks_blocked(0.05)
        await client.send(rest + b"x" * 60_000)
        await wait_all_tasks_blocked(0.05)
        assert agent.node.client_memory.size > 60_000


@both_servers
async def test_head_is_freed_when_its_client_disconnects(tmp_path, server):
    async with running(tmp_path, server) as agent:
        await agent.watch()
        async with keeping_at_most(3 * MIB):
            for _ in range(15):
                await (await agent.watch(f"X-Padding: {'x' * 60_000}\r\n")).stream.aclose()
            await trio.sleep(2 * HALF_CLOSED_S)


@both_servers
async def test_slow_readers_of_both_listeners_share_the_budget(tmp_path, server):
    tags = ",".join(f'"{number}{"x" * 4_000}"' for number in range(7))
    async with running(tmp_path, server) as agent:
        for number in range(40):
            await agent.register(f'{{"Name": "web", "ID": "web-{number}", "Tags": [{tags}]}}'.encode())
        async with keeping_at_most(BUDGET + 2 * 8 * MIB):  # each listener also has a cache of responses
            for number in range(20):
                for address, path in ((agent.http, "/v1/service/web"), (agent.consul, "/v1/catalog/service/web")):
                    target = f"{path}?filter=ServiceName!=x{number}"
                    reader = await agent.connect(address, head("GET", target, 0, TOKEN) * 5)
                    assert b" 200 " in await reader.read_until(b"\r\n")


@both_servers
@pytest.mark.parametrize(("size", "status"), [(65_000, 200), (66_000, 431), (130_000, 431)])
async def test_head_has_the_documented_limit(tmp_path, server, size, status):
    async with running(tmp_path, server) as agent:
        client = await agent.connect(agent.http, head("GET", "/livez", 0, f"X-Padding: {'x' * size}\r\n"))
        assert int((await client.read_until(b"\r\n")).split()[1]) == status


@both_servers
async def test_watchers_without_a_token_cannot_take_every_connection(tmp_path, server):
    async with running(tmp_path, server, connections_max=4) as agent:
        index = (await (await agent.connect(agent.consul)).fetch("GET", "/v1/catalog/nodes")).headers["x-consul-index"]
        for _ in range(4):
            await agent.connect(agent.consul, head("GET", f"/v1/catalog/nodes?index={index}", 0))
            await wait_all_tasks_blocked(0.2)
        assert (await (await agent.connect(agent.consul)).fetch("GET", "/v1/catalog/nodes")).status == 503
        assert (await (await agent.connect(agent.consul)).fetch("GET", "/v1/catalog/nodes", TOKEN)).status == 200


async def log_in(agent):
    client = Client((await agent.connect(agent.rpc)).stream)
    assert await client.call("handshake", {"Version": 1}) == ""
    assert await client.call("auth", {"AuthKey": SECRET}) == ""
    return client


async def test_rpc_keeps_little_before_authentication(tmp_path):
    values = ({"Command": "handshake", "Seq": 1}, {"Version": 1}, {"Command": "auth"}, {"AuthKey": bytes(MIB - 99)})
    unfinished = b"".join(map(msgpack.packb, values))[:-1]
    async with running(tmp_path) as agent:
        async with keeping_at_most(2 * MIB):
            for _ in range(8):
                await agent.connect(agent.rpc, unfinished)
        client = await log_in(agent)
        assert await client.call("event", {"Name": "deploy", "Unknown": bytes(100_000)}) == ""


async def test_unfinished_rpc_requests_are_bounded(tmp_path):
    unfinished = b"".join(map(msgpack.packb, ({"Command": "event"}, {"Payload": bytes(MIB - 99)})))[:-1]
    async with running(tmp_path) as agent, keeping_at_most(BUDGET):
        for _ in range(10):
            await (await log_in(agent)).stream.send_all(unfinished)


async def test_rpc_connections_that_never_log_in_cannot_take_every_slot(tmp_path, monkeypatch):
    monkeypatch.setattr("shoal.api.serf.server.CONNECTIONS_MAX", 3)
    async with running(tmp_path) as agent:
        first = await log_in(agent)
        for _ in range(5):
            await agent.connect(agent.rpc)
        await wait_all_tasks_blocked(0.05)
        for client in (await log_in(agent), first):
            assert (await client.get("members"))["Members"]
