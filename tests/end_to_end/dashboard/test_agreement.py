"""Every view judges services as `shoal status` does."""

import signal
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

import pytest

import shoal
from shoal import blocking
from shoal.client import Client
from shoal.simulations.processes.agent_process import AgentProcess
from shoal.simulations.processes.cluster import Cluster, running_cluster
from tests.end_to_end.dashboard.page_checks import click, expect, lanes
from tests.support.browser import CHROMIUM, Page
from tests.support.consul_cluster import CONSUL, put
from tests.support.polling import wait_until
from tests.support.sample_services import register, report

pytestmark = [
    pytest.mark.end_to_end,
    pytest.mark.long,
    pytest.mark.skipif(CHROMIUM is None, reason="there is no Chromium: apt-get install chromium"),
]

DOUBT_TIMEOUT_S = 120.0
NAMES = "[data-service] th"
STATES = "[data-service] .status"
PRESENT = """[...document.querySelectorAll('#timeline .lane:has(> a[href^="#services"])')].map((lane) => {
  const bars = [...lane.querySelectorAll('rect.span:not(.unrecorded)')];
  const open = bars.filter((bar) => !/ until /.test(bar.textContent));
  return `${lane.firstChild.textContent}: ${open.map((bar) => bar.classList[1])}`;
})"""
"""Each service's lane, with the status of the bar that has not ended."""


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[Cluster]:
    """Run n1 and n2 in dc1, and n3 and n4 in a datacenter that they spell differently."""
    cluster = Cluster(tmp_path, ("--profile", "local", *CONSUL))
    try:
        for name, datacenter in (("n1", "dc1"), ("n2", "dc1"), ("n3", "dc2"), ("n4", "DC2")):
            cluster.make(name, "--datacenter", datacenter)
        cluster.start_made()
        yield cluster
    finally:
        cluster.take_down()


def expect_counts(page: Page, agent: AgentProcess, **counts: int) -> None:
    """Check that status, the overview, and the lists that the overview links to all have these numbers of services."""

    def counted() -> dict[str, int]:
        return {state: count for state, count in agent.get("/v1/cluster/status")["services"].items() if count}

    wait_until(f"status counts {counts}", lambda: counted() == counts)
    for state, count in counts.items():
        click(page, "#tab-overview")
        expect(page, f".tally a[href$='health={state}']", [f"{count} {state}"])
        click(page, f".tally a[href$='health={state}']")
        total = sum(counts.values())
        matching = f"{count} of " if count < total else ""
        expect(page, "#services .count", [f"{matching}{total} service{'s' * (total > 1)}"])
    click(page, "#tab-services")


def expect_present(page: Page, *states: str) -> None:
    """Open the timeline, and wait until the lanes of the services end in these states."""
    click(page, "#tab-timeline")
    page.wait(f"{PRESENT}.join() === {','.join(states)!r}")


def expect_text(page: Page, selector: str, *parts: str) -> None:
    """Wait until an element's visible text has all of these parts."""
    page.wait(f"{list(parts)!r}.every((part) => document.querySelector({selector!r})?.innerText.includes(part))")


def count_outages(agent: AgentProcess) -> int:
    """Count the history's entries in which a service went down."""
    return sum(entry.get("status") == "down" for entry in agent.client().search_journal(kinds=["service"])["entries"])


def isolate_seed(cluster: Cluster) -> None:
    """Freeze all other agents, which looks the same as a partition."""
    for agent in cluster.agents[1:]:
        agent.send_signal(signal.SIGSTOP)
    wait_until("n1 is isolated", lambda: cluster.seed.get("/v1/cluster/members").get("isolated"), DOUBT_TIMEOUT_S)


def crash_program(cluster: Cluster, *services: str, datacenter: str = "dc1") -> None:
    """Run an embedded node that registers some services and then ends with an exception."""
    seed = cluster.seed
    config = shoal.Config.local(
        name="app",
        bind="127.0.0.1:0",
        data_dir=cluster.directory / "app",
        key_file=cluster.key_file,
        join=[seed.gossip],
        datacenter=datacenter,
    )
    with suppress(ZeroDivisionError), blocking.Cluster(config) as node:
        node.joined(timeout=20)
        for name in services:
            node.register(name, 80)
        wait_until("n1 lists them", lambda: len(seed.get("/v1/cluster/services")["services"]) == len(services))
        raise ZeroDivisionError


