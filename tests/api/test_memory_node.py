"""The in-memory node that the API tests stand on."""

import pytest

from shoal.api.facade.tokens import Scope
from shoal.protocol.catalog.check import Check, CheckStatus
from shoal.protocol.status import Status
from tests.api.http_client import ADMIN, fetch, fetch_consul
from tests.api.memory_node import MemoryNode, place, remote_service


@pytest.mark.parametrize("status", Status)
async def test_any_status_can_follow_any_other(status: Status) -> None:
    node = MemoryNode()
    for then in (*Status, *Status):
        for wanted in (status, then):
            node.set_status(2, wanted)
            assert node.members.named("n2").status is wanted
    assert node.live().ok


async def test_members_change_arrive_accused_and_are_reaped() -> None:
    node = MemoryNode()
    for number in range(100):
        node.change_member(2, tags={"n": str(number)}, region="eu")
    assert (node.members.named("n2").tags, node.members.named("n2").region) == ({"n": "99"}, "eu")
    node.add_member(4, accused=True)
    assert (node.members.named("n4").status, node.members.named("n4").serf_status) == (Status.FAILED, Status.FAILED)
    for number, status in ((2, Status.FAILED), (3, Status.LEFT)):
        node.set_status(number, status)
        node.reap(number)
    assert [member.name for member in node.members.all()] == ["n1", "n4"]


async def test_local_and_remote_services_reach_the_catalog() -> None:
    node = MemoryNode()
    node.add_remote("n2", remote_service("web"), Check("c", "c", CheckStatus.PASSING, service_id="web"))
    node.set_coordinate(2, place(0.5))
    await fetch_consul(node, "PUT", "/v1/agent/service/register", {"Name": "web", "Check": {"TTL": "10s"}})
    assert (await fetch_consul(node, "PUT", "/v1/agent/check/pass/service:web")).status == 200
    passing = (await fetch_consul(node, "GET", "/v1/health/service/web?passing")).json
    assert [entry["Node"]["Node"] for entry in passing] == ["n1", "n2"]
    assert (await fetch_consul(node, "GET", "/v1/coordinate/node/n2")).json[0]["Coord"]["Vec"][0] == 0.5
    node.fill_disk()
    assert (await fetch_consul(node, "PUT", "/v1/agent/service/deregister/web")).status == 500


@pytest.mark.slow
async def test_leaves_joins_and_invites() -> None:
    node = MemoryNode()
    assert (await fetch(node, "GET", "/metrics")).status == 200
    assert (await fetch(node, "GET", "/readyz")).status == 200
    node.set_status(1, Status.LEFT)
    assert node.is_leaving
    joined = await fetch(node, "PUT", "/v1/agent/join?address=127.0.0.1:4650&address=nowhere")
    assert (joined.json["num_joined"], node.is_leaving) == (1, False)
    invited = await fetch(node, "POST", "/v1/peers", ADMIN, b'{"address": "127.0.0.1:4655"}')
    assert invited.status == 201, invited.text
    node.stall()
    assert not node.live().ok


async def test_tokens_are_created_and_revoked() -> None:
    node = MemoryNode()
    secret = node.add_token(Scope.PEERS_READ)
    headers = {"Authorization": f"Bearer {secret}"}
    assert (await fetch(node, "GET", "/v1/peers", headers)).status == 200
    node.forget_token(secret)
    assert (await fetch(node, "GET", "/v1/peers", headers)).status == 401
