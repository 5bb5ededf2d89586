"""The token issuers and the times of doubt that a release stored still apply. See `write_isolation`."""

import time

import pytest

from shoal.benchmarks.release import releases_since
from shoal.client import Client
from shoal.simulations.processes.agent_process import AgentProcess
from tests.compatibility.archives import set_clock_back, silent_peers, unpack, without_new_fields
from tests.compatibility.write_isolation import DOUBT_S, ISSUER_LASTS_S, SERVICE_SUMMARY
from tests.compatibility.write_member import ADDRESSES, members, tokens
from tests.support.effort import long_except_last
from tests.support.polling import wait_until

pytestmark = [
    pytest.mark.end_to_end,
    pytest.mark.parametrize("source", ["data directory", pytest.param("backup", marks=pytest.mark.long)]),
    pytest.mark.parametrize("release", long_except_last(1, releases_since("0.9.0"))),
]

GRACE_S = 3_600
SERVICE_LIST = "/v1/catalog/services"


@pytest.fixture
def agent(tmp_path):
    flags = ("--profile", "local", "--acl", "--consul-http", "127.0.0.1:0", "--isolation-grace", f"{GRACE_S}s")
    agent = AgentProcess("n1", tmp_path, flags, bind=ADDRESSES["n1"])
    with silent_peers():
        try:
            yield agent
        finally:
            agent.kill()


@pytest.fixture
def expected(agent, tmp_path, release, source):
    """Give the agent the release's data, and return `expected.json`."""
    return unpack(f"{release}-isolation", source, agent, tmp_path)


def restart(agent, expected, later_s=0):
    """Start the agent a minute and `later_s` after the release was killed, and wait until it serves reads."""
    agent.kill()
    set_clock_back(agent, expected["killed_at"] + later_s)
    agent.start()
    wait_until("the agent has loaded its HTTP API", agent.view, 60)
    wait_until("the agent serves reads", lambda: consul_status(agent, "/v1/catalog/nodes") == 200, 60)


def consul_status(agent, path):
    return Client(agent.listening["consul_http"], agent.token).exchange("GET", path).status


def accepted_tokens(agent, expected):
    """Return the kinds of issuer whose dashboard token the agent accepts."""
    secrets = expected["secrets"]
    statuses = {kind: agent.client(secrets[kind]).exchange("GET", "/v1/cluster/members").status for kind in secrets}
    assert set(statuses.values()) <= {200, 401}
    return {kind for kind, status in statuses.items() if status == 200}


def test_dashboard_token_ends_with_its_issuer(agent, expected):
    """One issuer was revoked by the release, one expires, and one is revoked by this version."""
    restart(agent, expected)
    assert members(agent.get) == expected["members"]
    assert without_new_fields(tokens(agent.get), expected["tokens"]) == expected["tokens"]
    assert accepted_tokens(agent, expected) == {"valid", "expiring"}

    restart(agent, expected, later_s=ISSUER_LASTS_S)
    assert accepted_tokens(agent, expected) == {"valid"}

    assert agent.shoal("token", "revoke", expected["issuer_ids"]["valid"]).returncode == 0
    assert accepted_tokens(agent, expected) == set()


@pytest.mark.parametrize(("later_s", "status"), [(0, 500), (GRACE_S, 200)], ids=["during", "after"])
def test_restart_does_not_renew_the_grace_period(agent, expected, later_s, status):
    restart(agent, expected, later_s)
    assert consul_status(agent, SERVICE_LIST) == status


def test_restart_does_not_renew_the_doubt(agent, expected):
    """A doubt that began again with this process would last until after the deadline."""
    restart(agent, expected)
    assert agent.ask("GET", SERVICE_SUMMARY).status == 503

    deadline = agent.started_at + DOUBT_S
    wait_until("the doubt ends", lambda: agent.ask("GET", SERVICE_SUMMARY).status == 200, DOUBT_S)
    assert time.monotonic() < deadline
