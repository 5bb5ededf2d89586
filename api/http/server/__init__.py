"""Shoal's HTTP/1.1 server for ASGI apps, built on h11. docs/design/http.md explains why it exists.

Reading order: `listener` binds the socket and loads TLS files. `serve` accepts connections and shuts down gracefully.
`connection_limit` decides which connection to close when there are too many. `connection` serves one of them, over a
plain or TLS `transport`; `plain_probe` is the cleartext that a TLS listener accepts.
`wire` converts heads to and from ASGI, and `malformed` explains parse errors.
`listener_state` is what connections share, including the `head_cache` for repeated requests.
`request_memory` estimates what a connection claims from the agent's memory budget.
`hypercorn_connection` takes the place of `connection` when Hypercorn is selected, and `hypercorn_patches` installs
the corrections in `hypercorn_http1` and `hypercorn_http2`.
"""

from shoal.api.http.server.connection_limit import CONNECTIONS_MAX, WAITING_CONNECTIONS_MAX
from shoal.api.http.server.listener import ListenConfig, TlsSlot, check_exposure, load_tls
from shoal.api.http.server.listener_state import App
from shoal.api.http.server.serve import serve
from shoal.protocol.error import InvalidRequest as ListenFailed

__all__ = [
    "CONNECTIONS_MAX",
    "WAITING_CONNECTIONS_MAX",
    "App",
    "ListenConfig",
    "ListenFailed",
    "TlsSlot",
    "check_exposure",
    "load_tls",
    "serve",
]
