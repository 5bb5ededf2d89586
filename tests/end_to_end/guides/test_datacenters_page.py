"""The commands of docs/datacenters.md, on loopback agents. tests/deploy runs the same page on systemd machines."""

import re
import shlex
import signal
import socket
import sys
from contextlib import ExitStack

import dns.exception
import dns.message
import dns.query
import pytest

from shoal.simulations.processes.agent_process import AgentProcess, run_shoal
from shoal.simulations.processes.child import child_environ
from shoal.simulations.processes.port_block import free_port
from tests.deploy.manual import Manual
from tests.support.polling import wait_until
from tests.support.programs import run

pytestmark = pytest.mark.end_to_end

PAGE = "docs/datacenters.md"
N1, N2, N3, REMOTE = "10.0.0.1", "10.0.0.2", "10.0.0.3", "10.0.0.21"
TIMEOUT_S = 90.0
COMMAND_START = re.compile(r"^(?=\S)(?!done$)", re.MULTILINE)
FUNCTIONS = f"""
shoal() {{ {shlex.quote(sys.executable)} -m shoal "$@"; }}
systemctl() {{ touch "$ETC/restart"; }}
ssh() (
    . "./${{1#root@}}/variables"
    shift
    eval "$(echo "$*" | sed "s,5432,$DB_PORT,g; s,/etc/shoal,$ETC,g")"
)
. ./{N1}/variables
"""
"""A host is a directory. `systemctl` leaves a request there, which `paste` carries out before the next command."""


class Host:
    """An agent with its own /etc/shoal, and free ports in place of the guide's."""

    def __init__(self, directory, address):
        self.etc = directory / address
        self.etc.mkdir()
        self.dns_port = free_port()
        self.db_port = free_port()
        listeners = ("--dns", f"127.0.0.1:{self.dns_port}", "--consul-http", "off")
        name = f"n{address.rpartition('.')[2]}"
        self.agent = AgentProcess(name, directory, ("--config", str(self.etc / "shoal.toml"), *listeners))
        (self.etc / "variables").write_text(
            f"export ETC={self.etc} DB_PORT={self.db_port}\n"
            f"export SHOAL_HTTP_ADDR=http://{self.agent.http_bind} SHOAL_DATA_DIR={self.agent.data_dir}\n"
        )

    def restart(self):
        if not self.agent.ended:
            self.agent.send_signal(signal.SIGTERM)
            self.agent.wait_end(TIMEOUT_S)
        (self.etc / "shoal.toml").touch()
        token = self.etc / "join.token"
        self.agent.start(*(["--join-token-file", str(token)] if token.exists() else []))

    def database(self):
        """Return a listening socket, which is all that a TCP check needs."""
        return socket.create_server(("127.0.0.1", self.db_port))

    def wait_for_route(self, name, target):
        """Wait until the name leads only to the target's database. Hosts differ only in their ports."""

        def ports():
            try:
                response = dns.query.udp(dns.message.make_query(name, "SRV"), "127.0.0.1", 1, self.dns_port)
            except dns.exception.Timeout:
                return None
            return [record.port for records in response.answer for record in records]

        what = f"{name} on {self.agent.name} leads to {target.agent.name}"
        wait_until(what, lambda: ports() == [target.db_port], TIMEOUT_S)


def paste(hosts, script):
    """Run a block of commands, and return the output of the last."""
    for command in filter(None, COMMAND_START.split(script)):
        done = run("bash", "-eo", "pipefail", "-c", FUNCTIONS + command, cwd=hosts[N1].etc.parent, env=child_environ())
        assert done.returncode == 0, f"{command}{done.stdout}{done.stderr}"
        for host in hosts.values():
            if (request := host.etc / "restart").exists():
                request.unlink()
                host.restart()
    return done.stdout


def names_in(table):
    return set(re.findall(r"\bn\d+\b", table))


@pytest.fixture
def hosts(tmp_path):
    """The cluster of the production guide, and a host that has not been started."""
    hosts = {address: Host(tmp_path, address) for address in (N1, N2, N3, REMOTE)}
    with ExitStack() as stack:
        for host in hosts.values():
            stack.callback(host.agent.kill)
        run_shoal("init", "--tls", str(hosts[N1].etc)).check_returncode()
        paste(hosts, *Manual().blocks("docs/production.md", "Start the hosts"))
        yield hosts


def test_the_page_adds_a_datacenter_and_fails_over_in_both_directions(hosts):
    page = Manual().read(PAGE)
    link, add, register, dig, order = re.findall(r"^```sh\n(.*?)^```$", page, re.MULTILINE | re.DOTALL)
    name = dig.split()[-1]
    haproxy_name = re.search(r"server-template \S+ \d+ (\S+)", page)[1]
    first, local, remote = hosts[N1], hosts[N3], hosts[REMOTE]

    paste(hosts, link)
    paste(hosts, order)  # before the join: a host in dc2 that inherited this order could not fail over to dc1
    assert names_in(paste(hosts, add)) == {"n21"}

    with remote.database():
        with local.database():
            assert names_in(paste(hosts, register)) == {"n21"}
            first.wait_for_route(name, local)
            remote.wait_for_route(name, remote)
        first.wait_for_route(name, remote)
        first.wait_for_route(haproxy_name, remote)
        hosts[N2].wait_for_route(name, remote)
    with local.database():
        first.wait_for_route(name, local)
        remote.wait_for_route(name, local)
