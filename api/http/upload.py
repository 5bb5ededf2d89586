"""Receives a request's body, up to `BODY_SIZE_MAX` and within `BODY_TIMEOUT_S`."""

from collections.abc import Callable
from typing import Final

import trio

from shoal.api.http.request import Receive, Scope
from shoal.api.http.responses import Problem

BODY_SIZE_MAX: Final = 1 << 20
"""The largest service definition, with its checks, is a few KiB."""
BODY_TIMEOUT_S: Final = 10.0
DRAIN_SIZE_MAX: Final = 16 << 20
"""The connection stays open after a rejected body of up to this size."""
DISCARD_S: Final = 30.0
"""How long the rest of a rejected body is read and discarded. Many clients read the response only after they have
sent everything, and would report a broken pipe instead of the error if the connection were closed earlier."""
DISCARD_IDLE_S: Final = 2.0
"""Discarding ends early when the client stops sending for this long."""

_CLOSE: Final = {"Connection": "close"}


def announces_body(scope: Scope) -> bool:
    """Return whether a body may follow a request's head.

    Raises:
        Problem: 413, its announced size is too large.
    """
    headers = dict(scope["headers"])
    length = b"" if b"transfer-encoding" in headers else headers.get(b"content-length")
    if length in (None, b"0") and scope["http_version"] in ("1.0", "1.1"):  # HTTP/2 need not announce a body
        return False
    if length and length.isdigit() and float(length) > BODY_SIZE_MAX:  # int() limits the number of digits
        raise _too_large(closes=float(length) > DRAIN_SIZE_MAX)
    return True


async def receive_body(receive: Receive, keep: Callable[[bytes], None] | None) -> None:
    """Read the whole body, and pass each part to `keep`. Without that, the body is discarded.

    Raises:
        EOFError: the client disconnected.
        Problem: 408 or 413.
    """
    size = 0
    with trio.move_on_after(BODY_TIMEOUT_S):
        while True:
            message = await receive()
            if message["type"] == "http.disconnect":
                raise EOFError
            size += len(message.get("body", b""))
            has_more = message.get("more_body", False)
            if size > BODY_SIZE_MAX:
                raise _too_large(closes=has_more)
            if keep is not None:
                keep(message.get("body", b""))
            if not has_more:
                return
            del message  # the next part may never arrive
    raise Problem(408, "TIMEOUT", f"the body did not arrive within {BODY_TIMEOUT_S:.0f} s", _CLOSE)


def _too_large(*, closes: bool) -> Problem:
    return Problem(413, "BODY_TOO_LARGE", f"the body is larger than {BODY_SIZE_MAX} bytes", _CLOSE if closes else None)


async def discard_body(receive: Receive) -> None:
    """Let the client finish sending a rejected body."""
    end = trio.current_time() + DISCARD_S
    with trio.move_on_after(DISCARD_IDLE_S) as waiting:
        while (await receive()).get("more_body", False):
            waiting.deadline = min(end, trio.current_time() + DISCARD_IDLE_S)
