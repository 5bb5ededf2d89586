"""Inherited sockets whose addresses differ from the settings. Each test has a network namespace of its own."""

import shutil
import signal
import socket
import subprocess
from contextlib import ExitStack
from ipaddress import ip_address
from socket import SO_RCVBUF, SOCK_DGRAM, SOCK_STREAM, SOL_SOCKET

import dns.exception
import dns.message
import dns.query
import pytest
import trio

from shoal.node.config.config import Config
from shoal.node.runtime.sockets import bind_socket
from shoal.node.startup import bring_up
from shoal.protocol.address import Address
from shoal.simulations.processes.child import child_environ, start_activated
from shoal.simulations.processes.cluster import Cluster
from shoal.simulations.processes.private_network import PrivateNetwork, why_no_network
from tests.support.polling import wait_until

pytestmark = pytest.mark.end_to_end

HTTP, DNS, RPC = 4646, 8600, 7373
OUTER_4, OUTER_6 = "10.9.0.1", "fd09::1"
HOSTS = ("127.0.0.1", "::1", OUTER_4, OUTER_6)
SO_RCVBUFFORCE = 33
TIMEOUT_S = 20


@pytest.fixture
def stack():
    if reason := why_no_network() or ("" if shutil.which("ip") else "needs iproute2"):
        pytest.skip(reason)
    with PrivateNetwork() as network, network.inside(), ExitStack() as stack:
        add_address(OUTER_4)
        add_address(OUTER_6)
        yield stack


@pytest.fixture
def cluster(tmp_path, stack):
    cluster = Cluster(tmp_path, ())
    stack.callback(cluster.take_down)
    return cluster


@pytest.fixture
def hold(stack):
    """Open a socket as systemd does. `::` includes IPv4."""

    def hold(host, port, kind=SOCK_STREAM, ipv6_only=False):
        held = stack.enter_context(bind_socket(Address(host, port), kind, ipv6_only, backlog=1000))
        held.setblocking(True)
        return held

    return hold


@pytest.fixture
def agent(cluster):
    agent = cluster.make("n1")
    agent.is_forked = False
    return agent


def add_address(host):
    subprocess.run(["ip", "address", "add", host, "dev", "lo", *(["nodad"] if ":" in host else [])], check=True)


def serves_http(host, port=HTTP):
    """Return whether a request gets a response. A connection that hangs is an error."""
    try:
        with socket.create_connection((host, port), TIMEOUT_S) as connection:
            connection.sendall(b"GET /livez HTTP/1.1\r\nHost: localhost\r\n\r\n")
            return connection.recv(12) == b"HTTP/1.1 200"
    except ConnectionError:
        return False


def serves_dns(host, send, timeout_s):
    try:
        return bool(send(dns.message.make_query("n1.node.consul", "A"), host, timeout_s, DNS).answer)
    except ConnectionError, EOFError, dns.exception.Timeout:
        return False


@pytest.mark.parametrize(
    ("held", "setting", "served"),
    [
        ("127.0.0.1", "0.0.0.0", {"127.0.0.1", OUTER_4}),
        ("127.0.0.1", "::", set(HOSTS)),
        ("127.0.0.1", OUTER_4, {"127.0.0.1", OUTER_4}),
        ("::1", "127.0.0.1", {"127.0.0.1", "::1"}),
        ("0.0.0.0", "127.0.0.1", {"127.0.0.1"}),
        ("0.0.0.0", "::", set(HOSTS)),
        ("::", "127.0.0.1", {"127.0.0.1", "::1"}),
        ("::", "0.0.0.0", {"127.0.0.1", "::1", OUTER_4}),
        ("::", OUTER_6, {"127.0.0.1", "::1", OUTER_6}),
        (OUTER_4, "127.0.0.1", {"127.0.0.1"}),
    ],
)
def test_settings_decide_what_other_hosts_can_reach(agent, hold, held, setting, served):
    agent.sockets = [hold(held, HTTP), hold(held, DNS), hold(held, DNS, SOCK_DGRAM)]
    agent.http_bind = str(Address(setting, HTTP))
    permissions = () if ip_address(setting).is_loopback else ("--acl", "--dns-allow-open")
    agent.start("--dns", str(Address(setting, DNS)), *permissions)
    assert set(filter(serves_http, HOSTS)) == served
    for send in (dns.query.udp, dns.query.tcp):
        assert {host for host in HOSTS if serves_dns(host, send, TIMEOUT_S if host in served else 0.3)} == served


def test_socket_does_not_excuse_an_unprotected_setting(agent, hold):
    agent.sockets, agent.http_bind = [hold("127.0.0.1", HTTP)], f"0.0.0.0:{HTTP}"
    agent.spawn()
    assert agent.wait_end(TIMEOUT_S) == 1
    assert "--acl" in agent.messages()


