"""Forwarding to recursors, which are mock servers on loopback."""

import socket
from contextlib import suppress
from functools import partial
from math import ceil

import dns.asyncquery
import dns.edns
import dns.flags
import dns.message
import dns.rrset
import pytest
import trio
import trio.testing
from dns.rcode import Rcode

from shoal.agent.dns import check_dns, read_options, start_dns
from shoal.agent.dry_run import check_start
from shoal.api.dns import failures, lookup, recursors, server
from shoal.api.dns.query import receive_message
from shoal.api.dns.responder import Responder
from shoal.api.dns.upstream import PORTS_MAX, RESEND_S
from shoal.node.config.config import Config
from shoal.node.config.parse import ConfigError
from shoal.node.runtime.sockets import bound_address
from shoal.protocol.catalog.read_policy import Knowledge, ReadState
from shoal.protocol.error import InvalidRequest
from shoal.protocol.swim.peer_table import FirstSync
from tests.api.dns.client import Client, texts
from tests.api.dns.network import IDLE_S
from tests.api.dns.upstream import ANY_PORT, Upstream, forwarding_client
from tests.api.memory_node import MemoryNode
from tests.support.polling import until


@pytest.fixture
async def upstream(nursery):
    return Upstream(nursery)


@pytest.fixture
async def client(nursery, upstream):
    return await forwarding_client(nursery, upstream)


async def test_listener_forwards_over_udp_and_tcp(nursery, upstream):
    node = MemoryNode(dns="127.0.0.1:0", dns_recursors=[upstream.address])
    address = await start_dns(nursery, node, node.config, node.config.dns)
    upstream.sends_noise = True
    for ask in (dns.asyncquery.udp, dns.asyncquery.tcp):
        query = dns.message.make_query("Db.Example.test", "A", want_dnssec=True)
        response = await ask(query, address.host, port=address.port, timeout=10)
        assert texts(response.answer) == ["192.0.2.1"]
        assert response.question[0].name.to_text() == "Db.Example.test."
        assert response.flags & (dns.flags.RA | dns.flags.AA) == dns.flags.RA
        assert upstream.queries[-1].ednsflags & dns.flags.DO
    assert node.dns_stats.responses["NOERROR"] == 2


async def test_outside_cname_is_completed_each_time(client, upstream):
    client.add("a", "db.example.test")
    upstream.extra = [dns.rrset.from_text("other.service.consul.", 60, "IN", "A", "192.0.2.66")]
    for address in ("192.0.2.1", "192.0.2.2"):
        upstream.records = [address]
        assert texts((await client.ask("web.service.consul")).answer) == ["db.example.test.", address]
    assert upstream.queries[0].question[0].name.to_text() == "db.example.test."
    assert await client.lookup("web.service.consul", "CNAME") == ["db.example.test."]
    upstream.rcode = Rcode.NXDOMAIN
    assert await client.lookup("web.service.consul") == ["db.example.test."]
    upstream.rcode = Rcode.REFUSED
    assert await client.lookup("web.service.consul") == "SERVFAIL"


async def test_only_outside_names_are_forwarded(client, upstream):
    assert await client.lookup("none.service.consul") == "NXDOMAIN"
    assert await client.lookup("1.0.0.127.in-addr.arpa", "PTR") == ["n1.node.dc1.consul."]
    assert await client.lookup("example.test", "AXFR") == "NOTIMP"
    assert (await client.ask("example.test", "TXT", rdclass="CH")).rcode() == Rcode.REFUSED
    assert (await client.ask("example.test", flags=0)).rcode() == Rcode.REFUSED
    assert not upstream.queries
    upstream.records = ["host.example.test."]
    assert await client.lookup("9.2.0.192.in-addr.arpa", "PTR") == upstream.records
    upstream.rcode = Rcode.NXDOMAIN
    assert (await client.ask("none.test")).rcode() == Rcode.NXDOMAIN


