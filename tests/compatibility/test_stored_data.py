"""A data directory and a backup that 9033d749 wrote open whole. `write_data` describes the archive."""

import json
import tarfile
from pathlib import Path

import pytest

from shoal.client import Client
from shoal.simulations.processes.agent_process import AgentProcess, run_shoal
from tests.compatibility.write_data import stored_state

pytestmark = pytest.mark.end_to_end

ARCHIVE = Path(__file__).with_name("released") / "9033d749.tar.xz"


def unpack(directory):
    """Unpack the archive, with files that only their owner can read."""
    (directory / "n1").mkdir(0o700)
    with tarfile.open(ARCHIVE) as archive:
        for entry in filter(tarfile.TarInfo.isfile, archive):
            (directory / entry.name).write_bytes(archive.extractfile(entry).read())
            (directory / entry.name).chmod(0o600)


def without_new_fields(now, before, depth=0):
    """Drop fields that later versions added to responses. Additional services, tokens and so on are kept."""
    if not (isinstance(now, dict) and isinstance(before, dict)):
        return now
    is_collection = depth == 1 and all(isinstance(one, dict) for one in before.values())
    kept = now if is_collection else now.keys() & before.keys()
    return {key: without_new_fields(now[key], before.get(key), depth + 1) for key in kept}


@pytest.mark.parametrize("source", ["data directory", "backup"])
def test_agent_serves_what_the_release_stored(tmp_path, source):
    """Identity, tags, keys, tokens, revocations, license, services and checks survive this start and the next."""
    unpack(tmp_path)
    expected = json.loads((tmp_path / "expected.json").read_text())
    flags = ("--license", str(tmp_path / "first.license"), "--acl", "--consul-http", "127.0.0.1:0")
    agent = AgentProcess("n1", tmp_path, ("--profile", "local", *flags))
    if source == "backup":
        restored = run_shoal("restore", str(tmp_path / "n1.backup"), "--data-dir", str(agent.data_dir))
        assert restored.returncode == 0, restored.stderr
    else:
        (tmp_path / "n1").rename(agent.data_dir)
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
