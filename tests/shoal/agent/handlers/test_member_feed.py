"""Member events are coalesced as in Serf, without repeating an update or losing a join."""

import pytest
import trio

from shoal.api.facade.serf_events import MemberFeed
from shoal.protocol.status import Status
from tests.api.memory_node import MemoryNode, member_address, member_id


async def read(feed):
    with trio.move_on_after(10):
        return [
            (event.kind, [(one.name, dict(one.tags)) for one in event.members]) for event in await feed.next_batch()
        ]
    return []


async def test_join_survives_an_update_and_nothing_repeats(autojump_clock):
    node = MemoryNode()
    feed = MemberFeed(node)
    node.add_member(4)
    node.add_member(5, tags={})
    node.change_member(4, tags={"a": "b"})
    node.change_member(2, tags={})
    assert await read(feed) == [("member-join", [("n5", {}), ("n4", {"a": "b"})]), ("member-update", [("n2", {})])]
    node.set_status(5, Status.LEFT)
    assert await read(feed) == [("member-leave", [("n5", {})])]
    assert await read(feed) == []


async def test_reaped_member_keeps_its_tags_and_a_flap_is_silent(autojump_clock):
    node = MemoryNode()
    feed = MemberFeed(node)
    node.set_status(2, Status.FAILED)
    node.set_status(3, Status.FAILED)
    assert [kind for kind, _ in await read(feed)] == ["member-suspect"] * 2
    node.set_status(3, Status.ALIVE)
    node.reap(2)
    assert await read(feed) == [(kind, [("n2", {"rack": "r2"})]) for kind in ("member-failed", "member-reap")]


async def test_departure_has_the_address_that_got_the_join(autojump_clock):
    node = MemoryNode()
    feed = MemberFeed(node)
    node.change_member(2, address=member_address(9))
    node.set_status(2, Status.LEFT)
    [event] = feed.poll(flush=True)
    assert (event.kind, event.members[0].address) == ("member-leave", member_address(2))


async def test_steady_changes_are_released_after_three_seconds(autojump_clock):
    node = MemoryNode()
    feed = MemberFeed(node)
    released = []
    for step in range(5):
        node.change_member(2, tags={"step": str(step)})
        released.append(len(feed.poll()))
        await trio.sleep(0.8)
    assert released == [0, 0, 0, 0, 1]


async def test_own_leave_names_only_this_node(autojump_clock):
    node = MemoryNode()
    feed = MemberFeed(node)
    node.set_status(1, Status.LEFT)
    assert await read(feed) == [("member-leave", [("n1", {"rack": "r1"})])]


@pytest.mark.parametrize("address", [2, 4])
@pytest.mark.parametrize("is_one_hold", [False, True])
@pytest.mark.parametrize("steps", ["fail join reap", "join fail reap", "leave join reap", "fail reap join"])
async def test_replacement_is_one_departure_and_then_one_join(autojump_clock, steps, is_one_hold, address):
    node = MemoryNode()
    feed = MemberFeed(node)
    events = []
    for step in steps.split():
        if step == "join":
            node.add_member(4, name="n2", address=member_address(address))
        elif node.members.find(member_id(2)) is None:  # already retired
            continue
        elif step == "reap":
            node.reap(2)
        else:
            node.set_status(2, Status.FAILED if step == "fail" else Status.LEFT)
        events += feed.poll(flush=not is_one_hold)
    servers = [("n2", member_id(2))]
    for event in events + feed.poll(flush=True):
        if event.kind == "member-join":
            servers += [(one.name, one.id) for one in event.members]
        elif event.kind in ("member-leave", "member-failed", "member-reap"):
            servers = [server for server in servers if server[0] not in {one.name for one in event.members}]
    assert servers == [("n2", member_id(4))]


@pytest.mark.parametrize(("failing", "surviving"), [(2, 4), (4, 2)])
async def test_namesake_at_the_same_address_is_listed_while_either_is_alive(autojump_clock, failing, surviving):
    node = MemoryNode()
    feed = MemberFeed(node, coalesce=False)
    node.add_member(4, name="n2", address=member_address(2))
    events = feed.poll()
    node.set_status(failing, Status.FAILED)
    events += feed.poll()
    *_, last = (event for event in events if event.kind in ("member-join", "member-leave", "member-failed"))
    assert (last.kind, last.members[0].id) == ("member-join", member_id(surviving))
