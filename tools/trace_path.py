"""Trace the functions that one change passes through in a node.

    python -m tools.trace_path record          a member's changed record, from the socket to the HTTP event stream
    python -m tools.trace_path registration    PUT /v1/agent/service/register, from the request to its answer
    python -m tools.trace_path record --list   the functions, too

A node with its sockets, disk and HTTP runs in this process. The test controls the other member, which acts only while
nothing is recorded. A change of the code that should shorten a path shows the counts before and after.
"""

import json
import socket
import sys
import tempfile
import threading
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import asynccontextmanager, contextmanager
from pathlib import Path
from types import FrameType
from typing import Any, NamedTuple

import click
import trio

import shoal
from shoal import Config
from shoal.agent.http import start_http
from shoal.api.facade import Facade
from shoal.node.node import Node
from shoal.node.startup import bring_up
from shoal.protocol.address import Address
from shoal.protocol.wire.message import Claim, Packet
from tests.node.node_harness import NodeHarness

SOURCE = f"{Path(shoal.__file__).parent}/"
DONE_WITHIN_S = 20.0
QUIET_S = 0.3
"""More than the interval of gossip, and less than that of probes, so that only the recorded change happens."""
RECEIVE_SIZE = 65_536
RECORDS = 3
REGISTRATIONS = 8
"""Recorded passes; tasks that one wakes run before its answer in every second pass."""


class Step(NamedTuple):
    """A function that was called."""

    file: str
    function: str


class PathRecorder:
    """Records the functions of this project that are called, in every thread that starts after `install`.

    A change is recorded several times, and its path is what was called each time; timers and other tasks drop out.
    """

    def __init__(self) -> None:
        self._passes: list[dict[Step, None]] = []
        self._is_on = False

    def install(self) -> None:
        """Make Python report calls, in this thread and in later ones."""
        sys.setprofile(self._see)
        threading.setprofile(self._see)

    def remove(self) -> None:
        """Stop the reports."""
        sys.setprofile(None)
        threading.setprofile(None)

    @contextmanager
    def record(self) -> Iterator[None]:
        """Record one pass."""
        self._passes.append({})
        self._is_on = True
        yield
        self._is_on = False

    def _see(self, frame: FrameType, event: str, argument: Any) -> None:
        del argument
        code = frame.f_code
        # Python 3.12 has no frames for comprehensions, so they do not count as functions here either
        if self._is_on and event == "call" and code.co_filename.startswith(SOURCE) and code.co_name[0] != "<":
            self._passes[-1].setdefault(Step(code.co_filename.removeprefix(SOURCE), code.co_qualname))

    @property
    def steps(self) -> list[Step]:
        """Return the functions that every pass called, in the order in which the last one did."""
        return [step for step in self._passes[-1] if all(step in one for one in self._passes)]

    @property
    def file_count(self) -> int:
        """Return in how many files these functions are."""
        return len({step.file for step in self.steps})


class Peer:
    """A member without tasks: it acts only when a test calls it."""

    def __init__(self, node: Node) -> None:
        self._node = node
        self._socket = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        self._socket.bind(("127.0.0.1", 0))
        self._socket.setblocking(False)
        self._parts = NodeHarness("peer", self._socket.getsockname()[1], node.driver.keyring, probe_interval_s=60.0)
        record = node.engine.local.record
        driver = self._parts.driver
        driver.perform(self._parts.engine.handle_packet(driver.now, record.id, Packet((), (Claim(record),))))

    def close(self) -> None:
        """Close its socket."""
        self._socket.close()

    async def change_tag(self, value: str) -> list[tuple[bytes, Address]]:
        """Change its record; return the datagram with the change, unsent."""
        driver = self._parts.driver
        driver.perform(self._parts.engine.set_tags(driver.now, {"colour": value}, ()))
        while not (unsent := self._take_unsent()):
            await self._serve()
        return unsent

    def send(self, datagrams: list[tuple[bytes, Address]]) -> None:
        """Send datagrams."""
        for datagram, to in datagrams:
            self._socket.sendto(datagram, (to.host, to.port))

    async def live(self) -> None:
        """Run as a member does, until neither side has anything to send for a while."""
        quiet_until = 0.0
        while (now := trio.current_time()) < quiet_until or not quiet_until:
            if await self._serve(quiet_until or now + QUIET_S) or self._parts.datagrams.sent:
                quiet_until = trio.current_time() + QUIET_S
            self.send(self._take_unsent())

    def _take_unsent(self) -> list[tuple[bytes, Address]]:
        unsent, self._parts.datagrams.sent = self._parts.datagrams.sent, []
        return unsent

    async def _serve(self, until: float = float("inf")) -> bool:
        """Wait for a datagram or a timer, and handle it; return whether it was a datagram."""
        driver = self._parts.driver
        with trio.move_on_at(min(until, driver.next_deadline)):
            await trio.lowlevel.wait_readable(self._socket)
            driver.handle_datagram(self._socket.recv(RECEIVE_SIZE))
            return True
        if driver.next_deadline <= trio.current_time():
            driver.serve_timers()
        return False


