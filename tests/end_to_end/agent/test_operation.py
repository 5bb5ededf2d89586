"""An operator's tasks on real processes: leaving and returning, tags, reloading, signals, and the service manager."""

import json
import signal
import socket
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

import pytest

from shoal.simulations.processes.agent_process import SEEN_TIMEOUT_S, AgentProcess
from shoal.simulations.processes.cluster import Cluster, running_cluster
from tests.support.polling import hold_for, wait_until

pytestmark = pytest.mark.end_to_end


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """Run one cluster for all tests of this file; each test leaves three alive members."""
    with running_cluster(tmp_path_factory.mktemp("three"), 3) as three:
        yield three


@pytest.fixture
def three(cluster: Cluster) -> Iterator[Cluster]:
    """Return the cluster once all members are alive; remove afterwards what a test added.

    Each added agent needs a name of its own. A killed agent stays listed for a while, and its data directory remains.
    """
    cluster.wait_all_alive()
    yield cluster
    for agent in cluster.others:
        agent.kill()
        cluster.seed.shoal("force-leave", "--prune", agent.name)
    cluster.others.clear()


# --- leaving and returning --------------------------------------------------------------------------


def test_leave_with_stay_lasts_until_a_join(three: Cluster) -> None:
    """`shoal leave --stay` makes the member left while its process runs.

    It does not refute that, and `shoal join` brings it back.
    """
    stayer = three.agent("n3")
    left = stayer.shoal("leave", "--stay")
    assert (left.returncode, left.stdout.strip()) == (0, "the agent has left and is still running")
    three.wait_seen("n3", "left")
    hold_for(3, "n3 stays left, and lists itself alone", lambda: (
        three.seed.sees("n3", "left") and stayer.statuses() == {"n3": "left"}
    ))  # fmt: skip
    assert not stayer.ended
    assert stayer.ask("GET", "/readyz").json()["error"] == "this node has left its cluster"

    joined = stayer.shoal("join", three.seed.gossip)
    assert joined.returncode == 0, joined.stderr
    three.wait_seen("n3", "alive")
    wait_until("n3 is ready again", lambda: stayer.ask("GET", "/readyz").status == 200)
    wait_until("n3 sees all", lambda: stayer.statuses() == dict.fromkeys(("n1", "n2", "n3"), "alive"))


def test_nobody_joins_through_a_node_that_left(three: Cluster) -> None:
    stayer, newcomer = three.agent("n3"), three.other("n4")
    assert stayer.shoal("leave", "--stay").returncode == 0
    newcomer.start()
    refused = newcomer.shoal("join", stayer.gossip)
    assert refused.returncode == 1
    assert refused.stderr == f"shoal: {stayer.gossip} has left its cluster: join through another member\n"
    assert newcomer.shoal("join", three.seed.gossip).returncode == 0
    wait_until("n1 sees n4", lambda: three.seed.sees("n4", "alive"))
    failed = stayer.shoal("join", stayer.gossip, "empty..label:1")
    assert (failed.returncode, "stays out" in failed.stderr) == (1, True)
    assert stayer.shoal("join", three.seed.gossip).returncode == 0


def test_same_command_after_ctrl_c_joins_again(three: Cluster) -> None:
    leaver = three.agent("n2")
    before = three.seed.rows()["n2"]["incarnation"]
    leaver.send_signal(signal.SIGINT)
    assert leaver.wait_end() == 0
    three.wait_seen("n2", "left")
    leaver.start(join=[three.seed.gossip])
    three.wait_all_alive()
    assert three.seed.rows()["n2"]["incarnation"] > before


def test_start_without_join_after_a_leave_is_alone(three: Cluster) -> None:
    """An agent that left and is started without --join is alone, logs how to return, and contacts no former peer.

    With --stay-out it stays left.
    """
    leaver = three.agent("n2")
    assert leaver.shoal("leave").returncode == 0
    assert leaver.wait_end() == 0
    leaver.start("--stay-out")
    assert leaver.statuses() == {"n2": "left"}
    assert leaver.ask("GET", "/readyz").status == 503
    leaver.send_signal(signal.SIGTERM)
    leaver.wait_end()

    leaver.start()
    hold_for(2, "n2 stays alone", lambda: three.seed.sees("n2", "left") and leaver.statuses() == {"n2": "alive"})
    wait_until("n2 no longer holds reads", lambda: leaver.ask("GET", "/readyz").status == 200)
    ready = leaver.ask("GET", "/readyz")
    assert (ready.status, ready.json()["warnings"]) == (
        200,
        ["this node has been alone since it left: run `shoal join ADDRESS` to rejoin its former peers"],
    )
    own = leaver.shoal("join", leaver.gossip)  # the manual's way back, after which it seeks its former peers
    assert (own.returncode, own.stderr) == (0, "")
    three.wait_all_alive()


