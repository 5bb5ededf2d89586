"""An agent that chooses its own address finds the one at which the members reach it, and keeps that."""

import signal

import pytest

from tests.end_to_end.addresses.rented_hosts import (
    PORT,
    SETTLE_S,
    STATEFUL_FIREWALL,
    STATELESS_FIREWALL,
    private,
    public,
)
from tests.support.effort import long_cases
from tests.support.polling import hold_for, wait_until
from tests.support.programs import run

pytestmark = pytest.mark.end_to_end

PRIVATE = [private(number) for number in (1, 2, 3)]


def join_together(hosts, seed, **listening):
    joiners = [hosts.agent(number, **listening) for number in (2, 3)]
    for agent in joiners:
        agent.spawn(join=[seed])
    for agent in joiners:
        agent.wait_listening()


def restart(agent, between=lambda: None):
    agent.send_signal(signal.SIGTERM)
    agent.wait_end()
    between()
    agent.start()


@pytest.mark.parametrize("version", [4, *long_cases(6)])
def test_joiners_take_their_private_addresses(hosts, version):
    hosts.filter(STATEFUL_FIREWALL)
    listening = {}
    seed = f"{private(1)}:{PORT}"
    if version == 6:
        hosts.add_ipv6()
        listening = {"bind": f"[::]:{PORT}"}
        seed = f"[{private(1, 6)}]:{PORT}"
    hosts.agent(1, "--advertise", seed, **listening).start()
    join_together(hosts, seed, **listening)
    expected = [private(number, version) for number in (1, 2, 3)]
    wait_until("all have private addresses", lambda: hosts.are_at(*expected), SETTLE_S)
    assert not hosts.verdicts()
    assert len(hosts.moves()) == 2


@pytest.mark.long
@pytest.mark.parametrize("firewall", [STATEFUL_FIREWALL, STATELESS_FIREWALL], ids=["stateful", "stateless"])
def test_first_host_follows(hosts, firewall):
    hosts.filter(firewall)
    hosts.agent(1).start()
    join_together(hosts, f"{private(1)}:{PORT}")
    wait_until("all have private addresses", lambda: hosts.are_at(*PRIVATE), 60)
    hold_for(30, "each has moved once", lambda: len(hosts.moves()) == 3)
    assert hosts.are_at(*PRIVATE)


def form_on_private_network(hosts):
    """Give the private network the default route, as for a machine with Ethernet and a second link."""
    for number in (1, 2, 3):
        hosts.configure(number, f"route add default via {private(254)} metric 50")
    hosts.agent(1).start()
    join_together(hosts, f"{private(1)}:{PORT}")
    wait_until("all have private addresses", lambda: hosts.are_at(*PRIVATE), SETTLE_S)
    return hosts.cluster.agent("n3")


@pytest.mark.long
@pytest.mark.parametrize("restarts", [False, True])
def test_agent_returns_to_an_address_that_its_host_had_lost(hosts, restarts):
    agent = form_on_private_network(hosts)
    hosts.configure(3, "addr flush dev eth0")
    wait_until("n3 uses its other link", lambda: agent.rows()["n3"]["address"].startswith(public(3)), SETTLE_S)
    if restarts:
        restart(agent)
    hosts.configure(3, f"addr add {private(3)}/24 dev eth0")
    wait_until("n3 is back at its address", lambda: hosts.are_at(*PRIVATE), 40)


@pytest.mark.long
def test_agent_that_starts_while_its_link_is_down_uses_the_other_for_that_long(hosts):
    agent = form_on_private_network(hosts)
    restart(agent, between=lambda: hosts.configure(3, "link set eth0 down"))
    assert agent.rows()["n3"]["address"] == f"{public(3)}:{PORT}"
    hosts.configure(3, "link set eth0 up")
    wait_until("n3 is back at its address", lambda: hosts.are_at(*PRIVATE), 40)


def test_agent_without_members_keeps_its_address_too(hosts):
    agent = hosts.agent(1)
    agent.start()
    restart(agent, between=lambda: hosts.configure(1, f"route add default via {private(254)} metric 50"))
    assert agent.rows()["n1"]["address"] == f"{public(1)}:{PORT}"


def test_restart_keeps_the_address_despite_a_new_default_route(hosts):
    hosts.filter(STATEFUL_FIREWALL)
    agent = form_on_private_network(hosts)
    restart(agent, between=lambda: hosts.configure(3, f"route delete default via {private(254)}"))
    assert agent.rows()["n3"]["address"] == f"{private(3)}:{PORT}"
    wait_until("n3 is alive", lambda: hosts.are_at(*PRIVATE), SETTLE_S)
    assert not hosts.moves()


def test_restart_drops_a_former_address_that_can_still_be_bound(hosts):
    """Hosts with floating addresses let any address be bound, so that a standby's servers can start."""
    agent = form_on_private_network(hosts)
    run(*hosts.network.launcher(3), "sh", "-c", "echo 1 >/proc/sys/net/ipv4/ip_nonlocal_bind", check=True)
    renumber = ("addr flush dev eth0", f"addr add {private(33)}/24 dev eth0", f"route add default via {private(254)}")
    restart(agent, between=lambda: hosts.configure(3, *renumber))
    assert agent.rows()["n3"]["address"] == f"{private(33)}:{PORT}"


@pytest.mark.long
def test_seed_does_not_take_the_floating_address_through_which_it_was_joined(hosts):
    hosts.filter(STATEFUL_FIREWALL)
    hosts.configure(1, f"addr add {private(100)}/24 dev eth0")
    hosts.agent(1).start()
    join_together(hosts, f"{private(100)}:{PORT}")
    wait_until("all have their own private addresses", lambda: hosts.are_at(*PRIVATE), 60)


@pytest.mark.long
def test_move_that_does_not_help_is_undone(hosts):
    hosts.filter(STATEFUL_FIREWALL.replace("iifname pub0", "iifname != lo"), 2)
    hosts.filter(STATELESS_FIREWALL, 1)
    hosts.agent(1, "--advertise", private(1)).start()
    hosts.filter("insert rule inet firewall input iifname eth0 meta l4proto udp drop", 2)
    agent = hosts.agent(2)
    agent.start(join=[f"{private(1)}:{PORT}"])
    wait_until("n2 has moved and returned", lambda: len(hosts.moves()) == 2, SETTLE_S)
    assert "no member reaches the new address either" in hosts.moves()[1]
    hold_for(45, "n2 stays", lambda: agent.rows()["n2"]["address"].startswith(public(2)))
