"""A node that has left, and is started again with the variables of the systemd unit."""

import signal

import pytest

from shoal.simulations.processes.cluster import Cluster
from tests.support.polling import hold_for, wait_until

pytestmark = pytest.mark.end_to_end


@pytest.fixture
def cluster(tmp_path):
    cluster = Cluster(tmp_path, ())
    yield cluster
    cluster.take_down()


@pytest.fixture
def seed(cluster):
    seed = cluster.make("n1")
    seed.start()
    return seed


@pytest.fixture
def host(cluster, seed, tmp_path):
    """A member that joined with a token, which is still in its file."""
    host = cluster.make("n2")
    host.environ = {"SHOAL_STAY_OUT": "true", "NOTIFY_SOCKET": str(tmp_path / "notify")}
    host.options += ("--join-token-file", str(tmp_path / "join.token"))
    give_token(seed, host)
    host.start()
    wait_seen(seed, "alive")
    return host


def give_token(seed, host, *options):
    path = host.directory / "join.token"
    path.touch(0o600)
    path.write_text(seed.shoal("join-token", "create", *options).stdout)


def wait_seen(seed, status):
    wait_until(f"n2 is {status}", lambda: seed.sees("n2", status))


def stop(agent):
    agent.send_signal(signal.SIGTERM)
    assert agent.wait_end() == 0


def leave(seed, host):
    assert host.shoal("leave").returncode == 0
    assert host.wait_end() == 0
    wait_seen(seed, "left")


def assert_stays_out(seed, host):
    hold_for(1.5, "n2 stays out", lambda: seed.sees("n2", "left") and host.statuses() == {"n2": "left"})


def test_only_a_join_brings_it_back(seed, host):
    leave(seed, host)
    host.start(join=[seed.gossip])
    stop(seed)
    seed.start(join=[host.gossip])
    assert_stays_out(seed, host)
    stop(host)
    host.start()
    assert_stays_out(seed, host)
    assert host.shoal("join", seed.gossip).returncode == 0
    wait_seen(seed, "alive")
    stop(host)
    host.start()
    wait_until("n2 is still a member", lambda: host.statuses() == {"n1": "alive", "n2": "alive"})


def test_new_token_brings_it_back_once(seed, host):
    leave(seed, host)
    give_token(seed, host, "--uses", "5")
    host.start()
    wait_seen(seed, "alive")
    leave(seed, host)
    host.start()
    assert_stays_out(seed, host)


def test_unused_token_from_before_the_leave_is_not_new(seed, host):
    stop(host)
    give_token(seed, host)
    host.start()
    wait_until("n2 has synced", lambda: host.sees("n1", "alive"))
    leave(seed, host)
    host.start()
    assert_stays_out(seed, host)


def test_new_token_that_cannot_be_redeemed_does_not_stop_the_agent(seed, host):
    leave(seed, host)
    give_token(seed, host)
    stop(seed)
    host.start()
    assert host.statuses() == {"n2": "left"}
    assert "ignoring the join token" in host.messages()


def test_rejoin_after_leave_overrides_the_unit(seed, host):
    leave(seed, host)
    host.start("--rejoin-after-leave")
    wait_seen(seed, "alive")


def test_node_that_leaves_at_every_stop_returns_after_a_restart(seed, host):
    stop(host)
    host.start("--leave-on-terminate")
    wait_until("n2 has synced", lambda: host.sees("n1", "alive"))
    stop(host)
    wait_seen(seed, "left")
    host.start("--leave-on-terminate")
    wait_seen(seed, "alive")


@pytest.mark.parametrize("source", ["flag", "variable without systemd"])
def test_stay_out_that_is_not_the_units_overrides_rejoin_after_leave(seed, host, source):
    leave(seed, host)
    if source != "flag":
        del host.environ["NOTIFY_SOCKET"]
    host.start("--rejoin-after-leave", *(["--stay-out"] if source == "flag" else []))
    assert_stays_out(seed, host)
