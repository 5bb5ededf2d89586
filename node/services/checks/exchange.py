"""One HTTP request and its response, over a stream that is closed afterward.

h11 encodes the request and decodes the body. `response_head` parses the head, because h11 is stricter than Go.
"""

import re
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass, field

import trio

from shoal.http_parser import h11, make_client_parser
from shoal.node.services.checks.response_head import NoHttp, ResponseHead
from shoal.node.services.checks.throttle import READ_SIZE, RECEIVED_MAX, Pace
from shoal.scheduler import yield_if_busy

HEAD_READ_SIZE = 64 << 10
"""At the throttled rate, the largest head takes about three seconds to read."""
HEAD_SLICE_SIZE = 4 << 10
"""Bytes parsed in one turn: up to 2,000 lines."""
INFORMATIONAL_MAX = 5
"""1xx responses before the final one, as in Go."""

_CONTROL = re.compile(rb"[\x00-\x1f\x7f]")

Headers = Sequence[tuple[str, str]]


@dataclass(slots=True)
class Reply:
    """An answer as far as it was received: `status` is 0 until its head is complete."""

    status: int = 0
    status_text: str = ""
    location: str = ""


@dataclass(frozen=True, slots=True)
class Ask:
    """A request."""

    method: str
    target: bytes
    """Any bytes but control characters: a query may contain spaces, which Go sends unescaped."""
    headers: Headers
    body: bytes = b""

    def encode(self) -> bytes:
        """Return the bytes of the request.

        Raises:
            NoHttp: the method, target or a header is not valid in HTTP.
        """
        if _CONTROL.search(self.target):
            raise NoHttp("net/http: can't write control character in Request.URL")
        headers = [(name.encode(), value.strip().encode()) for name, value in self.headers]
        connection = h11.Connection(h11.CLIENT)
        try:
            # h11 refuses a space in a target, so its first line is replaced
            request = h11.Request(method=self.method.encode(), target=b"/", headers=headers)
            _, _, head = (connection.send(request) or b"").partition(b"\r\n")
            data = b"%s %s HTTP/1.1\r\n%s" % (self.method.encode(), self.target, head)
            if self.body:
                data += connection.send(h11.Data(data=self.body)) or b""
            return data + (connection.send(h11.EndOfMessage()) or b"")
        except h11.LocalProtocolError as error:
            raise NoHttp(str(error)) from None


@dataclass(slots=True)
class HttpExchange:
    """A request under way; `reply` holds what was received, also where it is cancelled or the answer breaks off."""

    ask: Ask
    reply: Reply = field(default_factory=Reply)

    async def run(
        self,
        stream: trio.abc.Stream,
        take_body: Callable[[bytes], None],
        wants_body: Callable[[int], bool] = lambda _: True,
        received_max: float = RECEIVED_MAX,
    ) -> None:
        """Send the request and read its answer, to the end of its body or as far as it is wanted.

        Raises:
            NoHttp: the answer is not HTTP.
            trio.BrokenResourceError: the connection broke before the answer's head was complete.
        """
        await stream.send_all(self.ask.encode())
        pace = Pace()
        head, rest = await _read_head(stream, pace)
        framing = head.framing()
        self.reply.status, self.reply.status_text, self.reply.location = head.status, head.status_text, head.location
        has_body = self.ask.method != "HEAD" and head.status not in (101, 204, 304)
        if not has_body or not wants_body(head.status):
            return
        parser, received = make_client_parser(), len(rest)
        parser.send(h11.Request(method="GET", target="/", headers=[("Host", "-")]))
        parser.receive_data(b"HTTP/1.1 200 OK\r\n%b\r\n%b" % (framing, rest))
        with suppress(h11.RemoteProtocolError, trio.BrokenResourceError):  # the status counts even if the body breaks
            while True:
                await yield_if_busy()  # one read may hold thousands of events, and 128 checks may read at once
                event = parser.next_event()
                if event is h11.NEED_DATA:
                    data = await stream.receive_some(READ_SIZE)
                    await pace.throttle()
                    received += len(data)
                    if received > received_max:
                        return
                    parser.receive_data(bytes(data))
                elif isinstance(event, h11.Data):
                    take_body(bytes(event.data))
                elif not isinstance(event, h11.Response):
                    return


async def _read_head(stream: trio.abc.Stream, pace: Pace) -> tuple[ResponseHead, bytes]:
    """Return the head of the final response, and the bytes received after it."""
    data = b""
    for _ in range(INFORMATIONAL_MAX + 1):
        head = ResponseHead()
        while not head.is_complete:
            if not data:
                data = bytes(await stream.receive_some(HEAD_READ_SIZE))
                await pace.throttle()
            await yield_if_busy()
            data = head.feed(data[:HEAD_SLICE_SIZE]) + data[HEAD_SLICE_SIZE:]
        if not 100 <= head.status < 200 or head.status == 101:
            return head, data
    raise NoHttp("net/http: HTTP/1.x transport connection broken: net/http: too many 1xx informational responses")
