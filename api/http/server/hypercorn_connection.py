"""One connection served by Hypercorn, which adds HTTP/2 (`--http-server hypercorn`).

Hypercorn's public API cannot limit connections, replace a certificate or schedule a TLS handshake. So Shoal accepts
each connection and terminates TLS as usual, then relays the plaintext to a Hypercorn server that has no other client.
Hypercorn recognizes HTTP/2 by its connection preface.
"""

import logging
import math
import socket
import sys
import tempfile
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from functools import partial
from typing import Any, Final

import h11
import hypercorn.trio
import trio
from hypercorn.config import Sockets

from shoal.api.facade.client_memory import Account, Claim
from shoal.api.http.request import ACCOUNT, Request
from shoal.api.http.responses import Response
from shoal.api.http.server.connection import HEAD_SIZE_MAX, HEAD_TOO_LARGE, LINGER_S, OVERLOADED, SUPERVISED
from shoal.api.http.server.connection_limit import allowed_connections
from shoal.api.http.server.hypercorn_patches import patch_hypercorn
from shoal.api.http.server.listener_state import Listener
from shoal.api.http.server.request_memory import (
    HYPERCORN_CONNECTION_SIZE,
    PIECE_COPIES,
    REQUEST_SIZE,
    SMALL_PIECE_SIZE,
    head_memory,
    head_size,
    input_memory,
)
from shoal.api.http.server.transport import RECEIVE_SIZE_MAX, SEND_S, Disconnected, PlainTransport, Transport
from shoal.node.runtime.frames import ClearedFrames
from shoal.node.runtime.http_parser import use_linear_patterns
from shoal.node.runtime.scheduler import cancel_when, yield_if_busy
from shoal.protocol.error import InvalidRequest

FILES_PER_CONNECTION: Final = 4
"""The client's socket, both ends of the relay, and Hypercorn's listener."""
STREAMS_MAX: Final = 256
"""Concurrent requests on one HTTP/2 connection. Go's client opens another connection beyond that."""
STARTUP_S: Final = 0.1
"""A connection cannot be evicted for this long after its first bytes, while they make their way to the app."""
STARTUP_STEPS: Final = 20
"""That wait also lasts at least this many loop iterations. Hypercorn needs about five, however long they take."""
HANDLERS_S: Final = 20.0
"""How long running handlers may take to finish once their client has gone."""
LARGE_PIECE_SIZE: Final = 64 << 10
"""Hypercorn copies what it is given, so a large body is passed to it in pieces."""

_WITHOUT_HEAD: Final = {"path": "", "raw_path": b"", "query_string": b"", "headers": ()}

_log: Final = logging.getLogger("shoal.http")


class HypercornConnections:
    """Creates the connections of one listener, and limits the requests in progress on all of them."""

    def __init__(self, connections_max: int) -> None:
        """Raises `InvalidRequest` if relay sockets cannot be created."""
        try:
            for one in _open_relay():
                one.close()
        except OSError as error:
            raise InvalidRequest(f"Hypercorn needs a writable temporary directory (TMPDIR): {error}") from None
        use_linear_patterns(h11)  # Hypercorn uses the installed h11, and only `shoal agent` runs it
        patch_hypercorn()
        self.connections_max = allowed_connections(connections_max * FILES_PER_CONNECTION) // FILES_PER_CONNECTION
        self._requests = {has_token: trio.Semaphore(connections_max) for has_token in (False, True)}
        """Callers without a token have slots of their own, so that they cannot take those of the others."""

    def open(
        self, transport: Transport, listener: Listener, client: tuple[str, int], server: tuple[str, int]
    ) -> HypercornConnection:
        """Wrap an accepted connection."""
        scope = {"scheme": listener.scheme, "client": client, "server": server, "state": listener.state}
        return HypercornConnection(transport, listener, scope, self._requests)


