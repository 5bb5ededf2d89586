"""CNAMEs from a recursor that lead into the agent's domains, and are completed from the catalog."""

from itertools import pairwise

import dns.flags
import dns.message
import dns.rrset
import pytest
import trio
import trio.testing
from dns.rcode import Rcode

from shoal.node.view.completeness import SYNC_WAIT_S
from shoal.protocol.catalog.read_policy import Knowledge, ReadState
from shoal.protocol.swim.peer_table import FirstSync
from tests.api.dns.client import texts
from tests.api.dns.upstream import Upstream, forwarding_client

WEB = "web.service.consul."
SOA = dns.rrset.from_text(".", 60, "IN", "SOA", "a.test. b.test. 1 1 1 1 1")


class Aliases(Upstream):
    """Follows `aliases` as a validating resolver does, and finds that the agent's names do not exist."""

    def __init__(self, nursery):
        super().__init__(nursery)
        self.aliases = {"db.corp.test.": WEB}
        self.rcode = Rcode.NXDOMAIN

    def respond(self, packet):
        self.queries.append(query := dns.message.from_wire(packet))
        response = dns.message.make_response(query)
        response.flags |= dns.flags.AD
        name = query.question[0].name.to_text().lower()
        while name in self.aliases:
            response.answer.append(dns.rrset.from_text(name, 60, "IN", "CNAME", self.aliases[name]))
            name = self.aliases[name]
        if name.endswith(".test."):
            response.answer.append(dns.rrset.from_text(name, 60, "IN", "A", *self.records))
        else:
            response.set_rcode(self.rcode)
            response.authority = [SOA]
        response.answer += self.extra
        return response


@pytest.fixture
async def upstream(nursery):
    return Aliases(nursery)


@pytest.fixture
async def client(nursery, upstream):
    return await forwarding_client(nursery, upstream)


def lines(section):
    return [f"{one.name} {one[0]}".lower() for one in section]


@pytest.mark.parametrize("is_tcp", [False, True])
@pytest.mark.parametrize("rcode", [Rcode.NOERROR, Rcode.NXDOMAIN])
@pytest.mark.parametrize(
    ("type", "address", "data"),
    [
        ("A", "10.0.0.1", "10.0.0.1"),
        ("AAAA", "fd00::1", "fd00::1"),
        ("SRV", "10.0.0.1", "1 1 80 0a000001.addr.dc1.consul."),
    ],
)
async def test_alias_of_a_service_is_completed(client, upstream, type, address, data, rcode, is_tcp):
    client.add("a", address)
    upstream.rcode = rcode
    response = await client.ask("Db.Corp.test", type, is_tcp=is_tcp)
    assert lines(response.answer) == [f"db.corp.test. {WEB}", f"{WEB} {data}"]
    assert (response.rcode(), response.authority) == (Rcode.NOERROR, [])
    assert lines(response.additional) == (["0a000001.addr.dc1.consul. 10.0.0.1"] if type == "SRV" else [])


async def test_only_the_catalog_says_where_its_names_lead(client, upstream):
    client.add("a", "10.0.0.1")
    upstream.aliases = {"db.corp.test.": "Web.Service.CONSUL.", "Web.Service.CONSUL.": "forged.test."}
    assert (await client.lookup("db.corp.test"))[0] == "10.0.0.1"
    assert len((await client.ask("db.corp.test")).answer) == 2


async def test_chain_may_cross_between_the_catalog_and_the_recursor(client, upstream):
    upstream.aliases = {"a.test.": "b.test.", "b.test.": WEB, "c.test.": "db.service.shoal."}
    client.add("a", "c.test")
    client.add("b", "cache.service.consul", name="db")
    client.add("c", "d.test", name="cache")
    names = ["a.test.", "b.test.", WEB, "c.test.", "db.service.shoal.", "cache.service.consul.", "d.test.", "192.0.2.1"]
    chain = [f"{name} {target}" for name, target in pairwise(names)]
    assert lines((await client.ask("a.test")).answer) == chain
    assert lines((await client.ask(WEB)).answer) == chain[2:]


