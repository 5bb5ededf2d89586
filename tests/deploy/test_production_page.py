"""The commands of docs/production.md and machines.md, run against the real systemd unit and a real Prometheus."""

import json
import re
import shutil
import ssl
import time
from contextlib import closing
from http.client import HTTPConnection, HTTPSConnection
from pathlib import Path

import pytest
import yaml

from shoal.simulations.processes.agent_process import ExpectationFailed
from tests.deploy.machine import why_no_machine
from tests.deploy.site import Reader, running_site
from tests.support import ROOT
from tests.support.polling import wait_until

PAGE = "".join((ROOT / "docs" / name).read_text() for name in ("production.md", "machines.md"))
MONITOR = "10.0.0.9"
DISCOVERY_TIMEOUT_S = 90.0
REVOCATION_BOUND_S = 5.0
"""How soon every node must reject a revoked token."""


def blocks(heading, language="sh"):
    section = PAGE.split(f"\n## {heading}\n")[1].split("\n## ")[0]
    return re.findall(rf"^```{language}\n(.*?)^```$", section, re.MULTILINE | re.DOTALL)


@pytest.fixture
def site(tmp_path):
    if reason := why_no_machine():
        pytest.skip(reason)
    if shutil.which("openssl") is None:
        pytest.skip("openssl is not installed")
    with running_site(tmp_path) as site:
        try:
            site.boot("10.0.0.1", "n1")
        except ExpectationFailed as error:
            pytest.skip(str(error))
        yield site


def targets(site):
    """Return the node, health and last error of each of Prometheus's targets, by address."""
    with site.network.inside(), closing(HTTPConnection(MONITOR, 9090, timeout=10)) as connection:
        try:
            connection.request("GET", "/api/v1/targets?state=active")
            found = json.load(connection.getresponse())["data"]["activeTargets"]
        except (OSError, ValueError):  # it is still starting
            return {}
    assert all(target["scrapeUrl"].startswith("https://") for target in found)
    return {one["labels"]["instance"]: (one["labels"]["node"], one["health"], one["lastError"]) for one in found}


def wait_for_targets(site, hosts, health="up", error=""):
    """Wait until Prometheus has exactly these targets, given as {last byte of the address: name}."""
    expected = {f"10.0.0.{number}:4646": (name, health, error) for number, name in hosts.items()}
    try:
        wait_until("Prometheus has the expected targets", lambda: targets(site) == expected, DISCOVERY_TIMEOUT_S)
    except ExpectationFailed:
        assert targets(site) == expected, site.journals()


def statuses(site, token):
    """Return the status codes with which the nodes respond to a scrape."""
    context, found = ssl.create_default_context(cafile=site.workdir / "ca.pem"), set()
    context.verify_flags |= ssl.VERIFY_X509_STRICT  # the default from Python 3.13
    for address in site.machines.keys() - {MONITOR}:
        with site.network.inside(), closing(HTTPSConnection(address, 4646, timeout=10, context=context)) as connection:
            connection.request("GET", "/metrics", headers={"Authorization": f"Bearer {token}"})
            found.add(connection.getresponse().status)
    return found


def monitoring_token(site):
    return site.machines[MONITOR].output("cat", "/etc/prometheus/shoal.token")


def monitoring_ids(reader):
    return {row["id"] for row in json.loads(reader.shell("shoal token list --json")) if row["name"] == "prometheus"}


def test_the_job_is_the_example():
    (job,) = blocks("Monitor with Prometheus", "yaml")
    assert yaml.safe_load(job) == yaml.safe_load((ROOT / "examples" / "prometheus.yml").read_text())


