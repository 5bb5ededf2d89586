"""A name and address that got a join get a departure, in every reader of member events. Times are in seconds."""

import pytest
import trio

from shoal.api.facade.serf_events import MemberFeed
from shoal.embedding.view import MembersView
from shoal.protocol.ulid import format_ulid
from shoal.simulations.operations import simulated

pytestmark = pytest.mark.slow

READERS = pytest.mark.parametrize("coalesce", [True, False], ids=["script", "webhook"])
JOIN, LEAVE, FAILED, REAP = "member-join", "member-leave", "member-failed", "member-reap"


def heard(feed, name="n3"):
    """Return the joins, departures and removals under a name, each with its address."""
    events = [event for event in feed.poll(flush=True) if event.kind in (JOIN, LEAVE, FAILED, REAP)]
    return [(event.kind, one.address.host) for event in events for one in event.members if one.name == name]


def heard_of_address(feed, address):
    """Return the joins and departures at an address, under any name."""
    events = [event for event in feed.poll(flush=True) if event.kind in (JOIN, LEAVE, FAILED)]
    return [event.kind for event in events for one in event.members if one.address.host == address]


def id_of(machine):
    return format_ulid(machine.node.local.id)


async def expel(issuer, member):
    assert (await issuer.http(f"/v1/peers/{id_of(member)}", "DELETE")).status < 300


async def miss_a_failure(cluster, coalesce):
    """Let n3 fail while n1 is stopped. Return the feed of n1's next run, once that lists the failure."""
    n1, n2, n3 = cluster.machines
    await trio.sleep(10)
    await n1.stop()
    await n3.lose()
    await cluster.until(lambda: n2.statuses()["n3"] == "failed")
    await n1.start()
    feed = MemberFeed(n1.node.facade, coalesce=coalesce, from_start=True)
    await cluster.until(lambda: n1.statuses().get("n3") == "failed")
    return feed


async def prune(issuer, member):
    id = id_of(member)
    await member.lose()
    assert (await issuer.consul(f"/v1/agent/force-leave/{id}?prune", "PUT")).status == 200


@READERS
@pytest.mark.parametrize("remove", [expel, prune])
@simulated(nodes=3)
async def test_removal_of_a_live_member_is_a_leave(cluster, remove, coalesce):
    n1, n2, n3 = cluster.machines
    feed = MemberFeed(n1.node.facade, coalesce=coalesce)
    await remove(n2, n3)
    await cluster.until(lambda: "n3" not in n1.statuses())
    assert heard(feed) == [(LEAVE, n3.address), (REAP, n3.address)]
    assert [one["event"] for one in await n1.journal("kind=member")][:2] == [REAP, LEAVE]


@READERS
@pytest.mark.parametrize("is_late", [False, True], ids=["read from the start", "read after the sync"])
@pytest.mark.parametrize("end", ["leave", "expel", "prune"])
@simulated(nodes=3)
async def test_member_that_goes_during_a_restart_leaves_with_its_tags(cluster, end, is_late, coalesce):
    n1, n2, n3 = cluster.machines
    await n3.node.set_tags({"role": "web"})
    await trio.sleep(10)
    await n1.stop()
    await (n3.leave() if end == "leave" else {"expel": expel, "prune": prune}[end](n2, n3))
    await trio.sleep(10)
    await n1.start()
    await trio.sleep(10 * is_late)
    feed = MemberFeed(n1.node.facade, coalesce=coalesce, from_start=True)
    await trio.sleep(30)
    left = [one for event in feed.poll(flush=True) if event.kind == LEAVE for one in event.members]
    assert [(one.name, one.address.host, one.tags) for one in left] == [("n3", n3.address, {"role": "web"})]


@READERS
@simulated(nodes=3)
async def test_member_that_stays_down_after_a_power_cut_fails_and_may_join_again(cluster, coalesce):
    n1, n2, n3 = cluster.machines
    await trio.sleep(10)
    for machine in (n1, n2, n3):
        await machine.lose()
    await n2.start()
    await n1.start()
    feed = MemberFeed(n1.node.facade, coalesce=coalesce, from_start=True)
    assert heard(feed) == []
    await cluster.until(lambda: n1.statuses().get("n3") == "failed")
    assert heard(feed) == [(FAILED, n3.address)]
    await n3.start()
    await cluster.converge()
    assert heard(feed) == [(JOIN, n3.address)]


@READERS
@pytest.mark.parametrize("returns", [False, True])
@simulated(nodes=3)
async def test_failure_that_a_peer_reports_after_a_restart_is_heard_once_and_when_listed(cluster, returns, coalesce):
    """The restarted node lists such a member as failed at once, although it goes on to check the report."""
    n3 = cluster.machines[2]
    feed = await miss_a_failure(cluster, coalesce)
    assert heard(feed) == [(FAILED, n3.address)]
    if returns:
        await n3.start()
    await trio.sleep(30)
    assert heard(feed) == [(JOIN, n3.address)] * returns


