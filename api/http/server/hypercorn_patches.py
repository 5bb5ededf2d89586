"""Makes Hypercorn use the subclasses in `hypercorn_http1` and `hypercorn_http2`.

They depend on Hypercorn's internals, so pyproject.toml allows only the minor release that is tested.
"""

import hypercorn.protocol.h2
import hypercorn.protocol.h11
import hypercorn.trio.run
from hypercorn.trio.tcp_server import TCPServer

from shoal.api.http.server.hypercorn_http1 import Http1Protocol, Stream
from shoal.api.http.server.hypercorn_http2 import Http2Protocol


def patch_hypercorn() -> None:
    """Apply the corrections to every Hypercorn server in this process."""
    vars(hypercorn.trio.run).update(TCPServer=_Server)
    vars(hypercorn.protocol).update(H11Protocol=Http1Protocol, H2Protocol=Http2Protocol)
    vars(hypercorn.protocol.h11).update(HTTPStream=Stream)
    vars(hypercorn.protocol.h2).update(HTTPStream=Stream)


class _Server(TCPServer):
    async def _read_data(self) -> None:
        """Read the client's input, and then tell the protocol that it has ended."""
        await super()._read_data()
        protocol = self.protocol.protocol
        assert isinstance(protocol, Http1Protocol | Http2Protocol)
        await protocol.end_input()
