"""Recursors that misbehave on loopback ports, and a stub resolver that behaves like one with `options timeout:1`."""

import socket
from contextlib import suppress
from math import inf

import dns.message
import dns.rrset
import trio
from dns.rcode import Rcode

from shoal.agent.dns import start_dns
from shoal.api.dns.query import receive_message
from shoal.api.dns.server import open_sockets
from shoal.protocol.address import Address
from shoal.simulations.processes.port_block import free_port
from tests.api.memory_node import MemoryNode

TIMEOUT_S = 1.0
ATTEMPTS = 2
IDLE_S = 0.03
"""The real time without I/O after which a `MockClock` may jump. The kernel delivers on loopback well within it."""


class Recursor:
    """Answers with the address 192.0.2.NUMBER, over UDP and TCP. Its port is reserved, so it can close and reopen."""

    def __init__(self, nursery, number=1):
        self.address = Address("127.0.0.1", free_port())
        self.answer = f"192.0.2.{number}"
        self.rcode = Rcode.NOERROR
        self.delay_s = 0.0
        self.queries = []
        """Each query's packet and source."""
        self._nursery = nursery
        self.open()

    def open(self):
        udp, listening = open_sockets(self.address)
        self._udp = trio.socket.from_stdlib_socket(udp)
        self._listening = trio.socket.from_stdlib_socket(listening)
        self._nursery.start_soon(self._serve_udp, self._udp)
        self._nursery.start_soon(self._serve_tcp, self._listening)

    def close(self):
        self._udp.close()
        self._listening.close()

    def fall_silent(self):
        self.delay_s = inf

    def recover(self):
        self.rcode = Rcode.NOERROR
        self.delay_s = 0.0
        if self._udp.fileno() < 0:
            self.open()

    def recover_after(self, seconds):
        async def wait():
            await trio.sleep(seconds)
            self.recover()

        self._nursery.start_soon(wait)

    async def respond(self, packet):
        query = dns.message.from_wire(packet)
        response = dns.message.make_response(query, recursion_available=True)
        response.set_rcode(self.rcode)
        if self.answer and not self.rcode:
            response.answer = [dns.rrset.from_text(query.question[0].name, 0, "IN", "A", self.answer)]
        await trio.sleep(self.delay_s)
        return response.to_wire()

    async def _serve_udp(self, udp):
        async def reply(packet, peer):
            with suppress(OSError, trio.ClosedResourceError):
                await udp.sendto(await self.respond(packet), peer)

        with udp, suppress(OSError, trio.ClosedResourceError):
            while True:
                self.queries.append(await udp.recvfrom(512))
                self._nursery.start_soon(reply, *self.queries[-1])

    async def _serve_tcp(self, listening):
        async def reply(connection, peer):
            with connection, suppress(EOFError, trio.BrokenResourceError):
                stream = trio.SocketStream(connection)
                while packet := await receive_message(stream):
                    self.queries.append((packet, peer))
                    response = await self.respond(packet)
                    await stream.send_all(len(response).to_bytes(2) + response)

        with listening, suppress(OSError, trio.ClosedResourceError):
            while True:
                self._nursery.start_soon(reply, *await listening.accept())


async def start_agent(nursery, recursors):
    """Start a DNS listener that forwards to the recursors, and return its address."""
    node = MemoryNode(dns=f"127.0.0.1:{free_port()}", dns_recursors=[str(one.address) for one in recursors])
    return await start_dns(nursery, node, node.config, node.config.dns)


async def resolve(server, name="a.test", *, is_tcp=False, attempts=ATTEMPTS, timeout_s=TIMEOUT_S):
    """Return the address, the name of the last response code, or "timeout".

    As in glibc, an error uses up an attempt at once, and all attempts over UDP share a socket and an ID.
    """
    packet = dns.message.make_query(name, "A").to_wire()
    result = "timeout"
    with trio.socket.socket(type=socket.SOCK_DGRAM) as udp:
        await udp.connect(tuple(server))
        for _ in range(attempts):
            with trio.move_on_after(timeout_s), suppress(EOFError, trio.BrokenResourceError):
                reply = await (_exchange_over_tcp(server, packet) if is_tcp else _exchange(udp, packet))
                response = dns.message.from_wire(reply)
                result = response.answer[0][0].to_text() if response.answer else response.rcode().name
                if response.rcode() in (Rcode.NOERROR, Rcode.NXDOMAIN):
                    break
    return result


async def _exchange(udp, packet):
    await udp.send(packet)
    return await udp.recv(512)


async def _exchange_over_tcp(server, packet):
    with trio.socket.socket() as connection:
        await connection.connect(tuple(server))
        stream = trio.SocketStream(connection)
        await stream.send_all(len(packet).to_bytes(2) + packet)
        return await receive_message(stream)
