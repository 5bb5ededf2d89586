"""Devices in a cluster in which half of the servers and devices run the previous release."""

import json

import pytest

from benchmarks.release import SHOAL, is_in_history, previous_release, unpack
from tests.end_to_end.nat.exchanges import check_events, check_messages
from tests.support.polling import hold_for

RELEASE = previous_release()
DURATION_S = 120.0

pytestmark = [pytest.mark.end_to_end, pytest.mark.long]


@pytest.mark.parametrize("seed", ["s1", "s3"], ids=["new seed", "old seed"])
def test_devices_of_both_versions_are_full_members(internet, tmp_path, seed):
    if not is_in_history(RELEASE):
        pytest.skip(f"the git history lacks release {RELEASE}")
    source = unpack(RELEASE, tmp_path)
    servers = [internet.add_server(is_mapped=number == 4) for number in (1, 2, 3, 4)]
    devices = [internet.add_device() for _ in range(2)]
    for host in (*servers[2:], devices[1]):
        host.command = ("env", f"PYTHONPATH={source}", *SHOAL)
    internet.start(internet.cluster.agent(seed))

    hold_for(DURATION_S, "nobody is declared failed", lambda: not internet.accusations("member-failed"))
    check_events(internet.hosts)
    check_messages(internet.hosts)
    for host in internet.hosts:
        findings = json.loads(host.shoal("status", "--json").stdout)["findings"]
        assert {one["kind"] for one in findings} <= {"versions-differ"}
    assert not internet.private_packets()
