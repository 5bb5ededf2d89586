"""One HTTP/1.1 connection: parses requests with h11, runs the ASGI app, and sends its responses.

The connection's own task runs the app, and the socket is read only when the app calls `receive`, so a plain request
needs no extra task. Upgrade offers are ignored, as HTTP allows.
"""

from collections.abc import Sequence
from contextlib import suppress
from functools import partial
from http import HTTPStatus
from random import random
from typing import Any, Final

import trio

from shoal.api.facade.client_memory import Account, Claim
from shoal.api.http.pipeline import REPLAY, Replay
from shoal.api.http.request import ACCOUNT, CLIENT_STATE, ClientState, Request
from shoal.api.http.responses import INTERNAL_ERROR, TEXT_TYPE, Response
from shoal.api.http.server.head_cache import ADMITTED_SHARE, CACHED_HEAD_SIZE_MAX, CACHED_HEADS_MAX, CachedHead
from shoal.api.http.server.listener_state import Listener
from shoal.api.http.server.malformed import TOO_LARGE, VERSION, describe
from shoal.api.http.server.request_memory import (
    CONNECTION_SIZE,
    PIECE_COPIES,
    REQUEST_SIZE,
    SMALL_PIECE_SIZE,
    head_memory,
    head_size,
    input_memory,
)
from shoal.api.http.server.transport import RECORDS_SIZE_MAX, Disconnected, Transport
from shoal.api.http.server.wire import encode_head, escape_target, make_scope, reason_of, wire_headers
from shoal.node.runtime.http_parser import h11, make_server_parser
from shoal.node.runtime.scheduler import yield_if_busy, yield_now
from shoal.protocol.bounded import put_bounded

HEAD_SIZE_MAX: Final = 64 << 10
"""The request line and headers. A query that the app rejects as too long still fits."""
LINES_MAX: Final = 256
"""Header lines; each takes a few microseconds to parse."""
SHOWN_SIZE_MAX: Final = 1 << 10
"""The start of a request is kept for the error message in case it is malformed."""
CHUNKS_PER_ITERATION: Final = 64
"""Body chunks read before other tasks run. A chunk may hold a single byte."""
PIPELINED_SIZE_MAX: Final = 64 << 10
"""Bytes read ahead while a request waits. A client that sends more is dropped unless answered within `PIPELINED_S`."""
PIPELINED_S: Final = 30.0
HALF_CLOSED_S: Final = 1.0
"""How long a request may still wait after the client has closed its sending half, and has probably disconnected."""
LINGER_S: Final = 1.0
"""How long input is discarded before closing. Unread input causes a reset, which can destroy the last response."""
LINGER_SIZE_MAX: Final = 1 << 20
JOINED_SIZE_MAX: Final = 32 << 10
"""A larger body is sent separately from its head, so that slow clients do not each hold a copy of it."""

SUPERVISED: Final = (b"/livez", b"/readyz")
"""The only paths served on a reserved connection."""
OVERLOADED: Final = Response(
    b"the connection limit is reached and no connection is idle: only /livez and /readyz are served; try again later",
    503,
    TEXT_TYPE,
    (("Retry-After", "1"),),
)
HEAD_TOO_LARGE: Final = Response(TOO_LARGE.format(bound=HEAD_SIZE_MAX).encode(), 431, TEXT_TYPE)

_CLOSE: Final = (b"connection", b"close")
_DISCONNECT: Final = {"type": "http.disconnect"}


