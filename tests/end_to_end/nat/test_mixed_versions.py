# ruff: noqa: T201  # the figures are part of the result
"""Devices in a cluster in which half of the servers run a release that has no gateways.

An old server dials a device's private address. For s3 that leads nowhere, and for s4 it leads to s4 itself.
"""

import json

import pytest

from benchmarks.release import SHOAL, is_in_history, unpack
from tests.end_to_end.nat.exchanges import check_events, check_messages
from tests.support.polling import hold_for

RELEASE = "0.12.0"
DURATION_S = 120.0

pytestmark = [pytest.mark.end_to_end, pytest.mark.long]


@pytest.mark.parametrize("seed", ["s1", "s3"], ids=["new seed", "old seed"])
def test_no_false_verdict_and_status_names_the_old_servers(internet, tmp_path, seed):
    if not is_in_history(RELEASE):
        pytest.skip(f"the git history lacks release {RELEASE}")
    source = unpack(RELEASE, tmp_path)
    servers = [internet.add_server(is_mapped=number == 4) for number in (1, 2, 3, 4)]
    devices = [internet.add_device() for _ in range(2)]
    new, old = servers[:2], servers[2:]
    for server in old:
        server.command = ("env", f"PYTHONPATH={source}", *SHOAL)
    internet.start(internet.cluster.agent(seed))

    hold_for(DURATION_S, "nobody is declared failed", lambda: not internet.accusations("member-failed"))
    check_events(internet.hosts)
    check_messages([*new, *devices])
    print("warnings:", *internet.warnings(), sep="\n")
    for host in (*new, *devices):
        findings = json.loads(host.shoal("status", "--json").stdout)["findings"]
        found = {one["kind"]: one["members"] for one in findings}
        assert found == {"upgrade-needed": ["s3", "s4"], "versions-differ": ["s3", "s4"]}
    assert internet.private_packets().keys() <= {server.name for server in old}