def test_service_that_is_down_in_one_datacenter(page: Page, cluster: Cluster) -> None:
    """It is counted once, under its worst state, however its name is spelled."""
    n1, n2, n3, n4 = cluster.agents
    for agent, name, status in (
        (n1, "db", "passing"),
        (n2, "db", "warning"),
        (n3, "db", "critical"),
        (n4, "DB", "critical"),
        (n3, "web", "passing"),
        (n4, "Web", "critical"),
    ):
        register(agent, name, 80)
        report(agent, name, "Ready", status, "")
    page.open(f"{n1.url}/ui/")
    expect_counts(page, n1, down=1, degraded=1)
    expect(page, NAMES, ["db in dc2", "web in dc2", "db in dc1"])
    expect(page, STATES, ["down", "degraded", "degraded"])
    click(page, "[data-service=web]")
    expect(page, ".instance h3", ["Web-n4", "web-n3"])
    expect(page, ".summary .badge", ["degraded in dc2"])
    expect_present(page, "db in dc2: down", "db in dc1: degraded", "web in dc2: degraded")
    click(page, "#tab-distances")
    expect(page, "#distances .chart-legend li:has([fill^='#'])", ["dc1", "dc2"])


def test_external_nodes_of_one_name_keep_their_own_lanes(page: Page, cluster: Cluster) -> None:
    """The removal of one of them ends only its own datacenter's lane."""

    def write(agent: AgentProcess, verb: str, **body: object) -> None:
        consul = Client(agent.listening["consul_http"], agent.token)
        assert consul.exchange("PUT", f"/v1/catalog/{verb}", {}, {"Node": "db1", **body}).status == 200

    n1, _, n3, _ = cluster.agents
    for agent, status in ((n1, "warning"), (n3, "critical")):
        check = {"CheckID": "up", "ServiceID": "db", "Status": status}
        write(agent, "register", Address="host", Service={"Service": "db"}, Check=check)
    page.open(f"{n1.url}/ui/")
    click(page, "#tab-timeline")
    page.wait(f"{PRESENT}.sort().join() === 'db in dc1: degraded,db in dc2: down'")
    write(n3, "deregister")
    page.wait(f"{PRESENT}.sort().join() === 'db in dc1: degraded,db in dc2: '")


def test_datacenter_that_is_down_is_named_once_in_each_view(page: Page, cluster: Cluster) -> None:
    for agent in cluster.agents:
        register(agent, "web", 80)
    register(cluster.agent("n3"), "db", 5432)
    page.open(f"{cluster.seed.url}/ui/")
    expect_counts(page, cluster.seed, passing=2)
    for agent in cluster.agents[2:]:
        agent.kill()
    expect_counts(page, cluster.seed, down=2)
    expect(page, NAMES, ["db in dc2", "web in dc2", "web in dc1"])
    expect_present(page, "db in dc2: down", "web in dc2: down", "web in dc1: passing")
    for tab in ("overview", "members", "services", "timeline", "distances"):
        click(page, f"#tab-{tab}")
        page.wait("document.body.innerText.match(/Datacenter dc2 is down/g)?.length === 1")

    # The lanes keep their datacenter once the members have been removed.
    for name in ("n3", "n4"):
        assert cluster.seed.shoal("force-leave", "--prune", name).returncode == 0
    expect_present(page, "db in dc2: ", "web in dc2: ", "web in dc1: passing")
    expect(page, "#outage", [])


def test_lost_service_is_down_until_it_returns(page: Page, cluster: Cluster) -> None:
    n1, _, n3, _ = cluster.agents
    crash_program(cluster, "db", datacenter="dc2")
    page.open(f"{n1.url}/ui/")
    explanation = ("whose program ended with an error", "shoal services retire db")
    expect_text(page, ".finding[data-kind=service-lost]", *explanation)
    expect_counts(page, n1, down=1)
    expect(page, f"{NAMES}, {STATES}", ["db in dc2", "down"])
    expect_text(page, "[data-service=db]", *explanation)
    click(page, "[data-service=db]")
    expect(page, ".summary .badge", ["down in dc2"])
    expect_text(page, "#services .cards", *explanation)
    expect_present(page, "db in dc2: down")
    expect_text(page, ".lanes", *explanation)
    expect(page, "tr[data-kind=service] td:nth-child(3):has(.event-mark)", ["lost", "registered"])

    register(n3, "db", 5432)
    expect_present(page, "db in dc2: passing")
    page.wait("[...document.querySelectorAll('.lanes .down')].some((bar) => /lost/.test(bar.textContent))")
    put(n3, "agent/service/deregister/db-n3")
    expect_present(page, "db in dc2: ")


