"""One HTTP request and its answer over a stream that is closed afterwards: h11's state machine over Trio."""

import re
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field

import h11
import trio

from shoal.http_parser import make_client_parser
from shoal.node.services.checks.throttle import READ_SIZE, RECEIVED_MAX, Pace
from shoal.turns import take_turn

_CONTROL = re.compile(rb"[\x00-\x1f\x7f]")

Headers = Sequence[tuple[str, str]]


class NoHttp(Exception):
    """The answer is not HTTP, or too long before its status. The text is the reason."""


@dataclass(slots=True)
class Reply:
    """An answer as far as it was received: `status` is 0 until its head is complete."""

    status: int = 0
    reason: str = ""
    location: str = ""

    def set_head(self, response: h11.Response) -> None:
        """Set status and headers."""
        self.status = response.status_code
        self.reason = response.reason.decode("latin-1")
        for name, value in response.headers:
            if name == b"location":
                self.location = value.decode("latin-1")


@dataclass(frozen=True, slots=True)
class Ask:
    """A request."""

    method: str
    target: bytes
    """Any bytes but control characters: a query may contain spaces, which Go sends unescaped."""
    headers: Headers
    body: bytes = b""

    def encode(self, connection: h11.Connection) -> bytes:
        """Return the bytes of the request's head.

        Raises:
            NoHttp: the method, target or a header is not valid in HTTP.
        """
        if _CONTROL.search(self.target):
            raise NoHttp("net/http: can't write control character in Request.URL")
        headers = [(name.encode(), value.strip().encode()) for name, value in self.headers]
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
        connection = make_client_parser()
        await stream.send_all(self.ask.encode(connection))
        received, pace = 0, Pace()
        while True:
            await take_turn()  # one read may hold thousands of events, and 128 checks may read at once
            try:
                event = connection.next_event()
                if event is h11.NEED_DATA:
                    data = await stream.receive_some(READ_SIZE)
                    await pace.throttle()
                    received += len(data)
                    if received > received_max:
                        raise NoHttp(f"over {received_max} bytes")
                    connection.receive_data(bytes(data))
            except (h11.RemoteProtocolError, NoHttp, trio.BrokenResourceError) as error:
                if self.reply.status:
                    return
                raise NoHttp(str(error)) if isinstance(error, h11.RemoteProtocolError) else error from None
            match event:
                case h11.Response():
                    self.reply.set_head(event)
                    if not wants_body(self.reply.status):
                        return
                case h11.Data(data=data):
                    take_body(bytes(data))
                case h11.EndOfMessage() | h11.ConnectionClosed():
                    return
                case _:
                    pass  # more data was read, or a 1xx was received
