"""The data of a released cluster member opens whole.

`write_member`, `write_tls`, `write_catalog`, `write_records` and `write_endings` describe the archives.
"""

from contextlib import closing, suppress

import pytest

from shoal.benchmarks.release import previous_release, releases_since
from shoal.client import Client, ClientError
from shoal.node.storage.store import Store
from shoal.simulations.processes.agent_process import OFF, AgentProcess, run_shoal
from shoal.simulations.processes.cluster import Cluster
from tests.compatibility.archives import set_clock_back, silent_peers, unpack, without_new_fields
from tests.compatibility.write_catalog import DATACENTERS, catalog, external_instances, lost_services
from tests.compatibility.write_endings import lost_at, stored_endings, stored_guesses
from tests.compatibility.write_member import (
    ADDRESSES,
    KINDS,
    SPOOLED_FIELDS,
    inherited_settings,
    journal,
    members,
    peer_states,
    tokens,
)
from tests.compatibility.write_records import records
from tests.compatibility.write_tls import served_certificate
from tests.support.effort import long_except, long_except_last, slow_except_last
from tests.support.polling import wait_until

pytestmark = pytest.mark.end_to_end

FORGOTTEN_S = 3_600
"""After this long, no node lists a failed ephemeral member, so only the records describe its losses."""
EXCUSED_S = 600
"""After this long, failed ephemeral members are forgotten too, but maintenance still excuses a failure."""
RENEWAL_DUE_S = 16 * 86_400


def from_both_sources(releases, ci_count):
    """Run a test on each release's data directory and backup.

    CI opens the newest `ci_count` data directories but only the newest backup, because `test_stored_data` restores
    backups much faster.
    """
    directories = long_except_last(ci_count, [(release, "data directory") for release in releases])
    backups = long_except_last(1, [(release, "backup") for release in releases])
    return pytest.mark.parametrize(("release", "source"), [*directories, *backups])


def check_members(agent, expected):
    """The member that was alive does not respond, so it is listed as failed after a while."""
    listed = members(agent.get)
    assert [listed[name] for name in ("n1", "crashed", "retired")] == [
        expected[name] for name in ("n1", "crashed", "retired")
    ]
    wait_until("the silent member fails", lambda: agent.sees("issuer", "failed"), 60)
    assert members(agent.get) == expected | {"issuer": expected["issuer"] | {"status": "failed"}}


def check_settings(agent, expected):
    shown = run_shoal("config", "show", "--json", "--data-dir", str(agent.data_dir))
    assert inherited_settings(shown.stdout) == expected
    assert agent.get("/v1/agent/members")["ServerRegion"] == expected["region"]
    assert agent.client("").exchange("GET", "/v1/cluster/members").status == 401


def check_tokens(agent, expected, source):
    kept = expected["tokens"] | ({"join": {}} if source == "backup" else {})  # a restore drops join tokens
    listed = tokens(agent.get)
    assert without_new_fields(listed, kept) == kept
    assert listed["join"].keys() == kept["join"].keys()
    for kind, status in (("valid", 200), ("revoked", 401)):
        assert agent.client(expected["secrets"][kind]).exchange("GET", "/v1/cluster/members").status == status


def check_journal(agent, expected):
    assert {entry["kind"] for entry in expected} == set(KINDS)
    assert list(map(without_new_fields, journal(agent.get), expected, strict=False)) == expected


def check_join_tokens_are_redeemed(agent, secrets):
    newcomer = AgentProcess("newcomer", agent.directory, ())
    newcomer.command = agent.command
    try:
        newcomer.start("--join-token", secrets["valid"])
        wait_until("the newcomer joins", lambda: agent.sees("newcomer", "alive"), 60)
    finally:
        newcomer.kill()


