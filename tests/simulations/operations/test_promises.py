"""The promises in docs/concepts.md, on whole nodes. Times are in seconds of the lan profile."""

import pytest
import trio

from shoal.simulations.operations import simulated
from tests.simulations.operations.lookups import holds_for, rcode, stays

pytestmark = pytest.mark.slow


async def verdict(machine):
    return (await machine.status())["verdict"]


def embedded_statuses(machine):
    statuses = {one.name: one.status.value for one in machine.node.members()}
    assert all(machine.node.member(name).status.value == status for name, status in statuses.items())
    assert {one.name for one in machine.node.members() if one.is_live} == set(machine.ring())
    return statuses


# --- only the detector decides ------------------------------------------------------------------


@pytest.mark.parametrize("is_new", [False, True])
@simulated(nodes=3, host_timeout=60)
async def test_starting_node_counts_the_timeout_from_the_accusation(cluster, is_new):
    n1, machine, n3 = cluster.machines
    await trio.sleep(5)
    await n3.lose()
    await trio.sleep(30)
    await (cluster.add([n1]) if is_new else machine.restart())
    machine = cluster.machines[-1] if is_new else machine
    await trio.sleep(1)
    assert embedded_statuses(machine)["n3"] == machine.statuses()["n3"] == "suspect"
    await stays(28, machine, n3, "NOERROR")
    await trio.sleep(8)
    assert (machine.statuses()["n3"], await rcode(machine, n3)) == ("failed", "NXDOMAIN")


@pytest.mark.parametrize("setting", ["host_timeout", "restart_grace"])
@simulated()
async def test_remembered_member_gets_the_configured_timeouts(cluster, setting):
    n1, n2 = [await cluster.add(**{setting: 60}) for _ in range(2)]
    await trio.sleep(5)
    await n1.stop()
    await n2.crash()
    await n1.start()
    await stays(59, n1, n2, "SERVFAIL")
    assert "n2" not in n1.statuses()
    await trio.sleep(5)
    assert (embedded_statuses(n1)["n2"], await rcode(n1, n2)) == ("failed", "NXDOMAIN")


@pytest.mark.parametrize("setting", ["host_timeout", "restart_grace"])
@simulated()
async def test_accepted_connection_does_not_cut_a_configured_timeout_short(cluster, setting):
    """To the others, a paused process is the same as a dead one behind a proxy."""
    n1, *_, n4 = [await cluster.add(**{setting: 30}) for _ in range(4)]
    await trio.sleep(5)
    await n4.pause()
    await stays(30, n1, n4, "NOERROR")
    await cluster.until(lambda: n1.statuses()["n4"] == "failed", 10)


@simulated(nodes=3, host_timeout=60)
async def test_restart_does_not_revive_a_member_that_has_exited(cluster):
    n1, _, n3 = cluster.machines
    await n3.crash()
    await trio.sleep(15)
    await n1.restart()

    async def is_failed():
        return n1.statuses()["n3"] == "failed"

    await holds_for(3, is_failed, 0.01)


# --- a node says what it lacks ------------------------------------------------------------------


@pytest.mark.parametrize("offset_s", [-3_600, 0, 3_600])
@simulated(nodes=3, reap_after=30)
async def test_member_that_returns_without_its_services_is_not_denied(cluster, offset_s):
    n1, _, n3 = cluster.machines
    n3.clock_offset_s = offset_s
    await n3.restart()
    await trio.sleep(5)
    cluster.links.split("n3")
    await cluster.until(lambda: "n3" not in n1.statuses())
    cluster.links.heal()
    cluster.links.block("n3", "tcp")
    await cluster.until(lambda: n1.statuses().get("n3") == "alive")
    await stays(30, n1, n3, "SERVFAIL", "NOERROR")
    cluster.links.heal()
    await cluster.converge(30)
    assert await rcode(n1, n3) == "NOERROR"


@simulated(nodes=4)
async def test_services_come_from_any_peer_that_has_them(cluster):
    n1, *_, n4 = cluster.machines
    await trio.sleep(5)
    cluster.links.cut("n1", "n4")
    await n1.restart()
    await cluster.until(lambda: not n1.node.is_partial, 1)
    assert await rcode(n1, n4) == "NOERROR"


@simulated(nodes=4)
async def test_join_leaves_the_other_views_complete(cluster):
    others = list(cluster.machines)
    await trio.sleep(10)
    await cluster.add([others[0]])

    async def are_complete():
        return not any(one.node.is_partial for one in others)

    await holds_for(1, are_complete, 0.001)
    await holds_for(10, are_complete, 0.01)


# --- a large loss -------------------------------------------------------------------------------


@simulated(nodes=8)
async def test_minority_doubts_for_45_intervals_and_the_majority_not_at_all(cluster):
    n1, *_, n8 = cluster.machines
    await trio.sleep(10)
    cluster.links.split("n7", "n8")
    await stays(48, n8, n1, "NOERROR", "SERVFAIL")
    assert (await rcode(n1, n8), n1.node.is_partial) == ("NXDOMAIN", False)
    await trio.sleep(12)
    assert (await rcode(n8, n1), n8.node.is_partial) == ("NXDOMAIN", False)


