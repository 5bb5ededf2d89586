"""Writes to the catalog: how bodies are read, what is rejected, and that members cannot be registered."""

from typing import Any

import pytest

from shoal.protocol.catalog.bounds import TAGGED_ADDRESSES_MAX
from shoal.protocol.catalog.check import Check, CheckStatus
from shoal.protocol.catalog.fields import PARTS_MAX
from shoal.protocol.catalog.service import Service
from shoal.protocol.status import Status
from tests.api.http_client import fetch_consul
from tests.api.memory_node import MemoryNode
from tests.api.observe import snapshot, status_of

REGISTER, DEREGISTER, PLACE = "/v1/catalog/register", "/v1/catalog/deregister", "/v1/coordinate/update"
DB = {"Node": "db1", "Address": "10.0.0.9"}


async def test_whole_registration_is_read() -> None:
    """Node, service and checks are read from one body; both `Check` and `Checks` count."""
    uuid = "e0155642-135d-4739-9853-a1ee6c9f945b"
    body = {
        **DB,
        "ID": uuid,
        "NodeMeta": {"os": "bsd"},
        "TaggedAddresses": {"lan": "10.0.0.9"},
        "Service": {"ID": "pg1", "Service": "pg", "Tags": ["a"], "Port": 5432, "Weights": {"Passing": 3, "Warning": 0}},
        "Check": {"CheckID": "c1", "Name": "alive", "Status": "passing", "ServiceID": "pg1", "Notes": "n"},
        "Checks": [{"Node": "db1", "Name": "disk", "Output": "full"}],
    }
    view = MemoryNode()
    answer = await fetch_consul(view, "PUT", REGISTER, body)
    assert (answer.status, answer.json) == (200, True)
    node = view.catalog.node("db1")
    assert (node.id, node.address.host, node.datacenter) == (uuid, "10.0.0.9", "dc1")
    assert (node.tagged_addresses, node.meta) == ({"lan": "10.0.0.9"}, {"os": "bsd"})
    service = Service("pg1", "pg", ("a",), port=5432, weights=(3, 0))
    checks = [
        Check("disk", "disk", CheckStatus.CRITICAL, output="full"),
        Check("c1", "alive", CheckStatus.PASSING, "n", service_id="pg1"),
    ]
    assert [one.value for one in view.catalog.services_of(node)] == [service]
    assert [one.check for one in view.catalog.checks_of(node)] == checks[::-1]


@pytest.mark.parametrize("path", [REGISTER, "/v1/agent/service/register"])
async def test_objects_are_counted_before_they_are_parsed(path: str) -> None:
    """Parsing 100,000 checks only to reject them would take twenty seconds."""
    addresses = {"TaggedAddresses": {str(number): None for number in range(PARTS_MAX + 1)}}
    surplus: list[tuple[dict[str, Any], int]] = [
        ({"Checks": [{}] * (PARTS_MAX + 1)}, PARTS_MAX),
        ({**addresses, "Service": {"Service": "pg", **addresses}}, TAGGED_ADDRESSES_MAX),
    ]
    for more, limit in surplus:
        view = MemoryNode()
        before = snapshot(view)
        answer = await fetch_consul(view, "PUT", path, {**DB, "Name": "pg", **more})
        assert (answer.status, snapshot(view)) == (400, before)
        assert answer.text.endswith(f": {PARTS_MAX + 1} (the limit is {limit})")


async def test_local_datacenter_needs_no_lookup(monkeypatch: pytest.MonkeyPatch) -> None:
    """Listing the datacenters scans every member."""
    view = MemoryNode()
    monkeypatch.setattr(view.catalog, "datacenters", pytest.fail)
    assert [(await fetch_consul(view, "PUT", path, DB)).status for path in (REGISTER, DEREGISTER)] == [200, 200]


async def test_skip_node_update_needs_no_address() -> None:
    view = MemoryNode()
    await fetch_consul(view, "PUT", REGISTER, DB)
    body = {"Node": "db1", "SkipNodeUpdate": True, "Service": {"Service": "pg"}}
    assert (await fetch_consul(view, "PUT", REGISTER, body)).status == 200
    [instance] = (await fetch_consul(view, "GET", "/v1/catalog/service/pg")).json
    assert (instance["Node"], instance["Address"]) == ("db1", "10.0.0.9")