@from_both_sources(releases_since("0.2.0"), ci_count=7)
def test_agent_serves_what_the_released_member_stored(tmp_path, release, source):
    """Everything survives this start and the next. By the agent's clock, the archive is always a minute old."""
    agent = AgentProcess("n1", tmp_path, ("--tag", "role=n1"), bind=ADDRESSES["n1"])
    expected = unpack(f"{release}-member", source, agent, tmp_path)
    with silent_peers():
        set_clock_back(agent, expected["killed_at"])
        try:
            for _ in range(2):
                agent.kill()
                agent.start()
                wait_until("the agent has loaded its HTTP API", agent.view, 60)
                check_members(agent, expected["members"])
                check_settings(agent, expected["settings"])
                check_tokens(agent, expected, source)
                if source == "data directory":  # a backup omits the journal
                    check_journal(agent, expected["journal"])
            if source == "data directory":
                check_join_tokens_are_redeemed(agent, expected["join_secrets"])
        finally:
            agent.kill()


@pytest.mark.smoke
@pytest.mark.parametrize("release", slow_except_last(3, releases_since("0.3.0")))
def test_spooled_entries_join_the_journal_once(tmp_path, release):
    """They follow the entries of the database, and a second start does not repeat them."""
    agent = AgentProcess("n1", tmp_path, ("--tag", "role=n1"), bind=ADDRESSES["n1"])
    expected = unpack(f"{release}-member", "data directory", agent, tmp_path)
    assert [entry["name"] for entry in expected["spooled"]] == ["cache", "queue"]
    with silent_peers():
        set_clock_back(agent, expected["killed_at"])
        try:
            for _ in range(2):
                agent.kill()
                agent.start()
                wait_until("the agent has loaded its HTTP API", agent.view, 60)
                added = journal(agent.get)[len(expected["journal"]) :]
                registrations = [entry for entry in added if entry["event"] == "service-register"]
                assert [{key: entry[key] for key in SPOOLED_FIELDS} for entry in registrations] == expected["spooled"]
        finally:
            agent.kill()


@pytest.mark.parametrize("release", long_except_last(3, releases_since("0.3.0")))
def test_inherited_settings_survive_the_loss_of_the_database(tmp_path, release):
    """Without `state.db`, only `inherited.json` has the region and requires a token."""
    agent = AgentProcess("n1", tmp_path, (), bind=ADDRESSES["n1"])
    expected = unpack(f"{release}-member", "data directory", agent, tmp_path)
    for file in list(agent.data_dir.glob("state.db*")):  # releases before 0.10.0 also have a -shm file
        file.unlink()
    with silent_peers():
        set_clock_back(agent, expected["killed_at"])
        try:
            agent.start()
            wait_until("the agent has loaded its HTTP API", agent.view, 60)
            check_settings(agent, expected["settings"])
        finally:
            agent.kill()


@pytest.mark.parametrize("source", ["data directory", "backup"])
@pytest.mark.parametrize("release", long_except_last(3, releases_since("0.3.0")))
def test_peer_states_are_restored(tmp_path, release, source):
    agent = AgentProcess("n1", tmp_path, ())
    expected = unpack(f"{release}-member", source, agent, tmp_path)
    with closing(Store.open(agent.data_dir)) as store:
        assert peer_states(store) == expected["peer_states"] != {}


@pytest.mark.parametrize("source", ["data directory", "backup"])
@pytest.mark.parametrize("release", long_except_last(2, releases_since("0.13.0")))
def test_contact_of_a_dial_only_member_is_not_dialed(tmp_path, release, source):
    agent = AgentProcess("n1", tmp_path, ())
    unpack(f"{release}-member", source, agent, tmp_path)
    with closing(Store.open(agent.data_dir)) as store:
        is_dialable = {contact.name: contact.address.is_dialable for contact in store.load_contacts()}
    assert is_dialable == {"issuer": True, "crashed": False}


@pytest.fixture
def tls_cluster(tmp_path, release, source):
    """Yield the signer and the other host of a `write_tls` archive, not yet started, and `expected.json`."""
    config = tmp_path / "etc/shoal.toml"
    no_listeners = ("--consul-http", OFF, "--dns", OFF)
    signer = AgentProcess("issuer", tmp_path, ("--config", str(config), "--profile", "local", *no_listeners))
    host = AgentProcess("n1", tmp_path, no_listeners, bind=ADDRESSES["n1"])
    expected = unpack(f"{release}-tls", source, host, tmp_path)
    config.write_text(config.read_text().replace(expected["etc"], str(config.parent)))
    with silent_peers():
        try:
            yield signer, host, expected
        finally:
            signer.kill()
            host.kill()


