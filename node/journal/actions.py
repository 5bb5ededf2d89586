"""Who requested an administrative action.

An operation records itself with `Journal.record_action`, so every dialect produces the same entry and no request body
is ever copied. Each front end only says who is calling, by running its handlers inside `requested_via`.
"""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar

import msgspec

from shoal.node.storage.tokens import HeldToken


class Requester(msgspec.Struct):
    """The origin of the request that a task is serving."""

    via: str
    address: str = ""
    find_token: Callable[[], HeldToken | None] = lambda: None
    """Called only when an action is recorded, so that a heartbeat without `--acl` pays for no lookup."""
    require_admin: Callable[[str], None] = lambda _reason: None
    """Raises the front end's error, with the given reason, if it enforces scopes and the caller is not an admin."""
    is_done: bool = False
    """A task that was started during the request inherits its context, but must not act in its name afterward."""


_REQUESTER: ContextVar[Requester | None] = ContextVar("shoal.requester", default=None)


@contextmanager
def requested_via(via: str, address: str = "") -> Iterator[None]:
    """Attribute the actions in a block to a route, an RPC command or a signal."""
    requester = Requester(via, address)
    outer = _REQUESTER.set(requester)
    try:
        yield
    finally:
        requester.is_done = True
        _REQUESTER.reset(outer)


def current_requester() -> Requester | None:
    """Return the origin of the current request, or None if the node or an embedding program is acting."""
    requester = _REQUESTER.get()
    return None if requester is None or requester.is_done else requester
