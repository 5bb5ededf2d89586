"""One HTTP/1.1 connection: requests one after the other, until either side closes it.

A repeated request is answered from `replay`; every other goes through h11 and the app. Offers to upgrade are ignored,
as HTTP allows.
"""

import logging
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from typing import Any, Final

import trio

from shoal.api.http.pipeline import REPLAY, Replay
from shoal.api.http.responses import TEXT_TYPE, Response
from shoal.api.http.server.exchange import JOINED_SIZE_MAX, RequestExchange
from shoal.api.http.server.malformed import VERSION, describe
from shoal.api.http.server.places import Places
from shoal.api.http.server.replay import Replays
from shoal.api.http.server.transport import Gone, Transport
from shoal.api.http.server.wire import answer_bytes, escape_target, make_scope
from shoal.http_parser import h11, make_server_parser
from shoal.scheduler import yield_if_busy, yield_now

HEAD_SIZE_MAX: Final = 64 << 10
"""The request line and headers. A query that the middleware refuses as too long still fits."""
LINES_MAX: Final = 256
"""Of a head; each costs some microseconds to parse, in the thread that answers probes too."""
SHOWN_SIZE_MAX: Final = 1 << 10
"""Received bytes that are kept, to quote them where they are malformed."""
LINGER_S: Final = 1.0
"""Seconds that the client's remaining bytes are read after the last answer: a close with unread bytes is a reset, and
may discard the answer before the client has read it."""
LINGER_SIZE_MAX: Final = 1 << 20

SPOKEN: Final = (b"1.0", b"1.1")

SUPERVISED: Final = (b"/livez", b"/readyz")
"""The paths that are answered where no place is free."""
CROWDED: Final = (
    "every place for a connection is taken, and none of them is idle: only /livez and /readyz are answered here; "
    "try again later"
)
FAILED: Final = "this node failed to answer: its log has the reason"

App = Callable[[Any, Any, Any], Awaitable[None]]

_log: Final = logging.getLogger("shoal.http")


@dataclass(frozen=True, slots=True)
class ServerListener:
    """What the connections share that one listener accepted at one of its addresses."""

    app: App
    scheme: str
    state: dict[str, Any]
    """Copied into the scope of each request."""
    places: Places
    replays: Replays


