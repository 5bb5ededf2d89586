"""Firing a user event on behalf of an HTTP client, which cannot wait indefinitely."""

from typing import Any, Final

from shoal.api.facade import Facade
from shoal.api.facade.errors import Backpressure
from shoal.api.facade.messaging import UserEvent
from shoal.api.http.request import Request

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
