"""Serf agents and Shoal agents behind one interface, so that a test can do the same to both and compare."""

import json
import re
import socket
import subprocess
from contextlib import ExitStack, contextmanager

from shoal.simulations.processes.agent_process import run_shoal
from shoal.simulations.processes.cluster import Cluster
from shoal.simulations.processes.port_block import free_address
from tests.clients.client_process import find_program
from tests.support.polling import wait_until
from tests.support.programs import running

SERF_KEY = "AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8="
COMMAND_TIMEOUT_S = 30


class Agents:
    """Agents of one product, `serf` or `shoal`, on loopback. They are controlled only through the `serf` command."""

    def __init__(self, product, directory, stack):
        self.product, self.directory = product, directory
        self.gossip, self.rpc, self.processes = {}, {}, {}
        self._program, self._stack = find_program("serf"), stack
        self._cluster = Cluster(directory)
        stack.callback(self._cluster.take_down)

    def start(self, name, tags=None, handlers=()):
        """Start an agent from a Serf configuration file, which Shoal imports first."""
        self.gossip[name], self.rpc[name] = free_address(), free_address()
        settings = {"node_name": name, "bind": self.gossip[name], "rpc_addr": self.rpc[name], "profile": "local"}
        file = self.directory / f"{name}.json"
        file.write_text(json.dumps(settings | {"tags": tags, "event_handlers": handlers, "encrypt_key": SERF_KEY}))
        if self.product == "serf":
            command = [self._program, "agent", f"-config-file={file}"]
            self.processes[name] = self._spawn(command, self.directory / f"{name}.log")
        else:
            imported = run_shoal("config", "import", str(file))
            assert imported.returncode == 0, imported.stderr
            file.with_suffix(".toml").write_text(imported.stdout)
            agent = self._cluster.make(name, "--config", str(file.with_suffix(".toml")))
            agent.bind = self.gossip[name]
            agent.start()
            self.processes[name] = agent.process
        wait_until(f"{name} serves the RPC", lambda: _is_listening(self.rpc[name]))

    def serf(self, name, command, *arguments):
        """Run a `serf` command against an agent, and return its exit code and its output with placeholder ports."""
        words = self._command(name, command, arguments)
        done = subprocess.run(words, capture_output=True, text=True, timeout=COMMAND_TIMEOUT_S, check=False)
        return done.returncode, self.hide_ports(done.stdout + done.stderr)

    def monitor(self, name, *arguments):
        """Start `serf monitor`, and return the file that receives its output."""
        output = self.directory / f"{name}.monitor"
        self._spawn(self._command(name, "monitor", arguments), output)
        return output

    def hide_ports(self, text):
        """Replace each agent's gossip port with the agent's number."""
        for number, address in enumerate(self.gossip.values(), 1):
            text = re.sub(rf"\b{address.rpartition(':')[2]}\b", str(number), text)
        return text

    def wait_status(self, name, member, status):
        """Wait until an agent lists a member with a status. None means not at all."""

        def is_listed():
            members = json.loads(self.serf(name, "members", "-format=json")[1])["members"]
            return {one["name"]: one["status"] for one in members}.get(member) == status

        wait_until(f"{self.product}: {name} lists {member} as {status}", is_listed, COMMAND_TIMEOUT_S)

    def _command(self, name, command, arguments):
        return [self._program, command, f"-rpc-addr={self.rpc[name]}", "-rpc-auth=", *arguments]

    def _spawn(self, command, output):
        return self._stack.enter_context(running(command, log=output))


@contextmanager
def running_agents(product, directory):
    """Yield an empty `Agents`, and kill its processes afterwards."""
    with ExitStack() as stack:
        yield Agents(product, directory, stack)


def _is_listening(address):
    host, _, port = address.rpartition(":")
    with socket.socket() as probe:
        return probe.connect_ex((host, int(port))) == 0