def test_loss_before_the_time_range(page: Page, tmp_path: Path) -> None:
    """It is drawn while it lasts, and stays in the past after the service has returned or been retired."""
    with running_cluster(tmp_path, 1, *CONSUL) as cluster:
        crash_program(cluster, "db", "old")
        page.open(f"{cluster.seed.url}/ui/#services")
        expect(page, "[data-service]:has(.loss) th", ["db", "old"])
        wait_until("both losses are recorded", lambda: count_outages(cluster.seed) == 2)
        # Move the clock so that the range begins just after the losses.
        page.evaluate("{ const begun = Date.now() + 1000; Date.now = () => begun + 300e3; }")
        click(page, "#tab-timeline")
        expect(page, lanes("down"), ["db", "old"])
        page.wait("document.querySelector('.event-list').innerText.includes('No events')")
        page.evaluate("new Promise((resolve) => setTimeout(resolve, 2000))")
        assert cluster.seed.shoal("services", "deregister", "old").returncode == 0
        register(cluster.seed, "db", 5432)
        expect_present(page, "db: passing", "old: ")
        expect(page, lanes("down"), ["db", "old"])


def test_service_with_required_tags(page: Page, tmp_path: Path) -> None:
    """Each host offers both roles, and only its present role passes."""
    with running_cluster(tmp_path, 2, *CONSUL) as cluster:
        n1, n2 = cluster.agents
        for agent, present in ((n1, "master"), (n2, "replica")):
            for role in sorted(("master", "replica"), key=lambda one: one != present):
                check = {"TTL": "1h", "Status": "passing" if role == present else "critical"}
                body = {"ID": role, "Name": "pg", "Tags": [role], "RequiredTags": ["master"], "Check": check}
                put(agent, "agent/service/register", body)
        page.open(f"{n1.url}/ui/")
        expect_counts(page, n1, passing=1)
        click(page, "[data-service=pg]")
        expect(page, ".summary .badge", ["passing"])
        expect(page, ".instance .badge", ["passing", "passing", "standby", "standby"])
        expect_present(page, "pg: passing")

        put(n1, "agent/check/fail/service:master")
        expect_counts(page, n1, down=1)
        expect_text(page, "[data-service=pg]", "no passing instance for the tag master")
        put(n1, "agent/check/pass/service:replica")
        put(n2, "agent/check/pass/service:master")
        put(n2, "agent/check/fail/service:replica")
        expect_present(page, "pg: passing")
        expect(page, lanes("down"), ["pg"])


def test_node_that_is_cut_off(page: Page, cluster: Cluster) -> None:
    n1 = cluster.seed
    register(n1, "web", 80)
    register(cluster.agent("n3"), "db", 5432)
    page.open(f"{n1.url}/ui/")
    expect_counts(page, n1, passing=2)
    isolate_seed(cluster)
    expect_counts(page, n1, passing=1, unknown=1)
    expect(page, STATES, ["unknown", "passing"])
    click(page, "[data-service=db]")
    expect(page, ".summary .badge, .instance .badge", ["unknown in dc2", "unknown"])
    click(page, "#tab-overview")
    expect(page, ".tally a[href$='health=down']", ["? down"])
    click(page, "#tab-members")
    expect(page, "tr[data-id] .status", ["unreachable"] * 3 + ["alive"])
    # The history records nothing as fact while the node is cut off, because web may have instances that it cannot see.
    expect_present(page, "db in dc2: unknown", "web in dc1: unknown")
    expect(page, lanes("unknown"), ["n2 in dc1", "n3 in dc2", "n4 in dc2", "db in dc2", "web in dc1"])
    expect(page, f"{lanes('failed')}, #outage", [])


def test_large_loss_is_unknown_until_it_is_confirmed(page: Page, tmp_path: Path) -> None:
    """An isolated node that hears from a peer again doubts the other failures for a while. No event ends that."""
    with running_cluster(tmp_path, 5, *CONSUL) as cluster:
        register(cluster.seed, "web", 80)
        register(cluster.agent("n5"), "db", 5432)
        page.open(f"{cluster.seed.url}/ui/#services")
        expect(page, STATES, ["passing", "passing"])
        isolate_seed(cluster)
        expect(page, STATES, ["unknown", "passing"])
        cluster.agent("n2").send_signal(signal.SIGCONT)
        page.wait("!!document.querySelector('[data-service=db] .down')", timeout_s=DOUBT_TIMEOUT_S)
        expect_counts(page, cluster.seed, passing=1, down=1)
        expect_present(page, "db: down", "web: passing")
        expect(page, lanes("failed"), ["n3", "n4", "n5"])


def test_metrics_service_of_a_failed_member_is_not_counted(page: Page, tmp_path: Path) -> None:
    with running_cluster(tmp_path, 2, "--offer-metrics") as cluster:
        page.open(f"{cluster.seed.url}/ui/#services")
        expect_text(page, "[data-service=shoal]", "2 passing")
        cluster.agent("n2").kill()
        expect_text(page, "[data-service=shoal]", "1 critical")
        expect_counts(page, cluster.seed, passing=1)
        expect_present(page, "shoal: passing")
        expect(page, lanes("degraded"), [])
