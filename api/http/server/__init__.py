"""The HTTP/1.1 server: h11 under an accept loop of ours, for any ASGI app.

Reading order. `listener` binds a socket, or fails with one sentence, and loads TLS files. `serve` accepts connections,
and stops in order. `places` limits how many are open, and selects the one that is closed when there are too many.
`transport` moves bytes, in clear or through TLS. `connection` serves one connection: repeated requests are answered
from `replay`, all others go through h11 and, as an `exchange`, through the app. `wire` encodes heads, `malformed` has
the sentences for what is no request.

Hypercorn serves the same app (the tests do it), but does not suit an API for programs: its status line has no reason
phrase and its header names are in lower case; it closes at 1,000 requests, and which connection is closed when there
are too many cannot be chosen; it notices a disconnect only where the app asks; and nothing can be answered before its
parser. Shoal once overrode its private names for all of that, in as many lines as this server has.
"""

from shoal.api.http.server.connection import App
from shoal.api.http.server.listener import ListenConfig, ListenFailed, TlsSlot, check_exposure, load_tls
from shoal.api.http.server.places import CONNECTIONS_MAX, WAITING_CONNECTIONS_MAX
from shoal.api.http.server.serve import serve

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