class Connection:
    """Serves one client's requests in order, until either side closes."""

    _account: Account
    _input: Claim
    """The memory of what has been read for the current request, or ahead of it. Both are set by `run`."""

    def __init__(
        self, transport: Transport, listener: Listener, client: tuple[str, int], server: tuple[str, int]
    ) -> None:
        self.transport = transport
        self.parser = make_server_parser(HEAD_SIZE_MAX)
        self.is_ending = False
        """Whether the connection closes after the current response."""
        self.client_state = ClientState.OPEN
        self._listener = listener
        self._limit = listener.limit
        self._client = client
        self._server = server
        self._has_large_pieces = listener.scheme == "http"  # without TLS, nothing is copied
        self._has_waited = False
        """Whether the current request has called `wait_for_disconnect`."""

    def abort(self) -> None:
        """Close at once, which ends `run`."""
        self.transport.abort()

    def has_unread_input(self) -> bool:
        """Return whether the client has sent bytes that are still in the socket."""
        return self.transport.has_unread_input()

    def end_when_idle(self) -> None:
        """Close now if idle, otherwise after the current or first request."""
        self.is_ending = True
        if self._limit.is_idle(self):
            self.abort()

    async def run(self) -> None:
        """Serve the connection. Nothing that the client does makes this raise."""
        self._limit.add(self)
        try:
            with self._listener.open_account(self, CONNECTION_SIZE) as self._account, suppress(Disconnected):
                self._input = self._account.claim_buffer()
                await self._serve_requests()
        finally:
            self._limit.remove(self)
            self.transport.abort()

    async def _serve_requests(self) -> None:
        heads = {} if self._limit.is_reserved(self) else self._listener.heads
        host = self._server[0]
        await self.transport.handshake()
        self._limit.mark_new(self)
        while not (self.is_ending and self._limit.is_idle(self)):
            data = await self.transport.receive()
            if (cached := heads.get((host, data))) is not None:
                data = await self._replay(cached)
                if not data:
                    continue
            if not await self._parse(data):
                await self._linger()
                return
            del data  # the connection may now stay idle for minutes
            self._input.resize(0)

    def feed(self, data: bytes) -> None:
        """Pass input to the parser and claim it. The claim only grows, because the request keeps its first read."""
        self.parser.receive_data(data)
        self._input.resize(max(self._input.size, input_memory(len(self.parser.trailing_data[0]))))

    async def send(self, data: bytes) -> None:
        """Send all of `data`.

        Raises:
            Disconnected: the client is gone or does not read; the connection is closed.
        """
        if len(data) > JOINED_SIZE_MAX:  # one change may wake thousands of queries for a large response
            await yield_if_busy()
        if (sent := self.transport.send_now(data)) < len(data):
            await self._send_rest(data, sent)

    async def _send_rest(self, data: bytes, sent: int) -> None:
        record_progress = partial(self._limit.record_progress, self)
        record_progress()
        if not self._has_large_pieces and len(data) > SMALL_PIECE_SIZE:
            self._has_large_pieces = self._account.claim_spare(PIECE_COPIES * RECORDS_SIZE_MAX)
        piece_size = len(data) if self._has_large_pieces else SMALL_PIECE_SIZE
        try:
            with self._account.claim_response(data):
                for start in range(sent, len(data), piece_size):
                    await self.transport.send(memoryview(data)[start : start + piece_size], record_progress)
        except Disconnected:
            self.abort()
            raise
        finally:
            self._limit.end_sending(self)

    async def wait_for_disconnect(self) -> None:
        """Return when the client has disconnected. Pipelined requests are read into the parser in the meantime."""
        self._has_waited = True
        size = len(self.parser.trailing_data[0])
        with suppress(Disconnected):
            while size < PIPELINED_SIZE_MAX and (data := await self.transport.receive()):
                self.feed(data)
                size += len(data)
            if size < PIPELINED_SIZE_MAX and self.client_state is ClientState.OPEN:
                self.client_state = ClientState.HALF_CLOSED
            await trio.sleep(HALF_CLOSED_S if size < PIPELINED_SIZE_MAX else PIPELINED_S)

    async def _wait_in_replay(self) -> None:
        """Most replays never wait, so they are spared the cost of a claim."""
        with self._account.claim_overhead(REQUEST_SIZE):
            await self.wait_for_disconnect()

    async def _replay(self, cached: CachedHead) -> bytes:
        """Serve a cached head, and return any input that arrived in the meantime."""
        self._limit.mark_busy(self)
        self._has_waited = False
        if cached.with_token is not None:
            self._listener.look_for_token(self, self._account, cached.with_token)
        response = await cached.replay(self._wait_in_replay)
        if response is None:
            raise Disconnected
        for data in cached.encode(response):
            if (sent := self.transport.send_now(data)) < len(data):
                await self._send_rest(data, sent)
        self._limit.mark_idle(self)
        pipelined = self.parser.trailing_data[0] if self._has_waited else b""
        if pipelined:
            self.parser = make_server_parser(HEAD_SIZE_MAX)
        return pipelined

    async def _parse(self, data: bytes) -> bool:
        """Serve the requests that begin in `data`, reading more as needed. Return whether to keep the connection."""
        if data and not (data := data.lstrip(b"\r\n")):  # RFC 9112, 2.2: empty lines before a request are ignored
            return True
        head = data
        start = data[:SHOWN_SIZE_MAX]
        line_count = 0
        while True:
            line_count += data.partition(b"\r\n\r\n")[0].count(b"\n")
            if line_count > LINES_MAX and self.parser.their_state is h11.IDLE:
                await self._reject(h11.RemoteProtocolError("too many headers", error_status_hint=431), start)
                return False
            self.feed(data)
            while True:
                self._escape_target()
                try:
                    event = self.parser.next_event()
                except h11.RemoteProtocolError as error:
                    await self._reject(error, start)
                    return False
                if not isinstance(event, h11.Request):
                    break
                if not await self._serve(event, head):
                    return False
                head = b""
                start = self.parser.trailing_data[0][:SHOWN_SIZE_MAX]
                line_count = 0
                if start:
                    await yield_now()  # between pipelined requests
            if event is not h11.NEED_DATA:  # the client has closed
                return False
            if not self.parser.trailing_data[0]:
                return True
            data = await self.transport.receive()
            head, start = b"", (start + data)[:SHOWN_SIZE_MAX]

    def _escape_target(self) -> None:
        """Percent-encode raw non-ASCII bytes in the next request's target.

        Go accepts such bytes and curl sends them, but h11 rejects them. Its buffer cannot be edited, so a new parser
        takes over; between requests it has no other state.
        """
        buffered, is_closed = self.parser.trailing_data
        if not buffered.isascii() and (escaped := escape_target(buffered)) != buffered:
            self.parser = make_server_parser(HEAD_SIZE_MAX)
            self.parser.receive_data(escaped)
            if is_closed:
                self.parser.receive_data(b"")

    async def _serve(self, request: h11.Request, head: bytes) -> bool:
        """Serve one request, and return whether the connection can be reused.

        `head` holds the bytes that were read, if they arrived together and start with this request.
        """
        listener = self._listener
        parser = self.parser
        self._limit.mark_busy(self)
        self._has_waited = False
        scope = make_scope(request, listener.scheme, self._client, self._server, listener.state)
        parsed = Request(scope)
        listener.look_for_token(self, self._account, parsed)
        is_reserved = self._limit.is_reserved(self)
        size = head_size(request.target, scope["headers"])
        framing = {name for name, _ in scope["headers"]} & {b"content-length", b"transfer-encoding"}
        is_plain_get = request.method == b"GET" and not framing
        is_pipelined = bool(parser.trailing_data[0])
        is_cacheable = is_plain_get and not is_pipelined and 0 < len(head) <= CACHED_HEAD_SIZE_MAX
        exchange = _Exchange(self, request)
        has_ambiguous_length = len(framing) > 1  # RFC 9112, 6.1
        self.is_ending |= is_reserved or has_ambiguous_length

        if request.http_version not in (b"1.0", b"1.1"):
            return await exchange.fail(_text(505, VERSION.format(version=request.http_version.decode("ascii"))))
        if size > HEAD_SIZE_MAX:  # h11 applies the limit only to a head that is still incomplete
            return await exchange.fail(HEAD_TOO_LARGE)
        if is_reserved:
            path = request.target.partition(b"?")[0]
            if path not in SUPERVISED:
                return await exchange.fail(OVERLOADED)

        replays: list[Replay] = []
        scope["extensions"][ACCOUNT] = self._account
        scope["extensions"][REPLAY] = replays.append
        scope["extensions"][CLIENT_STATE] = lambda: self.client_state
        has_returned = False
        try:
            with (
                self._account.claim_overhead(REQUEST_SIZE),
                self._account.claim_buffer(head_memory(size, len(scope["headers"]))),
                listener.supervisor.contain(__name__),
            ):
                await listener.app(scope, exchange.receive, exchange.send)
                has_returned = True
        finally:
            # A replay refers to the scope. Through these, a cached one would keep this connection and its TLS state
            # after it has closed, and any other would form a cycle that keeps a large head.
            scope["extensions"].clear()
        if not has_returned:
            return await exchange.fail(_text(500, INTERNAL_ERROR))
        if exchange.body_error is not None:
            return await exchange.fail(_text(*describe(exchange.body_error, request.target, HEAD_SIZE_MAX)))

        if not exchange.is_complete or not self._start_next_cycle():
            return False
        self._limit.mark_idle(self)
        is_admitted = len(listener.heads) < CACHED_HEADS_MAX or random() < ADMITTED_SHARE
        # Blocking queries would only churn the cache, because their index changes.
        if is_cacheable and replays and is_admitted and not self._has_waited and not exchange.has_failed:
            cached = CachedHead(replays[0], parsed if self._account.has_token else None)
            put_bounded(listener.heads, (self._server[0], head), cached, CACHED_HEADS_MAX)
        return not self.is_ending

    def _start_next_cycle(self) -> bool:
        """Prepare the parser for another request. Return False if either side has not finished its message."""
        parser = self.parser
        if parser.our_state is not h11.DONE:
            return False
        if parser.their_state is h11.SEND_BODY:  # the app has not read the end of the request
            parser.next_event()
        if parser.their_state is not h11.DONE:
            return False
        parser.start_next_cycle()
        return True

    async def _reject(self, error: h11.RemoteProtocolError, start: bytes) -> None:
        """Explain what is malformed, unless the client has disconnected."""
        if start and self.parser.their_state is not h11.CLOSED and self.parser.our_state is h11.IDLE:
            response = _text(*describe(error, start, HEAD_SIZE_MAX))
            await self.send(encode_head(response.status, [*response.header_list(), _CLOSE]) + response.body)

    async def _linger(self) -> None:
        self._limit.mark_busy(self)
        with trio.move_on_after(LINGER_S):
            await self.transport.send_eof()
            size = 0
            while size < LINGER_SIZE_MAX and (data := await self.transport.receive()):
                size += len(data)