@pytest.mark.parametrize(
    ("body", "status", "words"),
    [
        (b"no JSON", 400, "Request decode failed"),
        ({}, 500, "Must provide node"),
        ({"Node": "db1"}, 500, "Must provide address if SkipNodeUpdate is not set"),
        ({**DB, "ID": "7"}, 500, "Bad node ID"),
        ({**DB, "Datacenter": "nowhere"}, 500, "No path to datacenter"),
        ({**DB, "Service": {"ID": "pg1"}}, 500, "Must provide service name with ID"),
        ({**DB, "Service": {"Name": "pg", "Port": 5432}}, 500, "Must provide service name"),
        ({**DB, "Service": {}}, 500, "Must provide service name"),
        ({**DB, "Service": {"Service": "pg", "Address": "0.0.0.0"}}, 400, "Invalid service address"),
        ({**DB, "Check": {"Name": "c", "Status": "well"}}, 400, "Bad check status"),
        ({**DB, "Check": {"Name": "c", "Node": "db2"}}, 500, 'check node "db2" does not match node "db1"'),
        ({**DB, "Check": {"Name": "c", "ServiceID": "pg"}}, 500, "Missing service registration"),
    ],
    ids=lambda value: str(value)[:50],
)
async def test_malformed_registration_is_rejected_with_the_consul_message(body: Any, status: int, words: str) -> None:
    view = MemoryNode()
    before = snapshot(view)
    answer = await fetch_consul(view, "PUT", REGISTER, body)
    assert (answer.status, snapshot(view)) == (status, before)
    assert words in answer.text


async def test_write_for_a_member_is_rejected_with_an_alternative() -> None:
    view = MemoryNode()
    before = snapshot(view)
    for path, verb, service in (
        (REGISTER, "register", {"Service": {"Service": "web"}}),
        (DEREGISTER, "deregister", {"ServiceID": "web"}),
    ):
        answer = await fetch_consul(view, "PUT", path, {"Node": "n2", "Address": "10.0.0.2", **service})
        assert (answer.status, snapshot(view)) == (400, before)
        assert "each member signs its own catalog entries" in answer.text
        assert f"PUT /v1/agent/service/{verb}" in answer.text
        assert "\n" not in answer.text
        assert (await fetch_consul(view, "GET", path)).status == 405


async def test_deregistration_evicts_a_member_that_has_failed() -> None:
    """Deregistering a failed member evicts it; a live one, and its services, stay."""
    view = MemoryNode()
    view.set_status(2, Status.FAILED)
    before = snapshot(view)
    assert (await fetch_consul(view, "PUT", DEREGISTER, {"Node": "n2", "ServiceID": "web"})).status == 400
    assert (await fetch_consul(view, "PUT", DEREGISTER, {"Node": "n3"})).status == 400
    assert snapshot(view) == before
    answer = await fetch_consul(view, "PUT", DEREGISTER, {"Node": "n2"})
    assert (answer.status, answer.json, status_of(view, 2)) == (200, True, Status.LEFT)


async def test_deregistration_removes_service_check_or_node() -> None:
    """A deregistration removes a service, a check, or the node; an unknown one is no error."""
    view = MemoryNode()
    await fetch_consul(view, "PUT", REGISTER, {**DB, "Service": {"Service": "pg"}, "Check": {"Name": "disk"}})
    for more, left in (({"ServiceID": "pg"}, (0, 1)), ({"CheckID": "disk"}, (0, 0)), ({}, None), ({}, None)):
        answer = await fetch_consul(view, "PUT", DEREGISTER, {"Node": "db1", **more})
        assert (answer.status, answer.json) == (200, True)
        node = view.catalog.node("db1")
        assert (node and (len(view.catalog.services_of(node)), len(view.catalog.checks_of(node)))) == left


async def test_coordinate_update_is_parsed_and_validated() -> None:
    view = MemoryNode()
    await fetch_consul(view, "PUT", REGISTER, DB)
    coordinate = {"Vec": [0, 0.5, 0, 0, 0, 0, 0, 0], "Error": 1.5, "Adjustment": 0, "Height": 0.5}
    answer = await fetch_consul(view, "PUT", PLACE, {"Node": "db1", "Segment": "", "Coord": coordinate})
    assert (answer.status, answer.text) == (200, "")
    assert (await fetch_consul(view, "GET", "/v1/coordinate/node/db1")).json[0]["Coord"] == coordinate
    assert (await fetch_consul(view, "PUT", PLACE, {"Node": "n2", "Coord": coordinate})).status == 200, "a member"
    for coord in (None, {"Vec": "x"}, {"Vec": [True]}, {"Vec": [10**400]}):
        assert (await fetch_consul(view, "PUT", PLACE, {"Node": "db1", "Coord": coord})).status in (400, 500)
