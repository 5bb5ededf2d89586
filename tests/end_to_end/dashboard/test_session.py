"""The dashboard's connection to its agent: tabs, tokens, TLS, and an agent that is frozen."""

import signal
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

import pytest

from shoal.simulations.processes.agent_process import AgentProcess
from shoal.simulations.processes.cluster import Cluster, running_cluster
from tests.end_to_end.dashboard.page_checks import click, enter, expect, sign_in
from tests.support.browser import CHROMIUM, Page
from tests.support.certificate import make_certificate

pytestmark = [
    pytest.mark.end_to_end,
    pytest.mark.skipif(CHROMIUM is None, reason="there is no Chromium: apt-get install chromium"),
]

CONNECTIONS_MAX = 6
"""A browser's connections to one host."""
READING = ["node:read", "service:read", "event:read"]
PROMPT = "document.getElementById('login')"
USER_EVENTS = "document.querySelector('#timeline .event-list').innerText"


@pytest.fixture(scope="module")
def agent(tmp_path_factory: pytest.TempPathFactory) -> Iterator[AgentProcess]:
    """Run one agent that requires tokens."""
    with running_cluster(tmp_path_factory.mktemp("cluster"), 1, "--acl") as cluster:
        yield cluster.seed


def open_with(page: Page, agent: AgentProcess, fragment: str, token: str) -> None:
    page.open(f"{agent.url}/ui/#{fragment}")
    sign_in(page, token)
    expect(page, "#live", ["live"])


def wait_text(page: Page, id: str, text: str) -> None:
    page.wait(f"document.getElementById({id!r}).innerText.includes({text!r})")


def start_maintenance(page: Page) -> None:
    click(page, "#details .actions button")
    enter(page, "typed", "n1")
    click(page, "#change form button")


@contextmanager
def frozen(agent: AgentProcess) -> Iterator[None]:
    agent.send_signal(signal.SIGSTOP)
    try:
        yield
    finally:
        agent.send_signal(signal.SIGCONT)


@pytest.mark.long
@pytest.mark.parametrize("is_window", [True, False], ids=["windows", "tabs"])
def test_more_tabs_than_connections(page: Page, agent: AgentProcess, is_window: bool) -> None:
    """Only the event stream carries user events. The last tab's token may not read them."""
    reader = agent.client().create_token(f"reader-{is_window}", READING)["token"]
    limited = agent.client().create_token(f"limited-{is_window}", ["node:read"])["token"]
    event = f"deploy-{is_window}"
    with ExitStack() as opened:
        tabs = []
        for token in [reader] * (CONNECTIONS_MAX + 2) + [limited]:
            opened.enter_context(page.new_tab(is_window=is_window))
            open_with(page, agent, "timeline", token)
            tabs.append(page.tab)
        agent.client().fire(event)
        for tab in tabs[:-1]:
            page.tab = tab
            assert page.evaluate("document.hidden") is not is_window
            page.call("Page.bringToFront")
            page.wait(f"{USER_EVENTS}.includes({event!r})")
            assert page.evaluate(f"{USER_EVENTS}.split({event!r}).length") == 2
            expect(page, "#stale, #live", ["live"])
        page.tab = tabs[-1]
        page.call("Page.bringToFront")
        wait_text(page, "timeline", "event:read")
        assert event not in page.evaluate(USER_EVENTS)


@pytest.mark.long
def test_title_of_a_hidden_tab_follows_the_cluster(page: Page, tmp_path: Path) -> None:
    """The visible tab competes for the event stream."""
    with running_cluster(tmp_path, 2) as cluster:
        page.open(f"{cluster.seed.url}/ui/#members")
        expect(page, "#live", ["live"])
        hidden = page.tab
        with page.new_tab():
            page.open(f"{cluster.seed.url}/ui/#members")
            expect(page, "#live", ["live"])
            page.tab = hidden
            page.wait("document.hidden && document.title === '2 live: Shoal'")
            assert cluster.agent("n2").shoal("leave").returncode == 0
            page.wait("document.hidden && document.title === '1 live: Shoal'")
        page.call("Page.bringToFront")
        expect(page, "#verdict", ["healthy"])


