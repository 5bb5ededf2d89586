"""docs/datacenters.md on systemd machines, with Debian's HAProxy, Prometheus and Alertmanager.

The alert rules keep their real durations, so each case takes several minutes. Run with `-s` to see the times.
"""

import re
import shutil

import pytest

from shoal.simulations.processes.agent_process import ExpectationFailed
from tests.deploy.hosts import N1, N2, N3, NAMES, PRODUCTION
from tests.deploy.machine import why_no_machine
from tests.deploy.manual import Manual
from tests.deploy.monitor import boot_monitor, start_scraping, wait_for_targets
from tests.deploy.packages import download_package
from tests.deploy.site import GATEWAY, Reader, running_site
from tests.support.consul_cluster import print_figure
from tests.support.polling import hold_for, wait_until
from tests.support.webhook_receiver import receiving_webhooks

pytestmark = [pytest.mark.long, pytest.mark.end_to_end]

PAGE = "docs/datacenters.md"
REMOTE = "10.0.0.21"
"""The only host of dc2."""
TIMEOUT_S = 400.0
DATABASE = """
import socket
server = socket.create_server(("", 5432))
while True:
    with server.accept()[0] as client:
        try:
            client.sendall(client.getsockname()[0].encode())
        except OSError:  # a health check has reset the connection
            pass
"""
"""Tells each client which address it has reached."""
CUT = f"""
add table bridge cut
add chain bridge cut forward {{ type filter hook forward priority 0; }}
add rule bridge cut forward ip saddr {REMOTE} drop
add rule bridge cut forward ip daddr {REMOTE} drop
"""


def blocks(heading, language="sh"):
    return Manual().blocks(PAGE, heading, language)


def expect(what, observe, expected):
    """Wait until `observe` returns the expected value."""
    try:
        waited_s = wait_until(what, lambda: observe() == expected, TIMEOUT_S, poll_max_s=1)
    except ExpectationFailed as error:
        pytest.fail(f"{error}: {observe()!r} is not {expected!r}")
    print_figure(f"{what}: {waited_s:.1f} s")


def append(machine, path, text):
    (machine.shared / "draft").write_text(text)
    machine.output("sh", "-c", f"cat /mnt/draft >>{path}")


def start_database(machine):
    machine.output("systemd-run", "--unit=db", "--collect", "python3", "-c", DATABASE)


def stop_database(machine):
    machine.output("systemctl", "stop", "db")


def routes(machine):
    """Return the databases that a few connections through the host's HAProxy reach, with "" for a failure."""
    connect = "for _ in 1 2 3 4; do timeout 10 cat </dev/tcp/127.0.0.1/15432; echo; done"
    return set(machine.run("bash", "-c", connect).stdout.splitlines())


def resolve(machine, name):
    """Return the addresses, or else the response code."""
    response = machine.output("dig", "@127.0.0.1", "-p", "8600", name)
    return re.findall(r"\sIN\s+A\s+([\d.]+)$", response, re.MULTILINE) or re.search(r"status: (\w+)", response)[1]


def notifications(received):
    """Return the status, name, service and datacenter of every alert that Alertmanager has sent."""
    alerts = [alert for path in ("/page", "/ticket") for _, body in received[path] for alert in body["alerts"]]
    return [(alert["status"], *map(alert["labels"].get, ("alertname", "service", "datacenter"))) for alert in alerts]


def still_firing(received):
    latest = {tuple(labels): status for status, *labels in notifications(received)}
    return [labels for labels, status in latest.items() if status == "firing"]


@pytest.fixture(scope="module")
def haproxy(tmp_path_factory):
    if reason := why_no_machine():
        pytest.skip(reason)
    if not (shutil.which("dig") and shutil.which("nft")):
        pytest.skip("dig or nft is not installed")
    return download_package("haproxy", tmp_path_factory.mktemp("haproxy"))


