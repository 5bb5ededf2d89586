"""An address at which a member has reached a node stays, whatever outage follows."""

import json
import signal
import time

import pytest

from shoal.benchmarks.release import commit_of, previous_release
from shoal.simulations.processes.agent_process import AgentProcess
from tests.end_to_end.addresses.rented_hosts import (
    PORT,
    SETTLE_S,
    STATEFUL_FIREWALL,
    STATELESS_FIREWALL,
    private,
    public,
)
from tests.support.environment import export
from tests.support.polling import hold_for, wait_until

pytestmark = [pytest.mark.end_to_end, pytest.mark.long]

PUBLIC = [public(number) for number in (1, 2, 3)]
SEED = f"{private(1)}:{PORT}"
PROOF_S = 5
"""Members connect to a node within a second."""
CHECKS_S = 25
"""Long enough for two of the node's looks at its addresses."""
OUTAGE_S = 75
"""Long enough for three suspicions, a trial's patience and a look at the addresses."""


def form(hosts):
    """Start a cluster on the default route's network, whose seed is named on the other one. Return n3."""
    hosts.agent(1).start()
    for number in (2, 3):
        hosts.agent(number).start(join=[SEED])
    wait_until("all are alive", lambda: hosts.are_at(*PUBLIC), SETTLE_S)
    time.sleep(PROOF_S)
    return hosts.cluster.agent("n3")


def stop(agent):
    agent.send_signal(signal.SIGTERM)
    agent.wait_end()


def own_host(agent):
    wait_until(f"{agent.name} serves its members", agent.view, SETTLE_S)
    return agent.rows()[agent.name]["address"].rpartition(":")[0].strip("[]")


def add_interface(hosts, number, name, address):
    hosts.configure(number, f"link add {name} up type veth peer name {name}p", f"link set {name}p up")
    hosts.configure(number, f"addr add {address}/24 dev {name}")


def start_vpn(hosts, number):
    add_interface(hosts, number, "vpn0", "10.8.0.2")
    hosts.configure(number, "route add default via 10.8.0.1 metric 10")


@pytest.mark.parametrize("restarts", [False, True])
def test_blocked_port_moves_nobody(hosts, restarts):
    agent = form(hosts)
    hosts.configure(3, f"route add {public(0)}/25 via {private(1)}")  # a second path to the members
    hosts.filter(STATELESS_FIREWALL, 3)
    if restarts:
        stop(agent)
        agent.start(join=[SEED])
    hold_for(OUTAGE_S, "no address changes", lambda: not hosts.moves())
    hosts.configure(3, f"route del {public(0)}/25")
    hosts.filter("flush ruleset", 3)
    wait_until("all are back", lambda: hosts.are_at(*PUBLIC), SETTLE_S)


@pytest.mark.parametrize("firewall", [STATEFUL_FIREWALL, STATELESS_FIREWALL], ids=["stateful", "stateless"])
def test_later_firewall_is_reported_and_takes_one_start_with_advertise(hosts, firewall):
    agent = form(hosts)
    stop(agent)
    hosts.filter(firewall, 3)
    agent.start(join=[SEED])
    wait_until("the log names the setting", lambda: "--advertise" in agent.messages(), SETTLE_S)

    def is_reported(asked):
        return "--advertise" in json.dumps(asked.ask("GET", "/v1/cluster/status").json())

    wait_until("status names the setting", lambda: is_reported(agent), SETTLE_S)
    assert own_host(agent) == public(3)

    hosts.filter("flush ruleset", 3)
    hosts.filter(STATEFUL_FIREWALL, 3)
    stop(agent)
    agent.start("--advertise", private(3))
    wait_until("n3 has moved", lambda: hosts.are_at(*PUBLIC[:2], private(3)), SETTLE_S)
    time.sleep(PROOF_S)
    stop(agent)
    agent.start()
    assert own_host(agent) == private(3)


def test_new_lease_ends_the_use_of_the_second_link(hosts):
    agent = form(hosts)
    hosts.configure(3, "addr flush dev pub0", f"route add default via {private(254)} metric 600")
    wait_until("n3 uses its other link", lambda: own_host(agent) == private(3), SETTLE_S)
    hosts.configure(3, f"addr add {public(33)}/24 dev pub0", f"route add default via {public(254)} metric 100")
    wait_until("n3 uses its new lease", lambda: hosts.are_at(*PUBLIC[:2], public(33)), 40)
    stop(agent)
    agent.start()
    assert own_host(agent) == public(33)


def test_substitute_stays_while_a_vpn_and_a_bridge_come_and_go(hosts):
    agent = form(hosts)
    renumber = ("addr flush dev pub0", f"addr add {public(33)}/24 dev pub0")
    hosts.configure(3, *renumber, f"route add default via {public(254)} metric 100")
    wait_until("n3 uses its new lease", lambda: hosts.are_at(*PUBLIC[:2], public(33)), SETTLE_S)
    for change in (
        lambda: add_interface(hosts, 3, "docker0", "172.17.0.1"),
        lambda: start_vpn(hosts, 3),
        lambda: (stop(agent), agent.start()),
        lambda: hosts.configure(3, "link del vpn0", "link del docker0"),
    ):
        change()
        hold_for(CHECKS_S / 2, "n3 keeps its address", lambda: own_host(agent) == public(33))


