"""A parser for server-sent events."""

import http.client
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

import msgspec

from shoal.client.deadline import Deadline

EVENT_SIZE_MAX = 1024 * 1024
"""Far more than any one change needs."""


@dataclass(frozen=True, slots=True)
class ServerEvent:
    """One server-sent event."""

    kind: str
    index: int | None
    """The index to resume after; None if the event had no id."""
    data: Any
    """The decoded JSON, or None if the event has only an index."""


def read_events(response: http.client.HTTPResponse, deadline: Deadline) -> Iterator[ServerEvent]:
    """Yield events until the stream ends. Every line renews the deadline, including keepalive comments.

    Raises:
        ValueError: if an event is too large or is not JSON.
    """
    kind = "message"
    index: int | None = None
    data: list[str] = []
    size = 0
    while line := response.readline(EVENT_SIZE_MAX):
        deadline.renew()
        size += len(line)
        if size > EVENT_SIZE_MAX:
            raise ValueError(f"event exceeds {EVENT_SIZE_MAX >> 10} KiB")
        field, _, value = line.decode(errors="replace").rstrip("\r\n").partition(":")
        value = value.removeprefix(" ")
        if field == "event":
            kind = value
        elif field == "id" and value.isascii() and value.isdigit():
            index = int(value)
        elif field == "data":
            data.append(value)
        elif not field and not value:
            if data or index is not None:
                try:
                    yield ServerEvent(kind, index, msgspec.json.decode(text) if (text := "\n".join(data)) else None)
                except msgspec.DecodeError:
                    raise ValueError("event is not valid JSON") from None
            kind = "message"
            index = None
            data = []
            size = 0
        elif not field:
            size = 0  # a keepalive comment
