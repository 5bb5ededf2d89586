"""The head cache, which spares a repeated request its parsing and routing.

A client that polls sends the same request line and headers every time, byte for byte. Parsing, validating and routing
them costs more than answering from memory, and always gives the same result. The app therefore offers a `Replay` for
such a request, which the server stores under the head's bytes. A replay skips Quart but still runs the handler and its
token check, so the cache never changes a response.
"""

from typing import Final

from shoal.api.http.pipeline import Replay
from shoal.api.http.request import Request
from shoal.api.http.responses import Response
from shoal.api.http.server.wire import encode_head, http_date

CACHED_HEADS_MAX: Final = 512
"""A monitoring system sends one distinct head per service."""
ADMITTED_SHARE: Final = 0.1
"""The chance that a full cache admits a head, in place of its oldest. If it admitted all, a client that polls more
heads than fit would always evict the one that it sends next. A head that is sent often still gets in soon."""
CACHED_HEAD_SIZE_MAX: Final = 2 << 10
"""A typical head has 300 bytes."""
CACHED_BODY_SIZE_MAX: Final = 32 << 10


class CachedHead:
    """A request that can be replayed, and the bytes of its last response."""

    __slots__ = ("_date", "_encoded", "_response", "replay", "with_token")

    def __init__(self, replay: Replay, with_token: Request | None = None) -> None:
        self.replay = replay
        self.with_token = with_token
        """The request, if it came on a connection with a valid token."""
        self._response: Response | None = None
        self._date = b""
        self._encoded: tuple[bytes, ...] = ()

    def encode(self, response: Response) -> tuple[bytes, ...]:
        if len(response.body) > CACHED_BODY_SIZE_MAX:  # not copied, because thousands may request it at once
            return encode_head(response.status, response.header_list()), response.body
        date = http_date()
        if response is not self._response or date is not self._date:
            self._encoded = (encode_head(response.status, response.header_list()) + response.body,)
            self._response, self._date = response, date
        return self._encoded