def test_rejoin_after_leave_returns_without_seeds(three: Cluster) -> None:
    leaver = three.agent("n2")
    leaver.send_signal(signal.SIGINT)
    assert leaver.wait_end() == 0
    three.wait_seen("n2", "left")
    leaver.start("--rejoin-after-leave")
    three.wait_seen("n2", "alive")


def test_leave_on_terminate_leaves_at_sigterm(three: Cluster) -> None:
    leaver = three.other("n6", "--leave-on-terminate")
    leaver.start(join=[three.seed.gossip])
    three.wait_seen("n6", "alive")
    leaver.send_signal(signal.SIGTERM)
    assert leaver.wait_end() == 0
    three.wait_seen("n6", "left")


def test_leave_before_any_member_responded_is_announced(three: Cluster) -> None:
    leaver = three.agent("n2")
    paused = [agent for agent in three.agents if agent is not leaver]
    leaver.send_signal(signal.SIGTERM)
    assert leaver.wait_end() == 0
    for agent in paused:
        agent.send_signal(signal.SIGSTOP)
    try:
        leaver.start("--leave-on-terminate")
        leaver.send_signal(signal.SIGTERM)
        assert leaver.wait_end() == 0
    finally:
        for agent in paused:
            agent.send_signal(signal.SIGCONT)
    three.wait_seen("n2", "left")
    leaver.start(join=[three.seed.gossip])


def test_second_signal_ends_at_once(three: Cluster) -> None:
    """A second SIGINT during a leave ends the process at once, with 130 and no traceback."""
    leaver = three.other("n7")
    leaver.start(join=[three.seed.gossip])
    wait_until("n7 sees all", lambda: all(leaver.sees(agent.name, "alive") for agent in three.agents))
    for agent in three.agents:  # a member that does not answer delays the leave
        agent.send_signal(signal.SIGSTOP)
    try:
        leaver.send_signal(signal.SIGINT)
        wait_until("n7 leaves", lambda: "leaving" in leaver.messages())
        leaver.send_signal(signal.SIGINT)
        assert leaver.wait_end(2) == 130
    finally:
        for agent in three.agents:
            agent.send_signal(signal.SIGCONT)
    assert "a second signal" in leaver.messages()
    assert "Traceback" not in leaver.stderr()


def test_alive_member_refutes_a_force_leave(three: Cluster) -> None:
    before = three.seed.rows()["n3"]["incarnation"]
    forced = three.agent("n2").shoal("force-leave", "n3")
    assert "refute" in forced.stdout
    wait_until("n3 refutes", lambda: three.seed.rows()["n3"]["incarnation"] > before)
    hold_for(2, "n3 stays", lambda: all(agent.sees("n3", "alive", "suspect") for agent in three.agents))
    assert not any(agent.logged("member-leave", name="n3", incarnation=before) for agent in three.agents)


# --- tags and reloading -----------------------------------------------------------------------------


def test_changed_tags_are_seen_everywhere(three: Cluster) -> None:
    """`shoal tags` changes a member's tags everywhere, as an update and not as a restart; reserved tags are refused."""
    changed = three.agent("n2").shoal("tags", "--set", "role=web", "--set", "rack=b2", "--json")
    assert json.loads(changed.stdout) == {"role": "web", "rack": "b2"}
    wait_until(
        "all see the tags", lambda: all(agent.rows()["n2"]["tags"].get("rack") == "b2" for agent in three.agents)
    )
    assert three.seed.logged("member-update", name="n2")

    deleted = three.agent("n2").shoal("tags", "--delete", "rack")
    assert deleted.returncode == 0
    wait_until("all see it gone", lambda: all(agent.rows()["n2"]["tags"] == {"role": "web"} for agent in three.agents))

    refused = three.agent("n2").shoal("tags", "--set", "region=moon")
    assert refused.returncode == 1
    assert "region" in refused.stderr
    assert three.agent("n2").rows()["n2"]["region"] == "global"


