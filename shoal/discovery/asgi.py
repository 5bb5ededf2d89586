"""The ASGI wrapper that offers an app as a service."""

import sys
from functools import partial
from pathlib import Path
from typing import Any, overload

from shoal.discovery.directory import Source
from shoal.discovery.lifespan import App, Lifespan, Message, Receive, Send
from shoal.discovery.offer import Offer
lazy from shoal.embedding.bridge import Bridge

WRAPPERS_MAX = 16
"""How many wrappers are searched for a FastAPI app. By convention, each keeps the next one in `app`."""


class OfferedApp:
    """An ASGI app that is registered as a service while its server accepts connections.

    Wrap an app in it, or pass the class to FastAPI's or Starlette's `add_middleware`.

    If the source is a `Cluster` that has not been started once the app's own startup is complete, this starts it, and
    has it leave after the app's shutdown. A second lifespan then raises `NodeEnded`. The server must support the
    lifespan protocol, but the app need not.

    Args:
        app: Any ASGI app, such as FastAPI's, Quart's or Django's.
        source: A `Cluster`, a Trio `Node`, a `Client` or an `AsyncClient`.
        name: The service's name.
        port: The TCP port on which the server listens.
        **fields: As for `Offer`.
    """

    # Type checkers accept a class with `**fields` as Starlette middleware only if its `app` is positional-only.
    # That signature would allow a field named `app`, which the implementation rejects like any unknown field.
    @overload
    def __init__(self, app: App, /, source: Source, name: str, port: int, **fields: Any) -> None: ...
    @overload
    def __init__(self, *, app: App, source: Source, name: str, port: int, **fields: Any) -> None: ...
    def __init__(self, app: App, source: Source, name: str, port: int, **fields: Any) -> None:  # type: ignore[misc]
        self.app = app
        self._offer = Offer(source, name, port, **fields)
        self._bridge: Bridge | None = getattr(source, "_bridge", None)
        self._is_first_call = True
        if _is_fastapi_command():
            self._install_as_middleware()

    async def __call__(self, scope: Message, receive: Receive, send: Send) -> None:
        """Handle a connection or the lifespan."""
        await self._handle(self.app, scope, receive, send)

    async def _handle(self, app: App, scope: Message, receive: Receive, send: Send) -> None:
        was_first_call, self._is_first_call = self._is_first_call, False
        if scope["type"] == "lifespan":
            await Lifespan(self._offer, self._bridge, receive, send).run(app, scope)
            return
        if was_first_call:
            self._offer._report("is not registered: the server does not use the ASGI lifespan protocol")
        await app(scope, receive, send)

    def _install_as_middleware(self) -> None:
        """Get inside the wrapped app, because `fastapi run` serves only a `FastAPI`, and passes over any wrapper."""
        inner = self.app
        for _ in range(WRAPPERS_MAX):
            if add_middleware := getattr(inner, "add_middleware", None):
                add_middleware(lambda app: partial(self._handle, app))
                return
            inner = getattr(inner, "app", inner)
        self._offer._report("may not be registered: `fastapi run` skips wrappers, and no FastAPI app was found inside")


def _is_fastapi_command() -> bool:
    """Return whether this process is `fastapi run` or `fastapi dev`, or a worker of theirs, which has the same argv."""
    program = Path(sys.argv[0] if sys.argv else "")
    if program.name == "__main__.py":
        program = program.parent
    return program.name in ("fastapi", "fastapi_cli")
