"""When the errors of a node in doubt begin and end, on Consul's and Nomad's APIs and on the others."""

import pytest
import trio

from shoal.simulations.histories.history import History
from shoal.simulations.histories.trial import HistoryTrial
from shoal.simulations.operations import simulated

pytestmark = pytest.mark.slow

LISTS = ("/v1/catalog/services", "/v1/health/state/any")
EMPTY_LOOKUPS = (
    "/v1/health/service/svc-n3?passing",
    "/v1/health/service/unknown",
    "/v1/catalog/service/unknown",
    "/v1/catalog/node/unknown",
    "/v1/query/svc-n3/execute",
)


async def lookup_statuses(machine):
    """Return the statuses of lookups that find nothing, in both dialects."""
    replies = [await machine.consul(target) for target in EMPTY_LOOKUPS]
    replies.append(await machine.http("/v1/service/svc-n3"))
    return {reply.status for reply in replies}


async def list_statuses(machine):
    replies = [await machine.consul(target) for target in LISTS]
    replies.append(await machine.http("/v1/services"))
    return {reply.status for reply in replies}


async def samples(duration_s):
    ends_at = trio.current_time() + duration_s
    while trio.current_time() < ends_at:
        yield
        await trio.sleep(0.5)


async def form(cluster, size, **settings):
    for _ in range(size):
        await cluster.add(**settings)
    await cluster.converge()
    await trio.sleep(10)
    return cluster["n1"]


async def lose_all_but_the_first(cluster):
    """Return when the survivor has begun to doubt."""
    survivor, *others = cluster.machines
    for machine in others:
        await machine.lose()
    await cluster.until(lambda: survivor.node.is_partial)


# --- a node that stays alone --------------------------------------------------------------------


@pytest.mark.parametrize("grace_s", [0, 20, 45, 100])
@pytest.mark.parametrize("restarts", [False, True])
@simulated()
async def test_empty_lookups_are_served_after_the_grace_period(cluster, grace_s, restarts):
    survivor = await form(cluster, 3, isolation_grace=grace_s)
    await lose_all_but_the_first(cluster)
    ends_at = trio.current_time() + grace_s
    await cluster.until(lambda: survivor.node.is_isolated)
    if restarts:
        await survivor.restart()
        await cluster.until(survivor.is_ready)
    if grace_s:
        await trio.sleep_until(ends_at - 2)
        assert await lookup_statuses(survivor) == {500}

    await trio.sleep_until(ends_at + 1)
    async for _ in samples(60):
        assert await lookup_statuses(survivor) == {200}


@simulated(reap_after=60)
async def test_only_the_dialects_stop_failing(cluster):
    survivor = await form(cluster, 3)
    await lose_all_but_the_first(cluster)
    for wait_s in (46, 100):  # before and after the reaping
        await trio.sleep(wait_s)
        reply = await survivor.consul("/v1/health/service/svc-n3?passing")
        assert (reply.json(), reply.headers["x-consul-knownleader"]) == ([], "false")
        reply = await survivor.http("/v1/service/svc-n3")
        assert (reply.json(), reply.headers["x-nomad-knownleader"]) == ([], "false")
        assert (await survivor.dig("svc-n3.service.consul")).rcode == "SERVFAIL"
        assert (await survivor.http("/v1/cluster/services/svc-n3?passing")).status == 503


@simulated()
async def test_write_never_claims_to_have_removed_what_it_may_not_know(cluster):
    survivor = await form(cluster, 3)
    await lose_all_but_the_first(cluster)
    await trio.sleep(60)
    assert (await survivor.consul("/v1/catalog/deregister", "PUT", {"Node": "rds"})).status == 500


@simulated(nodes=1)
async def test_node_that_has_never_joined_denies_nothing(cluster):
    await cluster["n1"].lose()
    newcomer = await cluster.add([cluster["n1"]])
    await trio.sleep(100)
    assert not await newcomer.is_ready()
    assert await lookup_statuses(newcomer) == {500}


