"""What any client can do without a token on Consul's listener, and that access control lists prevent it."""

from pathlib import Path
from typing import Any

import pytest

from shoal.node.storage.services import ServiceStore
from shoal.node.storage.store import Store
from shoal.simulations.processes.agent_process import AgentProcess
from tests.support.consul_cluster import CONSUL, consul, get
from tests.support.polling import hold_for, wait_until

pytestmark = pytest.mark.end_to_end

RUN_WITHIN_S = 10.0
"""How long a check with an interval of a second takes at most to run: its interval and its random start."""


def _faults(mark: Path) -> list[tuple[str, Any]]:
    """Return the requests of an attacker, in order: paths, and bodies. The script leaves a file."""
    return [
        ("agent/service/register", {"Name": "web", "Port": 80, "Check": {"TTL": "60s"}}),
        ("agent/check/pass/service:web", None),
        ("agent/service/maintenance/web?enable=true", None),
        ("agent/service/deregister/web", None),
        ("agent/check/register", {"Name": "run", "Args": ["/bin/sh", "-c", f"echo $$ > {mark}"], "Interval": "1s"}),
        ("agent/maintenance?enable=true", None),
        ("agent/force-leave/n2", None),
        ("agent/reload", None),
    ]


def _do(agent: AgentProcess, mark: Path) -> list[int]:
    """Make all requests without a token; return the statuses."""
    statuses = []
    for target, body in _faults(mark):
        path, _, query = target.partition("?")
        params = dict([query.split("=")]) if query else {}
        statuses.append(consul(agent, "PUT", path, params, body).status)
    return statuses


@pytest.mark.parametrize("scripts", [False, True], ids=["no scripts", "scripts"])
def test_any_client_can_write_without_acl(tmp_path: Path, scripts: bool) -> None:
    """Without access control any client changes services, evicts failed members, and runs programs as script checks."""
    options = ("--profile", "local", *CONSUL)
    agent, other = AgentProcess("n1", tmp_path, options), AgentProcess("n2", tmp_path, ("--profile", "local"))
    mark = tmp_path / "mark"
    try:
        agent.start(*(("--enable-script-checks",) if scripts else ()))
        other.options += ("--key-file", str(agent.data_dir / "cluster.key"))
        other.start(join=[agent.gossip])
        wait_until("n2 joined", lambda: agent.sees("n2", "alive"))
        other.kill()
        wait_until("n2 failed", lambda: agent.sees("n2", "failed"))
        statuses = _do(agent, mark)
        assert [status for (path, _), status in zip(_faults(mark), statuses, strict=True) if "check/reg" in path] == [
            200 if scripts else 400
        ]
        assert statuses.count(200) == len(statuses) - (not scripts)
        wait_until("n2 left", lambda: agent.sees("n2", "left"))
        assert "_node_maintenance" in get(agent, "agent/checks")
        if scripts:
            wait_until("the program ran", mark.exists, RUN_WITHIN_S)
        else:
            assert not mark.exists()
        assert consul(agent, "PUT", "agent/leave").status == 403
        assert not agent.ended
    finally:
        agent.kill()
        other.kill()


def test_acl_rejects_writes_without_a_token(tmp_path: Path) -> None:
    agent = AgentProcess("n1", tmp_path, ("--profile", "local", "--acl", "--enable-script-checks", *CONSUL))
    mark = tmp_path / "mark"
    try:
        agent.start()
        assert set(_do(agent, mark)) == {403}
        token = {"token": agent.token}
        assert (get(agent, "agent/services", **token), get(agent, "agent/checks", **token)) == ({}, {})
        hold_for(2.0, "nothing ran", lambda: not mark.exists())
        assert consul(agent, "PUT", "agent/service/register", token, {"Name": "web"}).status == 200
        (admin,) = agent.get("/v1/cluster/tokens")["tokens"]
    finally:
        agent.kill()
    with Store.open(agent.data_dir) as store:
        assert ServiceStore(store).load().token_ids == {("services", "web"): admin["id"]}
    for file in agent.data_dir.glob("state.db*"):
        assert token["token"].encode() not in file.read_bytes(), "the id is kept, never the secret"
