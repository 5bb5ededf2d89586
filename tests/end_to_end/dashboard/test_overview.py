"""The dashboard's verdict and history in a real browser, through failures and a restart of the observer."""

from collections.abc import Iterator
from datetime import datetime, timedelta, timezone

import pytest

from shoal.simulations.processes.cluster import running_cluster
from tests.end_to_end.dashboard.page_checks import click, expect, lanes, sign_in
from tests.support.browser import CHROMIUM, Page, open_browser
from tests.support.consul_cluster import CONSUL
from tests.support.polling import wait_until
from tests.support.sample_services import cluster_with_services, register, report

pytestmark = [
    pytest.mark.end_to_end,
    pytest.mark.skipif(CHROMIUM is None, reason="there is no Chromium: apt-get install chromium"),
]

TOKYO = timezone(timedelta(hours=9))
SKIP_HOURS = "{ const now = Date.now; Date.now = () => now() + %d * 3600e3; }"
LEAVE_OUT = """{
  const send = window.fetch;
  window.fetch = async (path, options) => {
    const response = await send(path, options);
    return /cluster.status/.test(path) ? Response.json({ ...await response.json(), not_asked: %d }) : response;
  };
}"""
VERDICT_TEXT = "document.querySelector('.verdict').textContent"
FAILURE_TIMES = "#timeline tr:has(.failed) td:first-child"


@pytest.fixture(scope="module")
def browser() -> Iterator[Page]:
    """Run one browser for all tests of this file, in a time zone other than UTC."""
    with open_browser() as opened:
        opened.call("Emulation.setTimezoneOverride", timezoneId="Asia/Tokyo")
        yield opened


def test_failure_is_reported_and_keeps_its_time_after_a_restart(page, tmp_path):
    with running_cluster(tmp_path, 2) as cluster:
        seed = cluster.seed
        page.open(f"{seed.url}/ui/")
        expect(page, "#verdict, #overview h2", ["healthy", "The cluster is healthy"])
        cluster.agent("n2").kill()
        cluster.wait_seen("n2", "failed")

        def agrees_with_the_api():
            status = seed.get("/v1/cluster/status")
            kinds = page.evaluate("[...document.querySelectorAll('.finding')].map((one) => one.dataset.kind)")
            header = page.evaluate("document.getElementById('verdict').innerText")
            return kinds and kinds == [one["kind"] for one in status["findings"]] and status["verdict"] in header

        wait_until("the overview reports the failure", agrees_with_the_api)
        entries = seed.get("/v1/cluster/journal")["entries"]
        times = [datetime.fromisoformat(one["time"]) for one in entries if one["event"] == "member-failed"]
        failed_at = [f"{time.astimezone(TOKYO):%Y-%m-%d %H:%M:%S}" for time in times]
        assert failed_at
        seed.kill()
        expect(page, "#verdict, .finding", ["status unknown"])

        seed.start()
        page.open("about:blank")
        page.open(f"{seed.url}/ui/#timeline")
        expect(page, FAILURE_TIMES, failed_at)
        expect(page, "#timeline tr:has(.unrecorded) td:nth-child(2)", ["n1"])
        page.wait("document.querySelector('.lanes').textContent.includes('n1 was not running')")

        page.evaluate(SKIP_HOURS % 9)
        page.evaluate("location.hash = 'timeline?range=6h'")
        expect(page, FAILURE_TIMES, [])
        expect(page, lanes("failed"), ["n2"])
        click(page, "#timeline-earlier")
        expect(page, FAILURE_TIMES, failed_at)
        earlier = page.evaluate("location.hash")
        click(page, f"{FAILURE_TIMES} a")
        page.wait(f"location.hash !== {earlier!r}")
        page.wait("document.getElementById('timeline-range').value === '6h'")
        expect(page, FAILURE_TIMES, failed_at)


@pytest.mark.long
def test_maintenance_and_partial_failures_are_not_outages(page, tmp_path):
    """This holds even if the services have no entries in the time range."""
    with cluster_with_services(tmp_path) as cluster:
        report(cluster.seed, "postgres", "Ready", "critical", "")
        page.open(f"{cluster.seed.url}/ui/")
        expect(page, ".tally a[href^='#services']", ["1 passing", "2 degraded", "1 down", "1 maintenance"])
        click(page, ".tally a:has(.down)")
        expect(page, "[data-service] th", ["postgres"])
        page.evaluate(SKIP_HOURS % 1)
        click(page, "#tab-timeline")
        expect(page, lanes("down"), ["postgres"])
        expect(page, lanes("degraded"), ["search", "web"])
        expect(page, lanes("maintenance"), ["cache"])


def test_members_that_were_not_asked_are_counted(page, tmp_path):
    with running_cluster(tmp_path, 1) as cluster:
        page.open(f"{cluster.seed.url}/ui/")
        expect(page, ".verdict h2", ["The cluster is healthy"])
        page.evaluate(LEAVE_OUT % 2_300)
        wait_until("the next status", lambda: "1 of 2,301" in page.evaluate(VERDICT_TEXT))
        assert "2,300" in page.evaluate(VERDICT_TEXT)


@pytest.mark.long
def test_service_is_down_only_once_its_last_instance_fails(page, tmp_path):
    with running_cluster(tmp_path, 2, *CONSUL) as cluster:
        for agent in cluster.agents:
            register(agent, "web", 80)
        page.open(f"{cluster.seed.url}/ui/#timeline")
        expect(page, "#timeline tr:has(.is-register) td:nth-child(2)", ["web", "web"])
        cluster.agent("n2").kill()
        expect(page, lanes("degraded"), ["web"])
        expect(page, lanes("down"), [])
        report(cluster.seed, "", "Disk", "critical", "full")
        expect(page, lanes("down"), ["web"])


@pytest.mark.long
def test_security_and_admin_actions_follow_the_token(page, tmp_path):
    with running_cluster(tmp_path, 1, "--acl") as cluster:
        token = cluster.seed.client().create_token("viewer", ["node:read"])["token"]
        page.open(f"{cluster.seed.url}/ui/#timeline?kind=admin")
        sign_in(page, token)
        click(page, "#timeline .chart-note button:not([hidden])")
        expect(page, "#timeline tr[data-kind]", [])
        sign_in(page, cluster.seed.token)
        page.wait("/viewer.*admin.token/s.test(document.querySelector('.event-list').innerText)")
        click(page, "#tab-access")
        expect(page, ".protections :is(strong, .status)", ["ACL", "on", "TLS", "off", "Operator key", "off"])
