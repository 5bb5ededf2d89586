"""A large body gets a small response, and is validated while the event loop runs. `benchmarks/stalls` has the times."""

import json
import threading

import pytest

from shoal.node.config.definition_rules import WARNINGS_MAX
from shoal.protocol.catalog import registration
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
