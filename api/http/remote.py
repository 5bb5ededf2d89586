"""Commands that wait for other nodes, on behalf of an HTTP client, which cannot wait indefinitely."""

from collections.abc import Sequence
from typing import Any, Final

import trio

from shoal.api.facade import Facade
from shoal.api.facade.cluster import JoinReport
from shoal.api.facade.errors import Backpressure
from shoal.api.facade.messaging import UserEvent
from shoal.api.http.request import Request

JOIN_S: Final = 4.5
"""python-nomad disconnects after 5 s."""
BACKPRESSURE_WAIT_S: Final = 4.0
"""Shorter than the 5 s timeout of common clients, so that they learn whether the event was fired."""


async def fire_with_bounded_wait(
    facade: Facade, request: Request, name: str, payload: bytes, **options: Any
) -> UserEvent:
    """Fire an event. Only a request that has to wait counts against the limit of those waiting for other nodes.

    Raises:
        Backpressure: the event could not be fired in time.
        Problem: 429, too many requests are waiting already.
    """
    try:
        return await facade.messaging.fire(name, payload, wait_s=0, **options)
    except Backpressure:
        with request.waiting_for_nodes():
            return await facade.messaging.fire(name, payload, wait_s=BACKPRESSURE_WAIT_S, **options)


async def join(request: Request, facade: Facade, addresses: Sequence[str]) -> JoinReport:
    """Join through the addresses, and report within `JOIN_S`.

    Raises:
        Problem: 429, too many requests are waiting for other nodes.
    """
    with request.waiting_for_nodes():
        with trio.move_on_after(JOIN_S):
            return await facade.cluster.join(addresses, JOIN_S)
    return JoinReport(0, (f"no response within {JOIN_S} s",))
