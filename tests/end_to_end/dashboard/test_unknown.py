"""What the dashboard cannot know is shown as unknown, and never as green, passing or zero."""

import signal
from collections.abc import Iterator
from pathlib import Path

import pytest

from shoal.simulations.processes.cluster import Cluster, running_cluster
from tests.end_to_end.dashboard.page_checks import click, expect, sign_in
from tests.support.browser import CHROMIUM, Page
from tests.support.consul_cluster import CONSUL
from tests.support.sample_services import register

pytestmark = [
    pytest.mark.end_to_end,
    pytest.mark.long,
    pytest.mark.skipif(CHROMIUM is None, reason="there is no Chromium: apt-get install chromium"),
]

GREEN = ":is(.status:is(.alive, .passing, .healthy), .is-live)"
MEMBER_STATUSES = "tr[data-id] .status"
SERVICE_COUNTS = ".tally a[href^='#services'] strong"
TOPMOST_BARS = """[...document.querySelectorAll('#timeline .lane:has(> a) > svg')].map((track) => {
  const { left, width, top, height } = track.getBoundingClientRect();
  const bar = document.elementsFromPoint(left + width * %g, top + height / 2).find((one) => one.matches('.span'));
  return bar && getComputedStyle(bar).opacity === '1' ? bar.classList[1] : null;
})"""
"""The opaque bar that each lane shows at some fraction of the time range."""


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[Cluster]:
    """Run one agent that requires tokens and has a passing service."""
    with running_cluster(tmp_path, 1, "--acl", *CONSUL) as running:
        register(running.seed, "web", 80)
        yield running


def open_with(page: Page, cluster: Cluster, fragment: str, *scopes: str) -> str:
    """Sign in with a new token, and return its ID."""
    token = cluster.seed.client().create_token("viewer", list(scopes))
    page.open(f"{cluster.seed.url}/ui/#{fragment}")
    sign_in(page, token["token"])
    return token["id"]


def expect_every_view_unknown(page: Page) -> None:
    """Visit each view of a dashboard that has lost its agent."""
    page.wait("document.getElementById('stale')?.checkVisibility()")
    for fragment, marked in [
        ("overview", "#overview .unknown"),
        ("members", "tr[data-id] .unknown"),
        ("members/n1", "#details .facts .unknown"),
        ("services", "#services .unknown"),
        ("services/web", "#services .unknown"),
        ("latency", ".latency-map .is-unknown"),
        ("security", "#access .unknown"),
        ("timeline?range=1m", "#timeline .unrecorded"),
    ]:
        page.evaluate(f"location.hash = {fragment!r}")
        page.wait(f"document.querySelector({marked!r})?.checkVisibility()")
        expect(page, GREEN, [])
    assert page.evaluate("document.title") == "Unknown: Shoal"


@pytest.mark.parametrize("stop", [signal.SIGKILL, signal.SIGSTOP], ids=["killed", "frozen"])
def test_agent_that_does_not_respond(page: Page, cluster: Cluster, stop: signal.Signals) -> None:
    """A frozen agent keeps the event stream open."""
    open_with(page, cluster, "timeline?range=1m", "node:read", "service:read")
    page.wait(f"{TOPMOST_BARS % 0.998}.join() === 'alive,passing'")
    cluster.seed.send_signal(stop)
    expect_every_view_unknown(page)
    page.wait(f"{TOPMOST_BARS % 0.998}.join() === 'unrecorded,unrecorded'")

    click(page, "#tab-members")
    if stop is signal.SIGSTOP:
        cluster.seed.send_signal(signal.SIGCONT)
    else:
        cluster.seed.kill()
        cluster.seed.start()
    expect(page, MEMBER_STATUSES, ["alive"])
    expect(page, "#stale, #live", ["live"])


def test_revoked_token(page: Page, cluster: Cluster) -> None:
    id = open_with(page, cluster, "members", "node:read", "service:read")
    expect(page, MEMBER_STATUSES, ["alive"])
    assert cluster.seed.ask("DELETE", f"/v1/cluster/tokens/{id}").status == 200
    expect_every_view_unknown(page)

    # The end of the event stream asks for a token too, while the prompt is already open.
    click(page, "#tab-members")
    click(page, "#stale button")
    page.evaluate("new Promise((resolve) => setTimeout(resolve, 15000))")
    sign_in(page, cluster.seed.token)
    expect(page, MEMBER_STATUSES, ["alive"])


def test_token_that_cannot_read_services(page: Page, cluster: Cluster) -> None:
    """Status calls the cluster healthy and counts no services, because it has not checked them."""
    open_with(page, cluster, "overview", "node:read")
    expect(page, SERVICE_COUNTS, ["?"] * 4)
    expect(page, "#verdict .unknown", ["services unknown"])
    expect(page, "#overview .healthy", [])
    assert "healthy" not in page.evaluate("document.title")
    click(page, "#tab-members")
    expect(page, MEMBER_STATUSES, ["alive", "checks unknown"])
    click(page, "#tab-services")
    expect(page, "#services .status.unknown", ["The health of services is unknown"])
    assert "service:read" in page.evaluate("document.getElementById('services').innerText")
    click(page, "#tab-timeline")
    expect(page, ".lane:has(.unrecorded) > span", ["All services"])


def test_status_that_cannot_be_fetched(page: Page, cluster: Cluster) -> None:
    """The other views are still current."""
    open_with(page, cluster, "members", "node:read", "service:read")
    expect(page, "#verdict", ["healthy"])
    page.call("Network.setBlockedURLs", urls=["*/v1/cluster/status"])
    try:
        expect(page, "#verdict .unknown", ["status unknown"])
        expect(page, f"#stale, {MEMBER_STATUSES}", ["alive"])
    finally:
        page.call("Network.setBlockedURLs", urls=[])
    expect(page, "#verdict", ["healthy"])


def test_time_before_the_journal(page: Page, cluster: Cluster) -> None:
    open_with(page, cluster, "timeline?range=1h&until=2020-01-01T00:00:00Z", "node:read", "service:read")
    expect(page, ".lane:has(.unrecorded) > span", ["All members", "All services"])
    expect(page, ".event-list .unknown", ["There is no history for this time range."])
