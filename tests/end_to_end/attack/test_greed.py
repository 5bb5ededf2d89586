"""Members that exhaust a node's resources gain nothing. With the protection removed, the same attacks succeed."""

import json
import subprocess
from contextlib import ExitStack
from pathlib import Path

import pytest

from shoal.protocol.swim.sync.streams import PEER_STREAMS_MAX
from shoal.protocol.ulid import format_ulid
from shoal.simulations.processes.agent_process import AgentProcess
from shoal.simulations.processes.cluster import Cluster, running_cluster
from tests.end_to_end.attack.greed import (
    ALL_FACTS,
    FACT_SIZE,
    FACTS_EACH,
    KEYS_EACH,
    ask_for_all,
    begin_sync,
    fill_ring,
    gang,
    hold_streams,
    publish_much,
)
from tests.end_to_end.attack.insider import READ_SIZE, Insider
from tests.end_to_end.attack.unprotected import unprotected_cluster
from tests.support.polling import wait_until

pytestmark = pytest.mark.end_to_end

GANG = 8
TURN_MAX_S = 0.5
"""The slowest answer that a node may give under attack. An idle node takes some milliseconds; a test machine may be
busy."""
GROWTH_MAX_KIB = 24 * 1024
IN_WITHIN_S = 10.0


# --- the ring of keys ---------------------------------------------------------------------------------


def _keys(agent: AgentProcess) -> list[str]:
    return sorted(str(key["id"]) for key in agent.get("/v1/cluster/keys")["keys"])


def _rotate(cluster: Cluster, members: list[Insider], *, all_out: bool) -> subprocess.CompletedProcess[str]:
    """Fill the keyring, revoke either the member whose keys came last or all of them, and replace the cluster key."""
    fill_ring(members)
    wait_until("the ring is full", lambda: len(_keys(cluster.seed)) == KEYS_EACH)
    ids = [format_ulid(member.identity.id) for member in members]
    without = [option for id in ids[:-1] if all_out for option in ("--without", id)]
    return cluster.seed.shoal("peers", "delete", ids[-1], "--rotate", *without, "--json")


def test_keyring_flood_does_not_block_rotation(tmp_path: Path) -> None:
    with running_cluster(tmp_path, 3) as cluster, gang(cluster.seed, cluster.key_file, GANG) as members:
        deleted = _rotate(cluster, members, all_out=True)
        assert deleted.returncode == 0, deleted.stderr
        new = json.loads(deleted.stdout)["key"]
        for agent in cluster.agents:
            wait_until(f"{agent.name} holds the new key alone", lambda a=agent: _keys(a) == [new])  # type: ignore[misc]


@pytest.mark.long
def test_keyring_flood_blocks_rotation_without_the_protection(tmp_path: Path) -> None:
    with unprotected_cluster(tmp_path, "keys") as cluster, gang(cluster.seed, cluster.key_file, GANG) as members:
        assert _rotate(cluster, members, all_out=False).returncode != 0


# --- the places for streams ---------------------------------------------------------------------------


def _join_while_held(cluster: Cluster, count: int, each: int) -> float:
    """Start a node while so many identities hold all places for streams; return the seconds until it has joined."""
    newcomer = cluster.other(f"newcomer-{count}")
    with ExitStack() as held, gang(cluster.seed, cluster.key_file, count) as members:
        hold_streams(held, members, each)
        newcomer.start(join=[cluster.seed.gossip])
        took_s = wait_until(
            "the newcomer is in", lambda: cluster.seed.sees(newcomer.name, "alive"), timeout_s=IN_WITHIN_S
        )
    newcomer.shoal("leave")
    newcomer.kill()
    return took_s


@pytest.mark.parametrize(("count", "each"), [(GANG, PEER_STREAMS_MAX), (70, 1)])
def test_stalled_streams_do_not_block_a_join(three: Cluster, count: int, each: int) -> None:
    assert _join_while_held(three, count, each) < IN_WITHIN_S


def _join_once_while_held(cluster: Cluster) -> subprocess.CompletedProcess[str]:
    """Make a single attempt. Stalled streams time out, so a node that retries gets in even without the protection."""
    newcomer = cluster.other("newcomer")
    newcomer.start()
    with ExitStack() as held, gang(cluster.seed, cluster.key_file, GANG) as members:
        hold_streams(held, members, PEER_STREAMS_MAX)
        return newcomer.shoal("join", cluster.seed.gossip)


@pytest.mark.long
def test_stalled_streams_give_way_to_the_first_attempt(tmp_path: Path) -> None:
    with running_cluster(tmp_path, 2) as cluster:
        joined = _join_once_while_held(cluster)
    assert joined.returncode == 0, joined.stderr


@pytest.mark.long
def test_stalled_streams_block_a_join_without_the_protection(tmp_path: Path) -> None:
    with unprotected_cluster(tmp_path, "places") as cluster:
        joined = _join_once_while_held(cluster)
    assert joined.returncode != 0
    assert "at capacity" in joined.stdout + joined.stderr


# --- all that a node knows ----------------------------------------------------------------------------


def test_unread_full_syncs_cost_little_time_and_memory(three: Cluster) -> None:
    seed = three.seed
    with ExitStack() as held, gang(seed, three.key_file, 3) as members:
        publish_much(members)
        memory_kib = seed.rss_kib()
        slowest_s = ask_for_all(held, members, seed)
        connection, channel = begin_sync(held, members[0], ALL_FACTS)
        received_size = 0
        while received_size < FACTS_EACH * FACT_SIZE:  # a member that reads does get all of it
            data = connection.recv(READ_SIZE)
            assert data, f"the stream was closed after {received_size} bytes"
            received_size += sum(map(len, channel.receive(data)))
        assert seed.rss_kib() < memory_kib + GROWTH_MAX_KIB
        assert slowest_s < TURN_MAX_S


@pytest.mark.long
def test_unread_full_syncs_grow_memory_without_the_protection(tmp_path: Path) -> None:
    with unprotected_cluster(tmp_path, "frames") as cluster, gang(cluster.seed, cluster.key_file, 3) as members:
        publish_much(members)
        memory_kib = cluster.seed.rss_kib()
        with ExitStack() as held:
            ask_for_all(held, members, cluster.seed)
            wait_until("it is full", lambda: cluster.seed.rss_kib() > memory_kib + GROWTH_MAX_KIB)