def test_address_from_a_time_alone_is_not_returned_to(hosts):
    start_vpn(hosts, 3)
    agent = hosts.agent(3)
    agent.start()
    assert own_host(agent) == "10.8.0.2"
    stop(agent)
    hosts.configure(3, "link del vpn0")
    hosts.agent(1).start()
    agent.start(join=[f"{public(1)}:{PORT}"])
    time.sleep(PROOF_S)
    start_vpn(hosts, 3)
    hold_for(CHECKS_S, "n3 keeps its address", lambda: own_host(agent) == public(3))


def test_existing_member_moves_to_ipv6_as_the_manual_says(hosts):
    hosts.add_ipv6()
    agent = form(hosts)
    stop(agent)
    agent.bind = f"[::]:{PORT}"
    agent.start()
    assert own_host(agent) == public(3)
    assert "--advertise" in agent.messages()

    stop(agent)
    agent.start("--advertise", public(3, 6))
    wait_until("n3 has moved", lambda: hosts.are_at(*PUBLIC[:2], public(3, 6)), SETTLE_S)
    time.sleep(PROOF_S)
    stop(agent)
    agent.start()
    assert own_host(agent) == public(3, 6)


@pytest.fixture
def without_bind(monkeypatch):
    """Start every agent without `--bind`, so that it chooses its IP version."""
    arguments = AgentProcess.arguments

    def omit_bind(*given):
        words = arguments(*given)
        del words[words.index("--bind") : words.index("--bind") + 2]
        return words

    monkeypatch.setattr(AgentProcess, "arguments", omit_bind)


def test_ipv6_member_that_gains_an_ipv4_route_stays_on_ipv6(hosts, without_bind):
    hosts.add_ipv6()
    for number in (1, 2):
        hosts.configure(number, f"addr del {public(number)}/24 dev pub0")
    hosts.agent(1).start()
    agent = hosts.agent(2)
    agent.start(join=[f"[{public(1, 6)}]:{PORT}"])
    wait_until("both use IPv6", lambda: hosts.are_at(public(1, 6), public(2, 6)), SETTLE_S)
    stop(agent)
    hosts.configure(2, f"route add default via {private(254)}")
    agent.start()
    assert own_host(agent) == public(2, 6)


def test_lone_host_that_started_before_its_ipv4_lease_takes_it_at_a_restart(hosts, without_bind):
    hosts.add_ipv6()
    hosts.configure(1, f"addr del {public(1)}/24 dev pub0")
    agent = hosts.agent(1)
    agent.start()
    hosts.configure(1, f"route add default via {private(254)}")
    hold_for(CHECKS_S / 2, "n1 stays on IPv6", lambda: own_host(agent) == public(1, 6))
    stop(agent)
    agent.start()
    assert own_host(agent) == private(1)


@pytest.mark.parametrize("is_seed", [False, True])
def test_host_that_started_before_its_lease_takes_ipv4_in_an_ipv4_cluster(hosts, without_bind, is_seed):
    """The private network lets n2 join before its lease, so the members have time to reach it over IPv6."""
    hosts.add_ipv6()
    hosts.configure(2, f"addr del {public(2)}/24 dev pub0")
    if is_seed:
        hosts.agent(2).start()
        hosts.agent(1).start(join=[f"[{public(2, 6)}]:{PORT}"])
    else:
        hosts.agent(1).start()
        hosts.agent(2).start(join=[SEED, f"[{public(1, 6)}]:{PORT}"])
    wait_until("n2 uses IPv6", lambda: hosts.are_at(public(1), public(2, 6)), SETTLE_S)
    time.sleep(PROOF_S)
    hosts.configure(2, f"addr add {public(2)}/24 dev pub0", f"route add default via {public(254)}")
    wait_until("n2 uses its lease", lambda: hosts.are_at(*PUBLIC[:2]), SETTLE_S)
    assert len(hosts.moves()) == 1
    assert not hosts.verdicts()


def test_upgrade_and_rollback_keep_the_address(hosts, tmp_path):
    """The members stay on the default route's network, so only the stored list leads n3 to its address."""
    source = export(commit_of(previous_release()), tmp_path)
    hosts.configure(3, f"route add default via {private(254)} metric 50")
    agent = hosts.agent(3)
    current = agent.command
    released = ("env", f"PYTHONPATH={source}", current[0], "-P", "-m", "shoal")
    hosts.agent(1).start()
    agent.command = released
    agent.start(join=[f"{public(1)}:{PORT}"])
    hosts.configure(3, f"route del default via {private(254)}")
    for command in (current, released, current):
        time.sleep(PROOF_S)
        stop(agent)
        agent.command = command
        agent.start()
        assert own_host(agent) == private(3)
