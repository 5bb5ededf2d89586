"""A service that nobody retired is lost, and counts as down until it returns, is deregistered or is forgotten."""

import json
from functools import partial

import pytest
import trio

from shoal.node.config.config import Definitions
from shoal.node.config.load import load_config
from shoal.node.runtime.scheduler import run_job
from shoal.node.services import loss_records
from shoal.simulations.operations import simulated

pytestmark = pytest.mark.slow

REAPED = {"ttl": "5s", "deregister_critical_service_after": "1m"}
REAP_S = 100
SPREAD_S = 3


async def _down(machine):
    """Return the services that are down, after checking that status, the metrics and the service list agree."""
    status = await machine.status()
    problems = (await machine.http("/v1/cluster/services")).json()["problems"]
    down = {one["name"] for one in problems if one["state"] == "down"}
    assert {name for one in status["findings"] for name in one["services"]} == down
    assert (status["services"]["down"], status["verdict"]) == (len(down), "critical" if down else "healthy")

    health = await run_job(machine.node.facade.catalog_metrics.read_health, lambda _: True)
    assert {key.service for key, tally in health.tallies.items() if tally.state == "down"} == down
    return down


async def _expect(cluster, *names):
    await trio.sleep(SPREAD_S)
    for machine in cluster.running:
        if not machine.node.is_leaving:
            assert await _down(machine) == set(names), machine.name


async def _reap(*machines, id="db-1"):
    for machine in machines:
        await machine.node.register("DB", id=id, checks=[REAPED])
        await machine.node.heartbeat(id)
    await trio.sleep(REAP_S)
    assert not any(machine.node.services.service(id) for machine in machines)


async def _crash_program(*machines, id="db-1"):
    for machine in machines:
        await machine.node.register("DB", id=id)
        await machine.node.deregister(f"svc-{machine.name}")
    await trio.sleep(1)
    async with trio.open_nursery() as nursery:
        for machine in machines:
            nursery.start_soon(partial(machine.node.leave, on_error=True))
    await trio.sleep(1)


both_losses = pytest.mark.parametrize("lose", [_reap, _crash_program])


@both_losses
@simulated(nodes=3)
async def test_lost_service_is_down_for_monitoring_and_absent_from_lookups(cluster, lose):
    n1, _, n3 = cluster.machines
    await lose(n3)
    await _expect(cluster, "db")
    (finding,) = (await n1.status())["findings"]
    assert (finding["kind"], finding["members"]) == ("service-lost", ["n3"])
    assert await n1.dig("db.service.consul") == ("NXDOMAIN", [])
    assert "DB" not in (await n1.consul("/v1/catalog/services")).json()
    assert (await n1.http("/v1/cluster/services/db")).json()["instances"] == []


@simulated(nodes=3)
async def test_service_is_down_throughout_its_reaping(cluster):
    n1, _, n3 = cluster.machines
    await n3.node.register("db", checks=[REAPED])
    await n3.node.heartbeat("db", "critical")
    for _ in range(REAP_S * 4):
        await trio.sleep(0.25)
        health = await run_job(n1.node.facade.catalog_metrics.read_health, lambda _: True)
        assert health.tallies["db", "dc1"].state == "down"
    assert not n3.node.services.service("db")


@both_losses
@simulated(nodes=4)
async def test_instances_that_go_together_are_lost(cluster, lose):
    await lose(cluster["n3"], cluster["n4"])
    await _expect(cluster, "db")


@both_losses
@simulated(nodes=3)
async def test_loss_is_known_after_restarts_and_to_a_newcomer(cluster, lose):
    await lose(cluster["n3"])
    for machine in cluster.running:
        await machine.restart()
        await trio.sleep(10)
    await cluster.add()
    await _expect(cluster, "db")


@both_losses
@pytest.mark.parametrize("retirement", ["deregister", "leave", "force-leave"])
@pytest.mark.parametrize("was_there_before", [False, True])
@simulated(nodes=4)
async def test_service_that_outlived_a_loss_can_be_retired_quietly(cluster, lose, retirement, was_there_before):
    n1, n2, n3, _ = cluster.machines
    if was_there_before:
        await n2.node.register("db")
    await lose(n3)
    await n2.node.register("db")
    await _expect(cluster)
    if retirement == "deregister":
        await n2.node.deregister("db")
        await n2.restart()
    elif retirement == "leave":
        await n2.leave()
    else:
        await n2.crash()
        await cluster.until(lambda: n1.statuses()["n2"] == "failed")
        await n1.force_leave("n2")
    await _expect(cluster)


