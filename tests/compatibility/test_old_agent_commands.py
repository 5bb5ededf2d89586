"""Today's commands against released agents."""

import json

import pytest
from click.testing import CliRunner

from shoal.cli.root import shoal

pytestmark = [pytest.mark.end_to_end, pytest.mark.long]

COMMANDS = (
    "members --detailed", "explain old --all", "explain old", "info", "health", "tags --set a=b", "tags", "services",
    "keys add", "keys list", "keys rotate", "peers list", "peers get old", "peers revoked", "license show",
    "token create --name ci --scope admin", "token list", "token revoke ci", "wait --members 1",
)  # fmt: skip


@pytest.mark.parametrize("released", ["0.1.0-build2", "0.1.0-build3"], indirect=True)
def test_command_works_or_calls_the_agent_too_old(old):
    def run(line):
        options = ["--http", old.url, "--token-file", str(old.data_dir / "admin.token")]
        return CliRunner().invoke(shoal, [*line.split(), *options], catch_exceptions=False)

    assert {line: result.stderr for line in COMMANDS if (result := run(line)).exit_code} == {}
    assert json.loads(run("members --json").stdout)[0].keys() == old.get("/v1/cluster/members")["members"][0].keys()
    for line in ("status", "history", "join-token list"):
        assert "is too old for this command: upgrade it from 0.1.0" in run(line).stderr