def test_address_that_appears_later_is_served(agent, hold):
    agent.sockets, agent.http_bind = [hold("127.0.0.1", HTTP)], f"0.0.0.0:{HTTP}"
    agent.start("--acl")
    add_address("10.9.0.2")
    wait_until("the new address is served", lambda: serves_http("10.9.0.2"))
    assert not [entry for entry in agent.log() if "socket" in str(entry.get("message"))]


@pytest.mark.parametrize("held", ["127.0.0.1", "0.0.0.0"])
def test_address_that_came_with_the_join_token_is_matched(cluster, agent, hold, held):
    issuer = cluster.make("issuer")
    issuer.is_forked, issuer.http_bind = False, f"0.0.0.0:{HTTP}"
    issuer.start("--acl")
    token = issuer.shoal("join-token", "create").stdout.strip()
    words = ["agent", "--name", "n1", "--bind", agent.bind, "--data-dir", str(agent.data_dir), "--join-token", token]

    async def enroll():
        async with bring_up(Config.local(name="n1", data_dir=agent.data_dir, bind=agent.bind, join_token=token)):
            pass

    trio.run(enroll)
    issuer.kill()  # frees the port, which the two would not share on separate hosts
    with agent.log_path.open("wb") as log:
        agent.process = start_activated([*agent.command, *words], [hold(held, HTTP)], log, log, child_environ())
    assert serves_http("127.0.0.1")
    assert serves_http(OUTER_4)


def test_socket_of_a_listener_that_is_off_rejects_its_clients(agent, hold):
    agent.sockets = [hold("127.0.0.1", DNS), hold("127.0.0.1", DNS, SOCK_DGRAM)]
    agent.start()
    assert not serves_http("127.0.0.1", DNS)
    assert f"127.0.0.1:{DNS} (UDP)" in agent.messages()


@pytest.mark.parametrize("kind", [SOCK_DGRAM, SOCK_STREAM])
def test_dns_opens_the_transport_that_was_not_passed(agent, hold, kind):
    agent.sockets = [hold("127.0.0.1", DNS, kind)]
    agent.start("--dns", f"0.0.0.0:{DNS}", "--dns-allow-open")
    for host in ("127.0.0.1", OUTER_4):
        assert serves_dns(host, dns.query.udp, TIMEOUT_S)
        assert serves_dns(host, dns.query.tcp, TIMEOUT_S)


def test_transport_that_cannot_be_opened_is_a_warning(agent, hold):
    hold("127.0.0.1", DNS)
    agent.sockets = [hold("127.0.0.1", DNS, SOCK_DGRAM)]
    agent.start("--dns", f"127.0.0.1:{DNS}")
    assert serves_dns("127.0.0.1", dns.query.udp, TIMEOUT_S)
    assert f"cannot listen on 127.0.0.1:{DNS}" in agent.messages()


def test_rpc_uses_its_socket(agent, hold):
    agent.sockets = [hold("0.0.0.0", RPC)]
    agent.start("--rpc", f"127.0.0.1:{RPC}")
    handshake = b"\x82\xa7Command\xa9handshake\xa3Seq\x01\x81\xa7Version\x01"
    with socket.create_connection(("127.0.0.1", RPC), TIMEOUT_S) as connection:
        connection.sendall(handshake)
        assert connection.recv(1)
    with socket.create_connection((OUTER_4, RPC), TIMEOUT_S) as connection:
        assert connection.recv(1) == b""


def test_sockets_are_left_as_they_were(agent, hold):
    udp = hold("127.0.0.1", DNS, SOCK_DGRAM)
    udp.setsockopt(SOL_SOCKET, SO_RCVBUFFORCE, 8 << 20)
    agent.sockets = [udp, hold("127.0.0.1", DNS), hold("127.0.0.1", HTTP)]
    agent.http_bind = f"127.0.0.1:{HTTP}"

    def describe():
        listed = subprocess.run(["ss", "-Hltn"], capture_output=True, text=True, check=True).stdout
        backlogs = sorted(line.split()[2:4] for line in listed.splitlines())
        return udp.getsockopt(SOL_SOCKET, SO_RCVBUF), backlogs

    before = describe()
    agent.start("--dns", f"127.0.0.1:{DNS}")
    assert serves_dns("127.0.0.1", dns.query.udp, TIMEOUT_S)
    agent.send_signal(signal.SIGTERM)
    assert agent.wait_end() == 0
    assert describe() == before


def test_process_1_passes_its_sockets_to_the_agent(agent, hold):
    namespace = ("unshare", "--pid", "--fork", "--kill-child")
    if not shutil.which("unshare") or subprocess.run([*namespace, "true"], check=False).returncode:
        pytest.skip("needs a PID namespace")
    agent.launcher = (*namespace, "env", "-u", "SHOAL_DIE_WITH_PARENT", "LISTEN_PID=1")
    agent.sockets, agent.http_bind = [hold("127.0.0.1", HTTP)], f"127.0.0.1:{HTTP}"
    agent.start()
    assert serves_http("127.0.0.1")
