# ruff: noqa: T201  # the figures are part of the result
"""Thirty devices on three servers stay alive, even when two of the servers lose power.

This prints what they cost, after ten minutes or the given time:

SHOAL_NAT_DURATION_S=45 .venv/bin/python -m pytest -s tests/end_to_end/nat/test_many_devices.py
"""

import os
import time

import pytest

from benchmarks.process_cost import read_cpu_s
from tests.end_to_end.nat.exchanges import check_events
from tests.end_to_end.nat.internet import open_internet

pytestmark = [pytest.mark.end_to_end, pytest.mark.long]

SERVER_COUNT = 3
DEVICE_COUNT = 30
AFTERMATH_S = 20
DURATION_S = float(os.environ.get("SHOAL_NAT_DURATION_S", "600"))


def read_usage(host):
    """Return an agent's CPU seconds, and its resident memory in MiB."""
    return read_cpu_s(host.pid), host.rss_kib() / 1024


def test_thirty_devices_stay_alive(tmp_path):
    with open_internet(tmp_path, SERVER_COUNT + 2 * DEVICE_COUNT) as internet:
        servers = [internet.add_server() for _ in range(SERVER_COUNT)]
        devices = [internet.add_device() for _ in range(DEVICE_COUNT)]
        internet.start()

        before = {host.name: read_usage(host) for host in internet.hosts}
        time.sleep(DURATION_S)  # without polling, which would count as the agents' work
        print(f"\n{DEVICE_COUNT} devices on {SERVER_COUNT} servers for {DURATION_S:g} s, load {os.getloadavg()[0]:.1f}")
        after = {host.name: read_usage(host) for host in internet.hosts}
        rows = servers[0].rows()
        for host in (*servers, devices[0]):
            (first_cpu_s, first_mib), (cpu_s, rss_mib) = before[host.name], after[host.name]
            share = (cpu_s - first_cpu_s) / DURATION_S
            links = sum(host.name in row.get("gateways", ()) for row in rows.values())
            print(f"{host.name}: serves {links} links, {share:.2%} of a core, RSS {first_mib:.1f} to {rss_mib:.1f} MiB")
        suspicions, verdicts = internet.accusations("member-suspect"), internet.accusations("member-failed")
        print(
            f"in all logs: {len(suspicions)} suspicions, {len(verdicts)} verdicts, {len(internet.warnings())} warnings"
        )

        assert verdicts == []
        internet.cluster.check_running()
        internet.settle()
        check_events([*servers, *devices[:3]])

        lost = servers[:2]
        for server in lost:
            server.cut_power()
        time.sleep(AFTERMATH_S)
        print(f"after two servers lost power: {len(internet.accusations('member-suspect', excused=lost))} suspicions")
        assert internet.accusations("member-failed", excused=lost) == []
        assert internet.private_packets() == {}