class HypercornConnection:
    """Relays one client's bytes to Hypercorn, and reports its activity to the connection limit."""

    _account: Account
    _input: Claim
    _inner: PlainTransport
    """The relay to Hypercorn. All three are set by `run`."""

    def __init__(
        self, transport: Transport, listener: Listener, scope: dict[str, Any], requests: dict[bool, trio.Semaphore]
    ) -> None:
        self._transport = transport
        self._listener = listener
        self._app = listener.app
        self._limit = listener.limit
        self._scope = scope
        self._requests = requests
        self._active_count = 0
        self._has_request = trio.Event()
        self._handlers_done = trio.Event()
        self._handlers_done.set()
        self._sending_count = 0
        self._latest_input_size = 0
        self._input_size = 0
        """Bytes received since a request last began or ended. Hypercorn may be collecting them as a head."""
        self._ending = trio.Event()
        self._relaying = trio.CancelScope()

    def abort(self) -> None:
        """Close at once. Handlers that are running still finish."""
        self._relaying.cancel()
        self._transport.abort()

    def has_unread_input(self) -> bool:
        """Return whether the client has sent bytes that are still in the socket."""
        return self._transport.has_unread_input()

    def end_when_idle(self) -> None:
        """Close once the requests in progress have been answered."""
        self._ending.set()

    async def run(self) -> None:
        """Serve the connection. Nothing that the client does makes this raise."""
        self._limit.add(self)
        try:
            with self._listener.open_account(self, HYPERCORN_CONNECTION_SIZE) as self._account:
                await self._transport.handshake()
                self._limit.mark_new(self)
                if first := bytearray(await self._transport.receive()):  # a silent connection costs no server
                    self._limit.mark_busy(self)
                    listener, relay = _open_relay()
                    with listener, relay, self._account.claim_buffer() as self._input:
                        self._record_input(len(first))
                        self._inner = PlainTransport(relay, SMALL_PIECE_SIZE)
                        await self._serve(listener, self._inner, first)
        except Disconnected:
            pass
        except Exception as error:
            _log.debug("Hypercorn closed a connection: %r", error)
        finally:
            self._limit.remove(self)
            self._transport.abort()

    async def _serve(self, listener: socket.socket, inner: Transport, first: bytearray) -> None:
        serve = partial(hypercorn.trio.serve, shutdown_trigger=self._wait_for_end, mode="asgi")
        async with trio.open_nursery() as nursery:
            try:
                await nursery.start(serve, self._handle, _Config(listener))
                with self._relaying, suppress(Disconnected):
                    await inner.send(memoryview(bytes(first)), lambda: None)
                    first.clear()  # or it would last as long as the connection
                    async with trio.open_nursery() as directions:
                        directions.start_soon(self._copy, self._transport, inner)
                        directions.start_soon(self._copy, inner, self._transport)
                        await self._allow_for_startup()
            finally:
                inner.abort()
                self.abort()
            with trio.move_on_after(HANDLERS_S):
                await self._handlers_done.wait()
            nursery.cancel_scope.cancel()

    async def _allow_for_startup(self) -> None:
        """Wait for the first bytes to reach the app. If they are only part of a head, allow eviction."""
        for _ in range(STARTUP_STEPS):
            await trio.sleep(STARTUP_S / STARTUP_STEPS)
            if self._has_request.is_set():
                return
        self._limit.mark_new(self)

    async def _wait_for_end(self) -> None:
        await self._has_request.wait()  # Hypercorn would drop a first request that is still in the relay
        await self._ending.wait()

    async def _copy(self, source: Transport, target: Transport) -> None:
        """Relay one direction. When it ends, the other gets `LINGER_S` more."""
        with suppress(Disconnected):
            while data := await _receive(source):
                if source is self._transport:
                    self._record_input(len(data))
                    await target.send(memoryview(data), lambda: None)
                else:
                    with self._sending() as record_progress:
                        await target.send(memoryview(data), record_progress)
                del data  # the next read may take minutes
            await target.send_eof()
        self._relaying.deadline = min(self._relaying.deadline, trio.current_time() + LINGER_S)

    @contextmanager
    def _sending(self) -> Iterator[Callable[[], None]]:
        """Tell the connection limit that output is waiting for the client. Yield a function that records progress."""
        record_progress = partial(self._limit.record_progress, self)
        record_progress()
        self._sending_count += 1
        try:
            yield record_progress
        finally:
            self._sending_count -= 1
            if not self._sending_count:  # the relay and several HTTP/2 responses may be sending at once
                self._limit.end_sending(self)

    def _record_input(self, size: int) -> None:
        """Hypercorn keeps its latest read, and an incomplete head. It passes other input on, or rejects it."""
        self._latest_input_size = size
        self._input_size += size
        self._input.resize(input_memory(min(self._input_size, HEAD_SIZE_MAX + RECEIVE_SIZE_MAX)))

    def _forget_earlier_input(self) -> None:
        self._input_size = 0
        self._record_input(self._latest_input_size)

    async def _handle(self, scope: Any, receive: Any, send: Any) -> None:
        """The ASGI app that Hypercorn runs: the listener's app, with the real client and the limits."""
        if scope["type"] == "lifespan":
            await send({"type": "lifespan.startup.complete"})
            # Hypercorn cancels the requests in progress as soon as the lifespan ends, so it lasts until `_serve` does.
            await trio.sleep_forever()
        scope |= self._scope
        scope["extensions"] = scope.get("extensions", {}) | {ACCOUNT: self._account}
        self._listener.look_for_token(self, self._account, Request(scope))
        size = head_size(scope["raw_path"] + scope["query_string"], scope["headers"])
        slots = self._requests[self._account.has_token]
        request = trio.CancelScope()
        send = partial(self._send, receive, send, request)
        if not self._active_count:
            self._has_request.set()
            self._handlers_done = trio.Event()
        self._active_count += 1
        self._forget_earlier_input()
        self._limit.mark_busy(self)
        try:
            with (
                request,
                ClearedFrames(),
                self._account.claim_overhead(REQUEST_SIZE),
                self._account.claim_buffer(head_memory(size, len(scope["headers"]))),
            ):
                await yield_if_busy()  # one read can hold many HTTP/2 requests
                if scope["type"] == "http" and size > HEAD_SIZE_MAX:
                    await _respond(send, HEAD_TOO_LARGE)
                elif scope["type"] != "http" or scope["raw_path"] in SUPERVISED:
                    await self._app(scope, receive, send)
                elif self._limit.is_reserved(self):
                    await _respond(send, OVERLOADED)
                elif not slots.value:
                    self._limit.evict_stalled()  # its slots are free by the time that the client retries
                    await _respond(send, OVERLOADED)
                else:
                    async with slots:
                        await self._app(scope, receive, send)
        finally:
            scope |= _WITHOUT_HEAD  # Hypercorn keeps the scope in a reference cycle
            self._active_count -= 1
            self._forget_earlier_input()
            if not self._active_count:
                self._limit.mark_idle(self)
                self._handlers_done.set()
            if self._limit.is_reserved(self):
                self._ending.set()

    async def _send(self, receive: Any, send: Any, request: trio.CancelScope, message: dict[str, Any]) -> None:
        """Pass on a part of the response. Cancels `request` if the client stops reading it."""
        if "headers" in message and self._limit.is_reserved(self):  # h2 removes this header from an HTTP/2 response
            message = {**message, "headers": [*message["headers"], (b"connection", b"close")]}
        try:
            if message["type"] != "http.response.body" or message.get("more_body"):
                await self._send_in_chunks(send, message)
            else:
                async with cancel_when(partial(_discard_input, receive)):
                    await self._send_in_chunks(send, message)
        except* trio.TooSlowError:
            request.cancel()
        await trio.lowlevel.checkpoint_if_cancelled()

    def _choose_piece_size(self) -> int:
        if self._inner.receive_size < LARGE_PIECE_SIZE and self._account.claim_spare(PIECE_COPIES * LARGE_PIECE_SIZE):
            self._inner.receive_size = LARGE_PIECE_SIZE
        return self._inner.receive_size

    async def _send_in_chunks(self, send: Any, message: dict[str, Any]) -> None:
        with self._sending() as record_progress:
            if len(body := message.get("body", b"")) > SMALL_PIECE_SIZE:
                piece_size = self._choose_piece_size()
                with self._account.claim_response(body):
                    for start in range(0, len(body), piece_size):
                        await yield_if_busy()
                        with trio.fail_after(SEND_S):
                            await send({**message, "body": body[start : start + piece_size], "more_body": True})
                        record_progress()
                message = {**message, "body": b""}
            with trio.fail_after(SEND_S):
                await send(message)


