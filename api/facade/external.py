"""What the HTTP API needs of a node to register external nodes: machines without an agent, with services and checks.

A registration at any member counts in the whole cluster until it is deregistered at any. What an `async` method changed
is on disk when it returns.
"""

from collections.abc import Sequence
from typing import Protocol

from shoal.api.facade.catalog import Coordinate
from shoal.protocol.catalog.check import Check
from shoal.protocol.catalog.external import ExternalNode
from shoal.protocol.catalog.service import Service


class MemberNamed(Exception):
    """The node runs an agent: only that agent registers its services and checks."""


class ExternalNodesView(Protocol):
    """The external nodes, to be changed; `api.facade.catalog` lists them."""

    async def register(
        self, node: ExternalNode, service: Service | None, checks: Sequence[Check], *, replace_node: bool
    ) -> None:
        """Register a node, and with it a service and checks, all or nothing; what has the same id is replaced.

        Without `replace_node` a registered node stays as it is. Nobody runs the checks: their status is as registered.

        Raises:
            MemberNamed: a member has that name.
            NoSuchService: a check belongs to a service that the node does not have.
            InvalidRequest: out of bounds.
            Problem: 500 NOT_STORED. So in all that follow.
        """
        ...

    async def deregister(self, node: str, *, service_id: str = "", check_id: str = "") -> bool:
        """Remove a service with its checks, or a check, or with neither the node with all; False: it is not there.

        Raises:
            MemberNamed: as `register`.
        """
        ...

    async def place(self, node: str, coordinate: Coordinate) -> bool:
        """Set the coordinate of a node; False: there is no external node of that name.

        Raises:
            InvalidRequest: the coordinate has other dimensions, or a number that is not finite.
        """
        ...
