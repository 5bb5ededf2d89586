"""A revoked member stays excluded with its key and its disk intact, whatever it tries, until it is reinstated."""

import json
import shutil
import signal
from collections.abc import Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import closing, contextmanager
from pathlib import Path

import pytest

from shoal.client.response import Response
from shoal.node.storage.snapshot import load_snapshot
from shoal.protocol.license.signing_key import SigningKey, format_public_key
from shoal.simulations.processes.agent_process import AgentProcess, run_shoal
from shoal.simulations.processes.cluster import Cluster
from tests.support.polling import hold_for, wait_until

pytestmark = pytest.mark.end_to_end

PEERS = "/v1/peers"
REVOCATIONS = "/v1/cluster/revocations"
OUT_FOR_S = 2.5
"""How long a revoked node must stay excluded: some probes, gossip and a sync of the local profile."""
REVOKED = "revoked this node: an operator must reinstate it"
REFUSED = "identity was revoked in the cluster: an operator must add it again"
FOUND_OUT_WITHIN_S = 90.0
"""Retries of a former contact use datagrams, at doubled intervals, and every fourth one a stream."""
OPERATOR = SigningKey.generate(lambda size: b"\6" * size)


def has_stored_contacts(agent: AgentProcess) -> bool:
    """Return whether a node has stored its contacts, which it needs after a kill; it stores them after it met them."""
    with closing(load_snapshot(agent.data_dir / "state.db")) as state:
        return bool(state.execute("SELECT count(*) FROM contacts").fetchone()[0])


@contextmanager
def running(directory: Path, *options: str) -> Iterator[Cluster]:
    """Run three members."""
    cluster = Cluster(directory, ("--profile", "local", *options))
    try:
        cluster.start(3)
        yield cluster
    finally:
        cluster.take_down()


