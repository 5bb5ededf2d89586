"""Pods and hosts on IPv4, IPv6 and dual-stack networks, each imitated in a network namespace."""

import shutil
import subprocess
from contextlib import ExitStack
from pathlib import Path

import pytest

from shoal.node.storage.key_file import write_key_file
from shoal.protocol.address import Address
from shoal.simulations.processes.child import child_environ
from shoal.simulations.processes.private_network import PrivateNetwork, why_no_network
from shoal.up.agent_log import find_event
from shoal.up.fork_server import COMMAND
from tests.deploy.manifest import pod_environ
from tests.support.http import request
from tests.support.polling import wait_until

pytestmark = pytest.mark.end_to_end

V4, V6, EGRESS = "10.9.0.1", "fd09::1", "169.254.172.2"
"""Some IPv6 clusters give each pod a link-local IPv4 address and default route, for outbound traffic only."""


@pytest.fixture
def stack():
    if reason := why_no_network() or ("" if shutil.which("ip") else "needs iproute2"):
        pytest.skip(reason)
    with PrivateNetwork() as network, network.inside(), ExitStack() as stack:
        yield stack


def configure(*hosts):
    """Give the namespace an interface that leads nowhere, with these addresses and their default routes."""
    commands = ["link add eth0 type veth peer name peer0", "link set eth0 up", "link set peer0 up"]
    for host in hosts:
        if ":" in host:
            commands += [f"address add {host}/64 dev eth0 nodad", "route add ::/0 dev eth0"]
        else:
            commands += [f"address add {host}/24 dev eth0", "route add 0.0.0.0/0 dev eth0"]
    if V6 not in hosts:
        commands.append("address delete ::1/128 dev lo")
    subprocess.run(["ip", "-batch", "-"], input="\n".join(commands), text=True, check=True)


def start(stack, directory, environ):
    """Start an agent without flags, and return its `listening` event and its environment."""
    environ = child_environ() | environ | {"SHOAL_DATA_DIR": str(directory / "data"), "SHOAL_LOG_JSON": "true"}
    log = directory / "log"
    with log.open("wb") as output:
        process = subprocess.Popen([*COMMAND, "agent"], stdout=output, env=environ)
    stack.callback(process.wait)
    stack.callback(process.kill)
    wait_until("it listens or exits", lambda: find_event(log, 0, "listening") or process.poll() is not None, 60)
    assert process.poll() is None, log.read_text()
    return find_event(log, 0, "listening"), environ


@pytest.mark.parametrize("hosts", [(V4,), (V6,), (V6, EGRESS), (V6, V4), (V4, V6)], ids=" ".join)
def test_pod_uses_its_primary_address(stack, tmp_path, hosts):
    configure(*hosts)
    write_key_file(tmp_path / "cluster.key")
    own = {"SHOAL_KEY_FILE": str(tmp_path / "cluster.key"), "SHOAL_JOIN": ""}
    listening, environ = start(stack, tmp_path, pod_environ("shoal-0", ip=hosts[0]) | own)
    assert listening["advertise"] == str(Address(hosts[0], 7946))
    assert request(f"http://{Address(hosts[0], 4646)}", "GET", "/readyz", timeout_s=20).status == 200
    subprocess.run([*COMMAND, "members"], env=environ, check=True, timeout=60)


@pytest.mark.parametrize(
    ("hosts", "advertised"), [((V6,), V6), ((V6, EGRESS), V6), ((V6, V4), V4), ((EGRESS,), EGRESS)], ids=str
)
def test_host_needs_no_address_settings(stack, tmp_path, hosts, advertised):
    configure(*hosts)
    subprocess.run([*COMMAND, "init", tmp_path / "etc"], env=child_environ(), check=True, timeout=60)
    settings = tmp_path / "etc/shoal.toml"  # serve other hosts at the suggested address, which depends on this host's
    settings.write_text(settings.read_text().replace("#http = ", "http = "))
    listening, _ = start(stack, tmp_path, {"SHOAL_CONFIG": str(tmp_path / "etc/shoal.toml")})
    assert listening["advertise"] == str(Address(advertised, 7946))
    assert request(f"http://{Address(advertised, 4646)}", "GET", "/readyz", timeout_s=20).status == 200


def add_privacy_address():
    """Give the namespace a stable address, and a temporary one that the kernel prefers as the source."""
    configure()
    for name, value in (("use_tempaddr", "2"), ("accept_dad", "0")):
        Path("/proc/sys/net/ipv6/conf/eth0", name).write_text(value)
    commands = f"address add {V6}/64 dev eth0 mngtmpaddr nodad\nroute add ::/0 dev eth0"
    subprocess.run(["ip", "-batch", "-"], input=commands, text=True, check=True)

    def is_source_temporary():
        route = subprocess.run(["ip", "route", "get", "2001:db8::1"], capture_output=True, text=True, check=True)
        return "src fd09:" in route.stdout and f"src {V6} " not in route.stdout

    wait_until("the kernel prefers the temporary address", is_source_temporary, 20)


@pytest.mark.parametrize("environ", [{}, {"SHOAL_BIND": "eth0"}], ids=["route", "interface"])
def test_host_with_privacy_addresses_advertises_its_stable_one(stack, tmp_path, environ):
    add_privacy_address()
    write_key_file(tmp_path / "cluster.key")
    own = {"SHOAL_KEY_FILE": str(tmp_path / "cluster.key")}
    listening, _ = start(stack, tmp_path, environ | own)
    assert listening["advertise"] == str(Address(V6, 7946))