@asynccontextmanager
async def _open_agent(directory: str) -> AsyncIterator[tuple[Node, int, int]]:
    """Run a node with both HTTP listeners; return it and their ports."""
    config = Config.local(
        name="traced",
        bind="127.0.0.1:0",
        http="127.0.0.1:0",
        consul_http="127.0.0.1:0",
        data_dir=Path(directory),
        log_level="error",
    )

    async with bring_up(config) as node, trio.open_nursery() as nursery:
        listening = await start_http(nursery, Facade(node), config, trio.Event())
        assert listening.http is not None
        assert listening.consul_http is not None
        yield node, listening.http.port, listening.consul_http.port
        nursery.cancel_scope.cancel()


async def _receive_until(stream: trio.SocketStream, wanted: bytes) -> None:
    received = b""
    while wanted not in received:
        received += await stream.receive_some()


async def trace_record(recorder: PathRecorder, directory: str) -> None:
    """Record the path of a member's changed record to a client that follows /v1/cluster/events."""
    async with _open_agent(directory) as (node, port, _):
        peer, client = Peer(node), await trio.open_tcp_stream("127.0.0.1", port)
        await client.send_all(b"GET /v1/cluster/events HTTP/1.1\r\nHost: localhost\r\n\r\n")
        await _receive_until(client, b"retry:")
        await peer.live()
        await _receive_until(client, b"member-join")
        for number in range(RECORDS):
            datagrams = await peer.change_tag(str(number))
            with recorder.record():
                peer.send(datagrams)
                await _receive_until(client, b"member-update")
            await peer.live()
        peer.close()


async def trace_registration(recorder: PathRecorder, directory: str) -> None:
    """Record the path of a registration from its request to its answer."""
    async with _open_agent(directory) as (_, _, port):
        client = await trio.open_tcp_stream("127.0.0.1", port)
        for number in range(REGISTRATIONS):
            body = json.dumps({"Name": f"web-{number}", "Port": 8080, "Check": {"TTL": "90m"}}).encode()
            head = "PUT /v1/agent/service/register HTTP/1.1\r\nHost: localhost\r\n"
            with recorder.record():
                await client.send_all(f"{head}Content-Length: {len(body)}\r\n\r\n".encode() + body)
                await _receive_until(client, b"\r\n\r\n")
            await trio.sleep(QUIET_S)


PATHS: dict[str, Callable[[PathRecorder, str], Any]] = {"record": trace_record, "registration": trace_registration}


def trace(path: str) -> PathRecorder:
    """Run a node, and return what was called on a path.

    Raises:
        trio.TooSlowError: the change did not arrive.
    """
    recorder = PathRecorder()

    async def run() -> None:
        with tempfile.TemporaryDirectory() as directory, trio.fail_after(DONE_WITHIN_S):
            await PATHS[path](recorder, directory)

    recorder.install()
    try:
        trio.run(run)
    finally:
        recorder.remove()
    return recorder


@click.command()
@click.argument("path", type=click.Choice(list(PATHS)))
@click.option(
    "--list", "is_listed", is_flag=True, help="Print the functions in the order in which they are first called."
)
def main(path: str, is_listed: bool) -> None:
    """Count the functions and files that a change passes."""
    recorder = trace(path)
    if is_listed:
        for step in recorder.steps:
            click.echo(f"{step.file}  {step.function}")
    click.echo(f"{path}: {len(recorder.steps)} functions in {recorder.file_count} files")


if __name__ == "__main__":
    main()
