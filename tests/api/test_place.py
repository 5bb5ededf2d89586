"""A request for a region (Nomad) or datacenter (Consul) returns data from that location only."""

from typing import Any

import pytest

from shoal.protocol.status import Status
from tests.api.http_client import fetch, fetch_consul
from tests.api.memory_node import MemoryNode, remote_service

N1, N2, N3 = (f"127.0.0.1:{port}" for port in (4647, 4648, 4649))


def _two_places() -> MemoryNode:
    """Return a view of n1 here, and of n2 and n3 in region and datacenter `eu`; each but n1 has services."""
    view = MemoryNode()
    view.change_member(2, region="eu", datacenter="eu")
    view.change_member(3, region="eu", datacenter="eu")
    view.add_remote("n2", remote_service("db", tags=("v1",)))
    view.add_remote("n3", remote_service("db", tags=("v2",)))
    view.add_remote("n3", remote_service("web"))
    return view


def _services(**tags: list[str]) -> Any:
    return [{"Namespace": "default", "Services": [{"ServiceName": name, "Tags": tags[name]} for name in tags]}]


@pytest.mark.parametrize(
    ("target", "answer"),
    [
        ("status/leader", N1),
        ("status/leader?region=", N1),
        ("status/leader?region=global", N1),
        ("status/leader?region=eu", N2),
        ("status/peers", [N1, N2, N3]),
        ("status/peers?region=global", [N1]),
        ("status/peers?region=eu", [N2, N3]),
        ("services", _services(db=["v1", "v2"], web=[])),
        ("services?region=eu", _services(db=["v1", "v2"], web=[])),
        ("services?region=global", []),
        ("service/db?region=global", []),
    ],
)
async def test_responses_are_limited_to_the_requested_region(target: str, answer: object) -> None:
    assert (await fetch(_two_places(), "GET", f"/v1/{target}")).json == answer


async def test_service_in_two_regions_shows_only_regional_instances_and_tags() -> None:
    view = _two_places()
    view.change_member(3, region="us")
    for region, tag, services in (("eu", "v1", _services(db=["v1"])), ("us", "v2", _services(db=["v2"], web=[]))):
        instances = (await fetch(view, "GET", f"/v1/service/db?region={region}")).json
        assert [instance["Tags"] for instance in instances] == [[tag]]
        assert (await fetch(view, "GET", f"/v1/services?region={region}")).json == services


@pytest.mark.parametrize(
    ("target", "answer"),
    [("leader", N1), ("leader?dc=eu", N2), ("peers", [N1]), ("peers?dc=dc1", [N1]), ("peers?dc=eu", [N2, N3])],
)
async def test_leader_and_peers_are_per_datacenter(target: str, answer: object) -> None:
    assert (await fetch_consul(_two_places(), "GET", f"/v1/status/{target}")).json == answer


async def test_location_without_alive_members_has_no_leader_or_peers() -> None:
    view = _two_places()
    for number in (2, 3):
        view.set_status(number, Status.FAILED)
    assert (await fetch(view, "GET", "/v1/status/leader?region=eu")).json == ""
    assert (await fetch_consul(view, "GET", "/v1/status/peers?dc=eu")).json == []
