"""The dashboard keeps what its user chose, and shows names and tags as they were written."""

from collections.abc import Iterator
from urllib.parse import quote

import pytest

from shoal.simulations.processes.cluster import Cluster, running_cluster
from tests.end_to_end.dashboard.page_checks import READABLE, click, expect, reload, sign_in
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
LONG_NAME = "payments-ledger-reconciliation-worker-for-european-subsidiaries-" * 2 + "v2"
TAGS = ["eu-west-1", "http", "production", "team-payments", "version-2.4.1"]
TWO_LINES = "corp\\nas\n2"
EXPIRING = """{
  const send = fetch;
  const summary = "The certificate expires at 2027-01-09T03:00:00Z.";
  const finding = { kind: "certificate-expiring", severity: "warning", summary, advice: "", members: [], services: [] };
  window.fetch = async (path, options) => {
    const response = await send(path, options);
    const isStatus = response.ok && path.includes("/status");
    return isStatus ? Response.json({ ...await response.json(), findings: [finding] }) : response;
  };
}"""
"""Replaces the findings that a page receives."""


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """Run two agents that require tokens, with services and checks that have unusual names."""
    with running_cluster(tmp_path_factory.mktemp("cluster"), 2, "--acl", *CONSUL) as running:
        seed = running.seed
        register(seed, "tagged", 80, *TAGS)
        register(seed, LONG_NAME, 80)
        register(seed, JOB, 80)
        report(seed, JOB, "Ready", "critical", "")
        report(seed, "", CHECK, "warning", "")
        external = {"Node": TWO_LINES, "Address": "192.0.2.1", "Service": {"Service": "files"}}
        consul(seed).call("PUT", "/v1/catalog/register", body=external)
        yield running


@pytest.fixture(scope="module")
def revoked(cluster: Cluster) -> str:
    """Revoke a member whose name differs from that of the live n1 only in case, and return that name."""
    agent = cluster.other("other", "--name", "N1")  # some file systems would take its directory for that of n1
    agent.start(join=[cluster.seed.gossip])
    cluster.wait_seen("N1", "alive")
    revocation = {"id": agent.id, "revoked": True}
    assert cluster.seed.ask("POST", "/v1/cluster/revocations", body=revocation).status == 200
    agent.kill()
    cluster.wait_seen("N1", "")
    cluster.seed.ask(
        "PUT", "/v1/cluster/tags", body={"set": {"role": "seed"}}
    )  # the history's latest entry is about n1
    return "N1"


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


def test_expiry_of_a_certificate_is_in_local_time(page: Page, cluster: Cluster) -> None:
    with page.new_tab():
        page.call("Emulation.setTimezoneOverride", timezoneId="Asia/Tokyo")
        page.call("Page.addScriptToEvaluateOnNewDocument", source=EXPIRING)
        open_view(page, cluster, "overview")
        expect(page, ".finding strong", ["The certificate expires at 2027-01-09 12:00:00."])


def test_name_with_a_line_break_is_found_and_linked(page: Page, cluster: Cluster) -> None:
    phrase = quote(f'"{TWO_LINES}"')
    open_view(page, cluster, f"timeline?kind=service&q={phrase}")
    expect(page, ".event-list td:last-child", [r"files on corp\\nas\n2 in dc1 was registered"])
    click(page, ".event-list td:last-child a")
    expect(page, "#details h2", [TWO_LINES])


@pytest.mark.parametrize("fragment", ["members/N2", "members/{id}", "members/n2.global", "overview?member=N2"])
def test_other_spelling_opens_the_live_member(page: Page, cluster: Cluster, fragment: str) -> None:
    open_view(page, cluster, fragment.format(id=cluster.agent("n2").id.lower()))
    expect(page, "#details h2, #details .facts .status, #details .actions button", ["n2", "alive", "Revoke…"])


def test_exact_name_comes_before_another_spelling(page: Page, cluster: Cluster, revoked: str) -> None:
    open_view(page, cluster, f"members/{revoked}")
    expect(page, "#details h2, #details .notice strong", [revoked, "Revoked"])


