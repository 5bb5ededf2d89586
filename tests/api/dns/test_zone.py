"""What each name resolves to."""

import cProfile

import dns.name
import dns.rdatatype
import pytest

from shoal.agent.dns import read_options
from shoal.agent.offering import offer_metrics
from shoal.api.dns.zone import Sources, Zone
from shoal.protocol.address import Address
from shoal.protocol.catalog.check import Check, CheckStatus
from shoal.protocol.catalog.external import ExternalNode
from shoal.protocol.catalog.service import Service
from shoal.protocol.status import Status
from shoal.protocol.swim.peer_table import FirstSync
from tests.api.dns.client import Client, texts

WEB = ["10.0.0.1", "127.0.0.1"]
CASES = [
    ("web.service.consul", "A", WEB),
    ("WEB.Service.DC1.shoal", "A", WEB),
    ("web.service.dc1.dc.consul", "A", WEB),
    ("_web._tcp.consul", "A", WEB),
    ("web.service.consul", "AAAA", ["fd00::1"]),
    ("web.service.consul", "ANY", [*WEB, "fd00::1"]),
    ("web.service.east.consul", "A", ["10.0.0.4"]),
    ("a.b.web.service.consul", "SRV", ["1 7 80 n2.node.dc1.consul."]),
    ("_web._udp.service.shoal", "SRV", ["1 2 80 0a000001.addr.dc1.shoal."]),
    ("consul.service.east.consul", "SRV", ["1 1 4649 Far.Away.node.East.consul."]),
    ("far.away.node.east.consul", "A", ["10.0.0.4"]),
    ("n2.node.consul", "TXT", ['"rack=r2"']),
    ("0a000009.addr.anywhere.consul", "A", ["10.0.0.9"]),
    (f"fd{'0' * 29}1.addr.consul", "AAAA", ["fd00::1"]),
    ("4.0.0.10.in-addr.arpa", "PTR", ["Far.Away.node.East.consul."]),
    ("3.0.0.10.in-addr.arpa", "PTR", ["web.service.dc1.consul."]),
    (f"1.{'0.' * 29}d.f.ip6.arpa", "PTR", ["web.service.dc1.consul."]),
    ("shoal", "NS", ["n1.node.dc1.shoal."]),
    *[(f"{name}consul", "A", "NODATA") for name in (
        "", "service.", "node.", "addr.", "dc1.", "dc.", "dc1.dc.", "service.east.", "_tcp.", "_tcp.service.",
        "b.web.service.", "away.node.east.",
    )],
    *[(name, "NS", "NODATA") for name in (
        "web.service.consul", "n2.node.consul", "0a000009.addr.consul", "4.0.0.10.in-addr.arpa", "10.in-addr.arpa",
    )],
    *[(f"{name}.consul", "SRV", "NXDOMAIN") for name in (
        "db.service", "down.web.service", "a.web.service", "web.service.dc9", "dc9", "db.query", "web.connect",
        "n9.node", "far.away.node", "n2.global.node", "0a00.addr", "ns",
    )],
    ("9.9.9.10.in-addr.arpa", "PTR", "NXDOMAIN"),
    ("example.test", "A", "REFUSED"),
    (".", "NS", "REFUSED"),
]  # fmt: skip


@pytest.mark.slow
async def test_names_resolve():
    client = Client()
    client.node.add_member(4, name="Far.Away", datacenter="East", address=Address("10.0.0.4", 4649))
    client.add("plain", tags=("A.b",), weights=(7, 1))
    client.add("same-address", port=81)
    client.add("warning", "10.0.0.1", tags=("udp",), status="warning", weights=(9, 2))
    client.add("critical", "10.0.0.3", tags=("down",), status="critical")
    client.add("v6", "fd00::1")
    client.add("unusable", "a..b")
    client.add("far", node="n4")
    for _ in ("built", "cached"):
        assert [(name, type, await client.lookup(name, type)) for name, type, _ in CASES] == CASES