@pytest.mark.parametrize("source", ["data directory"])
@pytest.mark.parametrize("release", long_except_last(3, releases_since("0.4.0")))
def test_stored_certificates_are_served(tls_cluster, tmp_path):
    """The host starts first, so it has no signer to ask."""
    signer, host, expected = tls_cluster
    ca_file = tmp_path / "etc/ca.pem"
    for agent in (host, signer):
        set_clock_back(agent, expected["killed_at"])
        agent.start()
        assert served_certificate(agent.url, ca_file) == expected["certificates"][agent.name] != ""
        assert run_shoal("keys", "ca", "--data-dir", str(agent.data_dir)).stdout == ca_file.read_text()


@from_both_sources(releases_since("0.4.0"), ci_count=5)
def test_stored_ca_renews_the_certificates(tls_cluster, tmp_path):
    signer, host, expected = tls_cluster

    def is_renewed(agent):
        served = served_certificate(agent.url, tmp_path / "etc/ca.pem")
        return served not in ("", expected["certificates"][agent.name])

    for agent in (host, signer):
        set_clock_back(agent, expected["killed_at"] + RENEWAL_DUE_S)
    host.start()
    signer.start(join=[host.gossip])
    wait_until("both have a new certificate", lambda: is_renewed(signer) and is_renewed(host), 60)


@pytest.fixture
def two_sites(tmp_path, release, source):
    """Yield the cluster of a `write_catalog` archive, not yet started, and the catalog that its n1 served."""
    cluster = Cluster(tmp_path, ("--profile", "local", "--consul-http", "127.0.0.1:0"))
    for name, datacenter in DATACENTERS.items():
        cluster.make(name, "--datacenter", datacenter)
    expected = unpack(f"{release}-catalog", source, cluster.seed, tmp_path)
    with silent_peers("n1"):  # every agent gets a new address
        for agent in cluster.agents:
            set_clock_back(agent, expected["killed_at"])
        try:
            yield cluster, expected["catalog"]
        finally:
            cluster.take_down()


def wait_served(agent, read, expected):
    """Wait until `read`, given a function that fetches JSON from the agent, returns the expected value."""
    get = Client(agent.listening["consul_http"], agent.token).get

    def is_served():
        with suppress(ClientError):  # an agent with a partial view rejects some lookups
            return read(get) == expected

    wait_until(f"{agent.name} serves {expected}", is_served, 60)


@pytest.mark.parametrize("source", ["data directory", pytest.param("backup", marks=pytest.mark.long)])
@pytest.mark.parametrize("release", long_except(releases_since("0.6.0"), "0.6.0", previous_release()))
def test_stored_external_nodes_and_losses_are_served(two_sites, release):
    """The stale agent starts first, to show that it has what n1's stored deregistration and dismissal must override."""
    cluster, expected = two_sites
    assert (set(expected["east"]), set(expected["west"]), expected["lost"]) == ({"printer", "db1"}, {"db1"}, ["queue"])
    stale = cluster.agent("stale")
    stale.start()
    wait_served(stale, lambda get: "scanner" in external_instances(get, "east"), True)
    # A member of 0.6.0 stores only its own losses.
    wait_served(stale, lost_services, ["cache"] if release == "0.6.0" else ["cache", "queue"])
    for _ in range(2):
        cluster.take_down()
        cluster.start_made()
        for agent in cluster.agents:
            wait_served(agent, catalog, expected)