@pytest.mark.parametrize(
    ("address", "networks", "is_allowed"),
    [
        ("::1", [], True), ("::ffff:127.0.0.1", [], True), ("10.1.2.3", [], False), ("fe80::1%lo", [], False),
        ("::ffff:10.1.2.3", ["fd00::/8", "10.1.0.0/16"], True), ("10.2.0.1", ["10.1.0.0/16"], False),
    ],
)  # fmt: skip
async def test_other_hosts_need_a_listed_network(nursery, upstream, address, networks, is_allowed):
    client = await forwarding_client(nursery, upstream, dns_recursion_networks=networks, dns_allow_open=True)
    client.address = address
    response = await client.ask("example.test")
    assert response.rcode() == (Rcode.NOERROR if is_allowed else Rcode.REFUSED)
    assert bool(response.flags & dns.flags.RA) == bool(upstream.queries) == is_allowed
    client.add("a", "db.example.test")
    assert "192.0.2.1" in await client.lookup("web.service.consul")


@pytest.mark.parametrize("truncate", [True, False])
async def test_truncation_is_relayed_unless_it_is_turned_off(nursery, upstream, truncate):
    client = await forwarding_client(nursery, upstream, dns_truncate=truncate)
    upstream.records = [f"192.0.2.{number}" for number in range(100)]
    assert len((await client.ask("example.test", is_tcp=True)).answer) == 100
    response = await client.ask("example.test")
    assert client.size <= 512
    assert bool(response.answer) != truncate
    assert bool(response.flags & dns.flags.TC) == truncate


async def test_failing_servers_are_skipped_and_the_order_holds(nursery, upstream, mock_clock):
    mock_clock.autojump_threshold = IDLE_S
    silent, refusing = Upstream(nursery), Upstream(nursery)
    silent.is_silent, refusing.rcode = True, Rcode.REFUSED
    client = await forwarding_client(nursery, silent, refusing, upstream)
    assert await client.lookup("a.test") == ["192.0.2.1"]
    silent.is_silent, silent.records = False, ["192.0.2.7"]
    assert await client.lookup("a.test") == ["192.0.2.7"]
    assert (len(silent.queries), len(refusing.queries)) == (2, 1)


@pytest.fixture
async def raw(nursery):
    """A recursor's socket, which the test serves itself, and a client of a node that uses it."""
    with trio.socket.socket(type=socket.SOCK_DGRAM) as udp:
        await udp.bind(("127.0.0.1", 0))
        client = Client(dns="127.0.0.1:0", dns_recursors=[f"127.0.0.1:{udp.getsockname()[1]}"])
        await nursery.start(client.responder.run)
        yield udp, client


def reply_to(packet, data=b"\1\2\3\4"):
    """Add one record of the question's type, and echo the OPT record."""
    end = packet.index(0, 12) + 5
    record = b"\xc0\x0c" + packet[end - 4 : end] + bytes(4) + len(data).to_bytes(2) + data
    return packet[:2] + b"\x81\xb0\0\1\0\1" + packet[8:end] + record + packet[end:]


@pytest.mark.parametrize("name", ["Example.test", "consul.example.test"])
@pytest.mark.parametrize(("type", "data"), [("TXT", b""), ("TYPE65280", b"\xc0\xff")])
async def test_each_client_is_relayed_verbatim_and_forgeries_are_ignored(raw, mock_clock, name, type, data):
    udp, client = raw
    cookies = [dns.edns.GenericOption(10, bytes([number]) * 8) for number in range(2)]
    packets = [dns.message.make_query(name, type, want_dnssec=True, options=[one]).to_wire() for one in cookies]

    async def ask(packet):
        assert await client.send(packet) == reply_to(packet, data)

    async with trio.open_nursery() as nursery:
        for packet in packets:
            nursery.start_soon(ask, packet)
        for _ in packets:
            packet, peer = await udp.recvfrom(512)
            assert packet[2:] in [one[2:] for one in packets]
            with socket.socket(type=socket.SOCK_DGRAM) as stranger:
                stranger.sendto(reply_to(packet), peer)
            for reply in (packet, reply_to(packet).replace(b"test", b"best"), reply_to(packet, data)):
                await udp.sendto(reply, peer)


