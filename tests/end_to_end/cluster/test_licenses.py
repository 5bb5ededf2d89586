"""Licenses over real processes: refusals, races for the last seat, expiry and renewal."""

import signal
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from pathlib import Path

import pytest

from shoal.client.response import Response
from shoal.node.clock import unix_ms
from shoal.protocol.license.license import issue_license
from shoal.protocol.license.signing_key import SigningKey
from shoal.simulations.processes.agent_process import SEEN_TIMEOUT_S, AgentProcess, ExpectationFailed
from shoal.simulations.processes.cluster import Cluster
from tests.support.polling import hold_for, wait_until

pytestmark = pytest.mark.end_to_end

PEERS = "/v1/peers"
LICENSE = "/v1/cluster/license"
ISSUER = SigningKey.generate(lambda size: b"\5" * size)
RACES = 6
"""Races between running nodes, which take some tenths of a second each."""
RACES_MAX = 30
"""The most races: in about every second one both nodes are accepted, and races go on until that happened once."""
STARTED_RACES = 2
SETTLED_FOR_S = 1.0
"""How long the result of a race must last; the local profile probes every second."""
EXPIRES_IN_S = 12.0
"""Enough time for two members to join before their license expires, on a slow and busy machine too."""


def write_license(path: Path, max_nodes: int, license_id: str = "acme", *, expires_in_s: float | None = None) -> Path:
    """Issue a license to a file, and return the file."""
    now_ms = unix_ms()
    expires_at_ms = None if expires_in_s is None else now_ms + int(expires_in_s * 1000)
    license = issue_license(
        ISSUER, license_id=license_id, max_nodes=max_nodes, issued_at_ms=now_ms, expires_at_ms=expires_at_ms
    )
    path.write_text(license.text)
    return path


@contextmanager
def licensed(directory: Path, seats: int, *, expires_in_s: float | None = None) -> Iterator[Cluster]:
    """Run two members under a license, with the file `acme.license` beside them."""
    directory.mkdir(exist_ok=True)
    file = write_license(directory / "acme.license", seats, expires_in_s=expires_in_s)
    cluster = Cluster(directory, ("--profile", "local", "--license", str(file)))
    try:
        cluster.start(2)
        yield cluster
    finally:
        cluster.take_down()


