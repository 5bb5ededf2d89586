"""A real HAProxy with the manual's handler keeps the right servers through an upgrade, a rollback and a crash."""

import signal
from contextlib import ExitStack

import pytest

from shoal.simulations.processes.port_block import free_port
from shoal.up.fork_server import COMMAND
from tests.clients.client_process import find_program
from tests.deploy.manual import Manual
from tests.end_to_end.discovery.backends import routed_to
from tests.support.polling import hold_for, wait_until
from tests.support.programs import running

pytestmark = [pytest.mark.end_to_end, pytest.mark.long]

FILTER = "member-join,member-leave,member-failed,tag:role:web"
HOSTS = {number: f"127.0.0.{10 + number}" for number in range(1, 7)}
DEFAULTS = """
defaults
    mode http
    timeout connect 5s
    timeout client 5s
    timeout server 5s
"""
SITES = """
frontend sites
    bind {addresses}
    http-request return status 200 content-type text/plain lf-string %[dst]
"""
"""Every host serves its own address throughout, so a server that should have been removed still shows."""
BALANCER = """
frontend balancer
    bind 127.0.0.1:{port}
    default_backend web
backend web
    balance roundrobin
"""


@pytest.fixture
def balancer(tmp_path):
    """Run HAProxy, write the manual's script for it, and yield its port."""
    haproxy = find_program("haproxy")
    port, site_port = free_port(), free_port()
    addresses = ",".join(f"{host}:{site_port}" for host in HOSTS.values())
    (tmp_path / "sites.cfg").write_text(DEFAULTS + SITES.format(addresses=addresses))
    for name in ("base.cfg", "haproxy.cfg"):
        (tmp_path / name).write_text(DEFAULTS + BALANCER.format(port=port))

    with ExitStack() as stack:
        stack.enter_context(running([haproxy, "-db", "-f", "sites.cfg"], cwd=tmp_path))
        master = stack.enter_context(
            running([haproxy, "-W", "-db", "-f", "haproxy.cfg"], cwd=tmp_path, process_group=0)
        )
        wait_until("HAProxy listens", lambda: routed_to(port))
        [script] = Manual().blocks("docs/handlers.md", "Example: HAProxy")
        script = script.replace("/etc/haproxy", str(tmp_path)).replace(":8080", f":{site_port}")
        # Like systemctl, wait for the reload: HAProxy ignores the signal during another one.
        script = script.replace("sudo systemctl reload haproxy", f"kill -USR2 {master.pid}; sleep 1")
        (tmp_path / "update.sh").write_text(script)
        yield port


def test_haproxy_keeps_the_right_servers(balancer, cluster, released, tmp_path):
    seed = cluster.make("seed")
    agent = cluster.make("lb", "--event-handler", f"{FILTER}=sh {tmp_path}/update.sh")
    webs = {number: cluster.make(f"web{number}", "--tag", "role=web") for number in HOSTS}
    seed.start()

    def join(*numbers):
        for number in numbers:
            webs[number].bind = f"{HOSTS[number]}:{webs[number].bind.rpartition(':')[2]}"
            webs[number].start("--rejoin-after-leave", join=[seed.gossip])

    def leave(number, seen_by=seed):
        webs[number].send_signal(signal.SIGINT)
        wait_until(f"web{number} leaves", lambda: seen_by.sees(f"web{number}", "left"))

    def stop():
        agent.send_signal(signal.SIGTERM)
        assert agent.wait_end() == 0

    def start(command):
        agent.command = command
        agent.start(join=[seed.gossip])

    def routes_to(*numbers):
        def is_right():
            return {routed_to(balancer) for _ in range(2 * len(HOSTS))} == {HOSTS[number] for number in numbers}

        wait_until(f"HAProxy routes to {numbers}", is_right, 60)
        hold_for(4, f"HAProxy routes to {numbers}", is_right)  # longer than an event is held

    join(1, 2, 3, 4)
    start(released)
    routes_to(1, 2, 3, 4)

    stop()
    leave(1)
    start(COMMAND)
    join(5)
    routes_to(2, 3, 4, 5)

    stop()
    leave(2)
    start(released)
    routes_to(3, 4, 5)

    # The ledger is now out of date in both directions.
    leave(3)
    join(1, 6)
    routes_to(1, 4, 5, 6)
    stop()
    leave(6)
    start(COMMAND)
    routes_to(1, 4, 5)

    leave(4, seen_by=agent)
    agent.kill()  # while the leave is held
    start(COMMAND)
    routes_to(1, 5)
    assert not agent.contained_errors()
