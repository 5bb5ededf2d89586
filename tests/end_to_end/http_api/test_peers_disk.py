"""The Peers API with a full disk: 500 NOT_STORED and no change, and normal answers once there is room."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from shoal.client.response import Response
from shoal.simulations.processes.agent_process import AgentProcess
from shoal.simulations.processes.cluster import Cluster
from shoal.simulations.processes.disk import SmallDisk, why_not
from tests.support.polling import hold_for, wait_until

pytestmark = pytest.mark.end_to_end

DISK_KIB = 1_024
PEERS, REVOCATIONS = "/v1/peers", "/v1/cluster/revocations"
SOME_ID = "01HF7YAT00J5H9TKGZ2Q3W8X4E"
SPREAD_S = 1.5
"""Time in which the other member would get a change that was made although it was refused."""


@pytest.fixture
def full(tmp_path: Path) -> Iterator[tuple[Cluster, SmallDisk]]:
    """Run two members, n1 with its data on a small disk."""
    if reason := why_not(tmp_path):
        pytest.skip(reason)
    cluster, disk = Cluster(tmp_path), SmallDisk(tmp_path / "n1-data", DISK_KIB)
    try:
        cluster.start(2)
        yield cluster, disk
    finally:
        cluster.take_down()
        disk.take_down()


def _code(answer: Response) -> tuple[int, str]:
    return answer.status, answer.json()["code"]


def test_full_disk_refuses_all_changes_but_revocations(full: tuple[Cluster, SmallDisk]) -> None:
    cluster, disk = full
    first, second = cluster.agents
    before = first.get(PEERS)
    disk.fill()
    changes: tuple[tuple[str, str, object], ...] = (
        ("PUT", f"{PEERS}/{second.id}", {"name": "Other"}),
        ("PUT", f"{PEERS}/{first.id}", {"name": "Own"}),
        ("POST", REVOCATIONS, {"id": SOME_ID, "revoked": False}),
        ("POST", "/v1/cluster/keys/rotate", None),
    )
    for method, path, body in changes:
        answer = first.ask(method, path, body=body)
        assert _code(answer) == (500, "NOT_STORED"), (method, path, answer.body)
        assert "full" in answer.json()["error"]
    hold_for(SPREAD_S, "nothing changed", lambda: _is_as_before(first, second, before))

    disk.free()
    for method, path, body in changes[:2]:
        assert first.ask(method, path, body=body).status == 200
    wait_until("n2 sees the name", lambda: second.get(f"{PEERS}/{first.id}")["name"] == "Own")
    disk.fill()
    assert "not saved yet" in first.ask("DELETE", f"{PEERS}/{second.id}").json()["error"]
    assert [peer["id"] for peer in first.get(PEERS)] == [first.id]
    disk.free()
    assert first.ask("POST", REVOCATIONS, body={"id": second.id, "revoked": True}).status == 200
    first.kill()
    first.start()
    assert [(peer["id"], peer["name"]) for peer in first.get(PEERS)] == [(first.id, "Own")]
    assert [revocation["id"] for revocation in first.get(REVOCATIONS)["revocations"] if revocation["revoked"]] == [
        second.id
    ]


def _is_as_before(first: AgentProcess, second: AgentProcess, before: object) -> bool:
    revocations = [agent.get(REVOCATIONS)["revocations"] for agent in (first, second)]
    keys = [len(agent.get("/v1/cluster/keys")["keys"]) for agent in (first, second)]
    is_same = first.get(PEERS) == before and second.get(f"{PEERS}/{first.id}")["name"] == "n1"
    return is_same and revocations == [[], []] and keys == [1, 1] and second.sees("n1", "alive")
