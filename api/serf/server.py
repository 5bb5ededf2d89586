"""The accept loop."""

import logging
from socket import socket
from typing import Final

import trio

from shoal.api.serf.session import Shared, serve_session
from shoal.node.runtime.keepalive import enable_keepalive

CONNECTIONS_MAX: Final = 256
"""Further connections are closed as soon as they are accepted."""

_log: Final = logging.getLogger("shoal.rpc")


async def serve(shared: Shared, listening: socket, task_status: trio.TaskStatus[None]) -> None:
    """Serve the clients of a listening socket until canceled, then close it."""
    count, has_warned = 0, False

    async def admit(stream: trio.SocketStream) -> None:
        nonlocal count, has_warned
        if count >= CONNECTIONS_MAX:
            if not has_warned:
                _log.warning("the RPC server has reached its limit of %d connections: closing new ones", count)
            has_warned = True
            return
        count, has_warned = count + 1, False
        try:
            enable_keepalive(stream)
            await serve_session(shared, stream)
        finally:
            count -= 1

    with listening, shared.log_history.attached():
        listener = trio.SocketListener(trio.socket.from_stdlib_socket(listening))
        task_status.started()
        await trio.serve_listeners(admit, [listener])