# --- contact after the grace period -------------------------------------------------------------


@pytest.mark.parametrize("then", [None, "leave"])
@simulated()
async def test_errors_do_not_return_with_a_member(cluster, then):
    survivor = await form(cluster, 3)
    await lose_all_but_the_first(cluster)
    await trio.sleep(60)
    await cluster["n2"].start()
    await cluster.until(lambda: survivor.statuses()["n2"] == "alive")
    assert (await survivor.consul("/v1/health/service/svc-n2?passing")).json()
    if then:
        await trio.sleep(5)
        await cluster["n2"].leave()
    async for _ in samples(50):
        assert await lookup_statuses(survivor) == {200}


@simulated(reap_after=60)
async def test_returned_member_is_not_denied_before_its_services_arrive(cluster):
    survivor = await form(cluster, 3)
    cluster.links.split("n1")
    await trio.sleep(150)
    assert await lookup_statuses(survivor) == {200}
    cluster.links.heal()
    cluster.links.slow("n1", delay_s=0.2)
    while not (reply := await survivor.consul("/v1/health/service/svc-n3?passing")).body.startswith(b"[{"):
        assert reply.status == 500 or survivor.statuses().get("n3") != "alive"
        await trio.sleep(0.05)


@simulated()
async def test_new_large_loss_is_doubted_after_an_expired_grace_period(cluster):
    survivor = await form(cluster, 7)
    await lose_all_but_the_first(cluster)
    await trio.sleep(120)
    returning = cluster.machines[1:6]
    for machine in returning:
        await machine.start()
    await cluster.until(lambda: list(survivor.statuses().values()).count("alive") == 6)
    await trio.sleep(5)
    cluster.links.split("n1", "n2")
    await cluster.until(lambda: survivor.statuses()["n3"] == "failed")
    await trio.sleep(3)
    assert await lookup_statuses(survivor) == {500}


# --- announced stops ----------------------------------------------------------------------------


@pytest.mark.parametrize(("stop_grace_s", "later_s"), [(30, 15), (300, 200)])
@simulated()
async def test_lists_wait_for_a_member_that_announced_its_restart(cluster, stop_grace_s, later_s):
    n1 = await form(cluster, 3, stop_grace=stop_grace_s)
    async with trio.open_nursery() as nursery:
        for machine in cluster.machines:
            nursery.start_soon(machine.stop)
    await n1.start()
    await cluster["n2"].start()

    async def read_lists(duration_s):
        async for _ in samples(duration_s):
            for reply in (await n1.consul("/v1/catalog/services"), await n1.http("/v1/services")):
                assert reply.status == 500 or b"svc-n3" in reply.body

    await read_lists(later_s)
    assert (await n1.consul("/v1/health/service/svc-n2?passing")).json()
    await cluster["n3"].start()
    await read_lists(5)
    assert await list_statuses(n1) == {200}


@simulated()
async def test_lists_stop_waiting_for_an_overdue_restart(cluster):
    n1 = await form(cluster, 3, stop_grace=30)
    async with trio.open_nursery() as nursery:
        for machine in cluster.machines:
            nursery.start_soon(machine.stop)
    await n1.start()
    await cluster["n2"].start()
    await trio.sleep(31)
    assert await list_statuses(n1) == await lookup_statuses(n1) == {200}


@simulated()
async def test_restart_does_not_renew_the_stop_grace_of_a_peer(cluster):
    n1 = await form(cluster, 2, stop_grace=300, isolation_grace=0)
    await cluster["n2"].stop()
    await trio.sleep(250)
    await n1.restart()
    await trio.sleep(45)
    assert await list_statuses(n1) == {500}
    await trio.sleep(7)
    assert await list_statuses(n1) == {200}


@simulated()
async def test_lists_do_not_wait_for_a_stopped_member_whose_services_a_peer_has(cluster):
    n1 = await form(cluster, 3, stop_grace=300)
    await cluster["n3"].stop()
    await n1.restart()
    newcomer = await cluster.add()
    for machine in (n1, newcomer):
        assert "svc-n3" in (await machine.consul("/v1/catalog/services")).json()


