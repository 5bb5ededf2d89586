"""The lanes of services show the states that the agent had at the time, whatever has become of the services since."""

import signal
import time
from collections.abc import Iterator
from datetime import UTC, datetime
from itertools import groupby
from pathlib import Path
from typing import NamedTuple

import pytest

from shoal.node.journal.journal import SPOOL_S
from shoal.simulations.processes.agent_process import AgentProcess
from shoal.simulations.processes.cluster import Cluster, running_cluster
from tests.end_to_end.dashboard.page_checks import expect
from tests.support.browser import CHROMIUM, Page
from tests.support.consul_cluster import CONSUL, put
from tests.support.polling import wait_until
from tests.support.sample_services import consul

pytestmark = [
    pytest.mark.end_to_end,
    pytest.mark.long,
    pytest.mark.skipif(CHROMIUM is None, reason="there is no Chromium: apt-get install chromium"),
]

HELD_S = 2.5
"""Long enough for a state to be recorded, which can take two seconds."""
STATE_TIMEOUT_S = 60
RANGE_S = 300
BARS = """[...document.querySelectorAll('#timeline .lane:has(> svg[role=img])')].flatMap((lane) => (
  [...lane.querySelectorAll('rect.span:not(.unrecorded)')].map((bar) => (
    [lane.firstChild.textContent, bar.classList[1], ...['x', 'width'].map((one) => parseFloat(bar.getAttribute(one)))]
  ))
))"""


class Bar(NamedTuple):
    start: float
    end: float
    status: str


@pytest.fixture
def agent(tmp_path: Path) -> Iterator[AgentProcess]:
    with running_cluster(tmp_path, 1, *CONSUL) as cluster:
        yield cluster.seed


@pytest.fixture
def pair(tmp_path: Path) -> Iterator[Cluster]:
    with running_cluster(tmp_path, 2, *CONSUL) as cluster:
        yield cluster


def register(agent: AgentProcess, name: str, status: str = "passing", **fields: object) -> None:
    put(agent, "agent/service/register", {"Name": name, "Check": {"TTL": "1h", "Status": status}} | fields)


def register_pg(primary: AgentProcess, replica: AgentProcess) -> None:
    """Register the manual's example: each host offers both roles, and only its present role passes."""
    for agent, present in ((primary, "master"), (replica, "replica")):
        for role in sorted(("master", "replica"), key=lambda one: one != present):
            status = "passing" if role == present else "critical"
            register(agent, "pg", status, ID=f"pg-{role}", Tags=[role], RequiredTags=["master"])


def deregister(agent: AgentProcess, *ids: str) -> None:
    for id in ids:
        put(agent, f"agent/service/deregister/{id}")


def live_states(agent: AgentProcess) -> dict[str, str]:
    """Return what the Services tab is told, in a cluster with one datacenter."""
    listed = agent.get("/v1/cluster/services")
    return {one["name"]: one["state"] for one in (*listed["services"], *listed["problems"])}


def hold(agent: AgentProcess, **states: str | None) -> float:
    """Wait until some services have been in these states for a while. Return a time in the middle of that."""
    deadline = time.monotonic() + STATE_TIMEOUT_S
    while (found := {name: live_states(agent).get(name) for name in states}) != states:
        assert time.monotonic() < deadline, found
        time.sleep(0.1)
    time.sleep(HELD_S)
    return time.time() - HELD_S / 2


def read_lanes(page: Page, agent: AgentProcess, until: float | None = None, query: str = "") -> dict[str, list[Bar]]:
    """Open a link to the five minutes before a time. Return the bars of each lane, timed by where they are drawn."""
    end = int(until or time.time())
    page.open("about:blank")
    page.open(f"{agent.url}/ui/#timeline?until={datetime.fromtimestamp(end, UTC):%Y-%m-%dT%H:%M:%SZ}&q={query}")
    page.wait("/Details|events in/.test(document.querySelector('.event-list')?.textContent)")
    lanes: dict[str, list[Bar]] = {}
    for name, status, left, width in page.evaluate(BARS):
        start = end - RANGE_S * (1 - left / 100)
        lanes.setdefault(name, []).append(Bar(start, start + RANGE_S * width / 100, status))
    return {name: sorted(bars) for name, bars in lanes.items()}


def statuses(bars: list[Bar]) -> list[str]:
    return [status for status, _ in groupby(bar.status for bar in bars)]


def status_at(bars: list[Bar], moment: float) -> str | None:
    return next((bar.status for bar in reversed(bars) if bar.start <= moment <= bar.end), None)


