"""SRV lookups against name servers on loopback."""

from contextlib import ExitStack

import dns.message
import dns.nameserver
import dns.rcode
import dns.resolver
import dns.rrset
import pytest
import trio

from shoal.agent.dns import start_dns
from shoal.agent.offering import offer_metrics
from shoal.node.transport import srv
from shoal.node.transport.resolver import NoSuchName
from shoal.protocol.address import Address
from shoal.protocol.error import InvalidRequest
from tests.api.memory_node import MemoryNode

SEEDS = ["one.test.:7946"]


@pytest.fixture
async def configure(nursery, monkeypatch):
    """Replace resolv.conf. Each server is an async function that says whether a name exists, or None to stay silent."""

    async def serve(sock, knows):
        while True:
            data, peer = await sock.recvfrom(512)
            response = dns.message.make_response(dns.message.from_wire(data))
            name = response.question[0].name
            if await knows(name.to_text()):
                response.answer = [dns.rrset.from_text(name, 0, "IN", "SRV", "1 1 7946 one.test.")]
            else:
                response.set_rcode(dns.rcode.NXDOMAIN)
            await sock.sendto(response.to_wire(), peer)

    async def configure(*servers):
        addresses = []
        for knows in servers:
            sock = stack.enter_context(trio.socket.socket(type=trio.socket.SOCK_DGRAM))
            await sock.bind(("127.0.0.1", 0))
            addresses.append(dns.nameserver.Do53Nameserver(*sock.getsockname()))
            if knows is not None:
                nursery.start_soon(serve, sock, knows)

        def read(resolver, _):
            resolver.nameservers, resolver.timeout, resolver.ndots = addresses, 5, 5
            resolver.search = [dns.name.from_text(f"{label}.test") for label in "abc"]

        monkeypatch.setattr(dns.resolver.BaseResolver, "read_resolv_conf", read)
        monkeypatch.setattr(srv, "NEXT_SERVER_DELAY_S", 0.01, raising=False)

    with ExitStack() as stack:
        yield configure
        nursery.cancel_scope.cancel()


async def knows_seeds(name):
    return name in ("seeds.test.", "shoal.service.consul.")


async def test_silent_servers_are_skipped_despite_search_domains(configure):
    await configure(None, None, knows_seeds)
    assert await srv.lookup_srv("seeds.test", None) == SEEDS


async def test_a_slow_server_wins_over_a_later_one_that_lacks_the_name(configure):
    denied = trio.Event()

    async def slow(name):
        await denied.wait()
        return await knows_seeds(name)

    async def public(name):
        if name == "seeds.test.":
            denied.set()

    await configure(slow, public)
    assert await srv.lookup_srv("seeds.test", None) == SEEDS


@pytest.mark.slow
@pytest.mark.parametrize(("second", "is_absent"), [(None, False), (knows_seeds, True)])
async def test_silence_differs_from_absence(configure, monkeypatch, second, is_absent):
    await configure(None, second)
    monkeypatch.setattr(srv, "LOOKUP_TIMEOUT_S", 1.5 if is_absent else 0.05)
    with pytest.raises(InvalidRequest) as raised:
        await srv.lookup_srv("other.test.", None)
    assert isinstance(raised.value, NoSuchName) == is_absent


async def test_the_agent_service_on_another_kind_of_server_is_used_as_written(configure):
    await configure(knows_seeds)
    assert await srv.lookup_srv("shoal.service.consul", None) == SEEDS


@pytest.mark.parametrize("offers", [False, True])
async def test_the_agent_service_yields_gossip_ports(nursery, offers):
    node = MemoryNode(2, dns="127.0.0.1:0", offer_metrics=offers)
    await offer_metrics(node, node.config, Address("127.0.0.1", 80), None)
    server = await start_dns(nursery, node, node.config, node.config.dns)
    for name in (
        "shoal.service.consul",
        "Shoal.service.dc1.shoal.",
        "_shoal._tcp.consul",
        "_shoal._tcp.service.consul",
    ):
        assert sorted(await srv.lookup_srv(name, server)) == ["127.0.0.1:4647", "127.0.0.1:4648"]
