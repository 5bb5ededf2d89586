"""Outages and routine operations, each with every alert that it must raise.

Times are seconds since `Site.begin`, with 15-second scrapes. The same scripts run on simulated nodes and real agents.
"""

from collections.abc import Callable
from dataclasses import dataclass

import trio

from tests.shoal.monitoring.site import LONG_TTL

THREE_HOSTS = ("dc1",) * 3
FIVE_HOSTS = ("dc1",) * 5
TWO_DATACENTERS = (*THREE_HOSTS, "dc2")
"""Here n3 is an exporter but no source of discovery, so its target is removed when it leaves."""
QUIET_S = 480
"""Long enough for a rule that waits five minutes."""


@dataclass(frozen=True)
class Alert:
    """An alert that fires once, and without a break until it resolves."""

    name: str
    labels: dict[str, str]
    """Its subject: the labels other than job, cluster and severity."""
    fires: tuple[int, int]
    """The earliest and the latest time."""
    resolves: tuple[int, int] | None = None

    @property
    def severity(self):
        return "warning" if self.name in ("ShoalMemberFailed", "ShoalServiceFlapping") else "critical"


@dataclass(frozen=True)
class Outage:
    script: Callable
    alerts: tuple[Alert, ...]
    datacenters: tuple[str, ...]
    """That of each host."""
    duration_s: int


OUTAGES: dict[str, Outage] = {}


def outage(*alerts, hosts=THREE_HOSTS, duration_s=QUIET_S, registry=OUTAGES):
    def add(script):
        registry[script.__name__] = Outage(script, alerts, hosts, duration_s)
        return script

    return add


def service_down(name, fires, resolves=None):
    return Alert("ShoalServiceDown", {"datacenter": "dc1", "service": name}, fires, resolves)


def member_failed(name, fires):
    return Alert("ShoalMemberFailed", {"datacenter": "dc1", "member": name}, fires)


# --- Outages --------------------------------------------------------------------------------------------------------


@outage(service_down("api", fires=(55, 105), resolves=(300, 335)), duration_s=720)
async def crashed_service_is_reaped(site):
    """The run continues after the recovery, which must not make the service look as if it were flapping."""
    check = LONG_TTL | {"deregister_critical_service_after": "1m"}
    await site.register("n3", "api", check=check)
    await site.begin()
    await site.report("n3", "api", "critical")
    await trio.sleep(300)
    await site.register("n3", "api", check=check)


@outage(service_down("worker", fires=(55, 120)))
async def embedded_app_dies(site):
    await site.begin()
    await site.crash_embedded_app("worker")


@outage(service_down("db", fires=(55, 105)), Alert("ShoalClusterNotScraped", {}, fires=(240, 480)), duration_s=900)
async def token_is_revoked_during_an_outage(site):
    await site.register("n3", "db")
    await site.begin()
    await site.report("n3", "db", "critical")
    await trio.sleep(180)
    await site.restart_prometheus_with_revoked_token()


@outage(Alert("ShoalClusterNotScraped", {}, fires=(40, 110)))
async def every_host_dies(site):
    await site.register("n3", "db")
    await site.begin()
    await site.kill("n1", "n2", "n3")


@outage(member_failed("n3", fires=(60, 120)), member_failed("n5", fires=(300, 360)), hosts=FIVE_HOSTS)
async def two_hosts_die_in_turn(site):
    for host in ("n1", "n3", "n5"):
        await site.register(host, "web")
    await site.begin()
    await site.kill("n3")
    await trio.sleep(240)
    await site.kill("n5")


@outage(Alert("ShoalDatacenterDown", {"datacenter": "dc2"}, fires=(60, 135)), hosts=(*THREE_HOSTS, "DC2", "dc2"))
async def datacenter_dies(site):
    for host, service in (("n1", "web"), ("n4", "web"), ("n4", "db"), ("n5", "cache")):
        await site.register(host, service)
    await site.begin()
    await site.kill("n4", "n5")