@READERS
@simulated(nodes=3)
async def test_host_that_is_rebuilt_while_a_restarted_node_checks_its_failure_stays_joined(cluster, coalesce):
    n1, _, n3 = cluster.machines
    feed = await miss_a_failure(cluster, coalesce)
    assert heard_of_address(feed, n3.address) == [FAILED]
    n3.wipe()
    await n3.start([n1])
    kinds = []
    for _ in range(150):
        await trio.sleep(0.2)
        kinds += heard_of_address(feed, n3.address)
    assert kinds == [JOIN]


@READERS
@pytest.mark.parametrize("is_reader_down", [False, True])
@simulated(nodes=3)
async def test_new_address_is_a_leave_and_a_join(cluster, is_reader_down, coalesce):
    n1, _, n3 = cluster.machines
    former = n3.address
    await trio.sleep(10)
    feed = MemberFeed(n1.node.facade, coalesce=coalesce)
    if is_reader_down:
        await n1.stop()
    await n3.stop()
    n3.renumber()
    await n3.start()
    await trio.sleep(3)
    if is_reader_down:
        await n1.start()
        feed = MemberFeed(n1.node.facade, coalesce=coalesce, from_start=True)
    await trio.sleep(5)
    assert heard(feed) == [(LEAVE, former), (JOIN, n3.address)]


@simulated(nodes=3)
async def test_new_address_is_a_leave_and_a_join_for_an_embedded_watcher(cluster):
    n1, _, n3 = cluster.machines
    former = n3.address
    view = MembersView()
    view.start(n1.node.facade)
    subscription = view.subscribe(lambda: None)
    await n3.stop()
    n3.renumber()
    await n3.start()
    await trio.sleep(5)
    view.catch_up(n1.node.facade)
    changes = [(one.kind, one.member.address.partition(":")[0]) for one in iter(subscription.take, None)]
    assert changes == [(LEAVE, former), (JOIN, n3.address)]


@READERS
@simulated(nodes=3)
async def test_old_id_of_a_rebuilt_host_does_not_remove_its_successor(cluster, coalesce):
    n1, n2, n3 = cluster.machines
    await trio.sleep(10)
    await n1.stop()
    await n3.lose()
    n3.wipe()
    await trio.sleep(20)
    await n3.start([n2])
    await trio.sleep(10)
    await n1.start()
    feed = MemberFeed(n1.node.facade, coalesce=coalesce, from_start=True)
    events = []
    for _ in range(120):
        await trio.sleep(0.5)
        events += heard_of_address(feed, n3.address)
    assert events == [LEAVE, JOIN]


@READERS
@simulated(nodes=3)
async def test_host_that_is_rebuilt_before_its_verdict_stays_listed(cluster, coalesce):
    n1, n2, n3 = cluster.machines
    await trio.sleep(10)
    feed = MemberFeed(n1.node.facade, coalesce=coalesce)
    await n3.lose()
    n3.wipe()
    await n3.start([n2])
    events = []
    for _ in range(120):
        await trio.sleep(0.5)
        events += heard_of_address(feed, n3.address)
    assert events in ([LEAVE, JOIN], [FAILED, JOIN])


@READERS
@simulated(nodes=3, reap_after="2m")
async def test_member_that_never_returns_is_reaped_without_a_leave(cluster, coalesce):
    n1, n2, n3 = cluster.machines
    await trio.sleep(10)
    for machine in (n1, n2, n3):
        await machine.lose()
    await n2.start()
    await n1.start()
    feed = MemberFeed(n1.node.facade, coalesce=coalesce, from_start=True)
    events = []
    for _ in range(200):
        await trio.sleep(1)
        events += heard(feed)
    assert events == [(FAILED, n3.address), (REAP, n3.address)]
    recorded = [one["event"] for one in await n1.journal("kind=member&name=n3")]
    assert recorded[:2] == [REAP, FAILED]


@simulated(nodes=3)
async def test_history_has_the_leave_of_a_member_that_was_removed_while_this_node_was_out(cluster):
    n1, n2, n3 = cluster.machines
    await trio.sleep(10)
    await n1.leave()
    await prune(n2, n3)
    await trio.sleep(30)
    await n1.start([n2])
    await trio.sleep(90)
    entries = await n1.journal("kind=member&name=n3")
    assert [(one["event"], one.get("previous")) for one in entries[:2]] == [(REAP, "left"), (LEAVE, "alive")]
