"""Corrects how Hypercorn 0.19 ends HTTP/1.1 requests.

ASGI gives an app no control over the connection, so these faults are corrected in subclasses:

* Hypercorn does not tell the app that the client's input has ended. A stream of direct messages would consume a message
  for a reader that has disconnected.
* It leaves the connection open if the app abandons a response, so the client keeps waiting for the rest.
* During a shutdown, it closes the connection when a request's body ends, before the response is sent.
"""

import h11
from hypercorn.events import Closed
from hypercorn.protocol.h11 import H11Protocol
from hypercorn.protocol.http_stream import HTTPStream
from hypercorn.typing import ASGISendEvent


class Stream(HTTPStream):
    """One request and its response, in either version of HTTP."""

    _has_input_ended = False

    async def end_input(self) -> None:
        """Report a disconnect to the app. It can still respond, since the client may have closed only one direction."""
        self._has_input_ended = True
        await self.app_put({"type": "http.disconnect"})

    async def app_send(self, message: ASGISendEvent | None) -> None:
        """Handle the app's output, or None once it has returned. As on the default server, late output is discarded."""
        # An app may return without a response after a disconnect, and Hypercorn would send a 500 for it.
        has_given_up = message is None and self._has_input_ended
        if not self.closed and not has_given_up:
            await super().app_send(message)


class Http1Protocol(H11Protocol):
    """One HTTP/1.1 connection."""

    async def end_input(self) -> None:
        """Tell the request in progress that the client will send no more."""
        if isinstance(self.stream, Stream):
            await self.stream.end_input()

    async def _maybe_recycle(self) -> None:
        """Reuse or close the connection. Hypercorn calls this at the end of both the request and the response."""
        is_responding = self.stream is not None
        is_recycled = self.connection.our_state is h11.IDLE
        if is_responding or is_recycled:
            return
        if self.connection.our_state is h11.DONE and self.connection.their_state is h11.DONE:
            await super()._maybe_recycle()
        else:
            await self.can_read.set()
            await self.send(Closed())
