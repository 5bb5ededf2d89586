"""Joining a cluster on behalf of an HTTP client."""

from collections.abc import Sequence
from typing import Final

import trio

from shoal.api.facade import Facade
from shoal.api.facade.cluster import JoinReport
from shoal.api.http.request import Request

JOIN_S: Final = 4.5
"""python-nomad disconnects after 5 s."""


async def join(request: Request, facade: Facade, addresses: Sequence[str]) -> JoinReport:
    """Join through the addresses, and report within `JOIN_S`.

    Raises:
        Problem: 429, too many requests are waiting for other nodes.
    """
    with request.waiting_for_nodes():
        with trio.move_on_after(JOIN_S):
            return await facade.cluster.join(addresses, JOIN_S)
    return JoinReport(0, (f"no response within {JOIN_S} s",))