@pytest.mark.parametrize("is_signed_in", [True, False])
def test_sign_in_link_keeps_the_view(page: Page, cluster: Cluster, is_signed_in: bool) -> None:
    fragment = "services/files?q=nas"
    open_view(page, cluster, fragment)
    if not is_signed_in:
        reload(page)
        page.wait("document.getElementById('login').open")
    page.evaluate("window.isOld = true")
    page.call("Page.navigate", url=cluster.seed.shoal("ui").stdout.strip())
    page.wait("!window.isOld")
    expect(page, "#live, #services h2", ["live", "files"])
    assert page.evaluate("location.hash") == f"#{fragment}"


@pytest.mark.parametrize(
    ("fragment", "selected", "focused"),
    [
        ("security", "#access tbody th", "#access .offer"),
        ("security", "#access tr:has(a) td", "#access tr .offer"),
        ("members", "#members tr[data-id] td:nth-child(5)", "#members tr[data-id]"),
        ("members/n2", "#details .facts div:nth-child(3) dd", "#details .actions button"),
    ],
)
@pytest.mark.usefixtures("revoked")
def test_refresh_keeps_the_selection_and_focus(page, cluster, fragment, selected, focused):
    open_view(page, cluster, fragment)
    page.wait(f"!!document.querySelector({selected!r}) && !!document.querySelector({focused!r})")
    page.evaluate(f"document.querySelector({focused!r}).focus()")
    page.evaluate(f"getSelection().selectAllChildren(document.querySelector({selected!r}))")
    text = page.evaluate("getSelection().toString()")
    assert text

    # An hour later, every age on the page is different.
    page.evaluate("{ const now = Date.now; Date.now = () => now() + 3600e3; dispatchEvent(new Event('hashchange')); }")
    page.evaluate("new Promise((resolve) => setTimeout(resolve, 1000))")
    assert page.evaluate("getSelection().toString()") == text
    assert page.evaluate(f"document.activeElement === document.querySelector({focused!r})")


def test_security_tab_follows_changes(page: Page, cluster: Cluster) -> None:
    open_view(page, cluster, "security")
    page.wait("!!document.querySelector('#access tbody th')")
    page.evaluate("document.querySelector('#access .offer').focus()")
    assert cluster.seed.shoal("keys", "rotate").returncode == 0
    [key] = cluster.seed.get("/v1/cluster/keys")["keys"]
    expect(page, "#access tbody th:not(:has(a))", [key["id"]])
    assert page.evaluate("document.activeElement.textContent") == "Rotate the cluster key…"


@pytest.mark.parametrize("width", [800, 1024, 1280])
def test_count_of_further_tags_is_visible(page: Page, cluster: Cluster, width: int) -> None:
    open_view(page, cluster, "services?q=tagged", width=width)
    page.wait("!!document.querySelector('[data-service=tagged]')")
    assert page.evaluate(READABLE % "[data-service=tagged] .chip") == [*TAGS[:4], "+1"]


@pytest.mark.parametrize(("width", "height"), [(320, 568), (568, 320), (844, 390)])
def test_long_service_name_leaves_room_for_instances(page: Page, cluster: Cluster, width: int, height: int) -> None:
    open_view(page, cluster, f"services/{LONG_NAME}", width=width, height=height)
    page.wait("!!document.querySelector('.instance')")
    page.evaluate("document.querySelector('.instance').scrollIntoView()")
    assert page.evaluate(READABLE % ".instance :is(h3, .where a)") == [f"{LONG_NAME}-n1", "n1"]
    assert page.evaluate("document.documentElement.scrollHeight <= innerHeight")


def test_maintenance_is_known_without_the_scope_for_services(page: Page, cluster: Cluster) -> None:
    seed = cluster.seed
    shown = "#details .notice, #details .actions button"
    open_view(page, cluster, "members/n1", seed.client().create_token("nodes", ["node:read"])["token"])
    expect(page, shown, ["Start maintenance…"])
    try:
        seed.ask("PUT", "/v1/cluster/maintenance", body={"enabled": True, "reason": "New disk"})
        expect(page, shown, ["Node in maintenance New disk", "End maintenance…"])
    finally:
        seed.ask("PUT", "/v1/cluster/maintenance", body={"enabled": False})
    expect(page, shown, ["Start maintenance…"])
