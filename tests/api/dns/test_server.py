"""The listener, on real loopback sockets."""

import socket

import dns.asyncquery
import dns.message
import pytest
import trio
import trio.testing

from shoal.agent.dns import check_dns, start_dns
from shoal.agent.dry_run import check_on_this_machine, check_start
from shoal.api.dns import server
from shoal.node.config.config import Config
from shoal.node.config.parse import ConfigError
from shoal.protocol.error import InvalidRequest
from tests.api.memory_node import MemoryNode

QUERY = dns.message.make_query("n1.node.consul", "A")
FRAME = QUERY.to_wire(prepend_length=True)


async def listen(nursery):
    node = MemoryNode(dns="127.0.0.1:0")
    return node, await start_dns(nursery, node, node.config, node.config.dns)


async def test_udp_and_tcp_share_a_port(nursery):
    node, address = await listen(nursery)
    for ask in (dns.asyncquery.udp, dns.asyncquery.udp, dns.asyncquery.tcp):
        response = await ask(QUERY, address.host, port=address.port, timeout=10)
        assert response.answer[0][0].address == "127.0.0.1"
    assert node.config.dns == address
    [responses] = (one for one in node.metrics() if one.name == "shoal_dns_responses_total")
    assert {one.labels["rcode"]: one.value for one in responses.samples if one.value} == {"NOERROR": 3}
    with pytest.raises(InvalidRequest):
        await start_dns(nursery, node, node.config, address)


async def test_tcp_serves_pipelined_queries_and_closes_a_silent_connection(nursery, mock_clock):
    _, address = await listen(nursery)
    async with await trio.open_tcp_stream(*address) as stream:
        await stream.send_all(FRAME * 2 + FRAME[:5])
        for _ in range(2):
            wire = await server.receive_message(stream)
            assert dns.message.from_wire(wire).answer
        await trio.testing.wait_all_tasks_blocked()
        mock_clock.jump(10)
        assert await stream.receive_some() == b""


async def test_connections_are_limited(nursery, monkeypatch):
    monkeypatch.setattr(server, "CONNECTIONS_MAX", 1)
    _, address = await listen(nursery)
    async with await trio.open_tcp_stream(*address) as first:
        await first.send_all(FRAME)
        assert await first.receive_some()
        async with await trio.open_tcp_stream(*address) as second:
            assert await second.receive_some() == b""


@pytest.mark.slow
async def test_other_tasks_run_during_a_burst(nursery, monkeypatch):
    ticks = iter(range(10**6))
    monkeypatch.setattr(server, "perf_counter", lambda: next(ticks) * server.BATCH_S / 4)
    node, address = await listen(nursery)
    await dns.asyncquery.udp(QUERY, address.host, port=address.port, timeout=10)
    with socket.socket(type=socket.SOCK_DGRAM) as client, trio.fail_after(10):
        for _ in range(40):
            client.sendto(FRAME[2:], address)
        served = 1
        while served < 41:
            await trio.lowlevel.checkpoint()
            before, served = served, node.dns_stats.responses["NOERROR"]
            assert served - before <= 8


async def test_listening_beyond_loopback_needs_the_setting(nursery, tmp_path):
    config = Config.lan(data_dir=tmp_path, dns="0.0.0.0:0", http="off", acl=True)
    with pytest.raises(InvalidRequest, match="--dns-allow-open"):
        await start_dns(nursery, MemoryNode(), config, config.dns)
    with pytest.raises(InvalidRequest, match="--dns-allow-open"):
        check_start(config)
    check_dns(config.replace(dns_allow_open=True), config.dns)


def test_config_check_finds_a_shared_port(tmp_path):
    with pytest.raises(InvalidRequest, match="--dns"):
        check_on_this_machine(Config.lan(data_dir=tmp_path, bind="127.0.0.1:8600", dns="127.0.0.1"))


@pytest.mark.parametrize(
    "settings",
    [
        {"dns_domains": []}, {"dns_domains": ["a..b"]}, {"dns_node_ttl": "500ms"}, {"dns_negative_ttl": -1},
        {"dns_service_ttls": ["5s"]}, {"dns_service_ttls": ["*web=5s"]}, {"dns_a_record_limit": -1},
    ],
)  # fmt: skip
def test_invalid_settings(settings, tmp_path):
    with pytest.raises(ConfigError):
        Config.lan(data_dir=tmp_path, **settings)
