"""Chooses between TLS and plain HTTP for an address that has no scheme, such as `10.0.0.3:4646`.

Trying plain HTTP first would send the token across the network before the server could object. So a request to another
machine goes in cleartext only if the user has given no TLS files, and the server has just shown that it lacks TLS.

The test is the first message of a TLS handshake, because a TLS listener may respond to some plain requests. It precedes
every plain request, with or without a token: bodies carry secrets too, and an agent may turn TLS on at any time.

People also write `http://` by habit. Such an address is tested once, before its first token. Only a response in TLS
stops the request, because `http://` is how users reach a plain proxy that hangs up on the test or ignores it.
"""

import socket
from contextlib import ExitStack

from shoal.client.deadline import Deadline
from shoal.client.error import UnreachableError
from shoal.protocol.address import format_host_port, is_loopback
lazy from shoal.client.tls import responds_with_tls

SILENCE_MAX_S = 5.0
"""How long an `http://` address may take to show that it has TLS. A socket unit is silent while its agent restarts."""


def connect_if_plain(host: str, port: int, deadline: Deadline, *, expected_scheme: str) -> socket.socket | None:
    """Return a connection for a request in plain HTTP, or None if the request must use TLS.

    `expected_scheme` is "https", "http", or empty if the user has given no sign of either.

    Raises:
        OSError: if the server cannot be reached, or does not respond in time.
        UnreachableError: if no scheme is expected, and the server closes the connection without a response.
    """
    with ExitStack() as undo:
        first = undo.enter_context(_connect(host, port, deadline))
        peer = first.getpeername()
        if is_loopback(peer[0]):  # as a machine's own name often is
            undo.pop_all()
            return first
        deadline.watch(first)
        if expected_scheme == "http":
            needs_tls = _proves_tls(first, deadline)
        else:
            needs_tls = expected_scheme == "https" or _test_for_tls(first, format_host_port(host, port), deadline)
        if needs_tls:
            return None
    # The name is not resolved again, since its next address might be an agent that was not tested.
    tested_host, _ = socket.getnameinfo(peer, socket.NI_NUMERICHOST | socket.NI_NUMERICSERV)  # keeps an IPv6 zone
    return _connect(tested_host, port, deadline)


def _proves_tls(connection: socket.socket, deadline: Deadline) -> bool:
    connection.settimeout(min(SILENCE_MAX_S, deadline.remaining_s() / 2))  # the request needs time too
    try:
        return responds_with_tls(connection)
    except ConnectionError, TimeoutError:
        return False


def _test_for_tls(connection: socket.socket, address: str, deadline: Deadline) -> bool:
    connection.settimeout(deadline.remaining_s())
    try:
        return responds_with_tls(connection)
    except ConnectionError:
        raise UnreachableError(
            f"{address} closed the connection when tested for TLS, so the request was not sent: "
            "check that this is the HTTP port, and that the agent has its certificate. "
            "For a proxy that has no TLS, begin the address with http://"
        ) from None


def _connect(host: str, port: int, deadline: Deadline) -> socket.socket:
    connection = socket.create_connection((host, port), deadline.remaining_s())
    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)  # http.client sends the head and body separately
    return connection
