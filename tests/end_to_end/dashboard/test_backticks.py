"""Backticks mark code in Shoal's own messages, and are ordinary characters in what users wrote."""

from collections.abc import Iterator

import pytest

from shoal.simulations.processes.cluster import Cluster, running_cluster
from tests.end_to_end.dashboard.page_checks import expect
from tests.support.browser import CHROMIUM, Page
from tests.support.consul_cluster import CONSUL
from tests.support.sample_services import register, report

pytestmark = [
    pytest.mark.end_to_end,
    pytest.mark.long,
    pytest.mark.skipif(CHROMIUM is None, reason="there is no Chromium: apt-get install chromium"),
]

FAILING = """{
  const send = fetch;
  const error = JSON.stringify({ error: "run `shoal join ADDRESS`" });
  const failure = () => new Response(error, { status: 503 });
  window.fetch = async (path, options) => (/%s/.test(path) ? failure() : send(path, options));
}"""
"""Makes some requests of a page fail with a message that has a command."""


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """Run an agent whose only instance has a warning, which the service's summary explains with backticks."""
    with running_cluster(tmp_path_factory.mktemp("cluster"), 1, *CONSUL) as running:
        register(running.seed, "web", 80)
        report(running.seed, "web", "Ready", "warning", "`slow`")
        report(running.seed, "", "`df`", "warning", "")
        yield running


def test_summaries_show_our_terms_as_code_and_names_as_they_are(page: Page, cluster: Cluster) -> None:
    page.open(f"{cluster.seed.url}/ui/#services")
    expect(page, "[data-service=web] code", ["?passing"])
    page.open(f"{cluster.seed.url}/ui/#services/web")
    expect(page, "#services code", ["?passing"])
    expect(page, ".check:first-child pre", ["`slow`"])
    page.open(f"{cluster.seed.url}/ui/#overview")
    expect(page, "[data-kind=node-check-failing] strong code", ["?passing"])
    assert "`df`" in page.evaluate("document.querySelector('[data-kind=node-check-failing] strong').innerText")


@pytest.mark.parametrize(
    ("fragment", "paths"),
    [
        ("overview", "status"),
        ("members/n1", "nodes|explain"),
        ("services", "services"),
        ("timeline", "journal"),
        ("security", "keys"),
    ],
)
def test_errors_show_commands_as_code(page: Page, cluster: Cluster, fragment: str, paths: str) -> None:
    script = page.call("Page.addScriptToEvaluateOnNewDocument", source=FAILING % paths)["identifier"]
    try:
        page.open(f"{cluster.seed.url}/ui/#{fragment}")
        page.wait("document.body.innerText.includes('shoal join ADDRESS')")
        assert "`" not in page.evaluate("document.body.innerText")
    finally:
        page.call("Page.removeScriptToEvaluateOnNewDocument", identifier=script)
