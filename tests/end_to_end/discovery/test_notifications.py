"""Each outage on real agents, with real Prometheus and Alertmanager: who is notified, and when.

The rules keep their real durations, so all the clusters run at once, for 20 minutes. `-s` shows the times.
"""

import time
from contextlib import ExitStack
from typing import NamedTuple

import pytest
import trio

from tests.end_to_end.discovery.real_site import SETTLE_S, RealSite
from tests.shoal.monitoring.outages import OUTAGES, Outage
from tests.support.consul_cluster import print_figure
from tests.support.webhook_receiver import receiving_webhooks

pytestmark = [pytest.mark.end_to_end, pytest.mark.long]

RUNS = [(name, 15) for name in OUTAGES] + [(name, 60) for name, outage in OUTAGES.items() if not outage.alerts]
"""Each outage with a scrape interval. Long intervals are the harder case for those that must stay quiet."""
ROUTING_S = 65
"""The longest that Alertmanager delays a notification."""
POLL_S = 0.5
SUBJECT_LABELS = ("datacenter", "service", "member")
ABOUT_THIS_MACHINE = "ShoalTimersLate"
"""So many agents may overload the machine that runs them, which this alert rightly reports."""


class Change(NamedTuple):
    """The first notification that an alert is firing, or that it is resolved."""

    receiver: str
    status: str
    name: str
    subject: tuple[str, ...]


def subject(labels: dict[str, str]) -> tuple[str, ...]:
    return tuple(labels[key] for key in SUBJECT_LABELS if key in labels)


def expected_changes(outage: Outage) -> dict[Change, tuple[int, int]]:
    changes = {}
    for alert in outage.alerts:
        receiver = "page" if alert.severity == "critical" else "ticket"
        for status, window in (("firing", alert.fires), ("resolved", alert.resolves)):
            if window:
                changes[Change(receiver, status, alert.name, subject(alert.labels))] = window
    return changes


async def watch(site: RealSite, outage: Outage, received: dict, changes: dict[Change, float]) -> None:
    """Run an outage, and fill `changes` with the time of each."""
    with trio.move_on_after(SETTLE_S + outage.duration_s):
        async with trio.open_nursery() as nursery:
            nursery.start_soon(outage.script, site)
            while True:
                await trio.sleep(POLL_S)
                for _, body in [*received["/page"], *received["/ticket"]]:
                    for alert in body["alerts"]:
                        labels = alert["labels"]
                        change = Change(body["receiver"], alert["status"], labels["alertname"], subject(labels))
                        if change.name != ABOUT_THIS_MACHINE:
                            changes.setdefault(change, time.monotonic() - site.began_at)
    assert site.rule_errors() == []


def test_each_outage_notifies_as_it_should(tmp_path):
    changes = {run: {} for run in RUNS}
    watches = {}

    async def watch_all():
        async with trio.open_nursery() as nursery:
            for run, arguments in watches.items():
                nursery.start_soon(watch, *arguments, changes[run])

    with ExitStack() as stack:
        for name, interval_s in RUNS:
            address, received = stack.enter_context(receiving_webhooks())
            site = RealSite(tmp_path / f"{name}-{interval_s}", interval_s, stack)
            site.start(OUTAGES[name].datacenters, f"http://{address}")
            watches[name, interval_s] = site, OUTAGES[name], received
        trio.run(watch_all)

    for (name, interval_s), (_, _, received) in watches.items():
        count = len(received["/page"]) + len(received["/ticket"])
        print_figure(f"{name}, scraped every {interval_s} s: {count} notifications")
        for change, after_s in changes[name, interval_s].items():
            print_figure(f"  after {after_s:.0f} s: {change}")

    assert {run: set(changes[run]) for run in RUNS} == {run: set(expected_changes(OUTAGES[run[0]])) for run in RUNS}
    for run in RUNS:
        for change, (earliest, latest) in expected_changes(OUTAGES[run[0]]).items():
            assert earliest <= changes[run][change] <= latest + ROUTING_S, (run, change)
