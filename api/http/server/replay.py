"""Repeated requests: found by the bytes of their head, and answered before h11 and the app.

A client that repeats a request sends the same head to the byte. What h11 and the app read in it the first time is still
true: its path, its query, the place of its token, that its Host and Origin are allowed. So nothing is parsed twice, and
there is no second parser that could read a request differently than h11 does. What may have changed is asked each time
of the app's own function: the answer itself, and whether the token still has the right.

The app offers that function in the scope's extension `REPLAY`, an empty dictionary in which it sets it under the same
key; without it, and under any other server, every request takes the long way.
"""

from typing import Final

from shoal.api.http.pipeline import Replay
from shoal.api.http.responses import Response
from shoal.api.http.server.wire import answer_bytes, date

HEAD_SIZE_MAX: Final = 2 << 10
"""Longer heads are not kept: a usual client sends some 300 bytes."""
HEADS_MAX: Final = 512
"""Heads kept by one listener, the oldest dropped first: at most 1 MiB. A monitoring system sends one head for each
service, the same ones every time."""


KEPT_SIZE_MAX: Final = 32 << 10
"""The body of a larger answer is sent behind its head, and not copied: thousands may ask for the same one at once."""

Pieces = tuple[bytes, ...]
"""An answer's bytes, to be sent one after the other."""


class _Known:
    """One head that was answered before."""

    __slots__ = ("_answer", "_date", "_replay", "_wire")

    def __init__(self, replay: Replay) -> None:
        self._replay = replay
        self._answer: Response | None = None
        self._date = b""
        self._wire: Pieces = ()

    async def answer(self) -> Pieces:
        """Return the bytes of the answer, the same object as last time where nothing has changed."""
        answer = await self._replay()
        assert answer is not None
        now = date()
        if len(answer.body) > KEPT_SIZE_MAX:
            return answer_bytes(answer.status, answer.header_list(), b""), answer.body
        if answer is not self._answer or now is not self._date:
            self._wire = (answer_bytes(answer.status, answer.header_list(), answer.body),)
            self._answer, self._date = answer, now
        return self._wire


class Replays:
    """The heads that one listener has answered, at one of its addresses."""

    def __init__(self) -> None:
        self._known: dict[bytes, _Known] = {}

    def find(self, head: bytes) -> _Known | None:
        """Return a head that was answered before."""
        return self._known.get(head)

    def keep(self, head: bytes, replay: Replay) -> None:
        """Store what answers a head: one whole request without a body, after which the connection stays open."""
        if len(head) > HEAD_SIZE_MAX:
            return
        while len(self._known) >= HEADS_MAX:
            del self._known[next(iter(self._known))]
        self._known[head] = _Known(replay)