def test_rejected_admin_token_keeps_the_session(page: Page, agent: AgentProcess) -> None:
    reader = agent.client().create_token("mistyping", READING)["token"]
    open_with(page, agent, "members/n1", reader)
    start_maintenance(page)
    for token, reason in [("wrong", "not valid"), (reader, "lacks the admin scope"), ("wr…ng", "not valid")]:
        sign_in(page, token)
        wait_text(page, "login-why", reason)
    wait_text(page, "login", "admin.token")
    click(page, "#login-cancel")
    wait_text(page, "change", "Nothing was changed")
    assert not agent.get("/v1/cluster/maintenance")["enabled"]
    click(page, "#change button[type=button]")
    click(page, "#tab-access")
    wait_text(page, "access", "No members are revoked")
    expect(page, "#stale, #live", ["live"])


def test_token_in_curly_quotes(page: Page, agent: AgentProcess) -> None:
    open_with(page, agent, "members", f"“{agent.token}” ")


def test_end_of_a_session(page: Page, agent: AgentProcess) -> None:
    """The prompt can be canceled to see the last known state, and the header offers it again."""
    token = agent.client().create_token("ending", READING)
    open_with(page, agent, "members", token["token"])
    agent.ask("DELETE", f"/v1/cluster/tokens/{token['id']}")
    agent.client().fire("wake")  # without an event, the stream ends only at its next heartbeat
    page.wait(f"{PROMPT}.open")
    click(page, "#login-cancel")
    expect(page, "#live", ["signed out"])
    page.evaluate("new Promise((resolve) => setTimeout(resolve, 500))")
    assert not page.evaluate(f"{PROMPT}.open")
    click(page, "#stale button")
    sign_in(page, agent.token)
    expect(page, "#stale, #live", ["live"])


def test_action_sent_to_a_frozen_agent(page: Page, agent: AgentProcess) -> None:
    open_with(page, agent, "members/n1", agent.token)
    expect(page, "#details .actions button", ["Start maintenance…"])
    try:
        with frozen(agent):
            start_maintenance(page)
            wait_text(page, "change", "was sent")
            expect(page, "#change button[type=button]", ["Close"])
            click(page, "#change button[type=button]")
            wait_text(page, "sent", "Start maintenance: The request was sent")
            click(page, "#details .actions button")
        wait_text(page, "sent", "Start maintenance: Done.")
        assert agent.get("/v1/cluster/maintenance")["enabled"]
        assert page.evaluate("document.getElementById('change').open"), "the response closed a later dialog"
    finally:
        agent.ask("PUT", "/v1/cluster/maintenance", body={"enabled": False})


@pytest.mark.long
def test_tls(page: Page, tmp_path: Path) -> None:
    certificate, key = make_certificate(tmp_path)
    cluster = Cluster(tmp_path)
    secure = cluster.make("n1", "--acl", "--http-tls-cert", str(certificate), "--http-tls-key", str(key))
    try:
        secure.start()
        with ExitStack() as opened:
            tabs = []
            for _ in range(2):
                opened.enter_context(page.new_tab(is_window=True))
                page.call("Security.setIgnoreCertificateErrors", ignore=True)  # the certificate is self-signed
                page.open(secure.shoal("ui").stdout.strip())
                expect(page, "#live", ["live"])
                click(page, "#tab-timeline")
                tabs.append(page.tab)
            assert secure.shoal("event", "deploy").returncode == 0
            for tab in tabs:
                page.tab = tab
                page.wait(f"{USER_EVENTS}.includes('deploy')")
            click(page, "#tab-access")
            wait_text(page, "access", "HTTP connections are encrypted")
            assert page.evaluate("location.protocol") == "https:"
    finally:
        cluster.take_down()
