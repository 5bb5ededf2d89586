"""Poll the DNS of several agents at once, and time when each gives an expected answer."""

import select
import socket
import time
from collections.abc import Sequence
from contextlib import ExitStack
from dataclasses import dataclass

import dns.message
import dns.rcode
import dns.rdatatype

from shoal.benchmarks.discovery.sites import DNS_PORT
from shoal.simulations.processes.agent_process import POLL_S, EnterNetwork, ExpectationFailed

ANSWER_MAX_S = 120.0
RESPONSE_MAX_BYTES = 512


@dataclass(frozen=True, slots=True)
class Lookup:
    """A name, the host that resolves it, and the addresses that it should have."""

    enter: EnterNetwork
    name: str
    addresses: frozenset[str]

    def is_satisfied_by(self, wire: bytes) -> bool:
        """Check a response. An error such as SERVFAIL does not count as an empty answer."""
        response = dns.message.from_wire(wire)
        if response.rcode() not in (dns.rcode.NOERROR, dns.rcode.NXDOMAIN):
            return False
        records = (record for rrset in response.answer if rrset.rdtype == dns.rdatatype.A for record in rrset)
        return {record.to_text() for record in records} == self.addresses


def wait_for_answers(lookups: Sequence[Lookup]) -> list[float]:
    """Return the monotonic time at which each lookup was first satisfied.

    Queries are sent at a fixed rate, so a response that has to cross the link does not delay the next query.

    Raises:
        ExpectationFailed: the wait timed out.
    """
    deadline = time.monotonic() + ANSWER_MAX_S
    satisfied_at = {}
    with ExitStack() as stack:
        pending = {}
        for lookup in lookups:
            with lookup.enter():
                pending[stack.enter_context(socket.socket(type=socket.SOCK_DGRAM))] = lookup
        while pending:
            if time.monotonic() > deadline:
                wanted = ", ".join(f"{one.name} to be {sorted(one.addresses)}" for one in pending.values())
                raise ExpectationFailed(f"timed out after {ANSWER_MAX_S:g} s waiting for {wanted}")
            for client, lookup in pending.items():
                client.sendto(dns.message.make_query(lookup.name, "A").to_wire(), ("127.0.0.1", DNS_PORT))
            next_query_at = time.monotonic() + POLL_S
            while pending and (remaining_s := next_query_at - time.monotonic()) > 0:
                readable, _, _ = select.select(list(pending), [], [], remaining_s)
                for client in readable:
                    if pending[client].is_satisfied_by(client.recv(RESPONSE_MAX_BYTES)):
                        satisfied_at[pending.pop(client)] = time.monotonic()
    return [satisfied_at[lookup] for lookup in lookups]
