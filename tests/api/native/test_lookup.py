"""Round-trip times, key owners, and members that share a name."""

from types import SimpleNamespace

import pytest

from shoal.embedding.member import convert_member
from shoal.protocol.status import Status
from shoal.ring import Ring
from tests.api.http_client import fetch
from tests.api.memory_node import MemoryNode, identity, member_id, place


async def test_rtt_uses_the_best_source():
    view = MemoryNode()

    async def rtt(query):
        answer = (await fetch(view, "GET", f"/v1/cluster/rtt?{query}")).json
        return answer["rtt_s"], answer["method"]

    assert await rtt("to=n2") == (None, None)
    view.node.engine.round_trip_s = {identity(2).id: 0.25, identity(3).id: 0.5}.get
    assert await rtt("to=n2") == await rtt("from=n2&to=n1") == (0.25, "measured")
    assert await rtt("from=n2&to=n2") == (0, "measured")
    assert await rtt("from=n2&to=n3") == (0.75, "via_agent")
    view.set_coordinate(2, place(0.1))
    view.set_coordinate(3, place(0.3))
    assert await rtt("from=n2&to=n3") == (place(0.1).distance_s(place(0.3)), "coordinates")


@pytest.mark.parametrize(
    ("target", "status"),
    [("rtt", 400), ("rtt?to=n9", 404), ("rtt?to=n3", 409), ("owner", 400), ("owner?key=a&tag=rack", 400),
     ("owner?key=a&tag=rack=r3", 404), ("logs?level=loud", 400), ("logs?lines=513", 400), ("logs?lines=-1", 400)],
)  # fmt: skip
async def test_bad_requests(target, status):
    view = MemoryNode()
    view.set_status(3, Status.FAILED)
    assert (await fetch(view, "GET", f"/v1/cluster/{target}")).status == status


@pytest.mark.slow
@pytest.mark.parametrize(
    ("query", "options"),
    [("", {}), ("&tag=role=db", {"tags": {"role": "db"}}), ("&weight_tag=w", {"weight_tag": "w"})],
)
async def test_owner_agrees_with_the_ring(query, options):
    view = MemoryNode()
    for number in (4, 5, 6):
        view.add_member(number, tags={"role": "db", "w": str(number)})
    view.set_status(2, Status.FAILED)
    view.set_status(4, Status.SUSPECT)
    ring = Ring(SimpleNamespace(members=lambda: map(convert_member, view.members.all())), **options)
    keys = [f"k{number}" for number in range(16)]
    found = [(await fetch(view, "GET", f"/v1/cluster/owner?key={key}{query}")).json["owner"]["id"] for key in keys]
    assert found == [ring.owner(key).id for key in keys]
    assert len(set(found)) > 1


async def test_messages_identify_a_member_whose_name_is_shared():
    view = MemoryNode()
    view.set_status(2, Status.SUSPECT)
    await view.node.force_leave("n2")
    view.add_member(4, name="n2")
    explained = (await fetch(view, "GET", "/v1/cluster/explain/n2")).json
    assert explained["id"] == member_id(4)
    assert [one["id"] for one in explained["namesakes"]] == [member_id(2)]
    assert member_id(4) in view.members.describe(member_id(4))
    assert view.members.describe(member_id(3)) == "n3"
    old = explained["namesakes"][0]["name"]
    assert (await fetch(view, "GET", f"/v1/cluster/explain/{old}")).json["id"] == member_id(2)