@pytest.mark.slow
async def test_many_lookups_share_few_sockets_and_delay_no_other(nursery, raw, mock_clock):
    udp, client = raw
    address = await start_dns(nursery, client.node, client.node.config, client.node.config.dns)
    held = []
    with trio.socket.socket(type=socket.SOCK_DGRAM) as program:
        await program.connect((address.host, address.port))
        for number in range(1_100):
            await program.send(query := dns.message.make_query(f"n{number}.test", "A").to_wire())
            held.append((query, *await udp.recvfrom(512)))
        assert 1 < len({peer for _, _, peer in held}) <= PORTS_MAX
        await program.send(dns.message.make_query("n1.node.consul", "A").to_wire())
        assert texts(dns.message.from_wire(await program.recv(512)).answer) == ["127.0.0.1"]
        for query, packet, peer in reversed(held):
            await udp.sendto(reply_to(packet), peer)
            assert await program.recv(512) == reply_to(query)


@pytest.fixture
async def connection(nursery):
    """A TCP connection to a node, and an event. Until it is set, the node's recursor holds its reply for slow.test."""
    release = trio.Event()

    async def serve(stream):
        with suppress(EOFError, trio.BrokenResourceError):  # the node closes the slower of two connections
            if b"slow" in (packet := await receive_message(stream)):
                await release.wait()
            await stream.send_all(len(reply := reply_to(packet)).to_bytes(2) + reply)

    [listener] = await nursery.start(partial(trio.serve_tcp, serve, 0, host="127.0.0.1"))
    node = MemoryNode(dns="127.0.0.1:0", dns_recursors=[f"127.0.0.1:{listener.socket.getsockname()[1]}"])
    async with await trio.open_tcp_stream(*await start_dns(nursery, node, node.config, node.config.dns)) as stream:
        yield stream, release


async def send_queries(stream, *names):
    await stream.send_all(b"".join(dns.message.make_query(name, "A").to_wire(prepend_length=True) for name in names))


async def receive_name(stream):
    [record] = dns.message.from_wire(await receive_message(stream)).answer
    return record.name.to_text(omit_final_dot=True)


async def test_slow_lookup_delays_no_other_on_its_connection(connection, mock_clock):
    stream, release = connection
    await send_queries(stream, "slow.test", "fast.test", "n1.node.consul")
    await stream.send_eof()
    assert {await receive_name(stream) for _ in range(2)} == {"fast.test", "n1.node.consul"}
    release.set()
    assert await receive_name(stream) == "slow.test"
    assert await stream.receive_some() == b""


@pytest.mark.slow
async def test_lookup_outlasts_the_idle_time_of_its_connection(connection, mock_clock):
    stream, release = connection
    await trio.testing.wait_all_tasks_blocked(0.05)
    mock_clock.jump(server.IDLE_S - 1)
    await send_queries(stream, "slow.test")
    await trio.testing.wait_all_tasks_blocked(0.05)
    mock_clock.jump(1)
    release.set()
    assert await receive_name(stream) == "slow.test"


async def test_shutdown_does_not_wait_until_a_silent_lookup_fails(raw, mock_clock):
    (udp, client), shutdown = raw, trio.Event()
    with socket.socket(type=socket.SOCK_DGRAM) as program:
        async with trio.open_nursery() as nursery:
            address = await start_dns(nursery, client.node, client.node.config, client.node.config.dns, shutdown)
            program.sendto(dns.message.make_query("silent.test", "A").to_wire(), address)
            await udp.recv(512)
            shutdown.set()
            mock_clock.autojump_threshold, start = 0, trio.current_time()
    assert 2 < trio.current_time() - start < 4


async def test_many_lookups_of_one_name_resolve(client):
    async def ask():
        assert await client.lookup("a.test") == ["192.0.2.1"]

    async with trio.open_nursery() as nursery:
        for _ in range(120):
            nursery.start_soon(ask)


async def test_records_in_own_domains_are_dropped(client, upstream):
    upstream.extra = [dns.rrset.from_text("web.service.CONSUL.", 60, "IN", "A", "192.0.2.66")]
    assert await client.lookup("a.test") == ["192.0.2.1"]


async def test_repacked_srv_targets_are_not_compressed(client, upstream):
    upstream.records = ["1 1 80 db.a.test."]
    upstream.extra = [dns.rrset.from_text("consul.", 60, "IN", "A", "192.0.2.66")]
    assert (await client.send(dns.message.make_query("a.test", "SRV").to_wire())).endswith(b"\2db\1a\4test\0")