async def test_cached_answers_follow_the_catalog():
    client = Client()
    name, reverse = "web.service.consul", "1.0.0.10.in-addr.arpa"
    assert await client.lookup(name) == await client.lookup(reverse, "PTR") == "NXDOMAIN"
    client.add("a", "10.0.0.1", status="passing")
    assert await client.lookup(name) == ["10.0.0.1"]
    assert await client.lookup(reverse, "PTR") == ["web.service.dc1.consul."]
    client.add("a", "10.0.0.1", status="critical")
    assert await client.lookup(name) == "NXDOMAIN"
    client.add("b", node="n3")
    assert await client.lookup(name) == ["127.0.0.1"]
    client.node.change_member(3, address=Address("10.0.0.3", 1))
    assert await client.lookup(name) == await client.lookup("n3.node.consul") == ["10.0.0.3"]
    assert await client.lookup("consul.service.consul") == ["10.0.0.3", "127.0.0.1"]
    client.node.set_status(3, Status.FAILED)
    assert await client.lookup(name) == "NXDOMAIN"
    assert await client.lookup("n3.node.consul") == ["10.0.0.3"]
    assert await client.lookup("consul.service.consul") == ["127.0.0.1"]

    await client.node.services.register_service(Service("own", "web"), ())
    assert await client.lookup(name) == ["127.0.0.1"]
    await client.node.services.set_maintenance(None, enabled=True, reason="")
    assert await client.lookup(name) == "NXDOMAIN"

    misses = client.responder.stats.cache_misses
    client.add("unrelated", name="db")
    assert await client.lookup(name) == "NXDOMAIN"
    assert client.responder.stats.cache_misses == misses


async def test_servfail_until_the_catalog_has_synced(monkeypatch):
    monkeypatch.setattr("shoal.node.view.completeness.SYNC_WAIT_S", 0)
    client = Client()
    assert await client.lookup("n1.node.consul") == ["127.0.0.1"]
    client.node.node.peer_feed.start(FirstSync.JOINING)
    assert await client.lookup("n1.node.consul") == await client.lookup("db.service.consul") == "SERVFAIL"


async def test_a_node_that_has_left_still_names_itself_in_the_soa():
    client = Client()
    client.node.set_status(1, Status.LEFT)
    assert await client.lookup("db.service.consul") == "NXDOMAIN"


async def test_host_names():
    client = Client()
    client.add("1", "db.example.test", name="outside")
    client.add("2", "n3.node.shoal.", name="inside")
    client.add("3", "self.service.consul", name="self")
    client.add("4", "pong.service.consul", name="ping")
    client.add("5", "ping.service.consul", name="pong")
    assert await client.lookup("outside.service.consul", "TXT") == ["db.example.test."]
    assert await client.lookup("outside.service.consul", "SRV") == ["1 1 80 db.example.test."]
    response = await client.ask("inside.service.consul")
    assert texts(response.answer) == ["n3.node.shoal.", "127.0.0.1"]
    assert response.resolve_chaining().answer is not None
    assert await client.lookup("inside.service.consul", "AAAA") == ["n3.node.shoal."]
    assert texts((await client.ask("inside.service.consul", "SRV")).additional) == ["127.0.0.1"]
    assert await client.lookup("self.service.consul") == ["127.0.0.1"]
    assert await client.lookup("ping.service.consul") == ["ping.service.consul.", "pong.service.consul."]

    client.add("6", "other.example.test", name="outside")
    picks = {tuple(await client.lookup("outside.service.consul")) for _ in range(40)}
    assert picks == {("db.example.test.",), ("other.example.test.",)}
    client.add("7", "10.0.0.7", name="outside")
    assert await client.lookup("outside.service.consul", "AAAA") == "NODATA"


V4, V6 = "0a000001.addr.dc1.consul.", f"fd{'0' * 29}1.addr.dc1.consul."
FORMS = [
    ("::ffff:10.0.0.1", {}, "10.0.0.1", None, V4),
    ("::FFFF:a00:1", {}, "10.0.0.1", None, V4),
    ("FD00:0::1", {}, None, "fd00::1", V6),
    ("fe80::1%eth0", {}, None, None, None),
    ("10.0.0.256", {}, None, None, None),
    ("123456789012", {}, *["123456789012."] * 3),
    ("10.0.0.9", {"lan_ipv4": "10.0.0.1"}, "10.0.0.1", None, V4),
    ("10.0.0.1", {"lan_ipv6": "fd00::1", "wan": "10.0.0.9"}, "10.0.0.1", "fd00::1", V4),
    ("fd00::9", {"lan_ipv4": "::ffff:10.0.0.1", "lan_ipv6": "fd00::1"}, "10.0.0.1", "fd00::1", V6),
    ("", {"lan_ipv4": "10.0.0.1"}, "10.0.0.1", None, V4),
    ("", {"lan_ipv6": "fd00::1"}, "127.0.0.1", "fd00::1", V6),
    ("h.test", {"lan_ipv4": "10.0.0.1"}, "10.0.0.1", "h.test.", V4),
    ("h.test", {"lan_ipv6": "fd00::1"}, "h.test.", "fd00::1", V6),
]


