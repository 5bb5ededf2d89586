"""Decoding of the catalog's values, which every node performs on the same bytes."""

import logging
from collections.abc import Callable

from shoal.node.runtime.supervisor import Supervisor
from shoal.protocol.error import MalformedMessage

_log = logging.getLogger("shoal.catalog")


def try_decode[T](supervisor: Supervisor, data: bytes, decode: Callable[[bytes], T]) -> T | None:
    """Return a decoded value, or None if it is empty or malformed, or if the decoder has a bug."""
    if not data:
        return None
    with supervisor.contain(__name__):
        try:
            return decode(data)
        except MalformedMessage as error:
            _log.debug("dropped a malformed fact: %s", error)
    return None
