"""The dashboard on a phone, with long names in two datacenters."""

from collections.abc import Iterator

import pytest

from shoal.simulations.processes.cluster import Cluster
from tests.end_to_end.dashboard.page_checks import READABLE, expect
from tests.support.browser import CHROMIUM, Page
from tests.support.consul_cluster import CONSUL
from tests.support.sample_services import register, report

pytestmark = [
    pytest.mark.end_to_end,
    pytest.mark.long,
    pytest.mark.skipif(CHROMIUM is None, reason="there is no Chromium: apt-get install chromium"),
]
in_portrait = pytest.mark.parametrize("width", [360, 390])

SERVICE = "payments-ledger-postgres"
SCROLLS_SIDEWAYS = """[...document.querySelectorAll('html, body *:not(input, pre, svg, svg *)')]
  .filter((one) => one.checkVisibility() && one.scrollWidth > one.clientWidth + 1)
  .filter((one) => one.matches('html, .tally') || getComputedStyle(one).overflowX === 'auto')
  .map((one) => one.cloneNode().outerHTML)"""


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """Run a service that passes in eu-west-1 and fails in us-east-1."""
    cluster = Cluster(tmp_path_factory.mktemp("phone"), ("--profile", "local", *CONSUL))
    try:
        west = cluster.make("ip-10-20-30-40-storage", "--datacenter", "eu-west-1")
        east = cluster.make("ip-10-50-60-70-storage", "--datacenter", "us-east-1")
        cluster.start_made()
        for agent, status in ((west, "passing"), (east, "critical")):
            register(agent, SERVICE, 5432)
            report(agent, SERVICE, "Ready", status, "")
        yield cluster
    finally:
        cluster.take_down()


@in_portrait
def test_every_tab_is_on_screen(page: Page, cluster: Cluster, width: int) -> None:
    page.open(f"{cluster.seed.url}/ui/", width=width)
    tabs = ["Overview", "Members", "Services", "Timeline", "Latency", "Security"]
    assert page.evaluate(READABLE % "[role=tab]") == tabs
    assert page.evaluate(READABLE % "a[href='/docs']") == ["API"]


@in_portrait
def test_no_view_scrolls_sideways(page: Page, cluster: Cluster, width: int) -> None:
    for fragment, ready in [
        ("overview", ".finding"),
        ("members", "tr[data-id] .critical"),
        (f"members/{cluster.agents[1].name}", "#details .check"),
        ("services", "[data-service]"),
        (f"services/{SERVICE}", ".instance"),
        ("timeline", ".lane .down, .lane .degraded"),
        ("latency", ".latency-map .point"),
        ("security", ".protections"),
    ]:
        page.open(f"{cluster.seed.url}/ui/#{fragment}", width=width)
        page.wait(f"!!document.querySelector({ready!r})")
        assert page.evaluate(SCROLLS_SIDEWAYS) == [], fragment


@in_portrait
@pytest.mark.parametrize(
    ("tab", "selector", "texts"),
    [
        ("overview", "#facts .datacenter", ["eu-west-1"]),
        ("members", "#members td.datacenter", ["us-east-1", "eu-west-1"]),
        ("services", "[data-service] .datacenter", ["in us-east-1", "in eu-west-1"]),
        ("timeline", ".lane > a[href^='#services'] .datacenter", ["in us-east-1", "in eu-west-1"]),
    ],
)
def test_datacenter_is_readable(page, cluster, width, tab, selector, texts):
    page.open(f"{cluster.seed.url}/ui/#{tab}", width=width)
    expect(page, "#verdict .critical", ["critical: 1 problem"])
    page.wait(f"{READABLE % selector}.join() === {','.join(texts)!r}")


@pytest.mark.parametrize(("width", "height"), [(844, 390), (667, 375)])
def test_events_are_readable_in_landscape(page: Page, cluster: Cluster, width: int, height: int) -> None:
    page.open(f"{cluster.seed.url}/ui/#timeline", width=width, height=height)
    page.wait("!!document.querySelector('.event-list tr[data-kind]')")
    page.evaluate("document.querySelector('.event-list').scrollIntoView()")
    page.wait(f"{READABLE % '.event-list td:first-child'}.length >= 3")
