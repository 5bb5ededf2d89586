"""The README's Install on three rented servers. Another test runs its first block, which installs the program."""

import json
import os
import signal
import sys
from contextlib import ExitStack
from pathlib import Path

import dns.message
import dns.query
import pytest

from shoal.simulations.processes.network import inside
from tests.deploy.manual import Manual
from tests.end_to_end.addresses.rented_hosts import SETTLE_S, STATEFUL_FIREWALL, private, public
from tests.support.polling import wait_until
from tests.support.programs import run, running

pytestmark = pytest.mark.end_to_end

_, ON_FIRST, ON_OTHERS = Manual().blocks("README.md", "Install")
INIT, START_FIRST, CREATE_TOKEN = ON_FIRST.splitlines()
NUMBERS = (1, 2, 3)


class Shell:
    """A user's shell on one host, with a home directory of its own."""

    def __init__(self, hosts, number, directory, stack):
        self.namespace = hosts.network.hosts[number - 1]
        self.home = directory / f"home{number}"
        self.home.mkdir()
        self._stack = stack
        self._environ = {
            "PATH": f"{Path(sys.executable).parent}:{os.environ['PATH']}",
            "HOME": str(self.home),
            "SHOAL_NAME": f"n{number}",  # the namespaces share a host name
        }
        self.agent = None

    def type(self, command):
        with inside(self.namespace):
            return run("sh", "-c", command, cwd=self.home, env=self._environ)

    def start(self, command):
        agent = running(["sh", "-c", f"exec {command}"], log=self.home / "log", cwd=self.home, env=self._environ)
        with inside(self.namespace):
            self.agent = self._stack.enter_context(agent)

    def stop(self):
        self.agent.send_signal(signal.SIGTERM)
        assert self.agent.wait(SETTLE_S) == 0

    def log(self):
        return (self.home / "log").read_text()

    def wait_listening(self):
        wait_until("the agent listens", lambda: self.type("shoal members").returncode == 0, SETTLE_S)

    def resolve(self, name):
        with inside(self.namespace):
            response = dns.query.udp(dns.message.make_query(name, "A"), "127.0.0.1", port=8600, timeout=10)
        return sorted(record.address for records in response.answer for record in records)


def assert_healthy_on_the_private_network(shells):
    for shell in shells:
        shell.wait_listening()
    expected = [[private(number) for number in NUMBERS]] * len(shells)
    wait_until("DNS is right", lambda: [one.resolve("web.service.consul") for one in shells] == expected, SETTLE_S)
    wait_until("the cluster is healthy", lambda: shells[0].type("shoal status").returncode == 0, SETTLE_S)
    for shell in shells:
        assert "member-failed" not in shell.log()
        members = json.loads(shell.type("shoal members --json").stdout)
        assert [one["status"] for one in members] == ["alive"] * len(shells)


def test_cluster_forms_and_restarts(hosts, tmp_path):
    hosts.filter(STATEFUL_FIREWALL)
    with ExitStack() as stack:
        first, *others = shells = [Shell(hosts, number, tmp_path, stack) for number in NUMBERS]
        start_first = START_FIRST.replace("ADDRESS", private(1))
        assert first.type(INIT).returncode == 0
        first.start(start_first)
        first.wait_listening()
        tokens = [first.type(CREATE_TOKEN).stdout.strip() for _ in others]
        for shell, token in zip(others, tokens, strict=True):
            shell.start(ON_OTHERS.replace("TOKEN", token))
        for shell in shells:
            shell.wait_listening()
            assert shell.type("shoal services register web --port 80").returncode == 0
        assert_healthy_on_the_private_network(shells)

        for shell in shells:
            shell.stop()
            shell.start(start_first if shell is first else "shoal agent")
            shell.wait_listening()
        assert_healthy_on_the_private_network(shells)
        assert not any(public(number) in shell.log() for shell in shells for number in NUMBERS)


@pytest.mark.long
def test_failed_join_names_the_setting(hosts, tmp_path):
    hosts.filter(STATEFUL_FIREWALL)
    with ExitStack() as stack:
        first, second = (Shell(hosts, number, tmp_path, stack) for number in (1, 2))
        first.type(INIT)
        first.start(START_FIRST.removesuffix(" --advertise ADDRESS"))
        first.wait_listening()
        done = second.type(ON_OTHERS.replace("TOKEN", first.type(CREATE_TOKEN).stdout.strip()))
    assert done.returncode != 0
    assert public(1) in done.stderr
    assert "--advertise" in done.stderr
