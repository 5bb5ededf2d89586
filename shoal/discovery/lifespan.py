"""Ties an `Offer`, and an embedded node that nobody else starts, to an ASGI server's lifespan."""

import logging
import traceback
from collections.abc import Awaitable, Callable, MutableMapping
from contextlib import suppress
from typing import Any

from shoal.client.async_client import run_in_thread
from shoal.discovery.lifespan_error import declines_lifespan, shows_broken_app
from shoal.discovery.offer import Offer
from shoal.node.node import NodeEnded
lazy from shoal.embedding.bridge import Bridge

Message = MutableMapping[str, Any]
Receive = Callable[[], Awaitable[Message]]
Send = Callable[[Message], Awaitable[None]]
App = Callable[..., Awaitable[None]]

RUNS_ONCE = (
    "a Cluster runs only once, and this one is closed: create a new app and Cluster for each lifespan, or start the "
    "Cluster yourself before the first"
)

_log = logging.getLogger("shoal.discovery")


class Lifespan:
    """Stands between the server and the app for one lifespan, and stands in for an app that has none."""

    def __init__(self, offer: Offer, bridge: Bridge | None, receive: Receive, send: Send) -> None:
        self._offer = offer
        self._bridge = bridge
        self._server_receive = receive
        self._server_send = send
        self._has_received = False
        self._has_responded = False
        self._start_error: Exception | None = None
        self._owns_node = False

    async def run(self, app: App, scope: Message) -> None:
        """Run the app's lifespan.

        A startup that fails is both reported to the server and raised. Servers take an exception alone to mean that
        the app has no lifespan, and Starlette's `TestClient` waits for one after the report.
        """
        try:
            await self._run_app(app, scope)
            if not self._has_responded and self._start_error is None:
                await self._stand_in()
        except Exception:
            if self._start_error is None:
                raise
        if self._start_error is not None:
            await self._fail(f"Shoal could not start: {self._start_error}")
            raise self._start_error

    async def _run_app(self, app: App, scope: Message) -> None:
        """Call the app. Raise its error, unless that only means that it has no lifespan."""
        try:
            await app(scope, self._receive, self._send)
        except Exception as error:
            if self._has_responded or self._start_error is not None:
                raise
            details = traceback.format_exc().rstrip()
            if shows_broken_app(error):
                await self._fail(details)
                raise
            if self._has_received:  # the server may carry on without showing the error
                self._offer._report(f"is not registered: the app's startup has failed\n{details}")
                raise
            if declines_lifespan(error):
                _log.debug("the app does not support the lifespan protocol", exc_info=True)
            else:
                self._offer._report(f"is offered, assuming that this error means that it has no lifespan\n{details}")

    async def _stand_in(self) -> None:
        if not self._has_received:
            await self._receive()
        await self._send({"type": "lifespan.startup.complete"})
        await self._receive()
        await self._send({"type": "lifespan.shutdown.complete"})

    async def _fail(self, reason: str) -> None:
        if not self._has_received:
            await self._server_receive()
        await self._server_send({"type": "lifespan.startup.failed", "message": reason})

    async def _receive(self) -> Message:
        if self._start_error is not None:  # the app has caught it, and would wait for a shutdown that never comes
            raise self._start_error
        self._has_received = True
        message = await self._server_receive()
        if message["type"] == "lifespan.shutdown":
            await run_in_thread(self._offer.stop)
        return message

    async def _send(self, message: Message) -> None:
        kind = message["type"]
        if self._start_error is not None:  # `run` reports it, once the app has cleaned up
            return
        if kind == "lifespan.startup.complete":
            try:
                await self._start()
            except Exception as error:
                self._start_error = error
                raise
        if kind.startswith("lifespan.startup."):
            self._has_responded = True
        elif kind.startswith("lifespan.shutdown.") and self._owns_node:
            await run_in_thread(self._stop_node)
        await self._server_send(message)

    async def _start(self) -> None:
        if self._bridge is not None:
            await self._start_node(self._bridge)
        self._offer.start()

    async def _start_node(self, bridge: Bridge) -> None:
        if bridge.ended_node is not None:
            raise NodeEnded(RUNS_ONCE)
        if not bridge.was_started:
            self._owns_node = True
            await run_in_thread(bridge.start().result)
        bridge.check()  # it may have been started before a fork

    def _stop_node(self) -> None:
        assert self._bridge is not None
        with suppress(NodeEnded):
            self._bridge.leave().result()
        self._bridge.stop()