def test_sighup_reloads_tags_and_log_level(three: Cluster, tmp_path: Path) -> None:
    """SIGHUP applies tags and log level from the configuration file; a file with an error changes nothing."""
    config = tmp_path / "shoal.toml"
    config.write_text('log_level = "info"\n[tags]\nrole = "db"\n')
    reloaded = three.other("n8", "--config", str(config))
    reloaded.start(join=[three.seed.gossip])
    wait_until(
        "n1 sees the tag", lambda: three.seed.statuses().get("n8") and three.seed.rows()["n8"]["tags"] == {"role": "db"}
    )

    config.write_text('log_level = "error"\n[tags]\nrole = "cache"\nzone = "z1"\n')
    reloaded.send_signal(signal.SIGHUP)
    wait_until("n1 sees the new tags", lambda: three.seed.rows()["n8"]["tags"] == {"role": "cache", "zone": "z1"})
    assert reloaded.get("/v1/agent/self")["config"]["LogLevel"].lower() == "error"

    config.write_text('log_level = "error"\nrole = db\n')
    reloaded.send_signal(signal.SIGHUP)
    wait_until("it logs the error", lambda: "the configuration is unchanged" in reloaded.messages())
    assert not reloaded.ended
    assert three.seed.rows()["n8"]["tags"] == {"role": "cache", "zone": "z1"}


def test_reload_of_a_directory_reaches_the_cluster(three: Cluster, tmp_path: Path) -> None:
    """All members see the services of an agent's files; `shoal reload` changes them, and names each change."""

    def service_names() -> set[str]:
        return {service["name"] for service in json.loads(three.seed.shoal("services", "--json").stdout)}

    (tmp_path / "web.json").write_text('{"service": {"name": "file-web", "port": 80}}')
    (tmp_path / "db.toml").write_text('[[service]]\nname = "file-db"\n')
    agent = three.other("n5", "--config-dir", str(tmp_path))
    agent.start(join=[three.seed.gossip])
    wait_until("n1 sees both services", lambda: {"file-web", "file-db"} <= service_names())

    (tmp_path / "web.json").unlink()
    (tmp_path / "db.toml").write_text('region = "moon"\n[[service]]\nname = "file-db"\nport = 5432\n')
    reloaded = agent.shoal("reload")
    assert reloaded.stdout.splitlines() == [
        "service file-web: removed", "service file-db: changed", "restart the agent to apply: region",
    ]  # fmt: skip
    assert "service file-web: removed" in agent.messages()
    wait_until("n1 sees one service", lambda: "file-web" not in service_names())

    (tmp_path / "db.toml").write_text("[[service]]\n")
    refused = agent.shoal("reload")
    assert refused.returncode == 1
    assert "db.toml: service 1: Missing service name" in refused.stderr


# --- service manager --------------------------------------------------------------------------------


def test_service_manager_is_notified(three: Cluster, short_tmp_path: Path) -> None:
    """The service manager gets READY=1, WATCHDOG=1, RELOADING=1 and STOPPING=1 when the agent does each."""
    path = short_tmp_path / "notify"
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager:
        manager.bind(str(path))
        manager.settimeout(SEEN_TIMEOUT_S)
        agent = three.other("n9")
        agent.environ = {"NOTIFY_SOCKET": str(path), "WATCHDOG_USEC": "400000"}
        agent.spawn()
        _await_word(manager, "READY=1")
        _await_word(manager, "WATCHDOG=1")
        agent.send_signal(signal.SIGHUP)
        _await_word(manager, "RELOADING=1")
        _await_word(manager, "READY=1")
        agent.send_signal(signal.SIGTERM)
        _await_word(manager, "STOPPING=1")
        assert agent.wait_end() == 0


def _await_word(manager: socket.socket, word: str) -> None:
    while word not in manager.recv(4096).decode().splitlines():
        pass


def test_agent_without_http_gossips(three: Cluster) -> None:
    quiet = three.other("n10")
    quiet.http_bind = "off"
    quiet.is_forked = False  # a separate program, which imports no more than it needs
    quiet.start(join=[three.seed.gossip])
    three.wait_seen("n10", "alive")
    assert quiet.listening["http"] == "off"
    if Path("/proc/self/net").is_dir():
        table = [line.split() for line in Path(f"/proc/{quiet.pid}/net/tcp").read_text().splitlines()]
        listening = {row[9] for row in table if row[3] == "0A"}  # state and inode; a stream to a peer may be open
        assert len([inode for inode in _socket_inodes(quiet) if inode in listening]) == 1, "gossip's listener alone"


def _socket_inodes(agent: AgentProcess) -> set[str]:
    links = []
    for entry in Path(f"/proc/{agent.pid}/fd").iterdir():
        with suppress(FileNotFoundError):  # a stream that was closed meanwhile
            links.append(str(entry.readlink()))
    return {link[8:-1] for link in links if link.startswith("socket:[")}