@pytest.mark.parametrize(("address", "tagged", "a", "aaaa", "target"), FORMS)
async def test_address_forms(address, tagged, a, aaaa, target):
    client = Client()
    client.add("1", address, tagged_addresses=tuple((tag, one, 90) for tag, one in tagged.items()))
    for type, expected in {"A": a, "AAAA": aaaa, "SRV": target and f"1 1 80 {target}"}.items():
        assert await client.lookup("web.service.consul", type) == ([expected] if expected else "NODATA")
    expected = ["web.service.dc1.consul."] if a == "10.0.0.1" else "NXDOMAIN"
    assert await client.lookup("1.0.0.10.in-addr.arpa", "PTR") == expected
    if address:
        node = ExternalNode("ext", address, datacenter="dc1", tagged_addresses=tuple(tagged.items()))
        await client.node.external.register(node, None, (), replace_node=True)
        for type, expected in {"A": a, "AAAA": aaaa}.items():
            assert await client.lookup("ext.node.consul", type) == ([expected] if expected else "NODATA")


async def test_reverse_names_prefer_nodes_then_this_datacenter_and_follow_changes():
    client, name = Client(), "1.0.0.10.in-addr.arpa"
    client.node.add_member(4, datacenter="east")
    client.add("1", "10.0.0.1", name="a", node="n4")
    assert await client.lookup(name, "PTR") == ["a.service.east.consul."]
    client.add("2", "10.0.0.1")
    assert await client.lookup(name, "PTR") == ["web.service.dc1.consul."]
    client.node.change_member(4, name="a.b", address=Address("10.0.0.1", 1))
    assert await client.lookup(name, "PTR") == ["a.b.node.east.consul."]
    assert await client.lookup("b.node.east.consul") == await client.lookup(name[2:], "PTR") == "NODATA"
    for other in ("01.0.0.10", "0.1.0.0.10", "256.0.0.10", "1.0.10"):
        assert await client.lookup(f"{other}.in-addr.arpa", "PTR") == "NXDOMAIN"
    client.node.change_member(4, name="c")
    assert await client.lookup("b.node.east.consul") == "NXDOMAIN"
    client.node.set_status(4, Status.LEFT)
    client.add("2", "fd00::1")
    assert await client.lookup(name, "PTR") == await client.lookup("10.in-addr.arpa", "PTR") == "NXDOMAIN"
    assert await client.lookup("d.f.ip6.arpa", "PTR") == "NODATA"


@pytest.mark.parametrize(("dead", "live"), [(2, 3), (3, 2)])
async def test_reverse_names_prefer_a_live_node(dead, live):
    client, name = Client(), "1.0.0.10.in-addr.arpa"
    for number in (dead, live):
        client.node.change_member(number, address=Address("10.0.0.1", number))
    await client.lookup(name, "PTR")
    client.node.set_status(dead, Status.FAILED)
    assert await client.lookup(name, "PTR") == [f"n{live}.node.dc1.consul."]


async def test_a_check_that_moves_to_another_service_counts_only_there():
    client = Client()
    client.add("a", status="critical")
    client.add("b", name="db")
    client.node.add_remote("n2", None, Check("check-a", "check", CheckStatus.CRITICAL, service_id="b"))
    assert await client.lookup("web.service.consul") == ["127.0.0.1"]
    assert await client.lookup("db.service.consul") == "NXDOMAIN"


@pytest.mark.slow
async def test_work_of_a_first_lookup_does_not_grow_with_other_services():
    client = Client()
    client.add("web", "10.0.0.1", status="passing")
    questions = [("web.service", "SRV"), ("consul.service", "A"), ("no.node", "A"), ("no.service", "A")]
    questions = [(f"{name}.consul", type) for name, type in questions] + [("1.0.0.10.in-addr.arpa", "PTR")]

    async def count_calls(numbers):
        for number in numbers:
            client.add(f"other{number}", "10.0.0.1", name=f"other{number}", status="passing")
            node = ExternalNode(f"ext{number}", f"10.1.0.{number}", datacenter="dc1")
            await client.node.external.register(node, Service("db", "db"), (), replace_node=True)
        zone = Zone(client.node, read_options(client.node.config))
        with cProfile.Profile() as profile:
            for name, type in questions:
                list(zone.answer(dns.name.from_text(name).to_wire(), dns.rdatatype.from_text(type), Sources()))
        return sum(entry.callcount for entry in profile.getstats())

    few = await count_calls(range(3))
    assert await count_calls(range(3, 30)) <= few