class _Exchange:
    """ASGI's `receive` and `send` for one request."""

    def __init__(self, connection: Connection, request: h11.Request) -> None:
        self._connection = connection
        self._parser = connection.parser
        self._is_head = request.method == b"HEAD"
        self._start: dict[str, Any] = {}
        self._is_body_read = self._is_started = False
        self._chunk_count = 0
        self.is_complete = False
        """Whether the whole response was sent."""
        self.body_error: h11.RemoteProtocolError | None = None

    @property
    def has_failed(self) -> bool:
        """Whether the response is a server error."""
        return bool(self._start["status"] >= HTTPStatus.INTERNAL_SERVER_ERROR)

    async def receive(self) -> dict[str, Any]:
        """Return the next part of the body. After its end, wait for a disconnect."""
        try:
            if not self._is_body_read:
                return await self._receive_body()
            await self._connection.wait_for_disconnect()
        except Disconnected:
            pass
        except h11.RemoteProtocolError as error:
            self.body_error = error
        return _DISCONNECT

    async def _receive_body(self) -> dict[str, Any]:
        while True:
            self._chunk_count += 1
            if self._chunk_count % CHUNKS_PER_ITERATION == 0:
                await yield_now()
            event = self._parser.next_event()
            if isinstance(event, h11.Data):
                return {"type": "http.request", "body": bytes(event.data), "more_body": True}
            if event is not h11.NEED_DATA:
                self._is_body_read = True
                return {"type": "http.request", "body": b"", "more_body": False}
            if self._parser.they_are_waiting_for_100_continue:
                go_on = h11.InformationalResponse(status_code=100, headers=[], reason=b"Continue")
                await self._connection.send(self._parser.send(go_on) or b"")
            self._connection.feed(await self._connection.transport.receive())

    async def send(self, message: dict[str, Any]) -> None:
        """Send the head together with the first part of the body. Do nothing once the client has disconnected."""
        if message["type"] == "http.response.start":
            self._start = message
            return
        if not self._start or self.is_complete or self._connection.client_state is ClientState.CLOSED:
            return
        has_more = message.get("more_body", False)
        body = b"" if self._is_head else message.get("body", b"")
        pieces = [] if self._is_started else [self._encode_head(self._start["status"], self._start.get("headers", ()))]
        self._is_started = True
        if body:
            pieces.append(self._parser.send(h11.Data(data=body)) or b"")
        if not has_more:
            pieces.append(self._parser.send(h11.EndOfMessage()) or b"")
        try:
            for piece in filter(None, pieces if len(body) > JOINED_SIZE_MAX else [b"".join(pieces)]):
                await self._connection.send(piece)
            self.is_complete = not has_more
        except Disconnected:
            self._connection.client_state = ClientState.CLOSED

    def _encode_head(self, status: int, headers: Sequence[tuple[bytes, bytes]]) -> bytes:
        if self._connection.is_ending:
            headers = [*(header for header in headers if header[0] != _CLOSE[0]), _CLOSE]
        response = h11.Response(status_code=status, headers=wire_headers(headers), reason=reason_of(status))
        return self._parser.send(response) or b""

    async def fail(self, response: Response) -> bool:
        """Send an error unless a response has started. Return False, because the connection must close."""
        self._connection.is_ending = True
        if not self._is_started:
            await self.send(
                {"type": "http.response.start", "status": response.status, "headers": response.header_list()}
            )
            await self.send({"type": "http.response.body", "body": response.body})
        return False


def _text(status: int, message: str) -> Response:
    return Response(message.encode(), status, TEXT_TYPE)