class Connection:
    """Serves one client until it ends, from either side."""

    def __init__(
        self, transport: Transport, listener: ServerListener, client: tuple[str, int], server: tuple[str, int]
    ) -> None:
        self._transport = transport
        self._listener = listener
        self._places = listener.places
        self._replays = listener.replays
        self._client = client
        self._server = server
        self._parser = make_server_parser(HEAD_SIZE_MAX)
        self._is_reserved = False
        self._is_ending = False

    def abort(self) -> None:
        """Close at once; the task that serves is woken, and ends."""
        self._transport.abort()

    def end_when_idle(self) -> None:
        """Close now if no request is in service, else after it."""
        self._is_ending = True
        if self._places.is_idle(self):
            self.abort()

    async def run(self) -> None:
        """Serve requests one after the other; never raises, whatever the client does."""
        self._is_reserved = self._places.enter(self)
        try:
            await self._transport.begin()
            self._places.await_first(self)
            await self._serve()
        except Gone:
            pass
        finally:
            self._places.leave(self)
            self._transport.abort()

    async def _serve(self) -> None:
        is_replayed = not self._is_reserved
        while not self._is_ending:
            data = await self._transport.receive()
            if not (is_replayed and await self._replay(data)) and not await self._parse(data):
                await self._linger()
                return

    async def _replay(self, head: bytes) -> bool:
        """Answer a head as the last time; return False if it takes the long way. No answer outlives this call."""
        known = self._replays.find(head)
        if known is None:
            return False
        self._places.begin(self)
        for piece in await known.answer():
            if (sent := self._transport.send_now(piece)) < len(piece):
                await self._send_rest(piece, sent)
        self._places.end(self)
        return True

    async def _send(self, data: bytes) -> None:
        """Send all of it.

        Raises:
            Gone: the client does not read it; the connection is closed.
        """
        if len(data) > JOINED_SIZE_MAX:  # one change may wake thousands that all get a large answer
            await yield_if_busy()
        sent = self._transport.send_now(data)
        if sent < len(data):
            await self._send_rest(data, sent)

    async def _send_rest(self, data: bytes, sent: int) -> None:
        self._places.begin_sending(self)
        self._places.hold(self, data)
        try:
            await self._transport.send(memoryview(data)[sent:], lambda: self._places.begin_sending(self))
        except Gone:
            self.abort()
            raise
        finally:
            self._places.end_sending(self)

    # --- the long way ---------------------------------------------------------------------------

    async def _parse(self, data: bytes) -> bool:
        """Serve what h11 finds in received bytes, and read on until it needs no more; return whether to go on."""
        if data and not (data := data.lstrip(b"\r\n")):  # RFC 9112, 2.2: empty lines before a request are ignored
            return True
        head, begin, line_count = data, data[:SHOWN_SIZE_MAX], 0
        while True:
            line_count += data.partition(b"\r\n\r\n")[0].count(b"\n")
            if line_count > LINES_MAX and self._parser.their_state is h11.IDLE:
                await self._refuse(h11.RemoteProtocolError("too many headers", error_status_hint=431), begin)
                return False
            self._parser.receive_data(data)
            while True:
                parser = self._prepare_parser()
                try:
                    event = parser.next_event()
                except h11.RemoteProtocolError as error:
                    await self._refuse(error, begin)
                    return False
                if not isinstance(event, h11.Request):
                    break
                if not await self._answer(event, head):
                    return False
                head, begin, line_count = b"", parser.trailing_data[0][:SHOWN_SIZE_MAX], 0
                if begin:
                    await yield_now()  # other tasks run between pipelined requests
            if event is not h11.NEED_DATA:  # the client has closed
                return False
            if not parser.trailing_data[0]:
                return True
            data = await self._transport.receive()
            head, begin = b"", (begin + data)[:SHOWN_SIZE_MAX]  # a head ends with an empty line

    def _prepare_parser(self) -> h11.Connection:
        """Return the parser for the next request, with any raw non-ASCII bytes in its target percent-encoded.

        Go accepts such bytes and curl sends them, but h11 rejects them. Its buffer cannot be edited, so a new parser
        takes over; between requests it has no other state.
        """
        buffered, is_closed = self._parser.trailing_data
        if not buffered.isascii() and (escaped := escape_target(buffered)) != buffered:
            self._parser = make_server_parser(HEAD_SIZE_MAX)
            self._parser.receive_data(escaped)
            if is_closed:
                self._parser.receive_data(b"")
        return self._parser

    async def _answer(self, request: h11.Request, head: bytes) -> bool:
        """Serve one request; return whether the connection can be used again.

        `head` is all that was received, if nothing was left before it: if it is exactly this request, the next one like
        it can be replayed.
        """
        listener, parser = self._listener, self._parser
        self._places.begin(self)
        scope = make_scope(request, listener.scheme, self._client, self._server, listener.state)
        offer: list[Replay] = []
        scope["extensions"][REPLAY] = offer.append
        is_alone = bool(head) and not parser.trailing_data[0] and not _has_body(request)
        exchange = RequestExchange(parser, request.method, self._transport.receive, self._send, self._is_reserved)
        exchange.is_last |= _is_framed_twice(request)
        if request.http_version not in SPOKEN:
            exchange.is_last = True
            await self._answer_plainly(exchange, 505, VERSION.format(version=request.http_version.decode("ascii")))
            return False
        if self._is_reserved and request.target.partition(b"?")[0] not in SUPERVISED:
            await self._answer_plainly(exchange, 503, CROWDED, ((b"retry-after", b"1"),))
            return False
        try:
            await listener.app(scope, exchange.receive, self._notice_end(exchange))
        except Exception:
            _log.exception("HTTP failed to answer %s", request.target[:80].decode("ascii"))
            if not exchange.is_begun:
                exchange.is_last = True
                await self._answer_plainly(exchange, 500, FAILED)
            return False
        if exchange.wrong is not None and not exchange.is_begun:
            status, sentence = describe(exchange.wrong, request.target, HEAD_SIZE_MAX)
            exchange.is_last = True
            await self._answer_plainly(exchange, status, sentence)
        if not exchange.is_complete:
            return False
        if parser.our_state is not h11.DONE or parser.their_state is not h11.DONE:
            event = parser.next_event() if parser.their_state is h11.SEND_BODY else None
            if not isinstance(event, h11.EndOfMessage) or parser.our_state is not h11.DONE:
                return False
        parser.start_next_cycle()
        self._places.end(self)
        if is_alone and offer and request.method == b"GET":
            self._replays.keep(head, offer[0])
        return not self._is_ending

    def _notice_end(self, exchange: RequestExchange) -> Callable[[dict[str, Any]], Awaitable[None]]:
        """Wrap the app's `send`: while the server stops, answers announce the close of the connection."""

        async def send(message: dict[str, Any]) -> None:
            if self._is_ending:
                exchange.is_last = True
            await exchange.send(message)

        return send

    # --- the end --------------------------------------------------------------------------------

    async def _refuse(self, wrong: h11.RemoteProtocolError, begin: bytes) -> None:
        """Answer a malformed request with the reason, unless the client has disconnected."""
        if self._parser.their_state is h11.CLOSED or not begin:
            return
        status, sentence = describe(wrong, begin, HEAD_SIZE_MAX)
        if self._parser.our_state is h11.IDLE:
            body = sentence.encode()
            headers = (*_plain_headers(body), (b"connection", b"close"))
            await self._send(answer_bytes(status, headers, body))

    async def _answer_plainly(
        self, exchange: RequestExchange, status: int, sentence: str, headers: tuple[tuple[bytes, bytes], ...] = ()
    ) -> None:
        body = sentence.encode()
        await exchange.send(
            {"type": "http.response.start", "status": status, "headers": [*_plain_headers(body), *headers]}
        )
        await exchange.send({"type": "http.response.body", "body": body})

    async def _linger(self) -> None:
        """Close the sending half, and discard for a short while what the client still sends."""
        self._places.begin(self)
        with trio.move_on_after(LINGER_S):
            await self._transport.send_end()
            size = 0
            while size < LINGER_SIZE_MAX and (data := await self._transport.receive()):
                size += len(data)


def _is_framed_twice(request: h11.Request) -> bool:
    """Return whether a request has both a length and chunks: no further one is read behind it (RFC 9112, 6.1)."""
    names = {name for name, _ in request.headers}
    return b"content-length" in names and b"transfer-encoding" in names


def _has_body(request: h11.Request) -> bool:
    return any(name in (b"content-length", b"transfer-encoding") for name, _ in request.headers)


def _plain_headers(body: bytes) -> list[tuple[bytes, bytes]]:
    return Response(body, 200, TEXT_TYPE).header_list()