def test_lane_of_a_service_with_roles_outlasts_its_instances(page: Page, pair: Cluster) -> None:
    n1, n2 = pair.agents
    register_pg(n1, n2)
    hold(n1, pg="passing")
    put(n1, "agent/check/fail/service:pg-master")
    hold(n1, pg="down")
    put(n1, "agent/check/pass/service:pg-master")
    until = hold(n1, pg="passing") + 1
    before = read_lanes(page, n1, until)["pg"]
    assert statuses(before) == ["passing", "down", "passing"]

    for agent in (n2, n1):
        deregister(agent, "pg-replica", "pg-master")
    hold(n1, pg=None)
    assert read_lanes(page, n1, until)["pg"] == before


def test_link_to_the_outage_of_an_expected_service_outlasts_it(page: Page, agent: AgentProcess) -> None:
    register(agent, "pay")
    assert agent.shoal("expect", "pay").returncode == 0
    hold(agent, pay="passing")
    deregister(agent, "pay")
    until = hold(agent, pay="down") + 1
    before = read_lanes(page, agent, until)["pay"]
    assert statuses(before) == ["passing", "down"]

    register(agent, "pay")
    hold(agent, pay="passing")
    assert read_lanes(page, agent, until)["pay"] == before


def test_range_that_begins_in_an_outage_that_has_ended(page: Page, agent: AgentProcess) -> None:
    assert agent.shoal("expect", "pay").returncode == 0
    since = hold(agent, pay="down") + 1
    # The range must not end in the future, so move the browser's clock.
    skip = page.call(
        "Page.addScriptToEvaluateOnNewDocument", source="{ const now = Date.now; Date.now = () => now() + 600e3; }"
    )
    try:
        register(agent, "pay")
        recovered = hold(agent, pay="passing")
        bars = read_lanes(page, agent, since + RANGE_S)["pay"]
    finally:
        page.call("Page.removeScriptToEvaluateOnNewDocument", identifier=skip["identifier"])
    assert (statuses(bars), bars[0].start, status_at(bars, recovered)) == (["down", "passing"], int(since), "passing")


def test_expected_service_in_maintenance_is_down(page: Page, agent: AgentProcess) -> None:
    register(agent, "pay")
    assert agent.shoal("expect", "pay").returncode == 0
    hold(agent, pay="passing")
    put(agent, "agent/service/maintenance/pay", enable="true")
    hold(agent, pay="down")
    page.open(f"{agent.url}/ui/#services")
    expect(page, "[data-service] .status", ["down"])
    assert statuses(read_lanes(page, agent)["pay"]) == ["passing", "down"]

    put(agent, "agent/service/maintenance/pay", enable="false")
    hold(agent, pay="passing")
    assert statuses(read_lanes(page, agent)["pay"]) == ["passing", "down", "passing"]


def test_lane_ends_in_the_gap_in_which_its_service_was_removed(page: Page, pair: Cluster) -> None:
    n1, n2 = pair.agents
    register(n2, "old")
    register(n2, "kept")
    hold(n1, old="passing", kept="passing")
    n1.send_signal(signal.SIGTERM)
    n1.wait_end()
    deregister(n2, "old")
    time.sleep(HELD_S)
    restarted = time.time()
    n1.start(join=[n2.gossip])
    hold(n1, old=None, kept="passing")
    later = hold(n1)
    lanes = read_lanes(page, n1)
    assert max(bar.end for bar in lanes["old"] if bar.status == "passing") < restarted
    assert (status_at(lanes["old"], later), status_at(lanes["kept"], later)) == (None, "passing")
    assert statuses(lanes["All services"]) == ["unknown"]


def test_filter_by_a_service_finds_the_failure_of_its_node(page: Page, pair: Cluster) -> None:
    n1, n2 = pair.agents
    register(n2, "web")
    hold(n1, web="passing")
    n2.kill()
    hold(n1, web="down")
    assert statuses(read_lanes(page, n1, query="web")["web"]) == ["passing", "down"]
    _, subject, what, detail = page.evaluate(
        "[...document.querySelector('tr[data-kind]').cells].map((one) => one.innerText)"
    )
    assert (subject, what) == ("web", "down")
    assert "n2" in detail


def test_flapping_service_is_unstable(page: Page, agent: AgentProcess) -> None:
    register(agent, "web")
    hold(agent, web="passing")
    for verb in ("fail", "pass") * 10:
        put(agent, f"agent/check/{verb}/service:web")
        time.sleep(0.1)
    later = hold(agent, web="passing")
    assert status_at(read_lanes(page, agent, query="web")["web"], later - 0.5) == "unstable"


