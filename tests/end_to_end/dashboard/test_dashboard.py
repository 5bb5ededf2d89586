"""The dashboard in a real browser, backed by real agents."""

import signal
from collections.abc import Iterator
from contextlib import ExitStack, closing
from pathlib import Path

import pytest

from shoal.api.native.event import STREAMS_MAX
from shoal.simulations.processes.cluster import Cluster, running_cluster
from tests.end_to_end.dashboard.page_checks import AXE, HOSTILE, violations
from tests.support.browser import CHROMIUM, Page, open_browser
from tests.support.http import connect
from tests.support.polling import wait_until

pytestmark = [
    pytest.mark.end_to_end,
    pytest.mark.skipif(CHROMIUM is None, reason="there is no Chromium: apt-get install chromium"),
]

TYPE = (
    "{{ const typed = document.getElementById('typed'); typed.value = '{name}';"
    " typed.dispatchEvent(new Event('input')); }}"
)
ROWS = "[...document.querySelectorAll('tr[data-id]')]"


@pytest.fixture(scope="module")
def page() -> Iterator[Page]:
    """Run one browser for all tests of this file."""
    with open_browser() as opened:
        yield opened


def test_dashboard_updates_live(page: Page, tmp_path: Path) -> None:
    """Tags are rendered as text, and no other host is contacted."""
    with running_cluster(tmp_path, 5) as cluster:
        assert cluster.seed.ask("PUT", "/v1/cluster/tags", body={"set": {"note": HOSTILE}}).status == 200
        page.open(f"{cluster.seed.url}/ui/#members")
        page.wait(f"{ROWS}.length === 5")
        assert page.evaluate(f"{ROWS}.some((row) => row.innerText.includes({HOSTILE!r}))")
        assert not page.evaluate("document.querySelectorAll('main img').length")
        cluster.agent("n4").kill()
        page.wait(f"{ROWS}[0].innerText.startsWith('n4') && {ROWS}[0].innerText.includes('failed')")
        assert cluster.seed.sees("n4", "failed")
        _, in_sync, live = page.evaluate("document.getElementById('facts').innerText.match(/([0-9]+) of ([0-9]+)/)")
        assert int(in_sync) <= int(live)
        page.evaluate(f"{ROWS}[0].click()")
        page.wait("document.getElementById('details').innerText.includes('connection refused')")
        for name in ("services", "timeline", "distances"):
            page.evaluate(f"document.getElementById('tab-{name}').click()")
            page.wait(f"document.getElementById('{name}').innerText.length > 0")
        assert page.errors == []
        assert page.hosts == {cluster.seed.url.partition("://")[2]}


def test_times_of_a_failure_are_shown(page: Page, tmp_path: Path) -> None:
    with running_cluster(tmp_path, 3) as cluster:
        page.open(f"{cluster.seed.url}/ui/#members")
        page.wait(f"{ROWS}.length === 3")
        assert page.evaluate(f"{ROWS}.every((row) => /^[0-9]+ s$/.test(row.children[2].innerText))")
        cluster.agent("n3").kill()
        page.wait(f"{ROWS}[0].innerText.startsWith('n3') && {ROWS}[0].innerText.includes('failed')")
        assert page.evaluate(f"/^[0-9]+ s$/.test({ROWS}[0].children[2].innerText)")
        page.evaluate(f"{ROWS}[0].click()")
        page.wait("document.getElementById('details').innerText.includes('connection refused')")
        assert not page.evaluate("document.getElementById('details').innerText.includes('Invalid Date')")
        page.evaluate("document.getElementById('tab-timeline').click()")
        page.wait("document.querySelectorAll('#timeline rect.failed').length === 1")


def test_dashboard_requires_a_token_with_acl(page: Page, tmp_path: Path) -> None:
    """The sign-in link from `shoal ui` works only once."""
    cluster = Cluster(tmp_path, ("--profile", "local", "--acl"))
    agent = cluster.make("n1")
    try:
        agent.start()
        page.open(f"{agent.url}/ui/#members")
        page.wait("document.getElementById('login').open")
        assert page.evaluate(f"{ROWS}.length") == 0
        assert page.evaluate("document.getElementById('login-why').innerText") == "This cluster requires a token."
        page.evaluate("document.getElementById('token').value = 'wrong'")
        page.evaluate("document.querySelector('#login button').click()")
        page.wait("document.getElementById('login-why').innerText.includes('not valid')")
        page.evaluate(f"document.getElementById('token').value = '{agent.token}'")
        page.evaluate("document.querySelector('#login button').click()")
        page.wait(f"{ROWS}.length === 1")
        address = agent.shoal("ui").stdout.strip()
        page.open("about:blank")
        page.open(address)
        page.wait("document.getElementById('verdict').innerText === 'healthy'")
        assert page.evaluate("location.href") == f"{agent.url}/ui/"
        page.evaluate("document.getElementById('tab-access').click()")
        page.wait(f"!!{_button('access', 'Sign in')}")
        page.evaluate(f"{_button('access', 'Sign in')}.click()")
        page.evaluate("document.getElementById('login').close()")  # as Escape does: the token that it has stays
        page.evaluate("document.getElementById('tab-services').click()")
        page.wait("document.getElementById('services').innerText.length > 0")
        assert "needs a token" not in page.evaluate("document.getElementById('services').innerText")
        for token in agent.ask("GET", "/v1/cluster/tokens").json()["tokens"]:
            if token["name"] != "admin.token":
                agent.ask("DELETE", f"/v1/cluster/tokens/{token['id']}")
        agent.ask("PUT", "/v1/cluster/tags", body={"set": {"a": "b"}})  # an event: else the stream ends after 15 s
        page.wait("document.getElementById('login').open")
        page.open("about:blank")
        page.open(address)
        page.wait("document.getElementById('login-why').innerText.includes('already been used')")
    finally:
        cluster.take_down()


