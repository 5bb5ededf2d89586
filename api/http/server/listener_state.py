"""What the connections of one listener share, whether Shoal's own server or Hypercorn serves them."""

from collections.abc import Awaitable, Callable
from contextlib import AbstractContextManager
from dataclasses import dataclass, field
from functools import partial
from typing import Any

from shoal.api.facade.client_memory import Account, ClientMemory
from shoal.api.http.request import Request
from shoal.api.http.server.connection_limit import Closable, ConnectionLimit
from shoal.api.http.server.head_cache import CachedHead
from shoal.api.http.server.request_memory import TLS_SIZE
from shoal.node.runtime.supervisor import Supervisor

App = Callable[[Any, Any, Any], Awaitable[None]]
"""An ASGI application."""


@dataclass(frozen=True, slots=True)
class Listener:
    """The app, the limits and the head cache of one listener."""

    app: App
    scheme: str
    state: dict[str, Any]
    """The `state` of every ASGI scope."""
    limit: ConnectionLimit
    supervisor: Supervisor
    memory: ClientMemory
    has_token: Callable[[Request], bool]
    heads: dict[tuple[str, bytes], CachedHead] = field(default_factory=dict)
    """The head cache, oldest first. A key includes the local IP address, which some responses show."""

    def open_account(self, connection: Closable, size: int) -> AbstractContextManager[Account]:
        """Claim the memory of a connection that takes `size` bytes without TLS."""
        if self.scheme == "https":
            size += TLS_SIZE
        return self.memory.open_account(size, partial(self.limit.is_idle, connection))

    def look_for_token(self, connection: Closable, account: Account, request: Request) -> None:
        """Give a connection precedence once one of its requests has a valid token."""
        if not account.has_token and self.has_token(request):
            account.record_token()
            self.limit.record_token(connection)
