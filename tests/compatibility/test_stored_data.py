"""The data directories and backups of releases open whole. `write_data` describes the archives."""

import json
import tarfile
from contextlib import closing
from pathlib import Path

import pytest

from shoal.client import Client
from shoal.node.storage.store import Store
from shoal.simulations.processes.agent_process import AgentProcess, run_shoal
from tests.compatibility.write_data import HANDLERS, cursor_rows, stored_state
from tests.support.polling import wait_until
from tests.support.webhook_receiver import receiving_webhooks

pytestmark = pytest.mark.end_to_end

RELEASED = Path(__file__).with_name("released")


def unpack(release, source, agent, directory):
    """Give the agent a release's data, with files that only their owner can read. Return `expected.json`."""
    (directory / "n1").mkdir(0o700)
    with tarfile.open(RELEASED / f"{release}.tar.xz") as archive:
        for entry in filter(tarfile.TarInfo.isfile, archive):
            (directory / entry.name).parent.mkdir(0o700, exist_ok=True)
            (directory / entry.name).write_bytes(archive.extractfile(entry).read())
            (directory / entry.name).chmod(0o600)
    if source == "backup":
        restored = run_shoal("restore", str(directory / "n1.backup"), "--data-dir", str(agent.data_dir))
        assert restored.returncode == 0, restored.stderr
    else:
        (directory / "n1").rename(agent.data_dir)
    return json.loads((directory / "expected.json").read_text())


def without_new_fields(now, before, depth=0):
    """Drop fields that later versions added to responses. Additional services, tokens and so on are kept."""
    if not (isinstance(now, dict) and isinstance(before, dict)):
        return now
    is_collection = depth == 1 and all(isinstance(one, dict) for one in before.values())
    kept = now if is_collection else now.keys() & before.keys()
    return {key: without_new_fields(now[key], before.get(key), depth + 1) for key in kept}


@pytest.mark.parametrize("source", ["data directory", "backup"])
@pytest.mark.parametrize("release", ["9033d749", "cb140179", "602bdcf9"])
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
@pytest.mark.parametrize("release", ["cb140179", "602bdcf9"])
def test_event_cursors_are_restored(tmp_path, release, source):
    agent = AgentProcess("n1", tmp_path, ())
    expected = unpack(release, source, agent, tmp_path)
    with closing(Store.open(agent.data_dir)) as store:
        assert cursor_rows(store) == expected["cursors"] != []


@pytest.mark.parametrize("release", ["cb140179", "602bdcf9"])
def test_queued_webhooks_are_delivered(tmp_path, release):
    """Only the data directory has them: a backup omits the queues, so that a restored node repeats no delivery."""
    config = tmp_path / "handlers.toml"
    agent = AgentProcess("n1", tmp_path, ("--license", str(tmp_path / "first.license"), "--config", str(config)))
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
