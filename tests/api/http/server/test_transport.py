"""What the kernel holds for a client that does not read."""

import socket
import ssl
import sys
from contextlib import suppress

import pytest

from shoal.api.http.server.transport import PlainTransport, TlsTransport


@pytest.mark.skipif(sys.platform != "linux", reason="elsewhere the option does not limit what a send accepts")
@pytest.mark.parametrize("is_tls", [False, True])
async def test_kernel_holds_little_for_a_client_that_does_not_read(is_tls):
    """Without a limit it takes megabytes, which the agent's memory budget does not count."""
    with socket.create_server(("127.0.0.1", 0)) as listener, socket.create_connection(listener.getsockname()):
        server, _ = listener.accept()
        transport = TlsTransport(server, ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)) if is_tls else PlainTransport(server)
        held = 0
        with suppress(BlockingIOError):
            while True:
                held += server.send(bytes(64 << 10))
        transport.abort()
    assert 0 < held < 1 << 20
