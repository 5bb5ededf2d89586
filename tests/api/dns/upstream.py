"""A recursor on loopback whose records a test chooses, and a client of a node that uses it."""

from contextlib import suppress

import dns.message
import dns.rrset
import trio
from dns.rcode import Rcode

from shoal.api.dns import server
from shoal.api.dns.query import receive_message
from shoal.node.runtime.sockets import bound_address
from shoal.protocol.address import Address
from tests.api.dns.client import Client

ANY_PORT = Address("127.0.0.1", 0)


class Upstream:
    """Answers every question with `records`, over UDP and TCP."""

    def __init__(self, nursery):
        self.queries, self.extra, self.records = [], [], ["192.0.2.1"]
        self.rcode, self.is_silent, self.sends_noise = Rcode.NOERROR, False, False
        udp, listening = server.open_sockets(ANY_PORT)
        self.address = str(bound_address(listening, ANY_PORT))
        nursery.start_soon(self._serve_udp, trio.socket.from_stdlib_socket(udp))
        listener = trio.SocketListener(trio.socket.from_stdlib_socket(listening))
        nursery.start_soon(trio.serve_listeners, self._serve_tcp, [listener])

    def respond(self, packet):
        self.queries.append(query := dns.message.from_wire(packet))
        response, [question] = dns.message.make_response(query), query.question
        response.set_rcode(self.rcode)
        if not self.rcode:
            response.answer = [dns.rrset.from_text(question.name, 60, "IN", question.rdtype, *self.records)]
            response.answer += self.extra
        return response

    async def _serve_udp(self, udp):
        with udp:
            while True:
                packet, peer = await udp.recvfrom(512)
                wire = self.respond(packet).to_wire(max_size=512, prefer_truncation=True)
                if self.sends_noise:
                    await udp.sendto(wire[:5], peer)
                    await udp.sendto(bytes([wire[0] ^ 1]) + wire[1:-1] + b"\x63", peer)
                if not self.is_silent:
                    await udp.sendto(wire, peer)

    async def _serve_tcp(self, stream):
        with suppress(EOFError, trio.BrokenResourceError):  # the node closes the slower of two connections
            packet = await receive_message(stream)
            await stream.send_all(self.respond(packet).to_wire(max_size=65_535, prepend_length=True))


async def forwarding_client(nursery, *upstreams, **settings):
    client = Client(dns_recursors=[one.address for one in upstreams], **settings)
    await nursery.start(client.responder.run)
    return client
