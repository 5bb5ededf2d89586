"""Queries that wait while the catalog loads, on real loopback sockets."""

import socket

import dns.message
import pytest
import trio
import trio.testing
from dns.rcode import Rcode

from shoal.agent.dns import start_dns
from shoal.api.dns import responder, server
from shoal.api.dns.query import receive_message
from shoal.node.view.completeness import SYNC_WAIT_S
from shoal.protocol.swim.peer_table import FirstSync
from tests.api.dns.upstream import Upstream, forwarding_client
from tests.api.memory_node import MemoryNode

NAME = "n1.node.consul"


def finish_load(node):
    peers = node.engine.context.peers
    peers.handle_synced(node.driver.now, peers.doubted())
    node.peer_feed.advance()


class Loading:
    """A listener whose node has yet to sync, and one client on each transport."""

    async def start(self, nursery, **settings):
        self.node = MemoryNode(dns="127.0.0.1:0", **settings)
        driver = self.node.node.driver
        offset_s = driver.now - trio.current_time()
        driver.clock = lambda: trio.current_time() + offset_s
        self.node.node.peer_feed.start(FirstSync.JOINING)
        self.shutdown = trio.Event()
        address = await start_dns(nursery, self.node, self.node.config, self.node.config.dns, self.shutdown)
        self.tcp = await trio.open_tcp_stream(*address)
        self.udp = trio.socket.socket(type=socket.SOCK_DGRAM)
        await self.udp.connect(tuple(address))

    async def send(self, is_tcp, id, name=NAME):
        wire = dns.message.make_query(name, "A", id=id).to_wire(prepend_length=is_tcp)
        await (self.tcp.send_all(wire) if is_tcp else self.udp.send(wire))
        await trio.testing.wait_all_tasks_blocked(0.005)

    async def receive(self, is_tcp):
        response = dns.message.from_wire(await (receive_message(self.tcp) if is_tcp else self.udp.recv(512)))
        return response.id, response.rcode()

    def finish(self):
        finish_load(self.node.node)


@pytest.fixture
async def loading(mock_clock):
    loading = Loading()
    yield loading
    loading.udp.close()
    await loading.tcp.aclose()


@pytest.fixture(params=[False, True], ids=["udp", "tcp"])
def is_tcp(request):
    return request.param


async def test_query_waits_for_longer_than_the_idle_timeout(nursery, loading, mock_clock, is_tcp):
    await loading.start(nursery)
    await loading.send(is_tcp, 1)
    for _ in range(int(server.IDLE_S) + 2):
        loading.node.node.engine.context.peers.progress_at = loading.node.node.driver.now
        mock_clock.jump(1)
        await trio.testing.wait_all_tasks_blocked()
    loading.finish()
    assert await loading.receive(is_tcp) == (1, Rcode.NOERROR)


async def test_query_fails_if_no_load_begins(nursery, loading, mock_clock, is_tcp):
    await loading.start(nursery)
    await loading.send(is_tcp, 1)
    mock_clock.jump(SYNC_WAIT_S)
    assert await loading.receive(is_tcp) == (1, Rcode.SERVFAIL)


async def test_shutdown_ends_the_wait(nursery, loading, is_tcp):
    await loading.start(nursery)
    await loading.send(is_tcp, 1)
    loading.shutdown.set()
    assert await loading.receive(is_tcp) == (1, Rcode.SERVFAIL)


async def test_newest_queries_are_held_and_crowd_out_no_forwarded_one(nursery, loading, monkeypatch, is_tcp):
    monkeypatch.setattr(responder, "TCP_HELD_MAX" if is_tcp else "UDP_HELD_MAX", 2)
    monkeypatch.setattr(server, "PENDING_MAX", 3)
    await loading.start(nursery, dns_recursors=[Upstream(nursery).address])
    for id in (1, 2, 3):
        await loading.send(is_tcp, id)
    if is_tcp:
        assert await loading.receive(is_tcp) == (1, Rcode.SERVFAIL)
    await loading.send(is_tcp, 4, "outside.test")
    assert await loading.receive(is_tcp) == (4, Rcode.NOERROR)
    loading.finish()
    assert {await loading.receive(is_tcp) for _ in range(2)} == {(2, Rcode.NOERROR), (3, Rcode.NOERROR)}
    assert loading.node.dns_stats.dropped == (0 if is_tcp else 1)


@pytest.mark.parametrize(("address", "rcode"), [("1.0.0.127", Rcode.NOERROR), ("9.2.0.192", Rcode.NXDOMAIN)])
async def test_reverse_name_that_the_recursor_denies_waits_for_the_catalog(nursery, address, rcode):
    upstream = Upstream(nursery)
    upstream.rcode = Rcode.NXDOMAIN
    client = await forwarding_client(nursery, upstream)
    client.node.node.peer_feed.start(FirstSync.JOINING)
    rcodes = []

    async def look_up():
        rcodes.append((await client.ask(f"{address}.in-addr.arpa", "PTR")).rcode())

    async with trio.open_nursery() as lookups:
        lookups.start_soon(look_up)
        await trio.testing.wait_all_tasks_blocked(0.02)
        assert not rcodes
        finish_load(client.node.node)
    assert rcodes == [rcode]