async def _receive(source: Transport) -> bytes:
    """Return the next bytes, or none at the end. A reset counts as the end, so that the other side learns of it."""
    try:
        return await source.receive()
    except Disconnected:
        return b""


async def _respond(send: Any, response: Response) -> None:
    await send({"type": "http.response.start", "status": response.status, "headers": response.header_list()})
    await send({"type": "http.response.body", "body": response.body})


async def _discard_input(receive: Any) -> None:
    """Keep a request's queue empty, because Hypercorn stops reading the whole connection while it is full."""
    while True:
        await receive()


class _Config(hypercorn.Config):
    """Hypercorn's settings. The connection limit has the timeouts, and the listener's shutdown the grace period."""

    errorlog = None
    include_server_header = False
    keep_alive_timeout = graceful_timeout = shutdown_timeout = math.inf
    keep_alive_max_requests = sys.maxsize
    h11_max_incomplete_size = h2_max_header_list_size = HEAD_SIZE_MAX
    h2_max_concurrent_streams = STREAMS_MAX
    max_app_queue_size = 3
    """Each entry can hold 64 KiB of a body. A short body, its end and a disconnect fit even if the app reads none."""

    def __init__(self, listener: socket.socket) -> None:
        super().__init__()
        self._listener = listener

    def create_sockets(self) -> Sockets:
        return Sockets([], [self._listener], [])


def _open_relay() -> tuple[socket.socket, socket.socket]:
    """Return a listening Unix socket and one connected to it. Its path is removed, so nobody else can connect."""
    with ExitStack() as on_error, tempfile.TemporaryDirectory() as directory:
        listener, relay = (on_error.enter_context(socket.socket(socket.AF_UNIX)) for _ in range(2))
        listener.bind(f"{directory}/s")
        listener.listen()
        relay.connect(f"{directory}/s")
        on_error.pop_all()
    return listener, relay
