"""A Shoal cluster and a Consul server on loopback, with the same services."""

import json
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

import dns.exception
import dns.message
import dns.query

from shoal.benchmarks.dns.dnsperf import EDNS_PAYLOAD
from shoal.benchmarks.process import Process
from shoal.client.error import ClientError
from shoal.client.http import Client
from shoal.protocol.error import InvalidRequest
from shoal.simulations.machine import ROOT
from shoal.simulations.processes.agent_process import wait_until
from shoal.simulations.processes.child import child_environ
from shoal.simulations.processes.cluster import Cluster
from shoal.simulations.processes.port_block import free_port

AGENT_COUNT = 3
START_MAX_S = 60.0


@dataclass(frozen=True, slots=True)
class Server:
    """A process that serves DNS and Consul's HTTP API."""

    pid: int
    dns_port: int
    api: Client

    def register(self, count: int) -> None:
        """Register `count` instances of the service `web<count>`, and wait until DNS lists all of them."""
        for index in range(count):
            service = {
                "ID": f"web{count}-{index}",
                "Name": f"web{count}",
                "Address": f"127.1.0.{index + 1}",
                "Port": 80,
            }
            self.api.call("PUT", "/v1/agent/service/register", body=service)
        query = f"web{count}.service.consul A"
        wait_until(f"DNS lists {count} instances", lambda: self.count_records(query) == count, START_MAX_S)

    def count_records(self, query: str) -> int:
        """Return the number of answer records for a query as dnsperf sends it; 0 without a response."""
        name, kind = query.split()
        message = dns.message.make_query(name, kind, use_edns=0, payload=EDNS_PAYLOAD)
        try:
            return sum(map(len, dns.query.udp(message, "127.0.0.1", 1, self.dns_port).answer))
        except dns.exception.Timeout:
            return 0


def start_shoal(cluster: Cluster, recursor: str) -> Server:
    """Start the agents of an empty cluster. The first one serves DNS."""
    dns_port, http = free_port(), f"127.0.0.1:{free_port()}"
    first = cluster.make("n1", "--dns", f"127.0.0.1:{dns_port}", "--consul-http", http, "--dns-recursor", recursor)
    for number in range(2, AGENT_COUNT + 1):
        cluster.make(f"n{number}")
    cluster.start_made()
    return Server(first.pid, dns_port, Client(f"http://{http}"))


def find_consul() -> str:
    """Return the path of Consul, or raise InvalidRequest."""
    if found := shutil.which("consul", path=ROOT / ".clients" / "bin") or shutil.which("consul"):
        return found
    raise InvalidRequest("consul is not installed: run `make clients`")


def consul_version() -> str:
    """Return Consul's version, such as 1.8.7."""
    environ = child_environ() | {"CHECKPOINT_DISABLE": "1"}
    return subprocess.check_output((find_consul(), "version"), env=environ, text=True).split()[1].removeprefix("v")


@contextmanager
def running_consul(directory: Path, recursor: str) -> Iterator[Server]:
    """Run a single Consul server. It answers from its own state, without the RPC that a client agent needs."""
    ports = {name: free_port() for name in ("dns", "http", "serf_lan", "server")}
    settings = {
        "server": True,
        "bootstrap": True,
        "node_name": "n1",
        "bind_addr": "127.0.0.1",
        "client_addr": "127.0.0.1",
        "ports": ports | {"serf_wan": -1},
        "data_dir": str(directory / "consul"),
        "recursors": [recursor],
        "log_level": "err",
        "disable_update_check": True,
        "performance": {"raft_multiplier": 1},
    }
    (file := directory / "consul.json").write_text(json.dumps(settings))
    api = Client(f"http://127.0.0.1:{ports['http']}")

    def has_leader() -> bool:
        try:
            return bool(api.get("/v1/status/leader"))
        except ClientError:
            return False

    command = (find_consul(), "agent", "-config-file", str(file))
    with Process(command, subprocess.DEVNULL, environ={"CHECKPOINT_DISABLE": "1"}) as process:
        wait_until("Consul has a leader", has_leader, START_MAX_S)
        yield Server(process.pid, ports["dns"], api)
