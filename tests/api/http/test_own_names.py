"""The Host names that an agent accepts because its own DNS resolves them to it."""

import pytest

from shoal.api.app import HttpSettings, build_consul_app, build_http_app
from shoal.api.http.own_names import own_names
from tests.api.http_client import fetch_app
from tests.api.memory_node import MemoryNode

DOMAINS = ("consul", "shoal", "corp.internal", "example.com", "dev", "cluster.local", "consul.io", "notconsul")


@pytest.mark.parametrize(
    ("host", "status"),
    [
        ("consul.service.consul:8500", 200),
        ("Consul.Service.DC1.consul.:8500", 200),
        ("consul.service.dc1.dc.shoal", 200),
        ("n1.node.consul", 200),
        ("n1.node.dc1.corp.internal", 200),
        ("7f000001.addr.dc1.consul", 200),
        ("web.service.consul", 403),
        ("shoal.service.consul", 403),
        ("tag.consul.service.consul", 403),
        ("n2.node.consul", 403),
        ("x.n1.node.consul", 403),
        ("n1.node.dc2.consul", 403),
        ("n1.node.internal", 403),
        ("n1.node.consul.example.org", 403),
        ("n1.node.example.com", 403),
        ("n1.node.dev", 403),
        ("n1.node.cluster.local", 403),
        ("n1.node.consul.io", 403),
        ("n1.node.notconsul", 403),
        ("n1.node.corp-internal", 403),
        ("consul", 403),
    ],
)
async def test_only_names_that_nobody_can_register_are_accepted(host, status):
    for build in (build_http_app, build_consul_app):
        app = build(MemoryNode(2), HttpSettings(dns_domains=DOMAINS))
        assert (await fetch_app(app, "GET", "/v1/agent/members", {"Host": host})).status == status


@pytest.mark.parametrize("host", ["n1.node.consul", "n1.node."])
async def test_an_agent_without_dns_accepts_none(host):
    app = build_http_app(MemoryNode(1), HttpSettings())
    assert (await fetch_app(app, "GET", "/v1/agent/members", {"Host": host})).status == 403


def test_a_datacenter_cannot_turn_a_name_into_that_of_a_service_or_another_node():
    assert not own_names("n1", "service", ["consul"])("n1.node.service.consul")
    assert not own_names("n1", "Node", ["consul"])("consul.service.node.consul")
    assert own_names("n1", "node", ["consul"])("n1.node.consul")


def test_a_node_name_is_matched_literally_in_any_case():
    is_own = own_names("Web.1", "dc1", ["consul"])
    assert is_own("web.1.node.consul")
    assert not is_own("web-1.node.consul")
