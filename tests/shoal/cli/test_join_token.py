"""`shoal join-token` against a real node, and the settings that `shoal config` shows after a join."""

import json
import os

import pytest
import trio
from click.testing import CliRunner

from shoal import Config, open_node
from shoal.cli.root import shoal


@pytest.mark.slow
async def test_create_use_list_and_revoke(tmp_path):
    async def run(*arguments):
        return await trio.to_thread.run_sync(CliRunner().invoke, shoal, arguments)

    issuer = Config.local(name="a", bind="127.0.0.1:0", http="127.0.0.1:0", data_dir=tmp_path / "a", acl=True)
    async with open_node(issuer, serve_http=True) as node:
        agent = ("--http", node.http_url, "--token-file", str(tmp_path / "a" / "admin.token"))
        created = await run("join-token", "create", "--uses", "2", *agent)
        [token] = created.stdout.split()
        assert token not in created.stderr

        async with open_node(Config.local(name="b", bind="127.0.0.1:0", data_dir=tmp_path / "b", join_token=token)):
            pass
        listed = await run("join-token", "list", *agent)
        assert {"valid", "1/2", "b"} <= set(listed.stdout.split())

        assert (await run("join-token", "revoke", token, *agent)).exit_code == 0
        listed = await run("join-token", "list", "--json", *agent)
        assert '"revoked"' in listed.stdout
        assert token not in listed.stdout
        assert "is replaced" not in " ".join(created.stderr.split())
        for form in ((), ("--json",)):
            lasting = await run("join-token", "create", "--expires", "30d", *form, *agent)
            assert "is replaced" in " ".join(lasting.stderr.split())
            assert "replaced" not in lasting.stdout
        for wrong in (("revoke", "00000000"), ("create", "--uses", "1001"), ("create", "--expires", "400d")):
            assert (await run("join-token", *wrong, *agent)).exit_code == 1

    shown = await run("config", "show", "--json", "--data-dir", str(tmp_path / "b"), "--join-token", token)
    acl = json.loads(shown.stdout)["settings"]["acl"]
    assert (acl["value"], acl["source"]) == (True, "join token")
    assert token not in shown.output
    checked = await run("config", "check", "--data-dir", str(tmp_path / "c"), "--join-token", token[:-9])
    assert (checked.exit_code, "mistyped" in checked.stderr) == (2, True)


def test_agent_hides_the_variable_from_its_children(tmp_path, monkeypatch):
    seen = []

    async def run_agent(config, reload):
        seen.append((config.join_token, os.environ.get("SHOAL_JOIN_TOKEN")))
        return 0

    monkeypatch.setattr("shoal.cli.agent.run_agent", run_agent)
    monkeypatch.setattr("shoal.cli.agent.catch_early_signals", lambda: None)
    monkeypatch.setenv("SHOAL_JOIN_TOKEN", "shoal-join-a")
    assert CliRunner().invoke(shoal, ["agent", "--data-dir", str(tmp_path)]).exit_code == 0
    assert seen == [("shoal-join-a", None)]
