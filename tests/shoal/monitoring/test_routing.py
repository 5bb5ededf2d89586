"""The shipped routing in a real Alertmanager: the receiver and the group of each alert, and which alerts are muted."""

from importlib import resources

import pytest

from tests.clients.client_process import find_program
from tests.shoal.monitoring.alertmanager import running_alertmanager
from tests.support import programs
from tests.support.http import request
from tests.support.polling import wait_until

pytestmark = pytest.mark.slow

ROUTING = resources.files("shoal.monitoring") / "alertmanager.yml"
MUTED = None


def from_handler(name, **labels):
    return {"alertname": f"Shoal{name}", "cluster": "c1", **labels}


def critical(name, **labels):
    return from_handler(name, job="shoal", severity="critical", **labels)


def warning(name, **labels):
    return from_handler(name, job="shoal", severity="warning", **labels)


CASES = {
    "services on one host": [
        ("page 1", critical("ServiceDown", datacenter="dc1", service="db")),
        ("page 1", critical("ServiceDown", datacenter="dc1", service="web")),
        ("page 1", from_handler("ServiceDown", datacenter="dc1", service="db")),
        (MUTED, warning("ServiceFlapping", datacenter="dc1", service="db")),
        ("ticket 1", warning("ServiceFlapping", datacenter="dc1", service="api")),
        ("ticket 2", warning("MemberFailed", datacenter="dc1", member="n3")),
        ("ticket 2", from_handler("MemberFailed", datacenter="dc1", member="n3")),
    ],
    "datacenter": [
        ("page 1", critical("DatacenterDown", datacenter="dc2")),
        (MUTED, critical("ServiceDown", datacenter="dc2", service="db")),
        (MUTED, warning("MemberFailed", datacenter="dc2", member="n4")),
        (MUTED, critical("Alone", instance="n1")),
        ("page 2", critical("ServiceDown", datacenter="dc1", service="db")),
        ("page 3", critical("ServiceDown", datacenter="dc2", service="db", cluster="c2")),
    ],
    "handler alone": [
        ("page 1", from_handler("DatacenterDown", datacenter="dc2")),
        (MUTED, from_handler("ServiceDown", datacenter="dc2", service="db")),
        (MUTED, from_handler("MemberFailed", datacenter="dc2", member="n4")),
        ("page 2", from_handler("NodeIsolated", datacenter="dc1", member="n2")),
        ("ticket 1", from_handler("HandlerTest", member="n1")),
    ],
    "nothing is scraped": [
        ("page 1", critical("ClusterNotScraped")),
        (MUTED, warning("MemberNotScraped", instance="n1")),
        ("page 2", critical("ServiceDown", datacenter="dc1", service="db")),
        ("ticket 1", from_handler("MemberFailed", datacenter="dc1", member="n3")),
        ("ticket 2", warning("MemberNotScraped", instance="n1", cluster="c2")),
    ],
    "partition": [("page 1", critical("Partition")), (MUTED, warning("ViewsDiffer"))],
}
"""Alerts that fire together, each with its notification: the receiver, and a number that tells its groups apart."""


def notification(receiver, alerts):
    return receiver, sorted(sorted(labels.items()) for labels in alerts)


@pytest.mark.parametrize("case", CASES)
def test_alerts_are_routed_grouped_and_muted(tmp_path, case):
    (config := tmp_path / "alertmanager.yml").write_bytes(ROUTING.read_bytes())
    expected = sorted(
        notification(group.split()[0], (labels for other, labels in CASES[case] if other == group))
        for group in {group for group, _ in CASES[case]} - {MUTED}
    )

    with running_alertmanager(config) as address:

        def notifications():
            groups = request(address, "GET", "/api/v2/alerts/groups?inhibited=false").json()
            return sorted(
                notification(group["receiver"]["name"], (alert["labels"] for alert in group["alerts"]))
                for group in groups
            )

        alerts = [{"labels": labels} for _, labels in CASES[case]]
        assert request(address, "POST", "/api/v2/alerts", alerts, {"Content-Type": "application/json"}).status == 200
        wait_until(f"the notifications are {expected}", lambda: notifications() == expected)


def test_routing_is_valid_before_the_receivers_are_filled_in():
    checked = programs.run(find_program("amtool"), "check-config", ROUTING)
    assert checked.returncode == 0, checked.stdout + checked.stderr
