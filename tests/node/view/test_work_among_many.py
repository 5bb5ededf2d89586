"""What a node does for one event is the same among many members as among a few, and its indexes stay exact."""

import pytest
import trio
from hypothesis import given, settings
from hypothesis import strategies as st

from shoal.node.records.ranking import Placement, Ranking, precedence, ring_position
from shoal.node.services.topic_index import NODES
from shoal.node.view.missing_fact import MISSING_KEY, Missing
from shoal.protocol.status import Status
from shoal.protocol.swim.effects import FactsMissing
from shoal.protocol.swim.peer_table import GONE, LIVE, PRESENT, SILENT, FirstSync, Input
from tests.api.memory_node import MemoryNode, identity, remote_service, run_now
from tests.node.cut_off import lose, restart, wait
from tests.support.effort import examples
from tests.support.work import count_lines

pytestmark = pytest.mark.slow

FEW, MANY = 30, 300


def cluster(size):
    view = MemoryNode(size)
    for number in range(2, size + 1):
        view.add_remote(f"n{number}", remote_service("web"))
    view.node.peer_feed.handle_synced(identity(2).id)
    view.node._components.history._queue.clear()
    return view


def miss_facts(view, *numbers):
    view.node.driver.perform([FactsMissing(identity(number).id) for number in numbers])


async def one_more_is_awaited(view, size):
    miss_facts(view, *range(3, size // 3))
    view.change_member(2, tags={})
    return lambda: miss_facts(view, size)


async def a_tag_changes_while_many_are_awaited(view, size):
    miss_facts(view, *range(3, size // 3))
    view.change_member(2, tags={})
    return lambda: view.change_member(size, tags={})


async def a_cut_off_node_reaches_a_verdict(view, size):
    lose(view, *range(2, size // 2))
    return lambda: lose(view, size)


async def a_guarded_datacenter_is_read(view, size):
    lose(view, *range(2, size + 1))
    view.node.completeness.state("dc1")
    return lambda: view.node.completeness.state("dc1")


async def a_restarted_node_hears_of_a_change(view, size):
    after = await restart(view)
    after.change_member(2)
    wait(after, 31)
    after.change_member(2, tags={"a": "b"})
    return lambda: after.change_member(2, tags={})


async def a_peer_names_a_missing_member(view, size):
    missing = Missing.of({identity(2 * size).id}, is_unsure=False)
    view.publish(2, MISSING_KEY, missing.encode())
    return lambda: list(view.node.peer_feed.witnesses._statements())


async def a_record_lacks_carriers_after_a_leave(view, size):
    carriers = view.node._components.carriers
    view.node.catalog.losses.dismiss(b"a loss", 1)
    await carriers.reconcile()
    view.set_status(size, Status.LEFT)
    carriers.check_all(view.node.catalog.losses.dismissals)
    return lambda: run_now(carriers.reconcile())


async def a_provisional_node_is_probed(view, size):
    view.node.engine.context.peers.is_provisional = True
    return lambda: view.node._components.presence._founding.obstacle


async def the_seeds_are_checked(view, size):
    view.node._components.presence._live_addresses()
    return view.node._components.presence._live_addresses


@pytest.mark.parametrize(
    "prepare",
    [
        one_more_is_awaited,
        a_tag_changes_while_many_are_awaited,
        a_cut_off_node_reaches_a_verdict,
        a_guarded_datacenter_is_read,
        a_restarted_node_hears_of_a_change,
        a_peer_names_a_missing_member,
        a_record_lacks_carriers_after_a_leave,
        a_provisional_node_is_probed,
        the_seeds_are_checked,
    ],
)
async def test_work_does_not_grow_with_the_cluster(prepare):
    few, many = [count_lines(await prepare(cluster(size), size)) for size in (FEW, MANY)]
    assert many < few + (MANY - FEW) / 2


async def test_only_the_first_and_the_last_awaited_member_wake_blocking_queries():
    view = cluster(6)
    topics = view.node.catalog.topics
    indexes = [topics.index(NODES)]
    for number in (3, 4, 5):
        miss_facts(view, number)
        indexes.append(topics.index(NODES))
        assert len(view.node.completeness.missing()) == number - 2
    wait(view, 1, 3, 4, 5)
    assert not view.node.is_partial
    assert indexes[0] < indexes[1] == indexes[2] == indexes[3] < topics.index(NODES)


STEPS = st.tuples(
    st.integers(2, 6),
    st.sampled_from([*Status, "east", "west", "stop", "await", "sync", "reap", "start over", "flood"]),
)


def perform(view, number, step):
    member = view.node.membership.get(identity(number).id)
    if step in ("east", "west", Status.ALIVE) or member is None:
        view.change_member(number, datacenter=step if step in ("east", "west") else "dc1", has_left=False)
    elif isinstance(step, Status):
        view.set_status(number, step)
    elif step == "stop":
        view.change_member(number, stop_grace_s=10)
    elif step in ("await", "sync"):
        input = Input.APPEARED if step == "await" else Input.SYNCED
        view.node.engine.context.peers.apply(view.node.driver.now, input, [member.id])
    elif step == "reap" and not member.is_live:
        view.reap(number)
    elif step == "start over":
        view.node.peer_feed.start(FirstSync.JOINING)
    elif step == "flood":  # more changes than the member list remembers
        for _ in range(5_000):
            view.node.membership.record_change(member.id)


@settings(max_examples=examples(40))
@given(st.lists(st.lists(STEPS, max_size=3), max_size=10))
def test_the_indexes_agree_with_a_scan(rounds):
    async def main():
        view = MemoryNode(6)
        context, traits = view.node.engine.context, view.node.completeness.traits
        ranking = Ranking(context)
        for steps in rounds:
            for number, step in steps:
                perform(view, number, step)
            for state in (*PRESENT, SILENT):
                assert traits.in_states(state) == set(map(traits.of, context.peers.ids(state)))
            gone = [one.id for one in context.membership if context.peers.state(one.id) is GONE]
            assert traits.in_states(GONE) == set(map(traits.of, gone))

            ranked = [id for id in context.peers.ids(LIVE) if context.membership.get(id)]
            for placement in (Placement(None), Placement(ring_position(b"a")), Placement(ring_position(b"b"), "dc1")):
                own = precedence(context.membership, context.own_id, placement)
                ahead = [id for id in ranked if precedence(context.membership, id, placement) < own]
                assert ranking.rank(placement) == len(ahead)

    trio.run(main)