@both_losses
@pytest.mark.parametrize("text", ["db-1", "db", "Db"])
@pytest.mark.parametrize("dialect", ["native", "consul"])
@simulated(nodes=3)
async def test_operator_deregisters_a_lost_service_on_any_agent(cluster, lose, text, dialect):
    n1, _, n3 = cluster.machines
    await lose(n3)
    if dialect == "native":
        assert (await n1.http(f"/v1/cluster/registrations/{text}", "DELETE")).status == 200
        assert (await n1.http(f"/v1/cluster/registrations/{text}", "DELETE")).status == 404
    else:
        assert (await n1.consul(f"/v1/agent/service/deregister/{text}", "PUT")).status == 200
    await _expect(cluster)
    await n1.restart()
    await _expect(cluster)


@both_losses
@simulated(nodes=3)
async def test_retirement_keeps_the_agents_own_instance_in_maintenance(cluster, lose):
    n1, _, n3 = cluster.machines
    await n1.node.register("db")
    await n1.node.set_service_maintenance("db", enabled=True)
    await lose(n3)
    await _expect(cluster, "db")
    assert "`shoal services retire db`" in (await n1.status())["findings"][0]["advice"]
    assert (await n1.http("/v1/cluster/lost-services/db", "DELETE")).json() == {"retired": "db"}
    await _expect(cluster)
    assert (await n1.http("/v1/cluster/lost-services/db", "DELETE")).status == 404
    assert n1.node.services.service("db")


@simulated(nodes=3)
async def test_service_can_be_lost_again_after_it_was_dismissed(cluster):
    n1, _, n3 = cluster.machines
    await _reap(n3)
    await n1.node.deregister("db")
    await _reap(n3)
    await _expect(cluster, "db")
    await n3.node.register("db")
    await n3.node.deregister("db")
    await _expect(cluster)


@simulated(nodes=3)
async def test_clean_leave_retires_what_a_member_has_lost(cluster):
    await _reap(cluster["n3"])
    await cluster["n3"].leave()
    await _expect(cluster)


@both_losses
@simulated(nodes=3, reap_after=300)
async def test_loss_is_forgotten_after_reap_after(cluster, lose):
    await lose(cluster["n3"])
    await trio.sleep(200)
    await _expect(cluster, "db")
    await trio.sleep(135)
    await _expect(cluster)


@both_losses
@simulated(nodes=2)
async def test_each_datacenter_has_its_own_losses(cluster, lose):
    n1 = cluster["n1"]
    other = await cluster.add(datacenter="DC2")
    victim = await cluster.add(datacenter="dc2")
    await n1.node.register("db")
    await lose(victim)
    await n1.node.deregister("db")
    assert not await n1.node.deregister("db")
    await _expect(cluster, "db")
    assert "db in dc2" in (await n1.status())["findings"][0]["summary"]
    assert await other.node.deregister("db")
    await _expect(cluster)


@pytest.mark.parametrize("is_reaped", [True, False])
@pytest.mark.parametrize("end", ["promotion", "deregistration"])
@simulated(nodes=3)
async def test_replicas_do_not_hide_the_loss_of_the_instance_that_required_a_tag(cluster, is_reaped, end):
    n1, n2, n3 = cluster.machines
    await n2.node.register("db", tags=["replica"])
    await n3.node.register("db", id="db-replica", tags=["replica"])
    await n3.node.register("db", id="db-1", tags=["master"], required_tags=["master"], checks=[REAPED] * is_reaped)
    if is_reaped:
        await trio.sleep(REAP_S)
        await n3.node.register("db", id="db-replica", tags=["replica", "updated"])
    else:
        await n3.node.deregister("svc-n3")
        await trio.sleep(1)
        await n3.node.leave(on_error=True)
    await n1.node.register("db", tags=["replica"])
    await n1.node.deregister("db")
    await _expect(cluster, "db")
    if end == "promotion":
        await n2.node.register("db", tags=["master"], required_tags=["master"])
        await _expect(cluster)
        await n2.node.deregister("db")
    else:
        assert await n1.node.deregister("db-1")
    await _expect(cluster)


@pytest.mark.parametrize("scope", ["db", None])
@simulated(nodes=3)
async def test_instance_that_is_reaped_during_maintenance_is_quiet(cluster, scope):
    n3 = cluster["n3"]
    await n3.node.register("db", checks=[REAPED])
    await n3.node.services.set_maintenance(scope, enabled=True, reason="upgrade")
    await trio.sleep(REAP_S)
    assert not n3.node.services.service("db")
    await _expect(cluster)
    if scope is None:  # the work is over, and the service is not back
        await n3.node.services.set_maintenance(None, enabled=False, reason="")
        await _expect(cluster, "db")


@both_losses
@simulated(nodes=3)
async def test_instance_in_maintenance_does_not_hide_a_loss(cluster, lose):
    _, n2, n3 = cluster.machines
    await n2.node.register("db")
    await n2.node.services.set_maintenance("db", enabled=True, reason="upgrade")
    await lose(n3)
    await _expect(cluster, "db")
    await n2.node.services.set_maintenance("db", enabled=False, reason="")
    await _expect(cluster)
    await n2.node.deregister("db")
    await _expect(cluster)