async def test_gossip_tag_lists_members_and_leaves_the_metrics_service_alone():
    client, name = Client(), "gossip.shoal.service.consul"
    members = [f"1 1 {4646 + number} n{number}.node.dc1.consul." for number in (1, 2, 3)]
    assert await client.lookup(name, "SRV") == members
    assert await client.lookup("shoal.service.consul", "SRV") == "NODATA"
    await offer_metrics(client.node, client.node.config.replace(offer_metrics=True), Address("::", 80), None)
    assert await client.lookup("shoal.service.consul", "SRV") == ["1 1 80 n1.node.dc1.consul."]
    client.node.set_status(3, Status.FAILED)
    assert await client.lookup(name, "SRV") == members[:2]
    client.add("another-cluster", name="shoal")
    assert await client.lookup(name, "SRV") == "NXDOMAIN"


async def test_external_nodes():
    client = Client()
    meta = (("a=b", "`"), ("long", "x" * 400), ("rfc1035-spf", "bare"))
    node = ExternalNode("ext", "10.0.0.8", datacenter="dc1", tagged_addresses=(("lan_ipv6", "fd00::8"),), meta=meta)
    await client.node.external.register(node, None, (), replace_node=True)
    assert await client.lookup("ext.node.consul", "AAAA") == ["fd00::8"]
    answer = (await client.ask("ext.node.consul", "TXT", is_tcp=True)).answer
    assert {b"".join(one[0].strings) for one in answer} == {b"a`=b=``", b"long=" + b"x" * 400, b"bare"}
    await client.node.external.register(ExternalNode("ext", "a.test", datacenter="dc1"), None, (), replace_node=True)
    assert await client.lookup("ext.node.consul", "AAAA") == ["a.test."]


@pytest.mark.parametrize("name", ["x" * 64, "N3", "n3"], ids=["too long", "differs in case", "conflict"])
async def test_srv_target_resolves_whatever_the_node_is_called(name):
    client = Client()
    client.node.add_member(4, name=name, address=Address("10.0.0.4", 1))
    client.add("a", node="n4")
    assert await client.lookup("web.service.consul", "SRV") == ["1 1 80 0a000004.addr.dc1.consul."]


async def test_settings():
    client = Client(
        dns_domains=["Corp.Test."], dns_node_ttl="1m", dns_negative_ttl=3, dns_only_passing=True, dns_a_record_limit=2,
        dns_service_ttls=["*=1s", "we*=2s", "web*=4s", "WEB=5s"],
    )  # fmt: skip
    for name, ttl in {"db": 1, "west": 2, "web2": 4, "web": 5}.items():
        client.add(name, name=name)
        response = await client.ask(f"{name}.service.corp.test", "SRV")
        assert [one.ttl for one in (*response.answer, *response.additional)] == [ttl, ttl]
    assert (await client.ask("n1.node.corp.test")).answer[0].ttl == 60
    [soa] = (await client.ask("n9.node.corp.test")).authority
    assert (soa.ttl, soa[0].minimum, soa.name.to_text()) == (3, 3, "corp.test.")
    assert await client.lookup("n1.node.consul") == "REFUSED"
    for number, status in enumerate(("passing", "passing", "warning")):
        client.add(str(number), f"10.0.0.{number}", status=status)
    assert len(await client.lookup("web.service.corp.test")) == 2
    assert len(await client.lookup("web.service.corp.test", "SRV")) == 3


@pytest.mark.parametrize(("name", "count"), [("web_1", 0), ("web.v1", 1), ("x" * 64, 1)])
async def test_registration_warns_once_about_a_name_without_a_dns_form(name, count, caplog):
    node = Client().node
    for port in (1, 2):
        await node.services.register_service(Service("id", name, port=port), ())
    assert [record.levelname for record in caplog.records].count("WARNING") == count