async def test_circular_chain_fails(client, upstream, mock_clock):
    client.add("a", "db.corp.test")
    assert await client.lookup("db.corp.test") == await client.lookup(WEB) == "SERVFAIL"
    assert len(upstream.queries) <= 10


async def test_catalog_decides_the_response_code(client, upstream):
    upstream.rcode = Rcode.NOERROR
    for rcode in (Rcode.NXDOMAIN, Rcode.NOERROR):
        response = await client.ask("db.corp.test", "AAAA")
        assert (response.rcode(), texts(response.answer)) == (rcode, [WEB])
        assert [one.name.to_text() for one in response.authority] == ["consul."]
        client.add("a", "10.0.0.1")


async def test_local_alias_exists_even_if_its_target_does_not(client):
    client.add("a", "db.corp.test", name="db")
    response = await client.ask("db.service.consul")
    assert (response.rcode(), texts(response.answer)) == (Rcode.NOERROR, ["db.corp.test.", WEB])


async def test_partial_view_rules_no_target_out(client, monkeypatch):
    completeness = client.node.catalog.completeness
    with monkeypatch.context() as patch:
        patch.setattr(type(completeness), "state", lambda *_: ReadState(Knowledge.PARTIAL))
        assert await client.lookup("db.corp.test") == "SERVFAIL"
        client.add("a", "10.0.0.1")
        assert await client.lookup("db.corp.test") == ["10.0.0.1", WEB]
    monkeypatch.setattr("shoal.node.view.completeness.SYNC_WAIT_S", 0)
    client.node.node.peer_feed.start(FirstSync.JOINING)
    assert await client.lookup("db.corp.test") == "SERVFAIL"


async def test_target_waits_for_the_catalog_after_a_restart(client, upstream, mock_clock):
    client.node.node.peer_feed.start(FirstSync.JOINING)
    results = []

    async def look_up():
        results.append(await client.lookup("db.corp.test"))

    async with trio.open_nursery() as lookups:
        lookups.start_soon(look_up)
        await trio.testing.wait_all_tasks_blocked(0.05)
        assert not results
        mock_clock.jump(SYNC_WAIT_S)
    assert results == ["SERVFAIL"]


async def test_question_for_the_alias_itself_is_not_followed(client, upstream):
    client.add("a", "10.0.0.1")
    upstream.rcode = Rcode.NOERROR
    assert await client.lookup("db.corp.test", "CNAME") == [WEB]


async def test_completed_answer_is_truncated_like_any_other(client):
    for number in range(60):
        client.add(f"a{number}", f"10.0.0.{number}")
    response = await client.ask("db.corp.test")
    assert response.flags & dns.flags.TC
    assert texts(response.answer)[0] == WEB
    assert 480 < client.size <= 512
    assert len((await client.ask("db.corp.test", is_tcp=True)).answer) == 61


async def test_completed_answer_keeps_signatures_but_is_not_called_authentic(client, upstream):
    client.add("a", "10.0.0.1")
    signature = "CNAME 13 3 60 20300101000000 20200101000000 1 corp.test. AAAA"
    upstream.extra = [dns.rrset.from_text("db.corp.test.", 60, "IN", "RRSIG", signature)]
    response = await client.ask("db.corp.test", want_dnssec=True, flags=dns.flags.RD | dns.flags.CD)
    assert [one.rdtype.name for one in response.answer] == ["CNAME", "RRSIG", "A"]
    assert dns.flags.to_text(response.flags) == "QR RD RA CD"
    assert response.ednsflags & dns.flags.DO


async def test_outside_target_is_looked_up_with_the_clients_dnssec_flags(client, upstream):
    client.add("a", "d.test")
    await client.ask(WEB, want_dnssec=True, flags=dns.flags.RD | dns.flags.CD)
    assert upstream.queries[0].flags & dns.flags.CD
    assert upstream.queries[0].ednsflags & dns.flags.DO