@simulated(nodes=5)
async def test_cluster_that_shrinks_one_host_at_a_time_has_no_doubt(cluster):
    n1, *others = cluster.machines
    for machine in others:
        await trio.sleep(20)
        await machine.lose()
        await stays(15, n1, machine, "NOERROR", "NXDOMAIN")
    assert not n1.node.is_partial


@simulated(nodes=5)
async def test_healing_denies_nobody(cluster):
    n1, *others = cluster.machines
    await trio.sleep(10)
    cluster.links.split("n1")
    await cluster.until(lambda: n1.node.is_isolated)
    await trio.sleep(100)
    cluster.links.heal()

    async def denies_nobody():
        return "NXDOMAIN" not in [await rcode(n1, one) for one in others]

    await holds_for(15, denies_nobody, 0.02)
    assert not n1.node.is_partial


@pytest.mark.parametrize("is_overnight", [False, True])
@simulated(nodes=3)
async def test_new_worker_ends_the_doubt_about_two_old_ones(cluster, is_overnight):
    vm, n2, n3 = cluster.machines
    await trio.sleep(10)
    if is_overnight:
        await vm.stop()
    await n2.lose()
    await n3.lose()
    await trio.sleep(200)
    if is_overnight:
        await vm.start()
    n4 = await cluster.add([vm])
    await stays(40, vm, n2, "SERVFAIL")
    await trio.sleep(15)
    for machine in (vm, n4):
        assert (await rcode(machine, n2), await machine.is_ready()) == ("NXDOMAIN", True)
        assert "isolated" not in [one["kind"] for one in (await machine.status())["findings"]]


@simulated(nodes=3, reap_after=120)
async def test_pod_that_stopped_first_returns_alone(cluster):
    n1, n2, _ = cluster.machines
    await trio.sleep(10)
    for machine in cluster.machines:
        await machine.stop()
        await machine.lose()
    await n1.start(join=cluster.machines)
    await trio.sleep(10)
    assert (await rcode(n1, n1), await n1.is_ready()) == ("NOERROR", True)
    await stays(35, n1, n2, "SERVFAIL")
    await trio.sleep(10)
    assert (await rcode(n1, n2), n1.node.is_isolated) == ("NXDOMAIN", False)
    await trio.sleep(70)
    assert (n1.statuses(), await verdict(n1)) == ({"n1": "alive"}, "healthy")


@pytest.mark.parametrize("prune", [False, True])
@simulated(nodes=4, reap_after=60)
async def test_isolation_outlasts_the_reap_until_a_force_leave(cluster, prune):
    n1, n2, *_ = cluster.machines
    await trio.sleep(10)
    cluster.links.split("n1")
    await stays(200, n1, n2, "NOERROR", "SERVFAIL")
    listing = await n1.members()
    assert (n1.statuses(), listing["isolated"]) == ({"n1": "alive"}, True)
    assert sorted(listing["missing"].values()) == ["n2", "n3", "n4"]
    by_name, *by_id = listing["missing"].items()
    for member in (by_name[1], *(id for id, _ in by_id)):
        assert (await n1.force_leave(member, prune=prune)).status == 200
    assert (await rcode(n1, n2), await verdict(n1)) == ("NXDOMAIN", "healthy")


# --- seeds and readiness ------------------------------------------------------------------------


@pytest.mark.parametrize("profile", ["lan", "wan"])
@pytest.mark.parametrize("others", ["off", "refusing", "hanging"])
@simulated()
async def test_first_host_of_a_shared_list_starts_the_cluster(cluster, others, profile, tmp_path):
    machines = [cluster.create(profile=profile) for _ in range(3)]
    n1, n2, _ = machines
    if others != "off":
        await n2.start()
        await {"refusing": n2.crash, "hanging": n2.pause}[others]()
    await n1.start(join=machines)
    await trio.sleep(9)
    assert (await rcode(n1, n1), await rcode(n1, n2), await n1.is_ready()) == ("NOERROR", "NXDOMAIN", True)
    await machines[2].start(join=machines)
    await cluster.until(lambda: n1.statuses().get("n3") == "alive", 5)


@simulated()
async def test_new_node_whose_seeds_are_down_serves_only_itself(cluster):
    n1, n2 = cluster.create(), cluster.create()
    await n1.start(join=[n2])
    await trio.sleep(9)
    for _ in range(2):
        assert (await rcode(n1, n1), await rcode(n1, n2), await n1.is_ready()) == ("NOERROR", "SERVFAIL", False)
        await trio.sleep(100)


