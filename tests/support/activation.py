"""Stands in for a systemd socket unit, and for the programs that query a node while it restarts."""

import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

import dns.message
import dns.query

from shoal.api.dns.server import open_sockets
from shoal.node.runtime.sockets import bound_address, listen_tcp
from shoal.protocol.address import Address

ANY_PORT = Address("127.0.0.1", 0)
TIMEOUT_S = 30


def hold_sockets(agent, stack):
    """Open an agent's DNS (UDP, TCP), HTTP and Consul sockets, in that order, until the exit stack closes."""
    opened = (*open_sockets(ANY_PORT), listen_tcp(ANY_PORT), listen_tcp(ANY_PORT))
    agent.sockets = [stack.enter_context(one) for one in opened]
    _, dns_address, agent.http_bind, consul = (str(bound_address(one, ANY_PORT)) for one in opened)
    agent.options += ("--dns", dns_address, "--consul-http", consul)


def look_up(agent, name="web.service.consul", send=dns.query.udp):
    """Send one SRV query, without retries."""
    host, port = agent.sockets[0].getsockname()
    return send(dns.message.make_query(name, "SRV", use_edns=0), host, TIMEOUT_S, port)


def instance_count(agent, send=dns.query.udp):
    return sum(map(len, look_up(agent, send=send).answer))


@contextmanager
def polling(expected, *reads):
    """Call each function up to 20 times a second throughout the block. Every call must return `expected`."""
    done = threading.Event()

    def poll(read):
        results = [read()]
        while not done.wait(0.05):
            results.append(read())
        return set(results)

    with ThreadPoolExecutor(len(reads)) as pool:
        results = pool.map(poll, reads)
        try:
            yield
        finally:
            done.set()
        seen = list(results)
        assert seen == [{expected}] * len(reads), seen