@outage(Alert("ShoalDatacenterDown", {"datacenter": "dc2"}, fires=(60, 135)), hosts=("dc2",) * 3 + ("dc1",) * 2)
async def larger_datacenter_dies(site):
    for host, service in (("n1", "web"), ("n4", "web"), ("n2", "db")):
        await site.register(host, service)
    await site.begin()
    await site.kill("n1", "n2", "n3")


@outage(Alert("ShoalServiceFlapping", {"datacenter": "dc1", "service": "api"}, fires=(300, 720)), duration_s=840)
async def only_instance_is_in_a_crash_loop(site):
    await site.register("n3", "api")
    await site.begin()
    while True:
        await site.report("n3", "api", "critical")
        await trio.sleep(45)
        await site.report("n3", "api", "passing")
        await trio.sleep(15)


@outage(service_down("pg", fires=(715, 765)), duration_s=840)
async def database_loses_its_primary(site):
    """The first phase is longer than ShoalServiceDegraded waits."""
    for host, role in (("n1", "master"), ("n2", "replica"), ("n3", "replica")):
        for tag in ("master", "replica"):
            status = "passing" if tag == role else "critical"
            await site.register(host, "pg", status, id=f"pg-{tag}", tags=[tag], required_tags=["master"])
    await site.begin()
    await trio.sleep(660)
    await site.report("n1", "pg-master", "critical")


# --- Routine operations ---------------------------------------------------------------------------------------------


@outage(hosts=TWO_DATACENTERS)
async def exporter_leaves_after_a_recovery(site):
    await site.register("n2", "db")
    await site.begin()
    await site.until_scrape("n3", ahead_s=5)
    await site.report("n2", "db", "critical")
    await trio.sleep(7)
    await site.report("n2", "db", "passing")
    await site.leave("n3")


@outage(hosts=TWO_DATACENTERS)
async def exporter_leaves_with_the_last_instance(site):
    await site.register("n3", "db")
    await site.begin()
    await site.until_scrape("n3", ahead_s=5)
    await site.report("n3", "db", "critical")
    await trio.sleep(7)
    await site.leave("n3")


@outage()
async def deploy(site):
    """`api` has one instance, which restarts. Those of `web` are replaced one at a time, and `old` is retired."""
    for host in ("n1", "n2", "n3"):
        await site.register(host, "web")
    await site.register("n3", "api")
    await site.register("n2", "old")
    await site.begin()
    await site.deregister("n2", "old")
    await site.report("n3", "api", "critical")
    await trio.sleep(40)
    await site.report("n3", "api", "passing")
    for host in ("n1", "n2", "n3"):
        await site.deregister(host, "web")
        await site.register(host, "web", "critical")
        await trio.sleep(30)
        await site.report(host, "web", "passing")


@outage()
async def rolling_restart(site):
    for host in ("n1", "n2", "n3"):
        await site.register(host, "web")
    await site.register("n3", "db")
    await site.begin()
    for host in ("n1", "n2", "n3"):
        await site.until_scrape(host, ahead_s=5)
        await site.restart(host, down_s=15)
        await trio.sleep(10)


@outage(hosts=("dc1",))
async def only_host_restarts(site):
    await site.register("n1", "db")
    await site.begin()
    await site.until_scrape("n1", ahead_s=5)
    await site.restart("n1", down_s=30)


@outage(hosts=(*THREE_HOSTS, "dc1", "dc2"), duration_s=720)
async def scale_down_to_one_host(site):
    """Each host leaves right after a scrape. Prometheus keeps a list of targets from one that has left."""
    for host in ("n1", "n2", "n5"):
        await site.register(host, "web")
    await site.begin()
    for host in ("n5", "n4", "n3", "n2"):
        await site.until_scrape(host, ahead_s=0)
        await trio.sleep(2)
        await site.leave(host)