async def _recreate(machine, cluster):
    """Replace a machine's disk, so that a new member takes its name."""
    await machine.lose()
    machine.wipe()
    await machine.start(join=cluster.running)
    await cluster.converge()


@both_losses
@simulated(nodes=3)
async def test_loss_outlives_every_member(cluster, lose):
    await lose(cluster["n3"])
    for machine in reversed(cluster.machines):
        await _recreate(machine, cluster)
    await _expect(cluster, "db")
    assert await cluster["n1"].node.deregister("db")
    await _expect(cluster)


@both_losses
@simulated(nodes=3)
async def test_loss_outlives_a_restart_of_all_others(cluster, lose):
    n1, n2, n3 = cluster.machines
    await lose(n3)
    for machine in cluster.machines:
        await machine.lose()
    await n1.start()
    await n2.start()
    await trio.sleep(60)
    await cluster.add()
    await trio.sleep(SPREAD_S)
    for machine in cluster.running:
        findings = (await machine.status())["findings"]
        assert [one["services"] for one in findings if one["kind"] == "service-lost"] == [["db"]]


@both_losses
@simulated(nodes=3)
async def test_dismissal_outlives_its_author(cluster, lose):
    await lose(cluster["n3"])
    await cluster["n3"].lose()
    assert await cluster["n1"].node.deregister("db")
    await trio.sleep(SPREAD_S)
    await _recreate(cluster["n1"], cluster)
    await _recreate(cluster["n2"], cluster)
    await trio.sleep(SPREAD_S)
    for machine in cluster.running:
        assert "service-lost" not in [one["kind"] for one in (await machine.status())["findings"]]


@both_losses
@simulated(nodes=3)
async def test_service_that_returns_on_an_external_node_can_be_retired_there(cluster, lose):
    n1, _, n3 = cluster.machines
    await lose(n3)
    await n1.consul("/v1/catalog/register", "PUT", {"Node": "rds", "Address": "a", "Service": {"Service": "db"}})
    await _expect(cluster)
    await n1.consul("/v1/catalog/deregister", "PUT", {"Node": "rds"})
    await _expect(cluster)


@both_losses
@simulated(nodes=3)
async def test_prune_retires_a_members_losses_for_a_host_that_was_off_too(cluster, lose):
    n1, n2, n3 = cluster.machines
    await lose(n3)
    await n3.lose()
    await trio.sleep(30)
    await n2.stop()
    await n1.force_leave("n3", prune=True)
    await trio.sleep(SPREAD_S)
    await n2.start()
    await _expect(cluster)


@simulated(nodes=2)
async def test_loss_of_a_datacenter_without_agents_can_be_retired_from_another(cluster):
    victim = await cluster.add(datacenter="dc2")
    await victim.node.deregister("web")
    await _crash_program(victim)
    await _expect(cluster, "db")
    assert await cluster["n1"].node.deregister("db")
    await _expect(cluster)


@simulated(nodes=3)
async def test_crash_loop_does_not_push_out_an_operators_dismissal(cluster, monkeypatch):
    monkeypatch.setattr(loss_records, "DISMISSALS_MAX", 16)
    monkeypatch.setattr(loss_records, "ROUTINE_DISMISSALS_MAX", 12)
    n1, n2, n3 = cluster.machines
    await _crash_program(n3)
    assert await n1.node.deregister("db")
    for _ in range(8):
        for number in range(4):
            await n2.node.register(f"app{number}")
        await trio.sleep(1)
        await n2.node.leave(on_error=True)
        await cluster.until(lambda: not n2.is_running)
        await n2.start(join=[n1])
        await trio.sleep(SPREAD_S)
    await _expect(cluster)


@pytest.mark.parametrize("restarts", [False, True])
@simulated(nodes=2)
async def test_removing_the_definition_retires_a_reaped_service(cluster, restarts, tmp_path):
    file = tmp_path / "db.json"
    file.write_text(json.dumps({"service": {"name": "db", "check": REAPED | {"status": "passing"}}}))
    machine = cluster.create()
    machine.services = []
    machine.definitions = load_config({"config_dir": (tmp_path,)}, {}).definitions
    await machine.start(cluster.running)
    await machine.node.register("other", checks=[REAPED])
    await machine.node.heartbeat("other")
    await trio.sleep(REAP_S)
    assert not machine.node.services.services()
    await _expect(cluster, "db", "other")
    if restarts:
        machine.definitions = Definitions()
        await machine.restart()
    else:
        assert await machine.node.services.configure(Definitions()) == ("service db: retired",)
    await _expect(cluster, "other")
