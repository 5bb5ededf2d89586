"""Status, history and metrics name the real cause of a fault, on every node."""

import pytest
import trio

from shoal.node.journal.recorder import SETTLE_S
from shoal.node.transport.path_check import PEERS_MAX
from shoal.simulations.operations import simulated

pytestmark = pytest.mark.slow


async def findings(machine):
    return (await machine.status())["findings"]


async def problems(machine):
    return [(one["kind"], *one["members"]) for one in await findings(machine)]


async def expect_everywhere(cluster, *expected):
    """Check that all nodes have these problems, in the same words. Return the findings."""
    first, *others = cluster.running
    assert await problems(first) == list(expected)
    found = await findings(first)
    for machine in others:
        assert await findings(machine) == found, machine.name
    return found


async def heal(cluster):
    cluster.links.heal()
    await trio.sleep(20)
    await expect_everywhere(cluster)


async def history(machine, kind):
    return [(one["event"], one["text"]) for one in reversed(await machine.journal(f"kind={kind}"))]


@pytest.mark.parametrize("is_removed", [True, False])
@simulated(nodes=2)
async def test_newcomer_learns_a_verdict_whose_author_was_rebuilt(cluster, is_removed):
    n1, n2 = cluster.machines
    await n2.lose()
    await cluster.until(lambda: n1.statuses()["n2"] == "failed")
    if is_removed:
        await n1.force_leave("n2")
    n3 = await cluster.add()
    await trio.sleep(30)
    await n1.lose()
    n1.wipe()
    await n1.start([n3])
    await trio.sleep(30)
    n4 = await cluster.add([n3])
    await cluster.until(lambda: "n2" in n4.statuses())
    assert n4.statuses()["n2"] != "alive"
    await trio.sleep(20)
    assert n4.statuses()["n2"] == ("left" if is_removed else "failed")


@simulated(nodes=3, reap_after=60)
async def test_reused_address_gets_no_retries_and_a_long_partition_heals(cluster):
    n1, _, n3 = cluster.machines
    await n3.lose()
    n4 = cluster.create()
    n4.renumber(n3.address)
    n3.renumber()
    await n4.start([n1])
    await trio.sleep(50)
    drops = dict(n4.node.driver.drops)
    await trio.sleep(120)
    assert n4.node.driver.drops == drops
    cluster.links.unplug("n4")
    await trio.sleep(200)
    cluster.links.heal()
    await cluster.converge()


@pytest.mark.parametrize(
    ("transport", "kind"), [(None, "path-blocked"), ("tcp", "tcp-blocked"), ("udp", "udp-blocked")]
)
@simulated(nodes=4)
async def test_cut_link(cluster, transport, kind):
    await trio.sleep(5)
    cluster.links.cut("n2", "n3", transport)
    await trio.sleep(15)
    await expect_everywhere(cluster, (kind, "n2", "n3"))
    await heal(cluster)


@simulated(nodes=PEERS_MAX + 3)
async def test_cluster_too_large_to_test_every_path(cluster):
    await trio.sleep(5)
    cluster.links.cut("n2", "n3")
    cluster.links.cut("n2", "n4")
    cluster.links.block("n5", "tcp")
    await trio.sleep(20)
    await expect_everywhere(cluster, ("path-blocked", "n2"), ("tcp-blocked", "n5"))


@pytest.mark.parametrize("restarts", [False, True])
@simulated(nodes=3)
async def test_blocked_tcp(cluster, restarts):
    await trio.sleep(10)
    cluster.links.block("n3", "tcp")
    if restarts:
        await cluster["n3"].restart()
        await trio.sleep(90)
    (finding,) = await expect_everywhere(cluster, ("tcp-blocked", "n3"))
    assert "TCP" in finding["summary"]
    await heal(cluster)


@pytest.mark.parametrize("fault", ["lose", "crash", "pause"])
@simulated(nodes=3)
async def test_member_that_just_stopped_is_not_a_network_fault(cluster, fault):
    await trio.sleep(5)
    await getattr(cluster["n3"], fault)()
    assert await problems(cluster["n1"]) == [("member-unresponsive", "n3")]


@simulated(nodes=3, profile="wan")
async def test_path_checks_are_not_failed_handshakes(cluster):
    await trio.sleep(30)
    before = [one.node.streams.handshakes["failed"] for one in cluster.machines]
    await expect_everywhere(cluster)
    assert [one.node.streams.handshakes["failed"] for one in cluster.machines] == before


@simulated(nodes=2)
async def test_shared_name(cluster):
    n1, n2 = cluster.machines
    cluster.links.split("n1", "n3")
    await cluster.add([n1], name="twin")
    n4 = await cluster.add([n2], name="twin")
    await trio.sleep(5)
    cluster.links.heal()
    await trio.sleep(20)
    await expect_everywhere(cluster, ("name-conflict", "twin", n4.node.membership.shown_name(n4.node.local)))
    await n4.leave()
    await heal(cluster)


@simulated(nodes=3)
async def test_node_that_is_cut_off_records_its_own_condition(cluster):
    n1, _, n3 = cluster.machines
    await trio.sleep(5)
    cluster.links.unplug("n3")
    await trio.sleep(120)
    assert await problems(n3) == [("isolated", "n3")]
    await heal(cluster)
    assert [event for event, _ in await history(n3, "agent")] == ["agent-start", "agent-isolated", "agent-reconnected"]
    members = await history(n3, "member")
    assert ["cut off" in text for event, text in members if event == "member-failed"] == [True, True]
    assert ("member-join", "rejoined") not in members
    assert ["cut off" in text for event, text in await history(n1, "member") if event == "member-failed"] == [False]


@pytest.mark.parametrize("is_running", [False, True])
@simulated(nodes=3)
async def test_node_with_a_retired_key_names_its_key(cluster, is_running):
    n1, _, n3 = cluster.machines
    await trio.sleep(5)
    cluster.links.unplug("n3")
    if not is_running:
        await n3.stop()
    await trio.sleep(70)
    await n1.force_leave("n3", prune=True)  # a failed member could still catch up with the old key
    (old,) = n1.node.driver.keyring.key_ids
    new = await n1.node.keyring.add()
    await trio.sleep(5)
    await n1.node.keyring.use(new, force=True)
    await trio.sleep(5)
    await n1.node.keyring.retire(old, force=True)
    await trio.sleep(70)
    cluster.links.heal()
    if not is_running:
        await n3.start()
    for _ in range(2):
        await trio.sleep(20)
        assert await problems(n3) == [("not-joined", "n3")]
        assert "retired" in (await findings(n3))[0]["summary"]
    assert ["retired" in text for event, text in await history(n3, "agent") if event == "agent-rejected"] == [True]
    assert all("this node" in text for event, text in await history(n3, "member") if event == "member-failed")


@simulated(nodes=3)
async def test_services_of_a_lost_host_survive_cold_starts(cluster):
    n1, n2, _ = cluster.machines
    await trio.sleep(10)
    for _ in range(2):
        for machine in cluster.running:
            await machine.lose()
        await n1.start()
        await n2.start()
        await trio.sleep(3 * SETTLE_S)
        for machine in (n1, n2):
            (found,) = await findings(machine)
            assert (found["members"], found["services"], found["severity"]) == (["n3"], ["svc-n3", "web"], "critical")
    for machine in (n1, n2):
        await machine.force_leave("n3")
    await heal(cluster)
    await trio.sleep(2 * SETTLE_S)
    assert [event for event, _ in await history(n1, "service")].count("service-deregister") == 2
