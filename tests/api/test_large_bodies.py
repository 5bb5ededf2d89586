"""A large body gets a small response, and is validated while the event loop runs. `benchmarks/stalls` has the times."""

import json
import threading
from pathlib import Path

import pytest

from shoal.api.facade import Facade
from shoal.embedding import registration as embedded
from shoal.node.config.definition_rules import WARNINGS_MAX
from shoal.node.config.definitions import DefinitionReader
from shoal.node.config.parse import ConfigError
from shoal.protocol.catalog import registration
from shoal.protocol.catalog.definition import CheckDefinition
from shoal.protocol.catalog.fields import Fields
from shoal.protocol.error import InvalidRequest
from tests.api.http_client import ADMIN, fetch, fetch_consul
from tests.api.memory_node import MemoryNode

REGISTRATIONS = "/v1/cluster/registrations"


async def register(body):
    return await fetch(MemoryNode(), "PUT", REGISTRATIONS, ADMIN, json.dumps(body).encode())


async def test_warnings_are_limited():
    check = {"ttl": "1s"} | {f"#key{number}": 1 for number in range(500)}
    response = await register({"name": "web", "checks": [check, check]})
    assert response.status == 200
    assert response.json["warnings"][WARNINGS_MAX:] == ["further warnings are omitted"]


async def test_services_are_counted_before_they_are_read():
    response = await register([{"name": "web", "checks": [{"intervl": "1s"}]}] * 3_000)
    assert response.status == 400
    assert b"3000 services (the limit is 2048)" in response.body


@pytest.mark.parametrize("names", [("web", "web"), ("web", "db")])
async def test_services_of_one_request_share_no_id(names):
    response = await register([{"name": name, "checks": [{"id": "up", "ttl": "1s"}]} for name in names])
    assert response.status == 400
    assert b"defined twice" in response.body


async def test_checks_are_counted_before_they_are_read():
    response = await register({"name": "web", "checks": [{"intervl": "1s"}] * 5_000})
    assert response.status == 400
    assert b"checks has too many objects: 5000" in response.body


@pytest.fixture
def reads(monkeypatch):
    """Record each field that is read from a definition."""
    names = []
    get = Fields._get
    monkeypatch.setattr(Fields, "_get", lambda self, name, default: names.append(name) or get(self, name, default))
    return names


TTL = {"ttl": "1m"}
FEW_READS = 50
MANY_CHECKS = [{"name": f"s{number}", "checks": [TTL] * 35} for number in range(1_200)]


async def test_checks_of_all_services_are_counted_before_they_are_read(reads):
    response = await register(MANY_CHECKS)
    assert (response.status, reads) == (400, [])
    assert b"42000 checks (the limit is 4096)" in response.body


@pytest.mark.parametrize(
    ("values", "message"),
    [
        ({"services": MANY_CHECKS}, "42001 checks"),
        ({"service": [{"name": "a"}] * 2_000, "services": [{"name": "b"}] * 48}, "2049 services"),
        ({"service": {"name": "a", "Check": TTL}, "checks": [TTL] * 4_095}, "4097 checks"),
    ],
)
def test_definitions_of_all_files_are_counted_before_they_are_read(reads, values, message):
    reader = DefinitionReader()
    reader.read(Path("first.json"), {"service": {"name": "first", "check": TTL}})
    reads.clear()
    with pytest.raises(ConfigError, match=message):
        reader.read(Path("second.json"), values)
    assert reads == []


@pytest.mark.parametrize("interface", ["consul", "file", "python"])
@pytest.mark.parametrize(
    ("fields", "limit"),
    [
        ({"tags": ["a"] * 513}, 512),
        ({"required_tags": ["a"] * 17}, 16),
        ({"meta": {f"k{number}": "" for number in range(65)}}, 64),
        ({"tagged_addresses": {f"k{number}": {} for number in range(17)}}, 16),
        ({"checks": [TTL] * 4_096, "check": TTL}, 4_096),
    ],
)
async def test_lists_of_a_service_are_counted_before_its_checks_are_read(reads, interface, fields, limit):
    service = {"name": "web", "checks": [TTL] * 100} | fields
    if interface == "consul":
        response = await fetch_consul(MemoryNode(), "PUT", "/v1/agent/service/register", service, ADMIN)
        assert (response.status, str(limit) in response.text) == (400, True)
    elif interface == "file":
        with pytest.raises(ConfigError, match=str(limit)):
            DefinitionReader().read(Path("web.json"), {"service": service})
    else:
        with pytest.raises(InvalidRequest, match=str(limit)):
            await embedded.register(Facade(MemoryNode().node), "web", 0, service)
    assert len(reads) < FEW_READS


async def test_typed_checks_are_counted_before_they_are_validated():
    with pytest.raises(InvalidRequest, match="4097 checks"):
        await embedded.register(Facade(MemoryNode().node), "web", 0, {"checks": [CheckDefinition()] * 4_097})


async def test_lists_at_their_limits_are_accepted():
    addresses = {f"k{number}": {} for number in range(16)} | {"#": "a comment does not count"}
    meta = {f"k{number}": "" for number in range(64)}
    service = {"name": "web", "tags": ["a"] * 512, "required_tags": ["a"] * 16, "meta": meta}
    assert (await register([service | {"tagged_addresses": addresses}])).status == 200


async def test_an_error_quotes_only_the_start_of_a_long_key():
    response = await register({"name": "web", "k" * 100_000: 1})
    assert response.status == 400
    assert len(response.body) < 1_000


@pytest.mark.parametrize("path", [REGISTRATIONS, "/v1/agent/service/register", "/v1/catalog/register"])
@pytest.mark.parametrize(("tag_count", "is_on_the_loop"), [(1, True), (50, False)])
async def test_only_a_large_definition_is_read_in_a_thread(monkeypatch, path, tag_count, is_on_the_loop):
    threads = set()
    monkeypatch.setattr(registration, "reject_dot_segments", lambda *_: threads.add(threading.current_thread()))
    tags = [f"{number:0100}" for number in range(tag_count)]
    body = {"name": "web", "tags": tags}
    if "catalog" in path:
        body = {"Node": "db1", "Address": "127.0.0.1", "Service": {"Service": "web", "Tags": tags}}
    response = await fetch_consul(MemoryNode(), "PUT", path, body, ADMIN)
    assert response.status == 200, response.body
    assert (threading.current_thread() in threads) is is_on_the_loop