async def test_outside_reverse_names_do_not_depend_on_the_cluster(client, upstream, monkeypatch):
    upstream.records, completeness = ["host.example.test."], client.node.catalog.completeness
    with monkeypatch.context() as patch:
        patch.setattr(type(completeness), "state", lambda *_: ReadState(Knowledge.PARTIAL))
        assert await client.lookup("none.service.consul") == "SERVFAIL"
        assert await client.lookup("9.2.0.192.in-addr.arpa", "PTR") == upstream.records
    client.node.node.peer_feed.start(FirstSync.JOINING)
    assert await client.lookup("9.2.0.192.in-addr.arpa", "PTR") == upstream.records


async def test_lasting_failure_is_cached_briefly(client, upstream, mock_clock):
    upstream.rcode = Rcode.SERVFAIL
    for _ in range(3):
        mock_clock.jump(failures.FAILING_MAX_S / 2)
        assert await client.lookup("a.test") == "SERVFAIL"
    upstream.rcode = Rcode.NOERROR
    assert await client.lookup("a.test") == "SERVFAIL"
    mock_clock.jump(failures.FAILURE_TTL_S)
    assert await client.lookup("a.test") == ["192.0.2.1"]


@pytest.mark.slow
async def test_waiting_queries_are_limited_and_local_names_still_resolve(client, upstream, monkeypatch, mock_clock):
    monkeypatch.setattr(recursors, "WAITING_MAX", 2)
    mock_clock.rate, upstream.is_silent = 0.1, True
    async with trio.open_nursery() as nursery:
        for name in ("a.test", "b.test"):
            nursery.start_soon(client.ask, name)
        await until(lambda: len(upstream.queries) == 2, 10)
        assert await client.lookup("c.test") == "SERVFAIL"
        assert await client.lookup("n1.node.consul") == ["127.0.0.1"]
        assert len(upstream.queries) == 2
        nursery.cancel_scope.cancel()
    upstream.is_silent = False
    assert await client.lookup("a.test") == ["192.0.2.1"]


@pytest.mark.slow
async def test_loop_between_two_agents_ends(nursery, mock_clock):
    mock_clock.autojump_threshold = IDLE_S
    pairs = [server.open_sockets(ANY_PORT) for _ in range(2)]
    addresses = [bound_address(listening, ANY_PORT) for _, listening in pairs]
    nodes = [MemoryNode(dns_recursors=[str(other)]) for other in reversed(addresses)]
    for node, pair in zip(nodes, pairs, strict=True):
        await nursery.start(server.Server(Responder(node, read_options(node.config)), *pair).serve)
    ask = partial(dns.asyncquery.udp, where="127.0.0.1", port=addresses[0].port, timeout=300)
    assert (await ask(dns.message.make_query("loop.test", "A"))).rcode() == Rcode.SERVFAIL
    await trio.sleep(2 * lookup.LOOKUP_S)
    responses = sum(sum(node.dns_stats.responses.values()) for node in nodes)
    assert responses <= 1 + 2 * ceil(lookup.LOOKUP_S / RESEND_S)  # the client's, and the datagrams of one lookup each


@pytest.mark.parametrize("listener", ["127.0.0.1:53", "0.0.0.0:53", "[::]:53"])
def test_own_listener_is_not_a_recursor(tmp_path, listener):
    config = Config.lan(data_dir=tmp_path, dns=listener, dns_allow_open=True, dns_recursors=["localhost"])
    with pytest.raises(InvalidRequest, match="loop"):
        check_start(config)
    check_dns(config.replace(dns_recursors=["127.0.0.1:54"]), config.dns)


@pytest.mark.parametrize(
    ("key", "value"),
    [
        *(("dns_recursors", one) for one in ("dns.test", "127.0.0.1:0", "0.0.0.0", "224.0.0.251", "")),
        *(("dns_recursion_networks", one) for one in ("all", "10.0.0.1/8", "10.0.0.0/33")),
    ],
)
def test_invalid_settings(tmp_path, key, value):
    with pytest.raises(ConfigError):
        Config.lan(data_dir=tmp_path, **{key: [value]})