@pytest.fixture(scope="module", autouse=True)
def absentee(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """Revoke, before all tests, a member that is down, and start it without --join: it learns of that by retries."""
    cluster = Cluster(tmp_path_factory.mktemp("two"))
    try:
        cluster.start(2)
        first, second = cluster.agents
        wait_until("n2 has stored the address of n1", lambda: has_stored_contacts(second))
        second.kill()
        delete_peer(first, second)
        second.start()
        yield cluster
    finally:
        cluster.take_down()


@pytest.fixture(scope="module", autouse=True)
def held_up(tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[Cluster, Future[Response]]]:
    """Request, before all tests, a rotation that a stopped member delays: the wan profile holds it live for long."""
    cluster = Cluster(tmp_path_factory.mktemp("slow"), ("--profile", "wan"))
    with ThreadPoolExecutor(1) as pool:
        try:
            cluster.start(2)
            first, second = cluster.agents
            second.send_signal(signal.SIGSTOP)
            yield cluster, pool.submit(first.ask, "POST", "/v1/cluster/keys/rotate")
        finally:
            cluster.take_down()


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """Run one cluster for those tests of this file that leave it as it was."""
    with running(tmp_path_factory.mktemp("three")) as three:
        yield three


@pytest.fixture
def three(cluster: Cluster) -> Cluster:
    """Return the cluster once all members are alive."""
    cluster.wait_all_alive()
    return cluster


def code(answer: Response) -> tuple[int, str]:
    """Return status and code of a refusal."""
    return answer.status, answer.json()["code"]


def post(agent: AgentProcess, peer: AgentProcess) -> int:
    """Add a peer; return the status."""
    return agent.ask("POST", PEERS, body={"address": peer.gossip}).status


def delete_peer(by: AgentProcess, peer: AgentProcess) -> None:
    """Delete a peer, and check the answer."""
    answer = by.ask("DELETE", f"{PEERS}/{peer.id}")
    assert (answer.status, answer.json()) == (200, {"deleted": True})


def start_refused(peer: AgentProcess, *seeds: str) -> None:
    """Start a revoked node, and wait until it logs that: a seed refuses it, or a former contact answers first."""
    peer.start(join=seeds)

    def says_so() -> bool:
        printed = peer.messages() + peer.stderr()
        return REFUSED in printed or REVOKED in printed

    wait_until(f"{peer.name} is refused", says_so)


def is_revoked(peer: AgentProcess, *members: AgentProcess) -> bool:
    """Return whether no member lists a node as active, and all hold it revoked."""
    return all(_holds_revoked(agent, peer.id) and agent.sees(peer.name, "left", "") for agent in members)


def _holds_revoked(agent: AgentProcess, id: str) -> bool:
    return any(entry["id"] == id and entry["revoked"] for entry in agent.get(REVOCATIONS)["revocations"])


# --- revoked and reinstated -------------------------------------------------------------------------


def test_deleted_peer_cannot_return_until_it_is_added(three: Cluster) -> None:
    """A deleted peer learns of it, and neither a join nor a restart brings it back until it is added.

    Then it stays a member.
    """
    first, second, third = three.agents
    delete_peer(first, third)
    wait_until("n3 is revoked", lambda: is_revoked(third, first, second))
    wait_until("n3 logs it", lambda: REVOKED in third.messages())
    assert third.id not in [peer["id"] for peer in second.get(PEERS)]
    assert code(first.ask("DELETE", f"{PEERS}/{third.id}")) == (404, "NOT_FOUND")
    assert code(first.ask("GET", f"{PEERS}/{third.id}")) == (404, "NOT_FOUND")
    assert first.logged("peer-revoked", id=third.id, by=first.id)

    refused = third.shoal("join", second.gossip)
    assert refused.returncode == 1
    assert REFUSED in refused.stderr
    answer = third.ask("POST", PEERS, body={"address": second.gossip})
    assert code(answer) == (422, "HANDSHAKE_FAILED")
    assert REFUSED in answer.json()["error"]
    third.kill()
    third.start()  # its data directory has the other members, and its revocation
    hold_for(OUT_FOR_S, "n3 stays out without --join", lambda: is_revoked(third, first, second))
    third.kill()
    start_refused(third, first.gossip, second.gossip)
    hold_for(OUT_FOR_S, "n3 stays out with --join", lambda: is_revoked(third, first, second))

    if third.ended:
        third.start()
    assert post(second, third) == 201
    three.wait_seen("n3", "alive")
    wait_until("n3 sees all", lambda: third.sees("n1", "alive") and third.sees("n2", "alive"))
    assert first.logged("peer-reinstated", id=third.id, by=second.id)
    before = first.rows()["n3"]["incarnation"]
    third.kill()
    third.start()
    wait_until("n3 is back by itself", lambda: all(a.rows()["n3"]["incarnation"] > before for a in (first, second)))
    three.wait_all_alive()


def test_peer_revoked_while_it_was_down_is_refused_when_it_joins(three: Cluster) -> None:
    first, second, third = three.agents
    third.kill()
    delete_peer(second, third)
    wait_until("n3 is revoked", lambda: is_revoked(third, first, second))
    start_refused(third, first.gossip)
    hold_for(OUT_FOR_S, "n3 stays out", lambda: is_revoked(third, first, second))
    if third.ended:
        third.start()
    assert post(first, third) == 201
    three.wait_all_alive()


def test_peer_revoked_while_it_was_stopped_stays_revoked(three: Cluster) -> None:
    """A stopped process that was revoked continues to send datagrams as a member.

    They are dropped, and it learns the reason.
    """
    first, second, third = three.agents
    third.send_signal(signal.SIGSTOP)
    try:
        delete_peer(first, third)
        wait_until("n3 is revoked", lambda: is_revoked(third, first, second))
    finally:
        third.send_signal(signal.SIGCONT)
    hold_for(OUT_FOR_S, "n3 stays out", lambda: is_revoked(third, first, second))
    wait_until("n3 logs it", lambda: REFUSED in third.messages() or REVOKED in third.messages())
    assert post(second, third) == 201
    three.wait_all_alive()


def test_member_that_missed_a_revocation_learns_it_by_a_sync(three: Cluster) -> None:
    """A member that was down during a revocation may accept the revoked node, until a sync brings the revocation."""
    first, second, third = three.agents
    second.kill()
    three.wait_seen("n2", "failed")
    delete_peer(first, third)
    wait_until("n3 is revoked", lambda: is_revoked(third, first))
    second.spawn(join=[third.gossip])  # the revoked one, of all members that it could join
    second.wait_listening()
    wait_until("n2 knows", lambda: is_revoked(third, first, second))
    third.kill()
    start_refused(third, second.gossip)
    hold_for(OUT_FOR_S, "n3 stays out", lambda: is_revoked(third, first, second))
    assert first.sees("n2", "alive")
    if third.ended:
        third.start()
    assert post(second, third) == 201
    three.wait_all_alive()


def test_revocation_outlives_kill_and_restart_of_all(three: Cluster) -> None:
    first, second, third = three.agents
    delete_peer(first, third)
    wait_until("n2 knows", lambda: is_revoked(third, first, second))
    for agent in three.agents:
        agent.kill()
    first.start()
    second.start(join=[first.gossip])
    start_refused(third, first.gossip, second.gossip)
    hold_for(OUT_FOR_S, "n3 stays out", lambda: is_revoked(third, first, second))
    if third.ended:
        third.start()
    assert post(first, third) == 201
    three.wait_all_alive()


def test_unknown_id_can_be_revoked_in_advance_and_reinstated(three: Cluster) -> None:
    first, second, _ = three.agents
    stranger = three.other("n4")
    stranger.start()
    assert first.shoal("peers", "revoke", stranger.id).returncode == 0
    listed = json.loads(first.shoal("peers", "revoked", "--json").stdout)
    assert [entry["issuer"] for entry in listed if entry["id"] == stranger.id and entry["revoked"]] == [first.id]
    wait_until("n2 knows", lambda: _holds_revoked(second, stranger.id))
    assert stranger.shoal("join", second.gossip).returncode == 1
    assert second.shoal("peers", "reinstate", stranger.id).returncode == 0
    wait_until("n1 knows", lambda: not _holds_revoked(first, stranger.id))
    assert stranger.shoal("join", first.gossip).returncode == 0
    three.wait_seen("n4", "alive")
    for body in ({"id": first.id, "revoked": True}, {"id": "x", "revoked": True}, {"id": stranger.id}, {}):
        assert code(first.ask("POST", REVOCATIONS, body=body)) == (400, "INVALID_REQUEST")
    stranger.shoal("leave")
    stranger.kill()


# --- with the cluster key ---------------------------------------------------------------------------


def test_rotation_leaves_the_revoked_peer_without_a_key(tmp_path: Path) -> None:
    """A rotation leaves all live members with only the new key.

    A revoked node does not get it, nor a new identity by the old one.
    """
    with running(tmp_path) as cluster:
        first, second, third = cluster.agents
        old = _keys(first)
        assert len(old) == 1
        deleted = first.shoal("peers", "delete", third.id, "--rotate", "--json")
        assert deleted.returncode == 0, deleted.stderr
        done = json.loads(deleted.stdout)
        assert (done["retired"], done["missing"], done["away"], done["left_out"]) == (old, [], [], [])
        wait_until("both hold the new one alone", lambda: _keys(first) == _keys(second) == [done["key"]])
        hold_for(OUT_FOR_S, "n3 is not given it", lambda: _keys(third) == old)
        assert is_revoked(third, first, second)

        copy = tmp_path / "old.key"
        shutil.copy(third.data_dir / "cluster.key", copy)
        returning = cluster.other("n9", key_file=copy)
        returning.start(join=[first.gossip, second.gossip])
        wait_until("it is refused", lambda: returning.messages().count("does not have this node's cluster key") >= 2)
        assert first.metric("shoal_handshakes_total", result="unknown_key") >= 1
        invited = cluster.other("n8", key_file=copy)
        invited.start()
        answer = second.ask("POST", PEERS, body={"address": invited.gossip})
        assert code(answer) == (422, "HANDSHAKE_FAILED")
        assert "this cluster's key" in answer.json()["error"]
        assert not any(name in first.statuses() for name in ("n8", "n9"))
        assert not [entry for entry in cluster.accusations() if entry["name"] != "n3"]

        newcomer = cluster.other("n7", key_file=first.data_dir / "cluster.key")
        newcomer.start(join=[second.gossip])
        wait_until("who has the new key file joins", lambda: first.sees("n7", "alive"))
        second.kill()
        second.start(join=[first.gossip])  # its --key-file is the old one; the keys on its disk take precedence
        wait_until("n2 is back with the new key alone", lambda: first.sees("n2", "alive"))
        assert _keys(second) == [done["key"]]


def _keys(agent: AgentProcess) -> list[str]:
    return sorted(str(key["id"]) for key in agent.get("/v1/cluster/keys")["keys"])


# --- with the operator's key ------------------------------------------------------------------------


def test_revocation_and_reinstatement_require_the_operator_signature(tmp_path: Path) -> None:
    key_file = tmp_path / "operator.key"
    key_file.write_text(OPERATOR.encode_file())
    key_file.chmod(0o600)
    with running(tmp_path / "run", "--revocation-operator-key", format_public_key(OPERATOR.public_key)) as cluster:
        first, second, third = cluster.agents
        for answer in (
            first.ask("DELETE", f"{PEERS}/{third.id}"),
            first.ask("POST", REVOCATIONS, body={"id": third.id, "revoked": True}),
        ):
            assert code(answer) == (422, "OPERATOR_KEY_REQUIRED")
            assert "--operator-key" in answer.json()["error"]
        refused = first.shoal("peers", "delete", third.id, "--keep-key")
        assert (refused.returncode, "must be signed with the operator key" in refused.stderr) == (1, True)

        lax = AgentProcess("n4", cluster.directory, ("--key-file", str(cluster.key_file), "--profile", "local"))
        cluster.others.append(lax)
        lax.start(join=[first.gossip])
        cluster.wait_seen("n4", "alive")
        wait_until("n4 sees n3", lambda: lax.sees("n3", "alive"))
        delete_peer(lax, third)
        hold_for(OUT_FOR_S, "nobody follows", lambda: all(agent.sees("n3", "alive") for agent in (first, second)))
        assert not any(agent.get(REVOCATIONS)["revocations"] for agent in cluster.agents)
        assert REVOKED not in third.messages()

        stranger = tmp_path / "stranger.key"
        assert run_shoal("keys", "operator", str(stranger)).returncode == 0
        wrong = first.shoal("peers", "delete", third.id, "--keep-key", "--operator-key", str(stranger))
        assert (wrong.returncode, "the revocation was rejected" in wrong.stderr) == (1, True)
        assert first.shoal("peers", "delete", third.id, "--keep-key", "--operator-key", str(key_file)).returncode == 0
        wait_until("n3 is revoked", lambda: is_revoked(third, first, second))
        wait_until("n3 logs it", lambda: REVOKED in third.messages())
        answer = second.ask("POST", PEERS, body={"address": third.gossip})
        assert code(answer) == (422, "OPERATOR_KEY_REQUIRED")
        assert is_revoked(third, first, second)
        assert second.shoal("peers", "reinstate", third.id, "--operator-key", str(key_file)).returncode == 0
        wait_until("n1 knows", lambda: not _holds_revoked(first, third.id))
        assert post(second, third) == 201
        cluster.wait_seen("n3", "alive")


def test_key_changes_require_the_operator_signature(tmp_path: Path) -> None:
    key_file = tmp_path / "operator.key"
    key_file.write_text(OPERATOR.encode_file())
    key_file.chmod(0o600)
    signed = ("--operator-key", str(key_file))
    with running(tmp_path / "run", "--revocation-operator-key", format_public_key(OPERATOR.public_key)) as cluster:
        first, second, third = cluster.agents
        (old,) = _keys(first)
        for command in (("keys", "add"), ("peers", "delete", third.id, "--rotate")):
            refused = first.shoal(*command)
            assert (refused.returncode, "must be signed with the operator key" in refused.stderr) == (1, True)
        added = first.shoal("keys", "add", "--json", *signed)
        assert added.returncode == 0, added.stderr
        new = str(json.loads(added.stdout)["id"])
        assert second.shoal("keys", "use", new, *signed).returncode in (0, 1)  # some members may lack the key yet
        wait_until("it is used", lambda: second.shoal("keys", "use", new, *signed).returncode == 0 or _uses(first, new))
        wait_until("n1 uses it", lambda: _uses(first, new))
        retired = first.shoal("keys", "retire", old, *signed)
        assert retired.returncode == 0, retired.stderr
        wait_until("all hold it alone", lambda: all(_keys(agent) == [new] for agent in cluster.agents))

        deleted = first.shoal("peers", "delete", third.id, "--rotate", "--json", *signed)
        assert deleted.returncode == 0, deleted.stderr
        last = json.loads(deleted.stdout)["key"]
        wait_until("both hold the last one alone", lambda: _keys(first) == _keys(second) == [last])
        assert _keys(third) == [new]


def _uses(agent: AgentProcess, key_id: str) -> bool:
    return any(key["id"] == key_id and key["state"] == "primary" for key in agent.get("/v1/cluster/keys")["keys"])


# --- a long time later ----------------------------------------------------------------------------


def test_peer_revoked_while_it_was_down_learns_it_by_itself(absentee: Cluster) -> None:
    """A revoked peer that is started without --join retries its former contacts until one answers with the reason."""
    first, second = absentee.agents
    wait_until("n2 logs it", lambda: REFUSED in second.messages(), FOUND_OUT_WITHIN_S)
    assert is_revoked(second, first)
    assert first.metric("shoal_members", status="alive") == 1


def test_incomplete_rotation_keeps_the_old_key(held_up: tuple[Cluster, Future[Response]]) -> None:
    cluster, asked = held_up
    answer = asked.result()
    assert code(answer) == (409, "ROTATION_INCOMPLETE")
    assert "no other member confirmed the new key" in answer.json()["error"]
    assert len(_keys(cluster.seed)) == 1
