"""The accept loop."""

import logging
from typing import Final

import trio

from shoal.api.facade.log import attach_to_log
from shoal.api.serf.session import Shared, serve_session
from shoal.node.runtime.endpoint import Endpoint
from shoal.node.runtime.keepalive import enable_keepalive

CONNECTIONS_MAX: Final = 256
"""A further connection takes the slot of one that has not logged in, or else is closed at once."""

_log: Final = logging.getLogger("shoal.rpc")


async def serve(shared: Shared, listening: Endpoint, task_status: trio.TaskStatus[None]) -> None:
    """Serve the clients of an endpoint until canceled, then close it."""
    supervisor = shared.facade.supervisor
    count = 0

    async def admit(stream: trio.SocketStream) -> None:
        nonlocal count
        if count >= CONNECTIONS_MAX and not _close_oldest_login(shared):
            _log.warning("the RPC server has reached its limit of %d connections: closing new ones", count)
            return
        count += 1
        try:
            with supervisor.contain(__name__):
                enable_keepalive(stream)
                await serve_session(shared, stream)
        finally:
            count -= 1

    with listening, attach_to_log(shared.log_history):
        async with trio.open_nursery() as nursery:
            task_status.started()
            await supervisor.supervise(listening.serve_streams, admit, nursery)


def _close_oldest_login(shared: Shared) -> bool:
    """Close the connection that has been logging in for longest, and return whether one was closed.

    A single one is left alone: the other slots are then in proper use, and it is probably about to join them.
    """
    if len(shared.logging_in) <= 1:
        return False
    oldest = next(iter(shared.logging_in))
    del shared.logging_in[oldest]
    oldest.close()
    return True
