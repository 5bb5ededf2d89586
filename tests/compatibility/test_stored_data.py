"""The data directories and backups of releases open whole. `write_data` describes the archives."""

from contextlib import closing

import pytest

from shoal.benchmarks.release import releases_since
from shoal.client import Client
from shoal.node.storage.store import Store
from shoal.simulations.processes.agent_process import AgentProcess
from tests.compatibility.archives import unpack, without_new_fields
from tests.compatibility.write_data import HANDLERS, cursor_rows, stored_state
from tests.support.effort import long_except_last, slow_except_last
from tests.support.polling import wait_until
from tests.support.webhook_receiver import receiving_webhooks

pytestmark = pytest.mark.end_to_end


@pytest.mark.smoke
@pytest.mark.parametrize("source", ["data directory", "backup"])
@pytest.mark.parametrize("release", slow_except_last(9, releases_since("0.1.0-build2")))
def test_agent_serves_what_the_release_stored(tmp_path, release, source):
    """Identity, tags, keys, tokens, revocations, license, services and checks survive this start and the next."""
    flags = ("--license", str(tmp_path / "first.license"), "--acl", "--consul-http", "127.0.0.1:0")
    agent = AgentProcess("n1", tmp_path, ("--profile", "local", *flags))
    expected = unpack(release, source, agent, tmp_path)
    for _ in range(2):
        try:
            agent.start()
            state = stored_state(Client(agent.listening["consul_http"], agent.token).get)
            assert without_new_fields(state, expected["state"]) == expected["state"]
            statuses = {
                kind: agent.client(secret).exchange("GET", "/v1/cluster/members").status
                for kind, secret in expected["secrets"].items()
            }
            assert statuses == {"valid": 200, "revoked": 401}
        finally:
            agent.kill()


@pytest.mark.parametrize("source", ["data directory", "backup"])
@pytest.mark.parametrize("release", long_except_last(8, releases_since("0.1.0-build3")))
def test_event_cursors_are_restored(tmp_path, release, source):
    agent = AgentProcess("n1", tmp_path, ())
    expected = unpack(release, source, agent, tmp_path)
    with closing(Store.open(agent.data_dir)) as store:
        assert cursor_rows(store) == expected["cursors"] != []


@pytest.mark.parametrize("release", long_except_last(8, releases_since("0.1.0-build3")))
def test_queued_webhooks_are_delivered(tmp_path, release):
    """Only the data directory has them: a backup omits the queues, so that a restored node repeats no delivery."""
    config = tmp_path / "handlers.toml"
    flags = ("--license", str(tmp_path / "first.license"), "--acl", "--config", str(config))
    agent = AgentProcess("n1", tmp_path, flags)
    expected = unpack(release, "data directory", agent, tmp_path)
    with receiving_webhooks() as (address, received):
        config.write_text(HANDLERS.format(address=address))
        try:
            agent.start()
            wait_until("the queues are delivered", lambda: received["/alerts"] and len(received["/deploys"]) >= 3)
        finally:
            agent.kill()
    assert received["/deploys"] == expected["deploys"]
    [[_, alerts]] = received["/alerts"]
    assert [alert["labels"] for alert in alerts] == [alert["labels"] for _, alert in expected["alerts"]]