def test_dashboard_changes_require_typed_confirmation_and_an_admin_token(page: Page, tmp_path: Path) -> None:
    with running_cluster(tmp_path, 3) as cluster:
        seed = cluster.seed

        def open_change(place: str, title: str) -> None:
            # A change shows before its response closes the dialog, and no user can click behind that.
            page.wait("!document.getElementById('change').open")
            page.wait(f"{_button(place, title)} !== undefined")
            page.evaluate(f"{_button(place, title)}.click()")

        def confirm(name: str) -> None:
            page.evaluate(TYPE.format(name=name))
            page.evaluate("document.querySelector('#change form').requestSubmit()")

        page.open(f"{seed.url}/ui/#members")
        page.wait(f"{ROWS}.length === 3")
        page.evaluate(f"{ROWS}.find((row) => row.innerText.startsWith('n1')).click()")
        open_change("details", "Start maintenance")
        confirm("n2")
        assert page.evaluate("document.querySelector('#change form button').disabled")
        assert not seed.get("/v1/cluster/maintenance")["enabled"]
        confirm("n1")
        page.wait("document.getElementById('login').open")
        page.evaluate(f"document.getElementById('token').value = '{seed.token}'")
        page.evaluate("document.querySelector('#login button').click()")
        open_change("details", "End maintenance")
        assert seed.get("/v1/cluster/maintenance")["enabled"]
        confirm("n1")
        page.wait("!document.getElementById('change').open")
        assert not seed.get("/v1/cluster/maintenance")["enabled"]

        cluster.agent("n3").kill()
        page.wait(f"{ROWS}[0].innerText.startsWith('n3') && {ROWS}[0].innerText.includes('failed')")
        page.evaluate(f"{ROWS}[0].click()")
        open_change("details", "Force leave")
        confirm("n3")
        wait_until("n3 has left", lambda: seed.sees("n3", "left"))

        page.evaluate("document.getElementById('tab-access').click()")
        key = seed.ask("GET", "/v1/cluster/keys").body
        open_change("access", "Rotate the cluster key")
        confirm(seed.get("/v1/cluster/members")["cluster_id"][-6:].lower())
        wait_until("the key is another", lambda: seed.ask("GET", "/v1/cluster/keys").body != key)
        page.wait("!!document.querySelector('#change li')")
        page.evaluate("document.querySelector('#change button').click()")
        page.wait("!document.getElementById('change').open")
        assert [error for error in page.errors if not error.startswith("Failed to load")] == []


@pytest.mark.skipif(not AXE.exists(), reason="axe-core is not here: `make clients` brings it")
@pytest.mark.parametrize("is_dark", [False, True], ids=["light", "dark"])
def test_dashboard_is_accessible(page: Page, tmp_path: Path, is_dark: bool) -> None:
    """axe-core finds nothing on any view, on an open dialog, and in the documentation, at two widths."""
    with running_cluster(tmp_path, 3) as cluster:
        cluster.agent("n3").kill()
        for width in (1200, 360):
            page.open(f"{cluster.seed.url}/ui/#members", width=width, is_dark=is_dark)
            page.wait(f"{ROWS}.length === 3 && {ROWS}[0].innerText.includes('failed')")
            assert violations(page) == []
            page.evaluate(f"{ROWS}[0].click()")
            page.wait(f"{_button('details', 'Revoke')} !== undefined")
            assert violations(page) == []
            page.evaluate(f"{_button('details', 'Revoke')}.click()")
            assert violations(page) == []
            page.evaluate("document.getElementById('change').close()")
            for name in ("overview", "services", "timeline", "distances", "access"):
                page.evaluate(f"document.getElementById('tab-{name}').click()")
                page.wait(f"document.getElementById('{name}').innerText.length > 0")
                assert violations(page) == [], name
            page.open(f"{cluster.seed.url}/docs", width=width, is_dark=is_dark)
            assert violations(page) == []


def _button(place: str, title: str) -> str:
    """Return an expression for the button of a change."""
    return f"[...document.querySelectorAll('#{place} button')].find((one) => one.innerText.startsWith('{title}'))"


def test_closing_the_dashboard_frees_its_event_stream(page: Page, tmp_path: Path) -> None:
    with running_cluster(tmp_path, 1) as cluster, ExitStack() as opened:

        def open_stream() -> int:
            connection = opened.enter_context(closing(connect(cluster.seed.url, 10)))
            connection.request("GET", "/v1/cluster/events")
            return connection.getresponse().status

        page.open(f"{cluster.seed.url}/ui/#members")
        page.wait("document.getElementById('live').innerText.includes('live')")
        assert [open_stream() for _ in range(STREAMS_MAX)] == [200] * (STREAMS_MAX - 1) + [429]
        page.open("about:blank")
        wait_until("the page's stream is free", lambda: open_stream() == 200)


def test_restarting_and_missing_members_are_shown(page: Page, tmp_path: Path) -> None:
    """No event marks an announcement, so the dashboard has to poll within the grace period."""
    with running_cluster(tmp_path, 3, "--stop-grace", "8s") as cluster:
        page.open(f"{cluster.seed.url}/ui/#members")
        page.wait(f"{ROWS}.length === 3")
        cluster.agent("n3").send_signal(signal.SIGTERM)
        page.wait(f"{ROWS}.some((row) => row.innerText.includes('restarting'))")
        for agent in cluster.agents:
            agent.kill()
        cluster.seed.start()
        page.open("about:blank")
        page.open(f"{cluster.seed.url}/ui/#members")
        page.wait("document.getElementById('partial').innerText.includes('Missing: n2')")
