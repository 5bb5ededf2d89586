"""The codec for messages that are encoded as their kind followed by their fields, unchanged and in order."""

from collections.abc import Callable
from functools import partial
from operator import call
from typing import Any

from shoal.protocol.wire.field import expect_fields
from shoal.protocol.wire.kinds import read_unknown
from shoal.protocol.wire.message import Unknown


class Layouts[M]:
    """A table of such messages. Each row has a kind, its class, and a function that validates each field."""

    def __init__(self, rows: dict[int, tuple[type[M], list[Callable[[Any], object]]]]) -> None:
        self._rows = rows
        self._kinds = {cls: kind for kind, (cls, _) in rows.items()}

    def encode(self, message: Any) -> tuple[object, ...]:
        """Return the msgpack array for a message."""
        return (self._kinds[type(message)], *map(partial(getattr, message), type(message).__match_args__))

    def read(self, item: tuple[Any, ...]) -> M | Unknown:
        """Decode an array. A kind that is not in the table is left to `read_unknown`."""
        if item[0] not in self._rows:
            return read_unknown(item[0])
        cls, checks = self._rows[item[0]]
        return cls(*map(call, checks, expect_fields(item, cls.__name__, 1 + len(checks))[1:], strict=False))
