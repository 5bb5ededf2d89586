"""The timeline shows what the history records, and nothing else."""

import time
from collections.abc import Iterator
from datetime import datetime

import pytest

from shoal.simulations.processes.agent_process import AgentProcess
from shoal.simulations.processes.cluster import Cluster
from tests.end_to_end.dashboard.page_checks import click, expect
from tests.support.browser import CHROMIUM, Page
from tests.support.consul_cluster import CONSUL, put
from tests.support.polling import wait_until
from tests.support.sample_services import consul

pytestmark = [
    pytest.mark.end_to_end,
    pytest.mark.skipif(CHROMIUM is None, reason="there is no Chromium: apt-get install chromium"),
]

SUBJECTS = ".event-list td:nth-child(2)"
DETAILS = """[...document.querySelectorAll('.event-list td:last-child')]
  .map((cell) => (cell.querySelector('summary') ?? cell).textContent)"""
BARS = """[...document.querySelectorAll('.lane:has(> a[title="%s"]) rect.span:not(.unrecorded)')]
  .map((bar) => bar.textContent.split('\\n')[0].split(': ')[1])"""
RANGE = "document.querySelector('#timeline .chart-note').textContent.split('.')[0]"


@pytest.fixture(scope="module")
def agent(tmp_path_factory: pytest.TempPathFactory) -> Iterator[AgentProcess]:
    """Run an agent that has seen a failure, and then changes to services and to an external node."""
    cluster = Cluster(tmp_path_factory.mktemp("past"), ("--profile", "local", "--dns-only-passing", *CONSUL))
    try:
        cluster.start(2)
        seed = cluster.seed
        cluster.agent("n2").kill()
        cluster.wait_seen("n2", "failed")
        for id, name in (("pg-a", "pg"), ("pg-b", "pg"), ("app", "blue")):
            register(seed, id, name, "passing" if id == "pg-a" else "warning")
        external = {"Node": "nas", "Address": "192.0.2.1", "Check": {"CheckID": "ping", "Status": "critical"}}
        consul(seed).call("PUT", "/v1/catalog/register", body=external)
        time.sleep(1.1)  # the timeline shows whole seconds
        consul(seed).call("PUT", "/v1/catalog/deregister", body={"Node": "nas"})
        put(seed, "agent/check/fail/service:pg-a")
        put(seed, "agent/check/pass/service:pg-b")
        register(seed, "app", "green", "passing")
        assert seed.shoal("expect", "billing").returncode == 0
        wait_until(
            "the last state is recorded", lambda: seed.client().search_journal("billing", kinds=["service"])["entries"]
        )
        yield seed
    finally:
        cluster.take_down()


def register(agent: AgentProcess, id: str, name: str, status: str) -> None:
    put(agent, "agent/service/register", {"ID": id, "Name": name, "Check": {"TTL": "1h", "Status": status}})


def times(agent: AgentProcess, name: str, kind: str) -> list[str]:
    """Return the local times of the history's entries, oldest first."""
    entries = agent.client().search_journal(name, kinds=[kind])["entries"]
    return [local(entry["time"]) for entry in reversed(entries)]


def local(moment: str) -> str:
    return f"{datetime.fromisoformat(moment).astimezone():%Y-%m-%d %H:%M:%S}"


def open_timeline(page: Page, agent: AgentProcess, query: str = "") -> None:
    page.open(f"{agent.url}/ui/#timeline?{query}")
    page.wait("!!document.querySelector('.event-list :is(table, .empty)')")


def choose_range(page: Page, name: str) -> None:
    menu = "document.getElementById('timeline-range')"
    page.evaluate(f"{menu}.value = {name!r}; {menu}.dispatchEvent(new Event('change'))")


def test_rows_are_the_lines_of_shoal_history(page: Page, agent: AgentProcess) -> None:
    printed = agent.shoal("history", *(f"--kind={kind}" for kind in ("member", "service", "check", "agent"))).stdout
    lines = [line.split(maxsplit=2)[2] for line in printed.splitlines() if line[0].isdigit()]
    assert any("of pg-a on n1 is critical" in line for line in lines)
    open_timeline(page, agent, "range=1h")
    assert page.evaluate(DETAILS)[::-1] == lines


def test_expected_service_is_down_since_it_is_expected(page: Page, agent: AgentProcess) -> None:
    (expectation,) = agent.client().expectations()["expectations"]
    open_timeline(page, agent)
    (bar,) = page.evaluate(BARS % "billing")
    shown = datetime.fromisoformat(bar.removeprefix("down from ")).timestamp()
    # The state follows the expectation by a moment, which may fall into the next second.
    assert shown - int(datetime.fromisoformat(expectation["changed_at"]).timestamp()) in (0, 1)


def test_external_node_has_a_bar_only_while_it_exists(page: Page, agent: AgentProcess) -> None:
    added, removed = times(agent, "nas", "check")
    open_timeline(page, agent)
    assert page.evaluate(BARS % "nas (node)") == [f"critical from {added} until {removed}"]


def test_renamed_instance_keeps_its_past(page: Page, agent: AgentProcess) -> None:
    open_timeline(page, agent, "kind=check&q=blue")
    expect(page, SUBJECTS, ["blue"])

    # Begin the range between the registration and the rename.
    renamed = agent.client().search_journal("app", kinds=["service"])["entries"][0]["time"]
    until = datetime.fromtimestamp(datetime.fromisoformat(renamed).timestamp() + 60).astimezone()
    page.open("about:blank")
    open_timeline(page, agent, f"range=1m&until={until.isoformat(timespec='seconds')}")
    # Under dns_only_passing, its warning was an outage.
    assert page.evaluate(BARS % "blue") == [f"down until {local(renamed)}"]
    assert all(" from " in bar for bar in page.evaluate(BARS % "green"))


@pytest.mark.parametrize(
    ("search", "subjects"),
    [("pg+critical&kind=check", ["pg"]), ("CRITICAL+pg&kind=check", ["pg"]), ("pg-b", ["pg"] * 3)],
)
def test_search_matches_words_and_instances(page: Page, agent: AgentProcess, search: str, subjects: list[str]) -> None:
    open_timeline(page, agent, f"q={search}")
    expect(page, SUBJECTS, subjects)


def test_link_to_a_recent_event_keeps_its_range(page: Page, agent: AgentProcess) -> None:
    open_timeline(page, agent, "q=reported")
    click(page, ".event-list td a")
    page.wait("location.hash.includes('until')")
    shown, link = page.evaluate(RANGE), page.evaluate("location.hash")
    page.evaluate("{ const now = Date.now; Date.now = () => now() + 600e3; location.hash = 'overview'; }")
    page.evaluate(f"location.hash = {link!r}")
    expect(page, SUBJECTS, ["pg"])
    assert page.evaluate(RANGE) == shown
    for name in ("1m", "7d", "1m"):
        choose_range(page, name)
        expect(page, SUBJECTS, ["pg"])


@pytest.mark.parametrize("until", ["yesterday", "last+night+2", "2026-13-45T00:00:00Z", "2999-01-01T00:00:00Z"])
def test_unusable_until_is_reported(page: Page, agent: AgentProcess, until: str) -> None:
    open_timeline(page, agent, f"until={until}")
    expect(page, ".event-list .unknown", ["This time range cannot be shown"])
    click(page, "#timeline .chips button:last-child")
    page.wait("!!document.querySelector('.event-list table')")
