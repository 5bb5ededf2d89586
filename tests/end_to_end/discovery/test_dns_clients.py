"""dig, HAProxy and Unbound find services through an agent's DNS listener, and follow their health."""

import subprocess
from contextlib import ExitStack, contextmanager

import dns.exception
import dns.message
import dns.query
import dns.rcode
import pytest

from shoal.simulations.processes.port_block import free_port
from tests.clients.client_process import find_program
from tests.end_to_end.discovery.backends import backend, routed_to
from tests.support.consul_cluster import print_figure, put, running_consul_cluster
from tests.support.polling import wait_until
from tests.support.programs import running

pytestmark = [pytest.mark.end_to_end, pytest.mark.long]

HAPROXY = """
defaults
    mode http
    timeout connect 5s
    timeout client 5s
    timeout server 5s
resolvers shoal
    nameserver agent 127.0.0.1:{dns_port}
    accepted_payload_size 8192
    timeout resolve 200ms
    hold obsolete 200ms
listen web
    bind 127.0.0.1:{port}
    balance roundrobin
    server-template web 4 _web._tcp.service.consul resolvers shoal resolve-opts allow-dup-ip init-addr none
"""
# Both stub zones lead to the agent, and all other names are refused, so Unbound never contacts the root servers.
UNBOUND = """
server:
    interface: 127.0.0.1@{port}
    outgoing-interface: 127.0.0.1
    do-ip6: no
    do-not-query-localhost: no
    username: ""
    chroot: ""
    directory: "."
    pidfile: ""
    use-syslog: no
    module-config: "iterator"
    qname-minimisation: yes
    qname-minimisation-strict: yes
    use-caps-for-id: yes
    local-zone: "." refuse
    local-zone: "consul." transparent
stub-zone:
    name: "consul."
    stub-addr: 127.0.0.1@{dns_port}
stub-zone:
    name: "."
    stub-addr: 127.0.0.1@{dns_port}
"""


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    with running_consul_cluster(tmp_path_factory.mktemp("dns"), 2, "--dns", "127.0.0.1:0") as cluster:
        yield cluster


@pytest.fixture
def dns_port(cluster):
    """The first agent's. Services are registered on the second."""
    return int(cluster.seed.listening["dns"].rpartition(":")[2])


@pytest.fixture
def agent(cluster):
    return cluster.agents[1]


def register(agent, name, id, port, address="127.0.0.1", **more):
    check = {"CheckID": id, "TTL": "600s", "Status": "passing"}
    service = {"Name": name, "ID": id, "Address": address, "Port": port, "Check": check, **more}
    put(agent, "agent/service/register", service)


@contextmanager
def running_with_config(directory, config, *command):
    """Run a program whose last argument is its configuration file. Its output appears if the test fails."""
    (directory / "config").write_text(config)
    with running([*command, "config"], cwd=directory):
        yield


def test_dig(agent, dns_port):
    program = find_program("dig")

    def dig(*words):
        command = [program, "-r", "@127.0.0.1", "-p", str(dns_port), *words]
        return subprocess.check_output(command, text=True, timeout=30)

    def short(*words):
        return sorted(dig("+short", *words).splitlines())

    addresses = sorted(f"127.1.0.{number}" for number in range(1, 41))
    for index, address in enumerate(addresses):
        register(agent, "many", f"many{index}", 80, address, Tags=[] if index else ["first"])
    wait_until("all instances resolve", lambda: short("many.service.consul") == addresses)
    assert short("+tcp", "many.service.shoal") == addresses
    assert short("+noedns", "many.service.consul") == addresses  # retried over TCP
    assert 3 < len(short("+noedns", "+ignore", "many.service.consul")) < len(addresses)
    assert short("first.many.service.consul", "SRV") == ["1 1 80 7f010001.addr.dc1.consul."]
    assert short("7f010001.addr.dc1.consul") == ["127.1.0.1"]
    assert short("N2.Node.Consul") == ["127.0.0.1"]
    assert short("-x", "127.1.0.1") == ["many.service.dc1.consul."]
    for name, status in {"service.consul": "NOERROR", "no.service.consul": "NXDOMAIN", "a.test": "REFUSED"}.items():
        assert f"status: {status}" in dig(name)
    put(agent, "agent/check/fail/many0")
    wait_until("the failed instance is gone", lambda: short("many.service.consul") == addresses[1:])


def test_haproxy_follows_a_failed_check(agent, dns_port, tmp_path):
    program, port = find_program("haproxy"), free_port()

    def reaches(*names):
        return wait_until(f"HAProxy uses {names}", lambda: {routed_to(port) for _ in range(8)} == set(names), 30)

    with ExitStack() as stack:
        for name in ("a", "b"):
            register(agent, "web", name, stack.enter_context(backend(name)))
        stack.enter_context(
            running_with_config(tmp_path, HAPROXY.format(port=port, dns_port=dns_port), program, "-db", "-f")
        )
        reaches("a", "b")
        put(agent, "agent/check/fail/b")
        print_figure(f"HAProxy dropped the failed instance after {reaches('a'):.1f} s")
        put(agent, "agent/check/pass/b")
        reaches("a", "b")


def test_unbound_with_strict_qname_minimization(agent, dns_port, tmp_path):
    program, port = find_program("unbound"), free_port()

    def resolve(name, kind="A"):
        """Return the records, or else the response code."""
        try:
            response = dns.query.udp(dns.message.make_query(name, kind), "127.0.0.1", 1, port)
        except dns.exception.Timeout:
            return None
        records = sorted(record.to_text().lower() for records in response.answer for record in records)
        return records or dns.rcode.to_text(response.rcode())

    register(agent, "db", "db1", 5432, "127.2.0.1", Tags=["v1.primary"])
    register(agent, "db", "db2", 5432, "127.2.0.2")
    with running_with_config(tmp_path, UNBOUND.format(port=port, dns_port=dns_port), program, "-d", "-c"):
        wait_until("the service resolves", lambda: resolve("db.service.consul") == ["127.2.0.1", "127.2.0.2"], 30)
        assert resolve("no.service.consul") == "NXDOMAIN"
        assert resolve("db.service.consul", "AAAA") == "NOERROR"
        assert resolve("v1.primary.db.service.dc1.consul") == ["127.2.0.1"]
        assert resolve("7f020001.addr.dc1.consul") == ["127.2.0.1"]
        assert resolve("n2.node.dc1.consul") == ["127.0.0.1"]
        targets = [f"1 1 5432 7f02000{number}.addr.dc1.consul." for number in (1, 2)]
        assert resolve("_db._tcp.service.consul", "SRV") == resolve("_db._tcp.consul", "SRV") == targets
        put(agent, "agent/check/fail/db1")
        wait_until("the failed instance is gone", lambda: resolve("db.service.consul") == ["127.2.0.2"])
