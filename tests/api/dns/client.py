"""Queries a responder in process, and reads its responses with dnspython."""

import dns.message
import dns.rcode

from shoal.agent.dns import read_options
from shoal.api.dns.query import parse_query
from shoal.api.dns.responder import Responder
from shoal.protocol.catalog.check import Check, CheckStatus
from shoal.protocol.catalog.service import Service
from tests.api.memory_node import MemoryNode


class Client:
    def __init__(self, **settings):
        self.node = MemoryNode(**settings)
        self.address = "127.0.0.1"
        self.responder = Responder(self.node, read_options(self.node.config))

    def add(self, id, address="", *, name="web", node="n2", status=None, port=80, **fields):
        checks = [Check(f"check-{id}", "check", CheckStatus(status), service_id=id)] if status else []
        self.node.add_remote(node, Service(id, name, address=address, port=port, **fields), *checks)

    async def send(self, packet, is_tcp=False):
        query = parse_query(packet)
        return None if query is None else await self.responder.respond(query, is_tcp=is_tcp, client=self.address)

    async def ask(self, name, type="A", *, is_tcp=False, **options):
        query = dns.message.make_query(name, type, **options)
        wire = await self.send(query.to_wire(), is_tcp)
        self.size = len(wire)
        response = dns.message.from_wire(wire, one_rr_per_rrset=True)
        assert query.is_response(response)
        return response

    async def lookup(self, name, type="A"):
        """Return the sorted answers as text, "NODATA", or the name of the error."""
        response = await self.ask(name, type)
        if response.answer:
            return sorted(texts(response.answer))
        if response.rcode() in (dns.rcode.NOERROR, dns.rcode.NXDOMAIN):
            assert [one.rdtype.name for one in response.authority] == ["SOA"]
        return response.rcode().name if response.rcode() else "NODATA"


def texts(section):
    return [one[0].to_text() for one in section]