def test_late_entry_reaches_a_page_with_a_long_journal(page: Page, agent: AgentProcess) -> None:
    """A state is recorded once it has held, and by then the page has read newer entries."""
    for number in range(21):
        put(
            agent, "agent/service/register", {"Name": f"s{number}", "Checks": [{"TTL": "1h", "Status": "passing"}] * 50}
        )
    page.open(f"{agent.url}/ui/#timeline?q=web")
    page.wait("document.querySelector('.event-list').textContent.includes('No matching')")
    for name in ("web1", "web2", "web3"):
        register(agent, name, "warning")
        for verb in ("warn", "pass") * 3:
            put(agent, f"agent/check/{verb}/service:s0:1")
            time.sleep(0.2)
    expect(page, ".lane:has(.degraded) > a", ["web1", "web2", "web3"])


def test_lanes_have_every_state_that_the_agent_had(page: Page, tmp_path: Path) -> None:
    samples: dict[float, dict[str, str]] = {}
    with running_cluster(tmp_path, 3, *CONSUL) as cluster:
        n1, n2, n3 = cluster.agents

        def sample(**states: str | None) -> None:
            moment = hold(n1, **states)
            samples[moment] = live_states(n1)

        def write_external(verb: str, **body: object) -> None:
            consul(n2).call("PUT", f"/v1/catalog/{verb}", body={"Node": "nas", **body})

        def report_external(status: str) -> None:
            check = {"CheckID": "ping", "Status": status}
            write_external("register", Address="192.0.2.1", Service={"Service": "files"}, Check=check)

        worker = cluster.other("worker", "--ephemeral")
        worker.start(join=[n1.gossip])
        register_pg(n2, n1)
        for host, name in (
            (n2, "pay"),
            (n2, "cache"),
            (n2, "web"),
            (n3, "web"),
            (n3, "db"),
            (worker, "web"),
            (n2, "batch"),
        ):
            register(host, name)
        register(worker, "job")
        report_external("passing")
        assert n1.shoal("expect", "pay").returncode == 0
        assert n1.shoal("expect", "batch", "--never").returncode == 0
        sample(**dict.fromkeys(("pg", "pay", "cache", "web", "db", "job", "files", "batch"), "passing"))

        for check in ("pg-master", "batch"):
            put(n2, f"agent/check/fail/service:{check}")
        for name in ("pay", "cache"):
            put(n2, f"agent/service/maintenance/{name}", enable="true")
        report_external("critical")
        sample(pg="down", pay="down", cache="maintenance", files="down", batch="uncounted")

        worker.kill()
        wait_until("the worker is gone", lambda: not n1.sees("worker", "alive", "suspect"))
        put(n1, "agent/check/pass/service:pg-master")
        put(n1, "agent/check/fail/service:pg-replica")
        put(n2, "agent/check/pass/service:pg-replica")
        report_external("warning")
        sample(pg="passing", web="passing", files="degraded")

        n3.kill()
        sample(web="degraded", db="down")

        time.sleep(SPOOL_S)  # a crash loses the entries that are still waiting to be written
        n1.kill()
        stopped = time.time() + HELD_S / 2
        deregister(n2, "pay", "cache")
        time.sleep(HELD_S)
        n1.start(join=[n2.gossip])
        wait_until("n1 has caught up", lambda: "partial" not in n1.get("/v1/cluster/services"), STATE_TIMEOUT_S)
        hold(n1, pay="down", cache=None)
        sample(pay="down", cache=None, db="down")

        n3.start(join=[n2.gossip])
        for host, name in ((n2, "pay"), (n3, "web"), (n3, "db")):
            register(host, name)
            put(host, f"agent/check/pass/service:{name}")
        write_external("deregister")
        sample(pay="passing", web="passing", db="passing", files=None)

        assert n1.shoal("force-leave", "--prune", "worker").returncode == 0
        for name in ("pay", "batch"):
            assert n1.shoal("expect", name, "--clear").returncode == 0
        deregister(n1, "pg-replica", "pg-master")
        deregister(n2, "pg-replica", "pg-master", "pay", "web", "batch")
        deregister(n3, "web", "db")
        sample(**dict.fromkeys(("pg", "pay", "web", "db", "batch")))
        hold(n1)
        lanes = read_lanes(page, n1)

    names = set().union(*samples.values())
    for moment, states in samples.items():
        assert {name: status for name in names if (status := status_at(lanes[name], moment))} == states
    assert {status_at(lanes[name], stopped) for name in names} <= {"unknown", None}
    assert statuses(lanes["nas (node)"]) == ["passing", "critical", "warning"]
