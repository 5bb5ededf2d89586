"""`--discover` on hosts in network namespaces. Only child processes, started inside one, may use multicast."""

import json
import signal
import socket
import subprocess
import sys
from functools import partial

import pytest

from shoal.node.storage.key_file import write_key_file
from shoal.simulations.processes.agent_process import AgentProcess
from shoal.simulations.processes.network import NamespaceNetwork, address_of, inside, why_not
from tests.support import ROOT
from tests.support.polling import hold_for, wait_until

pytestmark = pytest.mark.end_to_end

QUERY = """
import json, socket, sys, dns.message
own, target = sys.argv[1:]
with socket.socket(type=socket.SOCK_DGRAM) as sock:
    sock.setsockopt(socket.IPPROTO_IP, socket.IP_MULTICAST_IF, socket.inet_aton(own))
    sock.settimeout(1.5)
    sock.sendto(dns.message.make_query("_shoal._tcp.local.", "PTR").to_wire(), (target, 5353))
    found = set()
    try:
        for _ in range(20):
            data = sock.recv(9000)
            start = data.index(b"addr=")
            found.add(data[start + 5 : start + data[start - 1]].decode())
    except TimeoutError:
        print(json.dumps(sorted(found)))
"""

EMBEDDED = """
import sys, threading, time, shoal, shoal.blocking
bind, directory, key = sys.argv[1:]
config = shoal.Config.lan(name="embedded", bind=bind, data_dir=directory, key_file=key, discover="prod")
with shoal.blocking.Cluster(config) as node:
    deadline = time.monotonic() + 30
    while len(node.members()) < 2 and time.monotonic() < deadline:
        time.sleep(0.05)
    print(*sorted(member.name for member in node.members()))
print("threads:", *(thread.name for thread in threading.enumerate() if "_run_loop" in thread.name))
"""


class Lan:
    def __init__(self, network, directory):
        self.network = network
        self.directory = directory
        self.agents = []

    def key(self, name="cluster"):
        path = self.directory / f"{name}.key"
        if not path.exists():
            write_key_file(path)
        return str(path)

    def start(self, host, name=None, *, key="cluster", discover="prod", bind=None):
        directory = self.directory / str(len(self.agents))
        directory.mkdir()
        agent = AgentProcess(
            name or f"n{host}",
            directory,
            ("--key-file", self.key(key), "--discover", discover),
            bind=bind or f"{address_of(host)}:7946",
            http_bind=f"127.0.0.1:{8000 + len(self.agents)}",
            run_in=partial(inside, self.network.hosts[host - 1]),
            ask_from=partial(inside, self.network.hosts[host - 1]),
        )
        self.agents.append(agent)
        agent.start()
        return agent

    def python(self, host, program, *arguments):
        command = [*self.network.launcher(host), sys.executable, "-c", program, *arguments]
        done = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, timeout=60, check=False)
        assert (done.returncode, done.stderr) == (0, "")
        return done.stdout

    def announced(self, target="224.0.0.251"):
        """Return the addresses that a query from the last host finds."""
        return json.loads(self.python(4, QUERY, address_of(4), target))


@pytest.fixture
def lan(tmp_path):
    if reason := why_not():
        pytest.skip(reason)
    lan = Lan(NamespaceNetwork(4), tmp_path)
    try:
        yield lan
    finally:
        for agent in lan.agents:
            agent.kill()
        lan.network.take_down()


def is_ready(agent):
    return agent.ask("GET", "/readyz").status == 200


def wait_cluster(*agents, timeout_s=30):
    expected = dict.fromkeys((agent.name for agent in agents), "alive")
    wait_until("they form one cluster", lambda: all(agent.statuses() == expected for agent in agents), timeout_s)


def warnings(agent):
    return [entry for entry in agent.log() if entry["level"].lower() in ("warning", "error")]


def test_nodes_find_each_other_and_stay_out_after_leaving(lan):
    first = lan.start(1)
    wait_until("the first node is ready alone", lambda: is_ready(first))
    second = lan.start(2)
    wait_cluster(first, second)
    assert lan.announced() == [first.bind, second.bind]

    assert second.shoal("leave", "--stay").returncode == 0
    wait_until("it stops announcing", lambda: lan.announced() == [first.bind])
    hold_for(2, "it stays out", lambda: first.sees("n2", "left") and second.statuses() == {"n2": "left"})
    assert second.shoal("join", first.bind).returncode == 0
    wait_until("it announces again", lambda: lan.announced() == [first.bind, second.bind])

    second.send_signal(signal.SIGINT)
    assert second.wait_end() == 0
    second.start()
    wait_cluster(first, second)
    assert warnings(first) == warnings(second) == []
    assert second.stderr() == ""