@pytest.mark.parametrize("stranger", ["starting", "of another cluster", "with this name"])
@simulated(nodes=1)
async def test_no_seed_makes_a_ready_node_unready(cluster, stranger):
    n1 = cluster["n1"]
    settings = {"of another cluster": {"key_file": None}, "with this name": {"name": "n1"}}
    n2 = cluster.create(**settings.get(stranger, {}))
    if stranger != "starting":
        await n2.start()
    await n1.node.replace_seeds([n1.address, n2.address])
    await holds_for(100, n1.is_ready, 1)
    assert await verdict(n1) != "critical"


@simulated(nodes=2)
async def test_node_that_rejoins_a_vanished_cluster_stops_doubting(cluster):
    n1, n2 = cluster.machines
    await n1.leave()
    await n2.lose()
    n1.settings["rejoin_after_leave"] = True
    await n1.start()
    await stays(40, n1, n2, "SERVFAIL")
    await trio.sleep(10)
    assert (await rcode(n1, n2), await n1.is_ready()) == ("NXDOMAIN", True)


# --- one story ----------------------------------------------------------------------------------


@simulated(nodes=3)
async def test_embedded_members_are_those_of_the_http_api(cluster):
    n1, _, n3 = cluster.machines
    await n3.lose()
    await trio.sleep(100)
    n4 = await cluster.add([n1])
    await cluster.until(lambda: "n3" in n4.statuses())

    async def agree():
        return embedded_statuses(n4) == n4.statuses() and n4.statuses()["n3"] == "failed"

    await holds_for(6, agree)
    await n4.force_leave("n3")
    cluster.links.split("n4")
    await n4.restart()
    assert embedded_statuses(n4) == n4.statuses() == {"n3": "left", "n4": "alive"}
    assert [one.name for one in n4.node.members("left")] == ["n3"]


# --- histories that combine the promises --------------------------------------------------------


@simulated(nodes=5)
async def test_newcomers_do_not_pass_a_doubt_on(cluster):
    n1, _, *lost = cluster.machines
    await trio.sleep(10)
    for machine in lost:
        await machine.lose()
    seed = n1
    for _ in range(3):
        await trio.sleep(25)
        seed = await cluster.add([seed])
    await trio.sleep(2)
    assert await rcode(seed, lost[0]) == "NXDOMAIN"


@simulated(nodes=6)
async def test_second_large_loss_gets_its_own_doubt(cluster):
    n1, _, n3, *_, n6 = cluster.machines
    await trio.sleep(10)
    cluster.links.split("n1", "n2")
    await n6.lose()
    await trio.sleep(10)
    cluster.links.heal()
    await trio.sleep(23)
    cluster.links.split("n1", "n2")
    await stays(48, n1, n3, "NOERROR", "SERVFAIL")


@simulated(nodes=3, host_timeout=60)
async def test_stored_verdict_does_not_cover_a_later_accusation(cluster):
    n1, n2, n3 = cluster.machines
    await n3.crash()
    await trio.sleep(15)
    await n2.stop()
    await n3.start()
    await trio.sleep(2)
    await n3.lose()
    await cluster.until(lambda: n1.statuses()["n3"] == "suspect")
    await n2.start()
    await trio.sleep(1)
    assert (n2.statuses()["n3"], await rcode(n2, n3)) == ("suspect", "NOERROR")


@simulated(nodes=4)
async def test_service_that_was_registered_during_a_partition_is_not_denied(cluster):
    n1, _, n3, _ = cluster.machines
    await trio.sleep(10)
    cluster.links.split("n1", "n2")
    await trio.sleep(10)
    await n3.consul("/v1/agent/service/register", "PUT", {"Name": "new"})
    await trio.sleep(60)
    cluster.links.heal()
    for one in ("n1", "n2"):
        for other in ("n3", "n4"):
            cluster.links.cut(one, other, "tcp")
    await cluster.until(lambda: n1.statuses()["n3"] == "alive")
    await trio.sleep(3)
    assert (await n1.dig("new.service.consul")).rcode != "NXDOMAIN"


@simulated(nodes=1)
async def test_seed_that_dies_during_the_join_leaves_a_cluster_of_one(cluster):
    n1, n2 = cluster["n1"], cluster.create()
    await n2.start(join=[n2, n1])
    while "n1" not in n2.statuses():
        await trio.sleep(0.0001)
    await n1.lose()
    await trio.sleep(10)
    assert (await rcode(n2, n2), await rcode(n2, n1), await n2.is_ready()) == ("NOERROR", "NXDOMAIN", True)


@simulated(nodes=3, host_timeout=60)
async def test_successor_at_the_same_address_does_not_wait_for_the_host_timeout(cluster):
    n1, _, n3 = cluster.machines
    await trio.sleep(5)
    await n3.lose()
    n3.wipe()
    await n3.start(join=[n1])
    await cluster.until(lambda: len(n1.statuses()) == 4, 5)
    await cluster.until(lambda: n1.statuses() == dict.fromkeys(("n1", "n2", "n3"), "alive"), 30)
