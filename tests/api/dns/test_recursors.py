"""Lookups while the agent stops."""

import dns.message
import trio

from shoal.api.dns.query import parse_query
from shoal.api.dns.recursors import Recursors
from shoal.node.runtime.supervisor import Supervisor
from shoal.protocol.address import Address


async def test_query_that_outlives_the_recursors_is_canceled(closed_address):
    """A server's tasks are canceled together, but one that was already due to run may come last."""
    host, _, port = closed_address.rpartition(":")
    recursors = Recursors([Address(host, int(port))], Supervisor())
    query = parse_query(dns.message.make_query("a.test.", "A").to_wire())
    async with trio.open_nursery() as nursery:
        await nursery.start(recursors.run)
        nursery.cancel_scope.cancel()
    with trio.CancelScope() as scope:
        scope.cancel()
        await recursors.resolve(query, is_tcp=False)
    assert scope.cancelled_caught
