"""The commands of docs/production.md and machines.md, run against the real systemd unit and a real Prometheus."""

import json
import re
import shutil
import ssl
import time
from contextlib import ExitStack, closing
from http.client import HTTPSConnection

import pytest

from shoal.simulations.processes.agent_process import ExpectationFailed
from tests.deploy.capture import capture
from tests.deploy.machine import why_no_machine
from tests.deploy.manual import Manual
from tests.deploy.monitor import (
    DISCOVERY_TIMEOUT_S,
    MONITOR,
    boot_monitor,
    start_scraping,
    update_job,
    wait_for_targets,
)
from tests.deploy.site import GATEWAY, Reader, running_site
from tests.support import ROOT
from tests.support.polling import wait_until

PAGE = "".join((ROOT / "docs" / name).read_text() for name in ("production.md", "machines.md"))
TLS = "docs/tls.md"
REVOCATION_BOUND_S = 5.0
"""How soon every node must reject a revoked token."""


def blocks(heading, language="sh"):
    section = PAGE.split(f"\n## {heading}\n")[1].split("\n## ")[0]
    return re.findall(rf"^```{language}\n(.*?)^```$", section, re.MULTILINE | re.DOTALL)


@pytest.fixture
def site(tmp_path):
    if reason := why_no_machine():
        pytest.skip(reason)
    with running_site(tmp_path) as site:
        try:
            site.boot("10.0.0.1", "n1")
        except ExpectationFailed as error:
            pytest.skip(str(error))
        yield site


def statuses(site, token):
    """Return the status codes with which the nodes respond to a scrape."""
    context, found = ssl.create_default_context(cafile=site.workdir / "ca.pem"), set()
    context.verify_flags |= ssl.VERIFY_X509_STRICT
    for address in site.machines.keys() - {MONITOR}:
        with site.network.inside(), closing(HTTPSConnection(address, 4646, timeout=10, context=context)) as connection:
            connection.request("GET", "/metrics", headers={"Authorization": f"Bearer {token}"})
            found.add(connection.getresponse().status)
    return found


def monitoring_token(site):
    return site.machines[MONITOR].output("cat", "/etc/prometheus/shoal.token")


def monitoring_ids(reader):
    return {row["id"] for row in json.loads(reader.shell("shoal token list --json")) if row["name"] == "prometheus"}


@pytest.mark.long
@pytest.mark.end_to_end
def test_the_page_sets_up_monitors_and_maintains_a_cluster(site, tmp_path_factory):
    if shutil.which("dig") is None:
        pytest.skip("dig is not installed")
    reader, hosts = Reader(site), {1: "n1", 2: "n2", 3: "n3"}
    for address, name in (("10.0.0.2", "n2"), ("10.0.0.3", "n3")):
        site.boot(address, name)
    boot_monitor(site, tmp_path_factory.mktemp("prometheus"))
    reader.paste(*blocks("Create the cluster"), *blocks("Start the hosts"))
    reader.paste(*blocks("Create an operator token"))

    start_scraping(reader)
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

    def is_replaced():
        listed = json.loads(reader.shell("shoal services shoal --json"))
        return "10.0.0.5" in str(listed) and "10.0.0.3" not in str(listed)

    wait_until("the new host has replaced the old one", is_replaced, DISCOVERY_TIMEOUT_S)
    update_job(reader)
    wait_for_targets(site, hosts)

    for address in site.machines.keys() - {MONITOR}:
        keys = site.machines[address].output("find", "/etc/shoal", "/root", "-name", "*.key").split()
        assert sorted(keys) == (["/etc/shoal/ca.key", "/etc/shoal/cluster.key"] if address == "10.0.0.1" else [])
    assert sorted(path.name for path in site.workdir.glob("*.key")) == ["ca.key", "operator.key"]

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
    assert lookup.splitlines()[-1] == "10.0.0.2"

    replace_the_signer(site, reader)
    assert set(re.findall(r"^```sh\n(.*?)^```$", PAGE, re.MULTILINE | re.DOTALL)) <= set(reader.pasted)


@pytest.mark.long
@pytest.mark.end_to_end
def test_no_token_crosses_the_network(site, tmp_path, tmp_path_factory):
    if not all(map(shutil.which, ("dig", "tcpdump"))):
        pytest.skip("dig or tcpdump is not installed")
    reader, hosts = Reader(site), {1: "n1", 2: "n2", 3: "n3"}
    for address, name in (("10.0.0.2", "n2"), ("10.0.0.3", "n3")):
        site.boot(address, name)
    boot_monitor(site, tmp_path_factory.mktemp("prometheus"))

    with ExitStack() as stack:
        with site.network.inside():
            traffic = stack.enter_context(capture([], tmp_path / "guide.pcap"))
        for heading in ("Create the cluster", "Start the hosts", "Create an operator token", "Register a service"):
            reader.paste(*blocks(heading))
        start_scraping(reader)
        wait_for_targets(site, hosts)

        # An operator may leave out the scheme, and forget the CA.
        assert "n2" in reader.shell("shoal members --http 10.0.0.3:4646")
        assert "CA" in reader.shell("unset SHOAL_CA_FILE; ! shoal members --http 10.0.0.3:4646 2>&1")

    tokens = [(site.workdir / "operator.token").read_text(), monitoring_token(site)]
    tokens += [site.machines[f"10.0.0.{number}"].output("cat", "/var/lib/shoal/admin.token") for number in hosts]
    tokens += [site.machines[address].output("cat", "/etc/shoal/join.token") for address in ("10.0.0.2", "10.0.0.3")]
    assert traffic.tls_clients(4646) >= {GATEWAY, MONITOR}
    assert traffic.leaks(*tokens) == []


def replace_the_signer(site, reader):
    """Lose the only signer, add a host, and check that it gets a certificate once another host has the key."""
    site.power_off("10.0.0.1")
    site.boot("10.0.0.6", "n6")
    (add,) = blocks("Add a host")
    reader.paste(add.replace("10.0.0.4", "10.0.0.6"))
    probe = "shoal members --http https://10.0.0.6:4646 >&2 && echo served || true"
    assert not reader.shell(probe)

    reader.paste(*Manual().blocks(TLS, "Signers"))  # which also restarts a node that has a spent token
    wait_until("the new host serves TLS", lambda: reader.shell(probe), DISCOVERY_TIMEOUT_S)


@pytest.mark.long
@pytest.mark.end_to_end
def test_replacing_the_ca_gives_every_host_a_new_certificate(site):
    reader = Reader(site)
    site.boot("10.0.0.2", "n2")
    site.boot("10.0.0.3", "n3")
    reader.paste(*blocks("Create the cluster"), *blocks("Start the hosts"))
    reader.paste(*Manual().blocks(TLS, "Replace the CA"))

    def verified_by(ca):
        probe = f"shoal health --live --ca-file {ca} --http https://$host:4646 >&2"
        return reader.shell(f"for host in {' '.join(site.machines)}; do if {probe}; then echo $host; fi; done").split()

    wait_until("the new CA verifies every host", lambda: verified_by("new/ca.pem") == list(site.machines))
    assert verified_by("ca.pem") == []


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
