"""Requests that wait for other nodes: they release their slot, and are finished though the client hangs up.

For what waits for the disk alone a plain shield is enough. What waits for the network may take long, and a server that
stops has nobody to answer.
"""

from collections.abc import AsyncIterator, Coroutine, Sequence
from contextlib import asynccontextmanager
from typing import Any, Final, TypeVar

import trio
from quart import request

from shoal.api.facade.node import JoinReport, NodeView
from shoal.api.http.fast_path import CLOSING, SLOT
from shoal.api.http.middleware import ConcurrencySlot

JOIN_S: Final = 4.5
"""Python-nomad hangs up after 5 s."""

T = TypeVar("T")


@asynccontextmanager
async def released_while_waiting() -> AsyncIterator[None]:
    """Release the slot of the current request for others, while it waits for other nodes.

    Raises:
        Problem: 429, too many requests do so already.
    """
    slot: object = request.scope.get(SLOT)
    if not isinstance(slot, ConcurrencySlot):  # no middleware stands before this app
        yield
        return
    async with slot.release_while_waiting():
        yield


async def join(view: NodeView, addresses: Sequence[str]) -> JoinReport:
    """Join through some addresses before clients hang up.

    Raises:
        Problem: 429, too many such operations are under way.
    """
    async with released_while_waiting():
        with trio.move_on_after(JOIN_S):
            return await view.join(addresses, JOIN_S)
    return JoinReport(0, (f"no answer within {JOIN_S} s",))


async def complete(act: Coroutine[Any, Any, T]) -> T:
    """Await an operation of the current request, which only the stop of the server cancels; others go on meanwhile.

    What must not be interrupted even then has to shield itself.

    Raises:
        Problem: 429, too many such operations are under way; this one was not started.
    """
    try:
        async with released_while_waiting():
            return await _finish(act)
    finally:
        act.close()


async def _finish(act: Coroutine[Any, Any, T]) -> T:
    closing: trio.Event | None = request.scope.get("state", {}).get(CLOSING)
    failure: Exception | None = None
    with trio.CancelScope(shield=True) as scope:
        async with trio.open_nursery() as nursery:
            if closing is not None:
                nursery.start_soon(_lower_shield, scope, closing)
            try:
                done = await act
            except Exception as error:  # raised below: from here it would be wrapped in a group
                failure = error
            nursery.cancel_scope.cancel()
    if failure is not None:
        raise failure
    return done


async def _lower_shield(scope: trio.CancelScope, closing: trio.Event) -> None:
    await closing.wait()
    scope.shield = False
