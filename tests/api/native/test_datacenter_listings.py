"""The native listings in a cluster with several datacenters."""

import pytest

from shoal.protocol.status import Status
from tests.api.http_client import fetch
from tests.api.memory_node import MemoryNode, remote_service


@pytest.fixture
async def view():
    view = MemoryNode(2)
    view.add_member(3, datacenter="dc2", region="eu")
    return view


@pytest.mark.parametrize(("tag", "names"), [("dc=dc2", {"n3"}), ("region=eu", {"n3"}), ("dc=dc1", {"n1", "n2"})])
async def test_datacenter_and_region_count_as_tags(view, tag, names):
    members = (await fetch(view, "GET", f"/v1/cluster/members?tag={tag}")).json["members"]
    assert {member["name"] for member in members} == names
    ring = (await fetch(view, "GET", f"/v1/cluster/owner?key=k&tag={tag}")).json
    assert ring["owner"]["name"] in names
    assert ring["member_count"] == len(names)


@pytest.mark.parametrize("query", ["", "?pretty"])
async def test_services_are_counted_by_datacenter_while_there_are_several(view, query):
    for node in ("n2", "n3"):
        view.add_remote(node, remote_service("db", "db"))
    view.set_status(2, Status.FAILED)

    [db] = (await fetch(view, "GET", f"/v1/cluster/services{query}")).json["services"]
    assert (db["passing"], db["critical"]) == (1, 1)
    counts = [(part["datacenter"], part["passing"], part["critical"]) for part in db["by_datacenter"]]
    assert counts == [("dc1", 0, 1), ("dc2", 1, 0)]
    assert (await fetch(view, "GET", "/v1/cluster/services/db?passing")).json["datacenters"] == ["dc1", "dc2"]

    view.set_status(3, Status.LEFT)
    listed = (await fetch(view, "GET", f"/v1/cluster/services{query}")).json
    assert listed["datacenters"] == ["dc1"]
    assert "by_datacenter" not in listed["services"][0]
