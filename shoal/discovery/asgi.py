"""Ties an `Offer`, and an embedded node that nobody else starts, to an ASGI server's lifespan."""

import logging
from collections.abc import Awaitable, Callable, MutableMapping
from contextlib import suppress
from typing import TYPE_CHECKING, Any

from shoal.client.async_client import run_in_thread
from shoal.discovery.directory import Source
from shoal.discovery.offer import Offer

if TYPE_CHECKING:
    from shoal.embedding.bridge import Bridge

Message = MutableMapping[str, Any]
Receive = Callable[[], Awaitable[Message]]
Send = Callable[[Message], Awaitable[None]]
App = Callable[..., Awaitable[None]]

_log = logging.getLogger("shoal.discovery")


class OfferedApp:
    """An ASGI app that is registered as a service while its server accepts connections.

    If the source is a `Cluster` that has not been started once the app's own startup is complete, this starts it, and
    has it leave after the app's shutdown. The server must support the lifespan protocol, but the app need not.

    Args:
        app: Any ASGI app, such as FastAPI's, Quart's or Django's.
        source: A `Cluster`, a Trio `Node`, a `Client` or an `AsyncClient`.
        name: The service's name.
        port: The TCP port on which the server listens.
        **fields: As for `Offer`.
    """

    def __init__(self, app: App, source: Source, name: str, port: int, **fields: Any) -> None:
        self.app = app
        self._offer = Offer(source, name, port, **fields)
        self._engine: Bridge | None = getattr(source, "_engine", None)
        self._is_first_call = True

    async def __call__(self, scope: Message, receive: Receive, send: Send) -> None:
        """Handle a connection or the lifespan."""
        was_first_call, self._is_first_call = self._is_first_call, False
        if scope["type"] == "lifespan":
            await _Lifespan(self._offer, self._engine, receive, send).run(self.app, scope)
            return
        if was_first_call:
            self._offer._report("is not registered: the server does not use the ASGI lifespan protocol")
        await self.app(scope, receive, send)


class _Lifespan:
    """Stands between the server and the app's lifespan."""

    def __init__(self, offer: Offer, engine: "Bridge | None", receive: Receive, send: Send) -> None:
        self._offer = offer
        self._engine = engine
        self._server_receive = receive
        self._server_send = send
        self._is_supported = False
        self._owns_node = False

    async def run(self, app: App, scope: Message) -> None:
        try:
            await app(scope, self._receive, self._send)
        except Exception:
            if self._is_supported:
                raise
            _log.debug("the app does not support the lifespan protocol", exc_info=True)  # as Django does not
        if not self._is_supported:
            await self._stand_in()

    async def _stand_in(self) -> None:
        for phase in ("startup", "shutdown"):
            await self._receive()
            await self._send({"type": f"lifespan.{phase}.complete"})

    async def _receive(self) -> Message:
        self._is_supported = True
        message = await self._server_receive()
        if message["type"] == "lifespan.shutdown":
            await run_in_thread(self._offer.stop)
        return message

    async def _send(self, message: Message) -> None:
        if message["type"] == "lifespan.startup.complete":
            try:
                await self._start()
            except Exception as error:
                message = {"type": "lifespan.startup.failed", "message": f"Shoal could not start: {error}"}
        elif message["type"].startswith("lifespan.shutdown.") and self._owns_node:
            await run_in_thread(self._stop_node)
        await self._server_send(message)

    async def _start(self) -> None:
        if self._engine is not None and not self._engine.was_started:
            self._owns_node = True
            await run_in_thread(self._engine.start().result)
        if self._engine is not None:
            self._engine.check()  # it may have been started before a fork
        self._offer.start()

    def _stop_node(self) -> None:
        from shoal.node.node import NodeEnded

        assert self._engine is not None
        with suppress(NodeEnded):
            self._engine.leave().result()
        self._engine.stop()