@pytest.mark.long
@pytest.mark.end_to_end
def test_the_page_sets_up_monitors_and_maintains_a_cluster(site):
    if not Path("/lib/systemd/system/prometheus.service").exists():
        pytest.skip("Debian's prometheus package is not installed")
    if shutil.which("dig") is None:
        pytest.skip("dig is not installed")
    reader, hosts = Reader(site), {1: "n1", 2: "n2", 3: "n3"}
    for address, name in (("10.0.0.2", "n2"), ("10.0.0.3", "n3"), (MONITOR, "monitor")):
        site.boot(address, name)
    reader.paste(*blocks("Create the cluster"), *blocks("Issue certificates"), *blocks("Start the hosts"))
    reader.paste(*blocks("Create an operator token"))

    sign, reload = blocks("Monitor with Prometheus")
    reader.paste(sign)
    (job,) = blocks("Monitor with Prometheus", "yaml")
    (site.machines[MONITOR].shared / "job").write_text(f"global:\n  scrape_interval: 1s\n{job}")
    site.machines[MONITOR].output("install", "-m", "644", "/mnt/job", "/etc/prometheus/prometheus.yml")
    reader.paste(reload)
    wait_for_targets(site, hosts)
    assert statuses(site, "") == {401}

    site.boot("10.0.0.4", "n4")
    reader.paste(*blocks("Add a host"))
    hosts[4] = "n4"
    wait_for_targets(site, hosts)

    site.power_off("10.0.0.3")
    site.boot("10.0.0.5", "n3")
    reader.paste(*blocks("Replace a machine"))
    hosts[5] = hosts.pop(3)
    wait_for_targets(site, hosts)

    for address, machine in site.machines.items():
        keys = machine.output("find", "/etc/shoal", "/root", "-name", "cluster.key", "-o", "-name", "operator.key")
        assert keys == ("/etc/shoal/cluster.key" if address == "10.0.0.1" else "")
    assert sorted(path.name for path in site.workdir.glob("*.key")) == ["ca.key", "operator.key"]

    old_certificate = (site.workdir / "10.0.0.2.crt").read_text()
    reader.paste(*blocks("Renew a certificate"))  # which also restarts a node that has a spent token
    with site.network.inside():
        assert ssl.get_server_certificate(("10.0.0.2", 4646), timeout=10) != old_certificate
    site.machines["10.0.0.4"].output("sh", "-ec", "rm /etc/shoal/join.token; systemctl restart shoal; shoal wait")

    old_token, (old_id,) = monitoring_token(site), monitoring_ids(reader)
    renew, revoke = blocks("Renew the monitoring token")
    assert old_id in reader.paste(renew)
    (new_id,) = monitoring_ids(reader) - {old_id}
    assert statuses(site, old_token) == {200}
    reader.paste(f"OLD_ID={old_id}\n", revoke)
    wait_until("every node rejects the old token", lambda: statuses(site, old_token) == {401})
    token = monitoring_token(site)
    assert statuses(site, token) == {200}
    time.sleep(2)  # two scrapes
    wait_for_targets(site, hosts)

    reader.paste(f"OLD_ID={new_id}\n", revoke)
    wait_until("every node rejects the token", lambda: statuses(site, token) == {401}, REVOCATION_BOUND_S)
    wait_for_targets(site, hosts, "down", "server returned HTTP status 401 Unauthorized")

    for number in hosts:  # listing tokens needs the admin scope
        assert "operator" in reader.shell(f"shoal token list --http https://10.0.0.{number}:4646")

    lookup = reader.paste(*blocks("Register a service"))
    assert set(re.findall(r"^```sh\n(.*?)^```$", PAGE, re.MULTILINE | re.DOTALL)) <= set(reader.pasted)
    assert lookup.splitlines()[-1] == "10.0.0.2"


@pytest.mark.long
@pytest.mark.end_to_end
def test_the_unit_needs_a_key_or_a_token_and_still_joins_with_a_key_file(site):
    first, second = site.machines["10.0.0.1"], site.boot("10.0.0.2", "n2")
    second.output("sh", "-ec", "install -m 600 /dev/null /etc/shoal/join.token; systemctl start shoal")
    assert second.output("systemctl", "show", "--property=ConditionResult", "--value", "shoal") == "no"

    first.output("sh", "-ec", "shoal keys new /etc/shoal/cluster.key; systemctl start shoal")
    site.shell("""
        ssh root@10.0.0.1 cat /etc/shoal/cluster.key |
            ssh root@10.0.0.2 install -m 600 /dev/stdin /etc/shoal/cluster.key
        echo 'join = ["10.0.0.1"]' | ssh root@10.0.0.2 'cat >>/etc/shoal/shoal.toml'
        ssh root@10.0.0.2 'rm /etc/shoal/join.token; systemctl start shoal && shoal wait --members 2'
    """)
