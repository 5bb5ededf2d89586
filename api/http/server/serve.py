"""The accept loop, and an orderly stop.

Connections are independent: no client can end another's.
"""

import logging
from socket import socket
from typing import Any, Final

import trio

from shoal.api.http.request import CLOSING
from shoal.api.http.server.connection import App, Connection, ServerListener
from shoal.api.http.server.listener import ListenConfig, listen
from shoal.api.http.server.open_files import connection_room
from shoal.api.http.server.places import CONNECTIONS_MAX, Places
from shoal.api.http.server.replay import Replays
from shoal.api.http.server.transport import PlainTransport, TlsTransport, Transport
from shoal.protocol.address import Address
from shoal.sockets import bound_address

GRACE_S: Final = 2.0
"""Seconds that requests in service have to finish at an orderly stop."""
ACCEPT_PAUSE_S: Final = 0.1
"""Seconds of pause after an accept that failed for lack of files or memory; trio.serve_listeners does the same."""
ACCEPTED_AT_ONCE_MAX: Final = 16
"""Connections accepted before other tasks run."""
ADDRESSES_MAX: Final = 64
"""Addresses of this machine that a listener on all of them remembers."""

_log: Final = logging.getLogger("shoal.http")


async def serve(
    app: App,
    config: ListenConfig,
    shutdown: trio.Event | None = None,
    task_status: trio.TaskStatus[Address] = trio.TASK_STATUS_IGNORED,
) -> None:
    """Serve until `shutdown` is set (then requests in service may finish) or the task is cancelled.

    Reports the bound address once connections are accepted.

    Raises:
        ListenFailed: before that; nothing is left open.
    """
    shutdown = trio.Event() if shutdown is None else shutdown
    listener = listen(config)
    server = _Server(app, config)
    try:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(server.accept, listener)
            nursery.start_soon(server.places.close_idle)
            task_status.started(bound_address(listener, config.address))
            try:
                await shutdown.wait()
                _close(listener)
                await server.finish()
            finally:
                server.abort()
            nursery.cancel_scope.cancel()
    finally:
        _close(listener)


def _close(listener: socket) -> None:
    if listener.fileno() >= 0:
        trio.lowlevel.notify_closing(listener)
        listener.close()


class _Server:
    """The connections of one listener."""

    def __init__(self, app: App, config: ListenConfig) -> None:
        self._app = app
        self._tls = config.tls
        self._closing = trio.Event()
        self._state: dict[str, Any] = {CLOSING: self._closing}
        self.places = Places(connection_room(config.connections_max, CONNECTIONS_MAX))
        self._listeners: dict[tuple[str, int], ServerListener] = {}

    async def accept(self, listener: socket) -> None:
        """Accept connections until the socket is closed."""
        async with trio.open_nursery() as nursery:
            while True:
                try:
                    await trio.lowlevel.wait_readable(listener)
                    for _ in range(ACCEPTED_AT_ONCE_MAX):
                        nursery.start_soon(self._run, listener.accept()[0])
                except (BlockingIOError, ConnectionError):
                    continue
                except (trio.ClosedResourceError, ValueError):
                    return
                except OSError as error:
                    if listener.fileno() < 0:
                        return
                    await self._pause(error)

    async def _pause(self, wrong: OSError) -> None:
        """Close an idle connection after an accept that failed, and pause."""
        _log.warning("HTTP cannot accept connections: %s", wrong.strerror)
        self.places.evict()
        await trio.sleep(ACCEPT_PAUSE_S)

    async def _run(self, accepted: socket) -> None:
        try:
            connection = self._open(accepted)
        except OSError:  # the client has disconnected already
            accepted.close()
            return
        await connection.run()

    def _open(self, accepted: socket) -> Connection:
        client, server = accepted.getpeername()[:2], accepted.getsockname()[:2]
        transport: Transport = (
            PlainTransport(accepted) if self._tls is None else TlsTransport(accepted, self._tls.context)
        )
        return Connection(transport, self._listener_at(server), client, server)

    def _listener_at(self, server: tuple[str, int]) -> ServerListener:
        listener = self._listeners.get(server)
        if listener is None:
            if len(self._listeners) >= ADDRESSES_MAX:
                self._listeners.clear()
            scheme = "http" if self._tls is None else "https"
            listener = ServerListener(self._app, scheme, self._state, self.places, Replays())
            self._listeners[server] = listener
        return listener

    async def finish(self) -> None:
        """Close idle connections at once, answer those that wait for a change, and wait GRACE_S for the others."""
        self._closing.set()
        for connection in self.places.occupants:
            connection.end_when_idle()
        with trio.move_on_after(GRACE_S):
            await self.places.wait_until_empty()

    def abort(self) -> None:
        """Close what is still open: shielded sends and operations (`detached.complete`) would be waited for."""
        self._closing.set()
        for connection in self.places.occupants:
            connection.abort()
