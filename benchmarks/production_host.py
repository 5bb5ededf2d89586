"""A host from docs/production.md, and the requests of its ordinary use.

The host has joined with a token, so it has inherited the settings of `shoal init --tls`, and it is not a signer. Only
the addresses differ from the guide's: all are free ports on loopback.
"""

import re
import socket
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory
from urllib.parse import urljoin

import dns.message

from shoal.benchmarks.launched_agent import TIMEOUT_S, LaunchedAgent, Program
from shoal.client.http import Client
from shoal.protocol.address import Address
from shoal.simulations.processes.agent_process import ExpectationFailed, wait_until
from shoal.simulations.processes.port_block import free_port

SERVICE_COUNT = 5
"""Each has an HTTP check and a TCP check."""
REPEATS = 10
DNS_SIZE = 512
TLS_POLL_S = 0.1
"""A TLS handshake is expensive, and the polls count toward the CPU time of the launch."""
DASHBOARD_ASSET = re.compile(r'"(\S+\.(?:js|css|svg))"')
NATIVE_READS = (
    "/metrics",
    "/v1/cluster/status",
    "/v1/cluster/members",
    "/v1/cluster/nodes",
    "/v1/cluster/services",
    "/v1/cluster/journal",
    "/v1/agent/members",
)
CONSUL_READS = ("/v1/catalog/nodes", "/v1/catalog/services", "/v1/health/state/any")


class ProductionHost(LaunchedAgent):
    """The second host of a cluster."""

    def __init__(self, program: Program, signer: LaunchedAgent, join_token: str) -> None:
        self.dns = Address("127.0.0.1", free_port())
        super().__init__(program, signer.directory, "host", f"--dns={self.dns}", f"--join-token={join_token}")
        self._checked = signer.consul

    def tls_client(self) -> Client:
        """Return an HTTPS client with the host's admin token, which exists once the host has started."""
        token = (self.data_dir / "admin.token").read_text("utf-8").strip()
        return Client(f"https://{self.http}", token, TIMEOUT_S, ca_file=self.directory / "etc" / "ca.pem")

    def wait_until_serving(self) -> None:
        """Wait until the host is ready, and serves HTTPS with a certificate from the cluster's CA."""
        self.wait_until_ready()
        client = self.tls_client()
        self.wait_for(lambda: client.call("GET", "/livez"), TLS_POLL_S)

    def use(self) -> None:
        """Register services with checks, and read through every listener."""
        client = self.tls_client()
        names = [f"web{number}" for number in range(SERVICE_COUNT)]
        checks = [
            {"http": f"http://{self._checked}/v1/status/leader", "interval": "1s"},
            {"tcp": str(self._checked), "interval": "1s"},
        ]
        for name in names:
            client.register(name, self._checked.port, tags=["v1"], checks=checks)
        wait_until("the checks pass", lambda: all(map(self.resolves, names)), TIMEOUT_S)

        page = client.call("GET", "/ui/").body.decode()
        for asset in DASHBOARD_ASSET.findall(page):
            client.call("GET", urljoin("/ui/", asset))
        for _ in range(REPEATS):
            for path in NATIVE_READS:
                client.call("GET", path)
            for path in CONSUL_READS:
                self.consul_client.call("GET", path)
            for name in names:
                client.instances(name)
                self.consul_client.call("GET", f"/v1/health/service/{name}", {"passing": "true"})
                if not self.resolves(name):
                    raise ExpectationFailed(f"{name} has disappeared from DNS")

    def resolves(self, service: str) -> bool:
        """Return whether DNS has a healthy instance of a service."""
        query = dns.message.make_query(f"{service}.service.consul", "A")
        with socket.socket(type=socket.SOCK_DGRAM) as udp:
            udp.settimeout(TIMEOUT_S)
            udp.sendto(query.to_wire(), self.dns)
            return bool(dns.message.from_wire(udp.recv(DNS_SIZE)).answer)


@contextmanager
def running_host(program: Program) -> Iterator[ProductionHost]:
    """Create a cluster, start its signer, and yield a host that has just joined it."""
    with TemporaryDirectory(prefix="shoal-") as name:
        directory = Path(name)
        program.run("init", "--tls", str(directory / "etc"))
        flags = (f"--config={directory / 'etc' / 'shoal.toml'}", f"--dns=127.0.0.1:{free_port()}")
        signer = LaunchedAgent(program, directory, "signer", *flags)
        signer.start()
        with closing(signer):
            signer.wait_until_ready()
            join_token = program.run("join-token", "create", "--data-dir", str(signer.data_dir)).strip()
            host = ProductionHost(program, signer, join_token)
            host.start()
            with closing(host):
                host.wait_until_serving()
                yield host
