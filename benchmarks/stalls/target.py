"""The agent under test, and the cost of one request to it."""

import json
import mmap
import re
import select
import shutil
import socket
import sys
import time
from contextlib import suppress
from dataclasses import dataclass
from http.client import HTTPException, HTTPResponse
from pathlib import Path
from typing import Any, Final

import msgpack

from shoal.benchmarks.process_cost import PROC, read_cpu_s, read_used
from shoal.benchmarks.stalls import watched_agent
from shoal.benchmarks.stalls.operations import RPC, SERVICE
from shoal.benchmarks.stalls.watched_agent import BEGUN, FILE_SIZE, LONGEST
from shoal.client.http import Client
from shoal.simulations.processes.cluster import Cluster
from shoal.simulations.processes.port_block import free_port

NATIVE: Final = "http"
CONSUL: Final = "consul-http"
STALL_MAX_S: Final = 3.0
"""The agent is restarted once a stall has lasted this long, because some would take minutes."""
POLL_S: Final = 0.25
IDLE_CPU_S: Final = 0.005
"""An agent that uses less than this between two polls is waiting, as in a blocking query."""
REQUEST_MAX_S: Final = 60.0
_LIVEZ: Final = b"GET /livez HTTP/1.1\r\nHost: 127.0.0.1\r\n\r\n"
_HANDSHAKE: Final = msgpack.packb({"Command": "handshake", "Seq": 0}) + msgpack.packb({"Version": 1})


@dataclass(frozen=True, slots=True)
class Cost:
    """What one request did to the agent."""

    stall_s: float
    cpu_s: float
    """Of the whole process, including worker threads."""
    peak_mib: float
    """The highest RSS during the request, including what earlier requests left behind."""
    status: str
    response_size: int


class Target:
    """One agent with all three listeners on loopback, and a data directory that each start empties."""

    def __init__(self, cluster: Cluster, tree: Path) -> None:
        self._ports = {CONSUL: free_port(), RPC: free_port()}
        flags = [f"--{name}=127.0.0.1:{port}" for name, port in self._ports.items()]
        self._agent = cluster.make("n1", *flags)
        self._ports[NATIVE] = int(self._agent.http_bind.rpartition(":")[2])
        path = cluster.directory / "stalls"
        path.write_bytes(bytes(FILE_SIZE))
        with path.open("r+b") as file:
            self._shared = memoryview(mmap.mmap(file.fileno(), FILE_SIZE)).cast("d")
        self._agent.command = (sys.executable, "-P", watched_agent.__file__, str(path))
        self._agent.environ = {"PYTHONPATH": str(tree)}
        self._authorization = b""
        self.restart()

    def restart(self) -> None:
        """Replace the agent with a new one, which has only `SERVICE`."""
        if self._agent.process is not None:
            self._agent.process.kill()
            self._agent.wait_end()
            shutil.rmtree(self._agent.data_dir)
        self._agent.start()
        self._authorization = f"\r\nAuthorization: Bearer {self._agent.token}\r\n".encode()
        self.reset_service()

    def reset_service(self) -> None:
        """Register `SERVICE` with a single check, so that those of earlier requests do not use up the quota."""
        body = {"name": SERVICE, "checks": [{"id": SERVICE, "ttl": "1h"}]}
        self._agent.ask("PUT", "/v1/cluster/registrations", body=body)

    def document(self, listener: str) -> Any:
        """Fetch a listener's OpenAPI document."""
        return json.loads(Client(f"http://127.0.0.1:{self._ports[listener]}").call("GET", "/openapi.json").body)

    def measure(self, listener: str, request: bytes) -> Cost:
        """Send a request on a new connection. Restart the agent afterward if it has exited or is still stalled."""
        process = PROC / str(self._agent.pid)
        (process / "clear_refs").write_text("5")  # resets the peak RSS
        self._shared[LONGEST] = 0.0
        earlier_cpu_s = read_cpu_s(self._agent.pid)
        status, size = self._exchange(listener, request)
        if self._current_stall_s() < STALL_MAX_S:
            self._exchange(NATIVE, _LIVEZ)  # the iteration that sent the response has ended once this one is served
        stall_s = max(self._shared[LONGEST], self._current_stall_s())
        cpu_s = read_cpu_s(self._agent.pid) - earlier_cpu_s
        peak = re.search(r"VmHWM:\s+(\d+)", (process / "status").read_text())
        if peak is None:
            status = "exited"
        if peak is None or stall_s >= STALL_MAX_S:
            self.restart()
        return Cost(stall_s, cpu_s, int(peak[1]) / 1024 if peak else 0.0, status, size)

    def _exchange(self, listener: str, request: bytes) -> tuple[str, int]:
        """Return the status and the size of the response."""
        with socket.create_connection(("127.0.0.1", self._ports[listener]), REQUEST_MAX_S) as connection:
            try:
                if listener == RPC:
                    return self._exchange_rpc(connection, request)
                return self._exchange_http(connection, request)
            except OSError, HTTPException:
                return "closed", 0

    def _exchange_http(self, connection: socket.socket, request: bytes) -> tuple[str, int]:
        with suppress(ConnectionError):  # the agent may respond before it has read everything
            connection.sendall(request.replace(b"\r\n", self._authorization, 1))
        if not self._wait_readable(connection):
            return "none", 0
        with HTTPResponse(connection) as response:
            response.begin()
            is_stream = response.length is None
            return str(response.status), 0 if is_stream else len(response.read())

    def _exchange_rpc(self, connection: socket.socket, request: bytes) -> tuple[str, int]:
        with connection.makefile("rb", buffering=0) as file:
            responses = msgpack.Unpacker(file)
            connection.sendall(_HANDSHAKE)
            next(responses)
            connection.sendall(request)
            if not self._wait_readable(connection):
                return "none", 0
            error = next(responses, {"Error": "closed"})["Error"]
            return "error" if error else "ok", len(error)

    def _wait_readable(self, connection: socket.socket) -> bool:
        """Wait for a response while the agent is working on it. Return whether one has arrived."""
        deadline = time.monotonic() + REQUEST_MAX_S
        earlier_s = 0.0
        while not select.select([connection], [], [], POLL_S)[0]:
            cpu_s = read_cpu_s(self._agent.pid)
            is_idle = cpu_s - earlier_s < IDLE_CPU_S
            if is_idle or self._current_stall_s() >= STALL_MAX_S or time.monotonic() > deadline:
                return False
            earlier_s = cpu_s
        return True

    def _current_stall_s(self) -> float:
        pid = self._agent.pid
        loop_cpu_s = read_used(pid).cpu_ns.get(str(pid), 0) / 1e9
        return loop_cpu_s - self._shared[BEGUN]