@pytest.fixture
def site(tmp_path, tmp_path_factory, haproxy):
    with running_site(tmp_path) as site:
        try:
            site.boot(N2, NAMES[N2])
        except ExpectationFailed as error:
            pytest.skip(str(error))
        site.boot(N3, NAMES[N3])
        site.boot(N1, NAMES[N1], haproxy)
        site.boot(REMOTE, "n21", haproxy)
        boot_monitor(site, tmp_path_factory.mktemp("monitor"))
        yield site


def test_failover_raises_one_alert_and_each_site_survives_a_cut(site):
    reader = Reader(site)
    with site.network.inside(), receiving_webhooks(GATEWAY) as (receiver, received):
        for heading in ("Create the cluster", "Start the hosts", "Create an operator token"):
            reader.paste(*Manual().blocks(PRODUCTION, heading))
        reader.paste(*blocks("Set the link timeout"))
        add_datacenter(reader)
        start_alerting(reader, receiver)
        fail_over_and_back(site, received)
        cut_and_heal(site, received)


def add_datacenter(reader):
    machines = reader.site.machines
    reader.paste(*blocks("Add a datacenter"))
    start_database(machines[N3])
    start_database(machines[REMOTE])
    assert reader.paste(*blocks("Fail over")).splitlines()[-1] == N3
    reader.paste(*blocks("Fix the order"))
    for address in (N1, REMOTE):
        append(machines[address], "/etc/haproxy/haproxy.cfg", *blocks("Route with HAProxy", "text"))
        machines[address].output("systemctl", "restart", "haproxy")
    expect("dc1 uses its own database", lambda: routes(machines[N1]), {N3})
    expect("dc2 uses its own database", lambda: routes(machines[REMOTE]), {REMOTE})


def start_alerting(reader, receiver):
    start_scraping(reader, receiver)
    wait_for_targets(reader.site, {1: "n1", 2: "n2", 3: "n3", 21: "n21"})


def fail_over_and_back(site, received):
    proxy, database = site.machines[N1], site.machines[N3]
    firing = ("firing", "ShoalServiceDown", "db", "dc1")
    resolved = ("resolved", "ShoalServiceDown", "db", "dc1")

    stop_database(database)
    expect("HAProxy fails over to dc2", lambda: routes(proxy), {REMOTE})
    assert resolve(proxy, "db.service.consul") == "NXDOMAIN"
    expect("an agent without a fixed order fails over", lambda: resolve(site.machines[N2], "db.query.consul"), [REMOTE])
    expect("the alert fires", lambda: firing in notifications(received), True)

    start_database(database)
    expect("HAProxy returns to dc1", lambda: routes(proxy), {N3})
    expect("the alert resolves", lambda: resolved in notifications(received), True)
    assert notifications(received) == [firing, resolved]


def cut_and_heal(site, received):
    local, remote = site.machines[N1], site.machines[REMOTE]

    def each_serves_its_own():
        return routes(local) == {N3} and routes(remote) == {REMOTE}

    def views_of_each_other():
        assert each_serves_its_own()
        return resolve(local, "db.service.dc2.consul"), resolve(remote, "db.service.dc1.consul")

    site.shell(f"nft '{CUT}'")
    expect("each site drops the other", views_of_each_other, ("NXDOMAIN", "SERVFAIL"))
    hold_for(5, "each site serves its own database", each_serves_its_own)

    stop_database(remote)
    expect("the lone host denies its own failed service", lambda: resolve(remote, "db.service.consul"), "NXDOMAIN")
    assert resolve(remote, "db.query.consul") == "SERVFAIL"
    unreachable = ("firing", "ShoalDatacenterDown", None, "dc2")
    expect("the unreachable datacenter alerts", lambda: unreachable in notifications(received), True)

    site.shell("nft delete table bridge cut")
    expect("dc2 rejoins and fails over to dc1", lambda: routes(remote), {N3})
    start_database(remote)
    expect("dc2 returns to its own database", lambda: routes(remote), {REMOTE})
    expect("each site sees the other", views_of_each_other, ([REMOTE], [N3]))
    expect("every alert resolves", lambda: still_firing(received), [])
    print_figure(f"notifications: {notifications(received)}")
