"""Like `outages`, for fleets whose hosts and jobs come and go. These scripts need simulated nodes."""

from functools import partial

import trio

from tests.shoal.monitoring.outages import THREE_HOSTS, Alert, Outage, member_failed, outage, service_down
from tests.shoal.monitoring.site import LONG_TTL

ELASTIC_OUTAGES: dict[str, Outage] = {}
elastic = partial(outage, registry=ELASTIC_OUTAGES, duration_s=840)
"""That is longer than an ephemeral member stays on the list, plus the longest wait of a rule that it could raise."""

THREE_SITES = ("dc1", "dc2", "dc3")


@elastic()
async def spot_host_and_worker_are_replaced(site):
    await site.add_agent(ephemeral=True)
    await site.register("n4", "web")
    await site.add_program("worker", ephemeral=True)
    await site.add_program("worker", ephemeral=True)
    await site.begin()
    await site.kill("n4", "n5")
    await trio.sleep(20)
    await site.add_agent(ephemeral=True)
    await site.register("n7", "web")


@elastic(hosts=("dc1",))
async def only_other_member_was_a_worker(site):
    await site.register("n1", "worker")
    await site.add_program("worker", ephemeral=True)
    await site.begin()
    await site.kill("n2")


@elastic(hosts=("dc1",))
async def only_host_reboots_without_its_worker(site):
    await site.register("n1", "worker")
    await site.add_program("worker", ephemeral=True)
    await site.begin()
    await site.kill("n2")
    await site.restart("n1", down_s=20)


@elastic(service_down("web", fires=(55, 120)))
async def spot_host_takes_the_last_instance(site):
    await site.add_agent(ephemeral=True)
    await site.register("n4", "web")
    await site.begin()
    await site.kill("n4")


@elastic(Alert("ShoalDatacenterDown", {"datacenter": "dc2"}, fires=(60, 135)))
async def site_of_spot_hosts_dies(site):
    for host in ("n4", "n5"):
        await site.add_agent(ephemeral=True, datacenter="dc2")
        await site.register(host, "web")
    await site.begin()
    await site.kill("n4", "n5")


@elastic()
async def finished_jobs_are_reaped(site):
    await site.expect("job-*", where="never")
    await site.begin()
    for number in range(3):
        await site.register("n3", f"job-{number}", check=LONG_TTL | {"deregister_critical_service_after": "2m"})
        await site.report("n3", f"job-{number}", "critical")
        await trio.sleep(100)


@elastic(Alert("ShoalServiceDown", {"service": "pg"}, fires=(715, 765)), hosts=THREE_SITES)
async def database_in_three_sites_loses_its_primary(site):
    await site.expect("pg", where="anywhere")
    for host, role in (("n1", "master"), ("n2", "replica"), ("n3", "replica")):
        for tag in ("master", "replica"):
            status = "passing" if tag == role else "critical"
            await site.register(host, "pg", status, id=f"pg-{tag}", tags=[tag], required_tags=["master"])
    await site.begin()
    await trio.sleep(660)
    await site.report("n1", "pg-master", "critical")


@elastic(service_down("app", fires=(55, 105)), duration_s=480)
async def expected_app_leaves_cleanly(site):
    await site.add_program("app")
    await site.expect("app")
    await site.begin()
    await site.leave("n4")


async def reboot_in_maintenance(site, host, down_s):
    await site.register(host, "db")
    await site.begin()
    await site.call(host, "PUT", "/v1/cluster/maintenance", {"enabled": True})
    await trio.sleep(65)
    await site.restart(host, down_s=down_s)


@elastic()
async def host_reboots_in_maintenance(site):
    await reboot_in_maintenance(site, "n3", down_s=600)


@elastic(hosts=("dc1", "dc2"))
async def one_host_site_reboots_in_maintenance(site):
    await reboot_in_maintenance(site, "n2", down_s=600)


@elastic(hosts=("dc1",))
async def one_host_cluster_reboots_in_maintenance(site):
    await reboot_in_maintenance(site, "n1", down_s=600)


@elastic(duration_s=720)
async def database_host_returns_last_from_a_shutdown(site):
    await site.register("n3", "db")
    await site.begin()
    for host in ("n1", "n2", "n3"):
        await site.call(host, "PUT", "/v1/cluster/maintenance", {"enabled": True})
    await trio.sleep(65)
    async with trio.open_nursery() as nursery:
        for host, down_s in (("n1", 60), ("n2", 60), ("n3", 360)):
            nursery.start_soon(site.restart, host, down_s)


@elastic(duration_s=600)
async def all_but_one_host_lose_power_in_maintenance(site):
    await site.begin()
    for host in ("n2", "n3"):
        await site.call(host, "PUT", "/v1/cluster/maintenance", {"enabled": True})
    await trio.sleep(5)
    await site.kill("n2", "n3")


@elastic(duration_s=600)
async def cluster_is_pruned_to_one_host(site):
    await site.begin()
    for host in ("n2", "n3"):
        await site.kill(host)
        await trio.sleep(20)
        await site.call("n1", "POST", "/v1/cluster/force-leave", {"node": host, "prune": True})


@elastic(Alert("ShoalServiceDown", {"datacenter": "dc2", "service": "web"}, fires=(55, 105)), hosts=THREE_SITES)
async def service_dies_where_it_is_not_expected(site):
    for host in ("n1", "n2"):
        await site.register(host, "web")
    await site.expect("web")
    await site.begin()
    await site.report("n2", "web", "critical")


@elastic(member_failed("n3", fires=(3_700, 3_800)), duration_s=3_900)
async def host_in_maintenance_never_returns(site):
    await reboot_in_maintenance(site, "n3", down_s=10_000)


@elastic(hosts=(*THREE_HOSTS, "dc1"))
async def pinned_source_is_replaced_and_its_address_reused(site):
    """Prometheus keeps n1's last list, in which n3 has the address of its successor."""
    await site.begin()
    for host in ("n1", "n3"):
        await site.leave(host)
        await site.kill(host)
        await trio.sleep(20)
    await site.add_agent(address_of="n3")


@elastic()
async def every_host_is_replaced(site):
    site.discover_by_name()
    await site.begin()
    for number in range(1, 13):
        await site.add_agent(ephemeral=True)
        await site.register(f"n{number + 3}", "web")
        await trio.sleep(30)
        await (site.leave if number <= 3 or number % 2 else site.kill)(f"n{number}")


@elastic(Alert("ShoalPartition", {}, fires=(120, 210)), hosts=("dc1", "dc1", "dc2", "dc2"), duration_s=480)
async def sites_with_embedded_programs_split(site):
    for datacenter in ("dc1", "dc1", "dc2", "dc2"):
        await site.add_program("app", datacenter=datacenter)
    await site.begin()
    site.split("n3", "n4", "n7", "n8")