@pytest.fixture
def survivors(tmp_path, release, archive, source, later_s):
    """Yield the cluster of a `write_records` or `write_endings` archive, not yet started, and `expected.json`."""
    cluster = Cluster(tmp_path, ("--profile", "local", "--consul-http", "127.0.0.1:0"))
    for name in ("n1", "stale"):
        cluster.make(name)
    expected = unpack(f"{release}-{archive}", source, cluster.seed, tmp_path)
    with silent_peers("n1"):  # every agent gets a new address
        for agent in cluster.agents:
            set_clock_back(agent, expected["killed_at"] + later_s)
        try:
            yield cluster, expected
        finally:
            cluster.take_down()


@pytest.mark.parametrize(
    ("source", "later_s"),
    [
        ("data directory", FORGOTTEN_S),
        pytest.param("data directory", 0, marks=pytest.mark.long),
        pytest.param("backup", FORGOTTEN_S, marks=pytest.mark.long),
    ],
)
@pytest.mark.parametrize("release", long_except_last(2, releases_since("0.7.0")))
@pytest.mark.parametrize("archive", ["records"])
def test_stored_records_outlive_their_authors(survivors):
    """The stale agent starts first, to show that it has what n1's tombstones, horizon and dismissal must override."""
    cluster, expected = survivors
    current, outdated = expected["n1"], expected["stale"]
    assert {kind: set(current[kind]) for kind in current} == {
        "external": {"printer"},
        "lost_at": {"queue", "web", "worker"},
        "expectations": {"api", "job-*", "pg"},
    }
    assert {kind: outdated[kind].keys() - current[kind].keys() for kind in outdated} == {
        "external": {"copier", "scanner"},
        "lost_at": {"cache"},
        "expectations": {"ftp"},
    }

    def records_with_n1_times(get):
        """Each member dates a failure or a leave by itself, and a newcomer may get either copy."""
        found = records(get)
        for name, time_on_n1 in current["lost_at"].items():
            if found["lost_at"].get(name) == outdated["lost_at"][name]:
                found["lost_at"][name] = time_on_n1
        return found

    stale = cluster.agent("stale")
    stale.start()
    wait_served(stale, records, outdated)

    for _ in range(2):
        cluster.take_down()
        cluster.start_made()
        for agent in cluster.agents:
            wait_served(agent, records_with_n1_times, current)

    newcomer = cluster.make("newcomer")
    newcomer.command = stale.command
    newcomer.start(join=[stale.gossip])
    wait_served(newcomer, records_with_n1_times, current)


@pytest.mark.parametrize("source", ["data directory", pytest.param("backup", marks=pytest.mark.long)])
@pytest.mark.parametrize(
    ("release", "archive", "later_s"),
    long_except_last(1, [(release, "endings", EXCUSED_S) for release in releases_since("0.8.0")]),
)
def test_stored_guesses_are_decided_once_there_is_a_peer(survivors):
    """Each agent first runs alone. Then n1's guess becomes a loss, and its ending of `batch` ends the other's guess."""
    cluster, expected = survivors
    current, outdated = expected["n1"], expected["stale"]
    assert (set(current["lost_at"]), set(outdated["lost_at"])) == ({"web"}, {"job"})
    n1, stale = cluster.agents

    def is_parked_excused(agent):
        return agent.metric("shoal_member_excused", datacenter="dc1", member="parked", reason="maintenance") == 1

    for agent in (n1, stale):
        agent.spawn()
    for agent in (n1, stale):
        agent.wait_listening()
        wait_served(agent, lost_at, expected[agent.name]["lost_at"])
        assert stored_guesses(agent.data_dir) == expected[agent.name]["stored"]["guesses"]
        wait_until("maintenance excuses `parked`", lambda agent=agent: is_parked_excused(agent), 60)

    assert stale.shoal("join", n1.gossip).returncode == 0
    settled = {id: ending | {"is_settled": True} for id, ending in current["stored"]["endings"].items()}
    for agent in (n1, stale):
        wait_served(agent, lost_at, current["lost_at"])
        wait_until("it has every ending", lambda agent=agent: stored_endings(agent.data_dir) == settled, 60)
        wait_until("it has no guess left", lambda agent=agent: not stored_guesses(agent.data_dir), 60)
