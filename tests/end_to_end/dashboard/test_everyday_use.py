"""The dashboard keeps what its user chose, and shows names and tags as they were written."""

from collections.abc import Iterator
from urllib.parse import quote

import pytest

from shoal.simulations.processes.cluster import Cluster, running_cluster
from tests.end_to_end.dashboard.page_checks import click, expect, sign_in
from tests.support.browser import CHROMIUM, Page
from tests.support.consul_cluster import CONSUL
from tests.support.sample_services import consul, register, report

pytestmark = [
    pytest.mark.end_to_end,
    pytest.mark.long,
    pytest.mark.skipif(CHROMIUM is None, reason="there is no Chromium: apt-get install chromium"),
]

JOB = "job-2027-01-09T03:00:00Z"
CHECK = "backup at 2027-01-09T03:00:00Z"
TWO_LINES = "corp\\nas\n2"


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """Run two agents that require tokens, with services and checks that have unusual names."""
    with running_cluster(tmp_path_factory.mktemp("cluster"), 2, "--acl", *CONSUL) as running:
        seed = running.seed
        register(seed, JOB, 80)
        report(seed, JOB, "Ready", "critical", "")
        report(seed, "", CHECK, "warning", "")
        external = {"Node": TWO_LINES, "Address": "192.0.2.1", "Service": {"Service": "files"}}
        consul(seed).call("PUT", "/v1/catalog/register", body=external)
        yield running


def open_view(page: Page, cluster: Cluster, fragment: str, token: str = "", **window: int) -> None:
    page.open("about:blank")
    page.open(f"{cluster.seed.url}/ui/#{fragment}", **window)
    sign_in(page, token or cluster.seed.token)
    expect(page, "#live", ["live"])


def wait_text(page: Page, selector: str, text: str) -> None:
    page.wait(f"[...document.querySelectorAll({selector!r})].some((one) => one.textContent.includes({text!r}))")


@pytest.mark.parametrize(("query", "length"), [("range=6h", "6h"), ("", "5m")])
def test_time_of_an_event_keeps_the_length_of_the_range(page: Page, cluster: Cluster, query: str, length: str) -> None:
    open_view(page, cluster, f"timeline?{query}")
    click(page, ".event-list td:first-child a")
    page.wait("location.hash.includes('until')")
    assert page.evaluate("document.getElementById('timeline-range').value") == length


@pytest.mark.parametrize(
    ("tab", "selector", "name"),
    [
        ("timeline", ".event-list td:last-child", JOB),
        ("timeline", ".event-list td:last-child", CHECK),
        ("overview", ".finding strong", CHECK),
    ],
)
def test_time_in_a_name_is_not_rewritten(page: Page, cluster: Cluster, tab: str, selector: str, name: str) -> None:
    open_view(page, cluster, tab)
    wait_text(page, selector, name)


def test_name_with_a_line_break_is_found_and_linked(page: Page, cluster: Cluster) -> None:
    phrase = quote(f'"{TWO_LINES}"')
    open_view(page, cluster, f"timeline?kind=service&q={phrase}")
    expect(page, ".event-list td:last-child", [r"files on corp\\nas\n2 in dc1 was registered"])
    click(page, ".event-list td:last-child a")
    expect(page, "#details h2", [TWO_LINES])