@pytest.fixture(scope="module")
def full(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """Run two members under a license for two."""
    with licensed(tmp_path_factory.mktemp("full"), 2) as cluster:
        yield cluster


def other(cluster: Cluster, name: str, license: Path | None) -> AgentProcess:
    """Start a node of the same cluster that has not joined, under another license or none."""
    given = () if license is None else ("--license", str(license))
    agent = AgentProcess(name, cluster.directory, ("--key-file", str(cluster.key_file), "--profile", "local", *given))
    cluster.others.append(agent)
    agent.start()
    return agent


def post(agent: AgentProcess, peer: AgentProcess) -> Response:
    """Ask for a peer to be added."""
    return agent.ask("POST", PEERS, body={"address": peer.gossip})


def code(answer: Response) -> tuple[int, str]:
    """Return status and code of a refusal."""
    return answer.status, answer.json()["code"]


def seats_taken(agent: AgentProcess) -> int:
    """Return how many seats of its license are taken, by an agent's count."""
    return int(agent.get(LICENSE)["license"]["seats_taken"])


def _max_nodes(agent: AgentProcess) -> int:
    return int(agent.get(LICENSE)["license"]["max_nodes"])


# --- refused ----------------------------------------------------------------------------------------


def test_full_license_refuses_new_members(full: Cluster) -> None:
    newcomer = other(full, "n3", full.directory / "acme.license")
    answer = post(full.seed, newcomer)
    assert code(answer) == (422, "NODE_LIMIT_EXCEEDED")
    assert "node limit" in answer.json()["error"]
    joined = newcomer.shoal("join", full.agents[1].gossip)
    assert joined.returncode == 1
    assert "node limit" in joined.stderr
    assert [seats_taken(agent) for agent in full.agents] == [2, 2]
    assert not any("n3" in agent.statuses() for agent in full.agents)


@pytest.mark.parametrize("license", ["beta", None])
def test_another_license_is_a_mismatch_on_both_sides(full: Cluster, license: str | None) -> None:
    file = None if license is None else write_license(full.directory / "beta.license", 9, license)
    stranger = other(full, f"with-{license}", file)
    for one, another in ((full.seed, stranger), (stranger, full.seed)):
        answer = post(one, another)
        assert code(answer) == (422, "LICENSE_MISMATCH")
        assert "different license" in answer.json()["error"]
    stranger.kill()
    stranger.spawn(join=[full.seed.gossip])
    assert stranger.wait_end() == 1
    assert "different license" in stranger.stderr()
    full.wait_all_alive()


# --- the last seat ----------------------------------------------------------------------------------


def test_race_for_the_last_seat_between_starting_nodes(tmp_path: Path) -> None:
    """Of two agents that are started at once for the last seat, each with another seed, exactly one stays a member."""
    with licensed(tmp_path, 3) as cluster:
        rivals = [cluster.other("r1"), cluster.other("r2")]
        for _ in range(STARTED_RACES):
            for rival, through in zip(rivals, cluster.agents, strict=True):
                rival.spawn(join=[through.gossip])
            for rival in rivals:
                rival.wait_listening()
            _check_race(cluster, rivals)
            for rival in sorted(rivals, key=lambda one: cluster.seed.sees(one.name, "alive")):
                rival.shoal("leave", "--stay")  # the loser first, or it would get the seat that becomes free
                rival.kill()


@pytest.mark.long
def test_race_for_the_last_seat_has_one_winner(tmp_path: Path) -> None:
    """If both members learn of one candidate first, it wins. If both are admitted, the larger ID gives up its seat."""
    with licensed(tmp_path, 3) as cluster:
        rivals = [cluster.other("r1"), cluster.other("r2")]
        for rival in rivals:
            rival.start()
        stepped_down_count = 0
        for number in range(RACES_MAX):
            if number >= RACES and stepped_down_count:
                break
            way = WAYS[number % len(WAYS)]
            with ThreadPoolExecutor(2) as pool:
                list(pool.map(way, rivals, cluster.agents))
            _check_race(cluster, rivals)
            stepped_down_count = sum(map(_times_stepped_down, rivals))
            for rival in rivals:
                rival.ask("DELETE", f"{PEERS}/self")
            wait_until("both have left", lambda: all(seats_taken(agent) == 2 for agent in cluster.agents))
        assert stepped_down_count, f"in none of {RACES_MAX} races both were let in: nothing was shown"


def _join(rival: AgentProcess, through: AgentProcess) -> None:
    rival.ask("PUT", "/v1/agent/join", {"address": through.gossip})


def _invite(rival: AgentProcess, through: AgentProcess) -> None:
    _expect_seat_or_limit(post(rival, through))


def _be_invited(rival: AgentProcess, through: AgentProcess) -> None:
    _expect_seat_or_limit(post(through, rival))


def _expect_seat_or_limit(answer: Response) -> None:
    assert answer.status == 201 or code(answer) == (422, "NODE_LIMIT_EXCEEDED"), answer.body


WAYS = (_join, _invite, _be_invited)


def _check_race(cluster: Cluster, rivals: list[AgentProcess]) -> None:
    """Check that one rival is and stays a member for all, and the other shows why it is none."""

    def views() -> list[list[str]]:
        return [
            sorted(name for name, status in agent.statuses().items() if status in ("alive", "suspect"))
            for agent in cluster.agents
        ]

    def has_one_winner() -> bool:
        members = [*cluster.agents, *(rival for rival in rivals if rival.name in won)]
        return won in outcomes and views() == [won, won] and [seats_taken(agent) for agent in members] == [3, 3, 3]

    def is_settled() -> bool:
        """A rival may be listed alone for a moment while the other's join is still in progress."""
        nonlocal won
        won = views()[0]
        with suppress(ExpectationFailed):
            hold_for(SETTLED_FOR_S, "the members stay the same", has_one_winner)
            return True
        return False

    outcomes, won = [sorted(["n1", "n2", rival.name]) for rival in rivals], []
    wait_until("one has won", is_settled)
    (loser,) = (rival for rival in rivals if rival.name not in won)
    smaller = min(rivals, key=lambda rival: rival.id)  # as text, ids sort in the order of their bytes
    assert not _times_stepped_down(smaller), "of two that were let in the larger id steps down"
    logged = loser.messages()
    assert "NODE_LIMIT_EXCEEDED" in logged or "node limit has been reached" in logged or _is_refused(loser, cluster), (
        logged[-500:]
    )


def _times_stepped_down(rival: AgentProcess) -> int:
    """Return how often a process was accepted and then gave up its seat."""
    return rival.messages().count("another node took the license's last seat")


def _is_refused(loser: AgentProcess, cluster: Cluster) -> bool:
    return code(post(loser, cluster.seed)) == (422, "NODE_LIMIT_EXCEEDED")


# --- its end ----------------------------------------------------------------------------------------


def test_expired_license_stops_new_joins_and_nothing_else(tmp_path: Path) -> None:
    """After a license expired its members still change, fail and return. New ones are refused until it is renewed."""
    with licensed(tmp_path, 5, expires_in_s=EXPIRES_IN_S) as cluster:
        first, second = cluster.agents
        assert "expires in less than an hour" in first.messages()
        wait_until("it expires", lambda: "expired on" in first.messages(), EXPIRES_IN_S + SEEN_TIMEOUT_S)
        wait_until("n2 logs it too", lambda: "expired on" in second.messages())
        newcomer = cluster.other("n3")
        newcomer.start()
        answer = post(first, newcomer)
        assert code(answer) == (422, "LICENSE_EXPIRED")
        assert "has expired" in answer.json()["error"]
        refused = newcomer.shoal("join", second.gossip)
        assert refused.returncode == 1
        assert "has expired" in refused.stderr

        assert first.ask("PUT", "/v1/cluster/tags", body={"set": {"a": "b"}}).status == 200
        wait_until("the change is seen", lambda: second.rows()["n1"]["tags"] == {"a": "b"})
        second.kill()
        second.start(join=[first.gossip])
        cluster.wait_all_alive()
        second.ask("DELETE", f"{PEERS}/self")
        cluster.wait_seen("n2", "left")
        shown = first.shoal("license", "show")
        assert "expired" in shown.stdout
        assert (first.ask("GET", "/readyz").status, first.shoal("health").returncode) == (200, 0)

        renewal = write_license(tmp_path / "renewal.license", 5)
        for agent in (first, newcomer):
            assert agent.shoal("license", "apply", str(renewal)).returncode == 0
        assert post(first, newcomer).status == 201


# --- its renewal ------------------------------------------------------------------------------------


def test_renewal_by_command_or_sighup_adds_seats(tmp_path: Path) -> None:
    """`shoal license apply` and SIGHUP renew the license of a running node.

    A renewal survives kill -9, and a wrong file changes nothing.
    """
    with licensed(tmp_path, 2) as cluster:
        first, second = cluster.agents
        newcomer = cluster.other("n3")
        newcomer.start()
        assert code(post(first, newcomer)) == (422, "NODE_LIMIT_EXCEEDED")

        wrong = first.shoal("license", "apply", str(write_license(tmp_path / "beta.license", 9, "beta")))
        assert wrong.returncode == 1
        assert "acme" in wrong.stderr
        assert _max_nodes(first) == 2

        renewal = write_license(tmp_path / "renewal.license", 3)
        applied = first.shoal("license", "apply", str(renewal))
        assert applied.returncode == 0, applied.stderr
        (tmp_path / "acme.license").write_text(renewal.read_text())
        for agent in (second, newcomer):
            agent.send_signal(signal.SIGHUP)
        wait_until("it is renewed", lambda: all(_max_nodes(agent) == 3 for agent in (second, newcomer)))
        assert post(second, newcomer).status == 201
        cluster.wait_seen("n3", "alive")

        (tmp_path / "acme.license").write_text("nonsense")
        second.send_signal(signal.SIGHUP)
        wait_until("it logs the error", lambda: "the configuration is unchanged" in second.messages())
        assert _max_nodes(second) == 3

        write_license(tmp_path / "acme.license", 2)  # the license that was issued last counts: a renewal for fewer
        first.kill()
        (tmp_path / "acme.license").write_text(renewal.read_text())
        first.start(join=[second.gossip])
        assert _max_nodes(first) == 3
        cluster.wait_all_alive()


def test_renewal_with_fewer_seats_warns_and_stops_joins(tmp_path: Path) -> None:
    with licensed(tmp_path, 3) as cluster:
        first, second = cluster.agents  # they joined a moment ago, and compete for no seat all the same
        fewer = write_license(tmp_path / "fewer.license", 1)
        for agent in cluster.agents:
            assert agent.shoal("license", "apply", str(fewer)).returncode == 0
        health = first.get("/readyz")
        assert health["ok"]
        assert any("2 members, but license acme allows 1" in warning for warning in health["warnings"]), health
        newcomer = cluster.other("n3")
        newcomer.start()
        assert code(post(second, newcomer)) == (422, "NODE_LIMIT_EXCEEDED")
        cluster.wait_all_alive()
