"""The accept loop and graceful shutdown."""

import logging
import ssl
from collections.abc import Callable
from functools import partial
from socket import socket
from typing import Final

import trio

from shoal.api.http.request import CLOSING
from shoal.api.http.server.connection import Connection
from shoal.api.http.server.connection_limit import ConnectionLimit, allowed_connections
from shoal.api.http.server.listener import ListenConfig, listen
from shoal.api.http.server.listener_state import App, Listener
from shoal.api.http.server.plain_probe import TlsOrProbeTransport
from shoal.api.http.server.transport import DetectingTransport, PlainTransport, TlsTransport, Transport
from shoal.node.runtime.endpoint import Endpoint
from shoal.node.runtime.scheduler import cancel_when
from shoal.protocol.address import Address, canonical_host, is_loopback
lazy from shoal.api.http.server.hypercorn_connection import HypercornConnection, HypercornConnections

GRACE_S: Final = 2.0
"""How long running requests may take to finish at shutdown."""
ACCEPT_PAUSE_S: Final = 0.1
"""The pause after `accept` fails for lack of files or memory, as in `trio.serve_listeners`."""
ACCEPTED_AT_ONCE_MAX: Final = 16
"""Connections accepted before other tasks run."""

_log: Final = logging.getLogger("shoal.http")


async def serve(
    app: App,
    config: ListenConfig,
    shutdown: trio.Event | None = None,
    task_status: trio.TaskStatus[Address] = trio.TASK_STATUS_IGNORED,
) -> None:
    """Serve until `shutdown` is set, which lets running requests finish, or until the task is cancelled.

    Passes the bound address to `task_status`.

    Raises:
        InvalidRequest: the socket cannot be bound.
    """
    shutdown = trio.Event() if shutdown is None else shutdown
    server = _Server(app, config)
    with listen(config) as endpoint:
        async with trio.open_nursery() as nursery:
            config.supervisor.start(nursery, server.limit.close_idle)
            task_status.started(endpoint.address)
            try:
                async with cancel_when(shutdown.wait):
                    await config.supervisor.supervise(endpoint.serve, partial(server.accept, endpoint, nursery))
                endpoint.close()
                await server.finish()
            finally:
                server.abort()
            nursery.cancel_scope.cancel()


class _Server:
    """The connections of one listener."""

    def __init__(self, app: App, config: ListenConfig) -> None:
        self._tls = config.tls
        self._closing = trio.Event()
        self._connection_type: Callable[..., Connection | HypercornConnection] = Connection
        if config.uses_hypercorn:
            hypercorn = HypercornConnections(config.connections_max)
            self._connection_type = hypercorn.open
            self.limit = ConnectionLimit(hypercorn.connections_max)
        else:
            self.limit = ConnectionLimit(allowed_connections(config.connections_max))
        scheme = "http" if config.tls is None else "https"
        self._listener = Listener(
            app, scheme, {CLOSING: self._closing}, self.limit, config.supervisor, config.memory, config.has_token
        )

    async def accept(self, endpoint: Endpoint, nursery: trio.Nursery, listener: socket) -> None:
        """Accept connections on one of an endpoint's sockets until canceled, and serve them in `nursery`."""
        while True:
            await trio.lowlevel.wait_readable(listener)
            try:
                for _ in range(ACCEPTED_AT_ONCE_MAX):
                    self._start(endpoint, nursery, listener.accept()[0])
            except BlockingIOError, ConnectionError:
                continue
            except OSError as error:
                _log.warning("HTTP cannot accept connections: %s", error.strerror)
                self.limit.evict()
                await trio.sleep(ACCEPT_PAUSE_S)

    def _start(self, endpoint: Endpoint, nursery: trio.Nursery, accepted: socket) -> None:
        try:
            ends = (accepted.getpeername(), accepted.getsockname())
            client, server = ((canonical_host(end[0]), end[1]) for end in ends)
            transport = self._open_transport(accepted, client[0]) if endpoint.admits(server[0]) else None
            if transport is None:
                accepted.close()
                return
            nursery.start_soon(self._serve, self._connection_type(transport, self._listener, client, server))
        except OSError:  # the client has disconnected already
            accepted.close()

    async def _serve(self, connection: Connection | HypercornConnection) -> None:
        with self._listener.supervisor.contain(__name__):
            await connection.run()

    def _open_transport(self, accepted: socket, client_host: str) -> Transport | None:
        """Return the transport that a client gets, or None if it is refused."""
        tls = self._tls
        if tls is None:
            return PlainTransport(accepted)
        is_local = is_loopback(client_host)
        if is_local and tls.loopback_plaintext:
            return DetectingTransport(accepted, tls.context, PlainTransport(accepted))
        if not is_local and not tls.is_trusted():
            return None
        if tls.context.verify_mode == ssl.CERT_REQUIRED:
            return TlsTransport(accepted, tls.context)
        return TlsOrProbeTransport(accepted, tls.context)

    async def finish(self) -> None:
        """Close idle connections, end blocking queries and streams, and give other requests `GRACE_S` to finish."""
        self._closing.set()
        await trio.lowlevel.checkpoint()  # connections that were just accepted register when their tasks start
        await trio.lowlevel.checkpoint()  # Trio runs each batch of tasks in random order
        for connection in tuple(self.limit.connections):
            connection.end_when_idle()
        with trio.move_on_after(GRACE_S):
            await self.limit.wait_until_empty()

    def abort(self) -> None:
        """Close the remaining connections, even those whose handler is shielded from cancellation."""
        self._closing.set()
        for connection in tuple(self.limit.connections):
            connection.abort()