@pytest.mark.parametrize("later_s", [7, 10, 12, 14])
@simulated()
async def test_announced_stop_is_no_part_of_a_large_loss(cluster, later_s):
    """Both hosts go silent, so no refused connection explains the stop. Their suspicions overlap in some cases."""
    n1 = await form(cluster, 3)
    await cluster["n2"].stop()
    cluster.links.unplug("n2")
    await trio.sleep(later_s)
    await cluster["n3"].lose()
    async for _ in samples(40):
        assert not n1.node.is_partial
        assert await list_statuses(n1) == {200}
    assert n1.statuses() == {"n1": "alive", "n2": "failed", "n3": "failed"}


# --- a minority ---------------------------------------------------------------------------------


async def assert_keeps_routes(balancer, duration_s):
    async for _ in samples(duration_s):
        for name in ("svc-n3", "svc-n4", "svc-n5"):
            listed = await balancer.http("/v1/services")
            assert listed.status == 500 or name.encode() in listed.body
            reply = await balancer.consul(f"/v1/health/service/{name}")
            assert reply.status == 500 or (reply.json() and b"critical" not in reply.body)


@pytest.mark.parametrize("restarts", [False, True])
@simulated()
async def test_long_grace_period_keeps_the_routes_of_a_minority(cluster, restarts):
    balancer = await form(cluster, 5, isolation_grace="24h")
    cluster.links.split("n1", "n2")
    await assert_keeps_routes(balancer, 15)
    if restarts:
        await balancer.restart()
    await assert_keeps_routes(balancer, 10)
    cluster.links.heal()
    await assert_keeps_routes(balancer, 25)
    assert await list_statuses(balancer) == {200}


@pytest.mark.parametrize(("grace", "bound_s"), [("45s", 0), ("24h", 46)])
@simulated()
async def test_lists_of_a_minority_end_their_errors_with_its_doubt(cluster, grace, bound_s):
    balancer = await form(cluster, 5, isolation_grace=grace)
    for machine in cluster.machines[2:]:
        await machine.lose()
    await cluster.until(lambda: balancer.node.is_partial)
    await trio.sleep(bound_s)
    async for _ in samples(50):
        assert await list_statuses(balancer) == {200}


@simulated()
async def test_majority_ends_the_errors_of_a_long_grace_period(cluster):
    survivor = await form(cluster, 3, isolation_grace="24h")
    await lose_all_but_the_first(cluster)
    await trio.sleep(100)
    await cluster["n2"].start()
    await trio.sleep(6)
    assert await list_statuses(survivor) == {200}


@pytest.mark.parametrize("contact_s", [50, 70])
@simulated()
async def test_contact_does_not_extend_a_long_grace_period(cluster, contact_s):
    survivor = await form(cluster, 5, isolation_grace=60)
    await lose_all_but_the_first(cluster)
    ends_at = trio.current_time() + 60
    await trio.sleep(contact_s)
    await cluster["n2"].start()
    await trio.sleep_until(ends_at + 1)
    async for _ in samples(45):
        assert await list_statuses(survivor) == await lookup_statuses(survivor) == {200}


# --- datacenters --------------------------------------------------------------------------------


def test_consul_agrees_with_dns_while_a_neighbor_is_only_suspected():
    assert not HistoryTrial.of(1175033, History.parse("lan 3 dc3=n3; split n2")).run().violations


@pytest.mark.parametrize(
    ("seed", "history"),
    [
        (3145316, "lan 4 drill; lose n4; wait 6.1; start n4; split n4"),
        (2, "lan 4; leave n4; wait 2; start n4; split n4; wait 20"),
    ],
    ids=["after a failure", "after a leave"],
)
def test_services_are_not_denied_if_a_host_is_cut_off_between_its_record_and_its_facts(seed, history):
    assert not HistoryTrial.of(seed, History.parse(history)).run().violations
