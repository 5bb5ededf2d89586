"""A device behind NAT is a full member, whatever its private address."""

import json
import socket
import ssl

import pytest

from shoal.simulations.processes.agent_process import run_shoal
from shoal.simulations.processes.network import address_of
from tests.end_to_end.nat.exchanges import check_events, check_everything, check_messages, check_queries
from tests.end_to_end.nat.internet import PRIVATE, SETTLE_S
from tests.support.polling import hold_for, wait_until

pytestmark = [pytest.mark.end_to_end, pytest.mark.long]

QUIET_S = 45.0
"""Longer than an agent waits before it doubts its address or a path."""


def assert_healthy(internet):
    """Leave the cluster alone, and then check what a new user would look at."""
    hold_for(QUIET_S, "nobody is declared failed", lambda: not internet.accusations("member-failed"))
    for host in internet.hosts:
        host.type("status")
    assert internet.warnings() == []
    assert internet.private_packets() == {}


def test_two_devices_with_one_address_talk_and_one_dies(internet):
    servers = [internet.add_server(), internet.add_server()]
    first, second = internet.add_device(), internet.add_device()
    internet.start()
    rows = servers[0].rows()
    assert rows["d1"]["address"] == rows["d2"]["address"] == f"{PRIVATE}:7946"

    check_queries([first, second])
    check_messages(internet.hosts)
    second.kill()
    internet.cluster.wait_seen(second.name, "failed", timeout_s=SETTLE_S)
    assert internet.accusations("member-failed", excused=[second]) == []
    assert internet.private_packets() == {}


@pytest.mark.parametrize("is_mapped", [False, True], ids=["public", "with the devices' address"])
def test_devices_are_full_members(internet, is_mapped):
    internet.add_server(is_mapped=is_mapped)
    for add in (internet.add_server, internet.add_server, internet.add_device, internet.add_device):
        add()
    internet.start()
    check_everything(internet)
    assert_healthy(internet)


def test_device_with_a_servers_advertised_address_displaces_nobody(internet):
    """The device cannot send to that server, because its kernel keeps the packets. Other members relay its probes."""
    servers = [internet.add_server() for _ in range(3)]
    device = internet.add_device(address_of(3))
    internet.start()
    hold_for(QUIET_S, "nobody is declared failed", lambda: not internet.accusations("member-failed"))
    check_events(internet.hosts)
    check_messages([*servers[:2], device])
    check_messages(servers)
    findings = json.loads(servers[0].shoal("status", "--json").stdout)["findings"]
    assert [one["members"] for one in findings] == [["d1", "s3"]]

    device.kill()
    internet.cluster.wait_seen(device.name, "failed", timeout_s=SETTLE_S)
    assert internet.accusations("member-failed", excused=[device]) == []


def test_devices_join_a_cluster_with_tls_by_token(fleet, tmp_path):
    first, *others = fleet.hosts
    with first.run_in():
        assert run_shoal("init", "--tls", str(tmp_path / "prod")).returncode == 0
    first.start("--config", str(tmp_path / "prod/shoal.toml"), "--advertise", first.public)
    for host in others:
        host.start("--join-token", first.type("join-token", "create").strip())
    fleet.settle()

    context = ssl.create_default_context(cafile=tmp_path / "prod/ca.pem")

    def has_certificate(host):
        with host.ask_from(), socket.create_connection(("127.0.0.1", 4646), SETTLE_S) as connection:
            try:
                context.wrap_socket(connection, server_hostname=f"{host.name}.node.consul").close()
            except OSError:
                return False
        return True

    wait_until("every host has a certificate", lambda: all(map(has_certificate, fleet.hosts)), SETTLE_S)
    check_everything(fleet, "--operator-key", str(tmp_path / "prod/operator.key"))
    assert_healthy(fleet)

    restarted, killed = fleet.devices
    restarted.stop()
    restarted.start()
    fleet.settle()
    assert has_certificate(restarted)
    check_messages(fleet.hosts)
    killed.kill()
    fleet.cluster.wait_seen(killed.name, "failed", timeout_s=SETTLE_S)
    assert fleet.accusations("member-failed", excused=fleet.devices) == []
    assert fleet.private_packets() == {}
