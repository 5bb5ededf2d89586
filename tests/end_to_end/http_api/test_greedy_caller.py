"""One HTTP client cannot exhaust peer streams, outlive its token or delay the agent's exit."""

import signal
import socket
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path

import pytest
import trio

from shoal import Config, open_node
from shoal.api.facade.tokens import Scope
from shoal.protocol.status import Status
from shoal.simulations.processes.agent_process import AgentProcess
from tests.api.http_client import RawClient, make_app, serving
from tests.api.memory_node import MemoryNode, token_of

pytestmark = pytest.mark.end_to_end

CONCURRENCY_MAX = 64
SOON_S = 1.5
"""An answer takes some milliseconds on an idle machine."""
DONE_WITHIN_S = 15.0


@contextmanager
def silent_server() -> Iterator[str]:
    """Listen and send nothing; the kernel completes the TCP handshakes."""
    with socket.create_server(("127.0.0.1", 0), backlog=512) as server:
        yield f"127.0.0.1:{server.getsockname()[1]}"


@pytest.fixture
def agent(tmp_path: Path) -> Iterator[AgentProcess]:
    """Run one agent."""
    agent = AgentProcess("n1", tmp_path, ("--profile", "local"))
    try:
        agent.start()
        yield agent
    finally:
        agent.kill()


def test_slow_handshakes_hold_up_no_other_request(agent: AgentProcess) -> None:
    """Requests to add silent peers delay no other request.

    A supervisor that gets no answer from /livez kills the node.
    """
    with silent_server() as silent, ThreadPoolExecutor(CONCURRENCY_MAX) as pool:
        body = {"address": silent}
        asked = [pool.submit(agent.ask, "POST", "/v1/peers", None, body) for _ in range(CONCURRENCY_MAX)]
        time.sleep(0.5)
        begun = time.monotonic()
        answer = agent.client("").exchange("GET", "/livez", {}, None, timeout_s=DONE_WITHIN_S)
        took_s = time.monotonic() - begun
        assert {one.result().status for one in asked} <= {422, 429, 503}
    assert (answer.status, took_s < SOON_S) == (200, True), f"/livez took {took_s:.1f} s"


def test_sigterm_does_not_wait_for_a_handshake(agent: AgentProcess) -> None:
    """An agent ends at SIGTERM although a request waits for a silent peer: requests have two seconds to finish."""
    with silent_server() as silent, ThreadPoolExecutor(1) as pool:
        asked = pool.submit(agent.ask, "POST", "/v1/peers", None, {"address": silent})
        time.sleep(0.5)
        begun = time.monotonic()
        agent.send_signal(signal.SIGTERM)
        agent.wait_end()
        took_s = time.monotonic() - begun
        asked.exception()
    assert took_s < 3.5


async def test_joins_to_silent_addresses_do_not_exhaust_streams(tmp_path: Path) -> None:
    """Joins of silent addresses, which need no token, leave the node enough streams for probes and syncs."""
    first = Config.local(name="a", bind="127.0.0.1:0", data_dir=tmp_path / "a")
    async with open_node(first) as me:
        second = Config.local(
            name="b", bind="127.0.0.1:0", data_dir=tmp_path / "b", key_file=tmp_path / "a" / "cluster.key"
        )
        async with open_node(second) as other, trio.open_nursery() as nursery:
            with silent_server() as silent, trio.fail_after(DONE_WITHIN_S):
                nursery.start_soon(me.join, [silent] * 64)
                await trio.sleep(0.2)
                (attempt,) = await me.join([str(other.address)])
            nursery.cancel_scope.cancel()
        assert attempt.joined, attempt.reason


async def test_event_stream_ends_when_its_token_is_revoked() -> None:
    view = MemoryNode()
    secret = token_of(Scope.NODE_READ)
    async with serving(make_app(view, acl=True)) as address:
        client = await RawClient.connect(address)
        await client.send(
            b"GET /v1/cluster/events HTTP/1.1\r\nHost: 127.0.0.1\r\nAuthorization: Bearer %b\r\n\r\n" % secret.encode()
        )
        with trio.fail_after(DONE_WITHIN_S):
            assert b"200" in await client.read_until(b"\r\n\r\n")
            await client.read_until(b"\n\n")
            view.forget_token(secret)
            view.set_status(2, Status.FAILED)
            received = b""
            with trio.move_on_after(SOON_S):
                received = await client.read_until(b"member-failed")
        await client.stream.aclose()
    assert b"member-failed" not in received
