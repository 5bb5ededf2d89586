"""Every node returns the fields of a catalog registration unchanged."""

import json
from contextlib import asynccontextmanager
from dataclasses import replace

import pytest

from shoal.api.app import build_consul_app
from shoal.api.facade import Facade
from shoal.node.config.config import Config
from shoal.node.startup import bring_up
from shoal.protocol.catalog.check import Check
from shoal.protocol.catalog.external_definition import ExternalDefinition
from shoal.protocol.wire.field import pack, unpack
from tests.api.http_client import fetch_app
from tests.shoal.agent.catalog_harness import CatalogHarness

DB = {"Node": "db", "Address": "10.0.0.9"}
HTTP = {"HTTP": "http://db/", "Header": {"a": ["b"]}, "Method": "GET", "Body": "x", "TLSSkipVerify": True}
DEFINITIONS = [
    (
        {"Definition": {**HTTP, "Interval": "90s", "Timeout": 1_500_000_000, "DeregisterCriticalServiceAfter": "1h"}},
        "http",
        {**HTTP, "Interval": "1m30s", "Timeout": "1.5s", "DeregisterCriticalServiceAfter": "1h0m0s"},
    ),
    ({"Definition": {"tcp": "db:1", "interval": "500ms"}}, "tcp", {"TCP": "db:1", "Interval": "500ms"}),
    ({"Definition": {"TTL": "10s", "ScriptArgs": ["a"]}}, "ttl", {"TTL": 10_000_000_000, "ScriptArgs": ["a"]}),
    ({"Definition": {"Interval": "0s", "HTTP": "", "Header": None, "TLSSkipVerify": False}}, "", {}),
    ({"Type": "weird"}, "weird", {}),
]
"""Fields of a check, with the Type and Definition that Consul 1.8.7 returns for them."""


@asynccontextmanager
async def running(directory):
    """Start a node; yield it with a function that calls its Consul API."""
    async with bring_up(Config.local(name="n1", data_dir=directory, bind="127.0.0.1:0")) as node:
        app = build_consul_app(Facade(node))

        async def call(path, body=None):
            if body is None:
                return (await fetch_app(app, "GET", f"/v1/{path}")).json
            return (await fetch_app(app, "PUT", f"/v1/{path}", None, json.dumps(body).encode())).status

        yield node, call


@pytest.mark.slow
async def test_definition_is_returned_after_a_restart_and_on_other_nodes(tmp_path):
    checks = [{"Name": str(number), **given} for number, (given, _, _) in enumerate(DEFINITIONS)]
    async with running(tmp_path) as (_, call):
        assert await call("catalog/register", {**DB, "Checks": checks}) == 200
    other = CatalogHarness()
    async with running(tmp_path) as (node, call):
        here = await call("health/node/db")
        other.put_member(1, "n2")
        for fact in node.membership.facts:
            other._apply_fact(1, fact.key, fact.value)
    there = (await fetch_app(other.apps()[0], "GET", "/v1/health/node/db")).json
    for listed in (here, there):
        assert [(one["Type"], one["Definition"]) for one in listed] == [row[1:] for row in DEFINITIONS]


@pytest.mark.slow
async def test_bad_definition_is_rejected_and_a_new_one_replaces_the_old(tmp_path):
    async with running(tmp_path) as (_, call):
        for definition, status, shown in (
            ({"TCP": "db:1"}, 200, {"TCP": "db:1"}),
            ({"Interval": "soon"}, 400, {"TCP": "db:1"}),
            ({"Timeout": 10**400}, 400, {"TCP": "db:1"}),
            ({"Body": "x" * 4_000}, 400, {"TCP": "db:1"}),
            ({"TCP": "db:2"}, 200, {"TCP": "db:2"}),
            (None, 200, {}),
        ):
            assert await call("catalog/register", {**DB, "Check": {"Name": "c", "Definition": definition}}) == status
            assert (await call("health/node/db"))[0]["Definition"] == shown


@pytest.mark.parametrize("field", [None, 7, ("a",), ("a", "{"), ("a", "[]"), ("a", '{"HTTP":1}'), ("a", "[" * 3_000)])
def test_definition_follows_the_fields_of_wire_version_1(field):
    """A member that ignores the definition, or cannot decode it, reads the same check."""
    check = Check("c", "c")
    fields = unpack(replace(check, external=ExternalDefinition("tcp", '{"TCP":"db:1"}')).encode())
    assert pack(fields[:-1]) == check.encode()
    assert Check.decode("c", pack((*fields[:-1], field))) == check


async def test_skip_node_update_creates_a_missing_node_in_full(tmp_path):
    async with running(tmp_path) as (_, call):
        for address in ("10.0.0.1", "10.0.0.2"):
            body = {"Node": "db", "Address": address, "NodeMeta": {"a": address}, "SkipNodeUpdate": True}
            assert await call("catalog/register", body) == 200
            node = (await call("catalog/node/db"))["Node"]
            assert (node["Address"], node["Meta"]) == ("10.0.0.1", {"a": "10.0.0.1"})


async def test_write_to_one_datacenter_leaves_the_others_alone(tmp_path, monkeypatch):
    async with running(tmp_path) as (node, call):
        monkeypatch.setattr(node.catalog, "datacenters", lambda: {"dc1", "dc2"})
        assert await call("catalog/register?dc=nowhere", DB) == 500
        assert await call("catalog/register?dc=dc2", DB) == 200
        assert await call("catalog/register", {**DB, "Datacenter": "dc1"}) == 200
        assert await call("catalog/deregister", {**DB, "Datacenter": "dc1"}) == 200
        assert await call("coordinate/update?dc=dc1", {"Node": "db", "Coord": {"Vec": [0] * 8}}) == 200
        assert await call("coordinate/nodes?dc=dc2") == []
        assert [one["Node"] for one in await call("catalog/nodes?dc=dc2")] == ["db"]
        assert await call("catalog/deregister?dc=dc2", DB) == 200
        assert await call("catalog/nodes?dc=dc2") == []
