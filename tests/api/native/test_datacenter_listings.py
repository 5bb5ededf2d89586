"""The native listings in a cluster with several datacenters."""

import pytest

from tests.api.http_client import fetch
from tests.api.memory_node import MemoryNode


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
