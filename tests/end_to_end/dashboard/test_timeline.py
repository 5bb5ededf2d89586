"""The dashboard's timeline and latency map in a real browser, over real agents."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from shoal.simulations.processes.cluster import Cluster, running_cluster
from tests.support.browser import CHROMIUM, Page, open_browser
from tests.support.consul_cluster import CONSUL, put, wait_catalog

pytestmark = [
    pytest.mark.end_to_end,
    pytest.mark.long,
    pytest.mark.skipif(CHROMIUM is None, reason="there is no Chromium: apt-get install chromium"),
]

KINDS = "[...new Set([...document.querySelectorAll('#timeline tr[data-kind]')].map((row) => row.dataset.kind))].sort()"
LANES = "[...document.querySelectorAll('#timeline .lane > a')].map((name) => name.innerText).sort()"
TICKS = "[...document.querySelectorAll('#timeline .tick')].map((tick) => tick.textContent)"
MEASURE = """(async () => {
  const script = document.querySelector('script[src]').src;
  const { DistancesView } = await import(new URL('distances.js', script));
  const member = (name, ms) => [name, {
    id: name, name, status: 'alive', tags: {}, is_local: ms === 0, rtt_s: ms / 1000,
    coordinate: %s ? { vec: [ms * 0.0006, ms * 0.0008, 0] } : null,
  }];
  const place = document.createElement('div');
  const members = new Map([member('here', 0), member('there', 30)]);
  new DistancesView(place, { members, isUnconfirmed: () => false }).render();
  const [here, there] = [...place.querySelectorAll('g circle')]
    .map((one) => [one.cx, one.cy].map((c) => c.baseVal.value));
  const length = place.querySelector('.scale-bar')?.getAttribute('d').match(/h([0-9.]+)/)[1]
    ?? place.querySelector('circle.grid').r.baseVal.value;
  return [Math.hypot(here[0] - there[0], here[1] - there[1]) / length, place.querySelector('.tick').textContent];
})()"""
"""Draws two members 30 ms apart. Returns their distance in lengths of the scale, and the scale's label."""


@pytest.fixture(scope="module")
def page() -> Iterator[Page]:
    """Run one browser for all tests of this file."""
    with open_browser() as opened:
        yield opened


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """Run a cluster that has had events of every kind."""
    cluster = Cluster(tmp_path_factory.mktemp("timeline"), ("--profile", "local", *CONSUL))
    try:
        cluster.start(2)
        put(cluster.seed, "agent/service/register", {"Name": "web", "Check": {"TTL": "1h", "Status": "warning"}})
        put(cluster.agent("n2"), "agent/service/register", {"Name": "db"})
        wait_catalog("db is listed", cluster.seed, "catalog/service/db", bool)
        cluster.seed.client().fire("deploy", b"<b>v2</b>")
        cluster.agent("n2").kill()
        cluster.wait_seen("n2", "failed")
        yield cluster
    finally:
        cluster.take_down()


def open_timeline(page: Page, url: str, width: int = 1280) -> None:
    """Load the dashboard and open its timeline."""
    page.open("about:blank")
    page.open(f"{url}/ui/", width=width)
    page.evaluate("document.getElementById('tab-timeline').click()")


def test_timeline_shows_every_kind_of_event(page: Page, cluster: Cluster) -> None:
    """Events from before the page was opened are shown, later ones appear live, and payloads are text."""
    open_timeline(page, cluster.seed.url)
    page.wait(f"{KINDS}.join() === 'agent,check,member,service,user'")
    assert page.evaluate(LANES) == ["db", "n1", "n2", "web"]
    assert "<b>v2</b>" in page.evaluate("document.querySelector('#timeline tr[data-kind=user]').innerText")
    down = "document.querySelectorAll('#timeline .lane:has(.down)').length"
    page.wait(f"{down} === 1")  # db, because its node has failed
    put(cluster.seed, "agent/check/fail/service:web")
    page.wait(f"{down} === 2")
    put(cluster.seed, "agent/service/deregister/web")
    page.wait("document.querySelector('#timeline .lane .is-deregister') !== null")
    assert page.evaluate(LANES) == ["db", "n1", "n2", "web"]
    fill = "getComputedStyle(document.querySelector('#timeline .span.{}')).fill"
    statuses = ("alive", "suspect", "failed", "left", "maintenance", "unrecorded")
    assert len({page.evaluate(fill.format(status)) for status in statuses}) == len(statuses)


def test_timeline_filters_come_from_the_url(page: Page, cluster: Cluster) -> None:
    """The kind and the text select both lanes and rows."""
    open_timeline(page, cluster.seed.url)
    for query, kinds, lanes in (("kind=user", "user", ["n1"]), ("q=WEB", "check,service", ["web"]), ("q=zzz", "", [])):
        page.evaluate(f"location.hash = 'timeline?{query}'")
        page.wait(f"{KINDS}.join() === {kinds!r}")
        assert page.evaluate(LANES) == lanes


@pytest.mark.parametrize("width", [390, 1280])
def test_ticks_are_round(page: Page, cluster: Cluster, width: int) -> None:
    """Ticks are multiples of 15 seconds in the default range of five minutes."""
    open_timeline(page, cluster.seed.url, width)
    page.wait(f"{TICKS}.length >= 2")
    assert {label[6:] for label in page.evaluate(TICKS)} <= {"", "00", "15", "30", "45"}


def test_timeline_shows_only_events_within_the_token_scopes(page: Page, tmp_path: Path) -> None:
    cluster = Cluster(tmp_path, ("--profile", "local", "--acl"))
    try:
        cluster.start(2)
        client = cluster.seed.client()
        client.fire("deploy")
        for scopes, kinds in ((["node:read"], "agent,member"), (["node:read", "event:read"], "agent,member,user")):
            token = client.create_token(f"scopes-{len(scopes)}", scopes)["token"]
            open_timeline(page, cluster.seed.url)
            page.wait("document.getElementById('login').open")
            page.evaluate(f"document.getElementById('token').value = {token!r}")
            page.evaluate("document.querySelector('#login button').click()")
            page.wait(f"{KINDS}.join() === {kinds!r}")
            assert "service:read" in page.evaluate("document.getElementById('timeline').innerText")
    finally:
        cluster.take_down()


def test_timeline_reads_every_page_of_the_journal_once(page: Page, tmp_path: Path) -> None:
    """A page has 1,000 entries, and an update overlaps with what is already loaded."""
    with running_cluster(tmp_path, 1, *CONSUL) as cluster:
        page.open(f"{cluster.seed.url}/ui/#timeline?kind=check")
        for names, total in ((range(21), "1,050"), (["last"], "1,100")):
            for name in names:
                put(cluster.seed, "agent/service/register", {"Name": f"s{name}", "Checks": [{"TTL": "1h"}] * 50})
            page.wait(f"document.querySelector('#timeline caption')?.innerText.includes('of {total} ')")


@pytest.mark.parametrize("has_coordinates", ["true", "false"])
def test_latency_map_is_to_scale(page: Page, cluster: Cluster, has_coordinates: str) -> None:
    """Measuring the map with its scale bar, or with its first ring, gives the members' round-trip time."""
    open_timeline(page, cluster.seed.url)
    lengths, label = page.evaluate(MEASURE % has_coordinates)
    assert lengths * float(label.removesuffix(" ms")) == pytest.approx(30, rel=0.01)