def test_embedded_node(lan):
    lan.start(1)
    output = lan.python(2, EMBEDDED, f"{address_of(2)}:7946", str(lan.directory / "embedded"), lan.key())
    assert output.splitlines() == ["embedded n1", "threads:"]


@pytest.mark.long
def test_other_keys_and_names_stay_apart(lan):
    agents = [lan.start(1), lan.start(2, key="other"), lan.start(3, discover="test")]
    wait_until("both are rejected", lambda: warnings(agents[0]) and warnings(agents[1]))
    wait_until("all are ready", lambda: all(map(is_ready, agents)))
    hold_for(8, "all stay alone", lambda: all(agent.statuses() == {agent.name: "alive"} for agent in agents))
    each_direction = ["shoal.join", "shoal.stream"]  # it was rejected, and it rejected the other
    loggers = [sorted(entry["logger"] for entry in warnings(agent)) for agent in agents]
    assert loggers == [each_direction, each_direction, []]
    wait_cluster(agents[0], lan.start(4))


@pytest.mark.long
def test_duplicate_name_is_not_pulled_in(lan):
    first, second = lan.start(1), lan.start(2)
    wait_cluster(first, second)
    duplicate = lan.start(3, "n2")
    wait_until("it is rejected", lambda: b"node's name" in duplicate.ask("GET", "/readyz").body)
    hold_for(8, "it stays out", lambda: len(first.statuses()) == 2 and not is_ready(duplicate))


@pytest.mark.long
def test_groups_that_formed_apart_merge(lan):
    lan.network.cut([1, 2], [3, 4])
    lan.network.cut([3, 4], [1, 2])
    agents = [lan.start(host) for host in (1, 2, 3, 4)]
    wait_cluster(*agents[:2])
    wait_cluster(*agents[2:])
    hold_for(6, "the first queries pass", lambda: len(agents[0].statuses()) == 2)
    lan.network.heal()
    wait_cluster(*agents, timeout_s=90)


@pytest.mark.long
def test_loopback_is_not_announced_to_other_hosts(lan):
    local = [lan.start(1, f"local{port}", bind=f"127.0.0.1:{port}") for port in (7001, 7002)]
    wait_cluster(*local)
    assert lan.announced() == lan.announced(address_of(1)) == []
    outer = lan.start(1)
    wait_until("it is announced alone", lambda: lan.announced() == [outer.bind])
    wait_until("it is ready", lambda: is_ready(outer))
    assert outer.statuses() == {"n1": "alive"}


@pytest.mark.long
def test_ipv6(lan):
    for host in (1, 2):
        command = ["ip", "addr", "add", f"fd00::{host}/64", "dev", "eth0", "nodad"]
        subprocess.run([*lan.network.launcher(host), *command], check=True)
    wait_cluster(*(lan.start(host, bind=f"[fd00::{host}]:7946") for host in (1, 2)))


@pytest.mark.long
def test_wildcard_bind_announces_the_current_address(lan):
    lan.network.lease(1, address_of(1))
    lan.start(1, bind="0.0.0.0:7946")
    wait_until("it is announced", lambda: lan.announced() == [f"{address_of(1)}:7946"])
    lan.network.lease(1, address_of(9))
    wait_until("the new address is announced", lambda: lan.announced() == [f"{address_of(9)}:7946"], 60)


@pytest.mark.long
def test_busy_port_is_retried(lan):
    with inside(lan.network.hosts[0]), socket.socket(type=socket.SOCK_DGRAM) as holder:
        holder.bind(("", 5353))
        first = lan.start(1)
        wait_until("it warns and is ready", lambda: warnings(first) and is_ready(first))
    wait_cluster(first, lan.start(2))


@pytest.mark.long
@pytest.mark.parametrize("index", [101, 100], ids=["new index", "same index"])
def test_recreated_interface_is_used(lan, index):
    def ip(*commands):
        subprocess.run(
            [*lan.network.launcher(1), "ip", "-batch", "-"], input="\n".join(commands), text=True, check=True
        )

    attach = ("link set eth0 master lan0", f"addr add {address_of(1)}/24 dev lan0", "link set lan0 up")
    ip("addr flush dev eth0", "link add name lan0 index 100 type bridge", *attach)
    first = lan.start(1)
    wait_until("it is announced", lambda: is_ready(first) and lan.announced() == [first.bind])
    ip("link del lan0", f"link add name lan0 index {index} type bridge", *attach)
    wait_until("it is announced again", lambda: lan.announced() == [first.bind], 100 if index == 100 else 30)
    wait_cluster(first, lan.start(2))
