"""TCP keepalive, which closes a connection whose peer has vanished without a FIN or a reset."""

import socket
from contextlib import suppress

import trio

IDLE_S = 30
INTERVAL_S = 10
PROBE_COUNT = 3

_OPTIONS = {
    "TCP_KEEPIDLE": IDLE_S,
    "TCP_KEEPALIVE": IDLE_S,  # the name on macOS
    "TCP_KEEPINTVL": INTERVAL_S,
    "TCP_KEEPCNT": PROBE_COUNT,
    # No probes are sent while data is unacknowledged, and Linux would retransmit it for 15 minutes.
    "TCP_USER_TIMEOUT": (IDLE_S + PROBE_COUNT * INTERVAL_S) * 1000,
}


def enable_keepalive(stream: trio.SocketStream, options: dict[str, int] = _OPTIONS) -> None:
    """By default, make a stream fail about a minute after its peer has stopped acknowledging, idle or not."""
    with suppress(OSError):  # the connection may already have been reset
        stream.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
        for name, value in options.items():
            if hasattr(socket, name):
                stream.setsockopt(socket.IPPROTO_TCP, getattr(socket, name), value)
