"""The troubleshooting commands against a real agent whose HTTP listener is not at the default address."""

import json
import os
import socket
from base64 import b64encode

import pytest

from shoal.client import AsyncClient, Client
from shoal.simulations.processes.agent_process import AgentProcess, run_shoal
from tests.end_to_end.security.secret_search import secrets_of, spellings
from tests.support.polling import wait_until

pytestmark = pytest.mark.end_to_end


@pytest.mark.long
def test_the_bundle_contains_no_secret(tmp_path):
    """The handlers and the check fail and print their secrets, at the log level debug."""
    secrets = {name: os.urandom(16).hex() for name in ("url", "script", "flag", "check", "payload", "rpc")}
    webhook = os.urandom(32)
    for name, content in (("webhook", b64encode(webhook).decode()), ("rpc", secrets["rpc"])):
        (tmp_path / name).touch(0o600)
        (tmp_path / name).write_text(content)
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        (tmp_path / "shoal.toml").write_text(f"""
            [[handler]]
            url = "http://127.0.0.1:{closed.getsockname()[1]}/{secrets["url"]}"
            secret_file = "{tmp_path / "webhook"}"
            [[handler]]
            script = "echo {secrets["script"]}; cat; exit 1"
        """)
        options = ("--config", str(tmp_path / "shoal.toml"), "--log-level", "debug", "--enable-script-checks")
        rpc = ("--rpc", "127.0.0.1:0", "--rpc-auth-file", str(tmp_path / "rpc"), "--consul-http", "127.0.0.1:0")
        agent = AgentProcess("n1", tmp_path, (*options, *rpc, "--event-handler", f"echo {secrets['flag']}; exit 1"))
        try:
            agent.start()
            client = agent.client()
            secrets |= {"admin": agent.token, "token": client.create_token("ci", ["node:read"])["token"]}
            check = {"Name": "disk", "Args": ["sh", "-c", f"echo {secrets['check']}; exit 2"], "Interval": "1s"}
            Client(str(agent.listening["consul_http"]), agent.token).call("PUT", "/v1/agent/check/register", body=check)
            client.fire("deploy", secrets["payload"].encode())
            printed = [secrets[name] for name in ("script", "flag", "check", "payload")]
            wait_until("the log has them", lambda: all(one in agent.log_path.read_text() for one in printed))
            assert agent.shoal("keys", "rotate").returncode == 0
            assert agent.shoal("debug", str(tmp_path / "bundle.json")).returncode == 0
            assert [check["id"] for check in client.debug()["checks"]] == ["disk"]
        finally:
            agent.kill()
    bundle = (tmp_path / "bundle.json").read_bytes()
    assert {"shoal.handler", "shoal.check"} <= {record["logger"] for record in json.loads(bundle)["log"]}
    everything = secrets_of(agent) | {"webhook": webhook} | {name: text.encode() for name, text in secrets.items()}
    assert [name for name, secret in everything.items() if any(one in bundle for one in spellings(secret))] == []


async def test_commands_find_the_agent_and_follow_its_log(tmp_path):
    agent = AgentProcess("n1", tmp_path, ("--acl",))
    try:
        agent.start()
        found = run_shoal("owner", "a", "--json", "--data-dir", str(agent.data_dir))
        assert json.loads(found.stdout)["owner"]["id"] == agent.id
        client = AsyncClient.from_environ({"SHOAL_DATA_DIR": str(agent.data_dir)})
        assert (await client.rtt("n1"))["rtt_s"] == 0
        assert "listening" in [record["message"] async for record in client.logs(lines=50, follow=False)]
        async with client.logs() as records:
            await client.leave()
            followed = [record["message"] async for record in records]
        assert followed
        assert "listening" not in followed
    finally:
        agent.kill()
