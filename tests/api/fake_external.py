"""In-memory external nodes: satisfies `api.facade.external.ExternalNodesView`."""

from collections.abc import Callable, Sequence

from shoal.api.facade.catalog import Coordinate
from shoal.api.facade.errors import MemberNamed
from shoal.protocol.catalog.check import Check
from shoal.protocol.catalog.external import ExternalNode
from shoal.protocol.catalog.service import NoSuchService, Service


class FakeExternalNodes:
    """The registered nodes by name; `calls` records every change."""

    def __init__(self, calls: list[tuple[object, ...]], member_names: Callable[[], Sequence[str]]) -> None:
        """`member_names` returns the nodes that run an agent."""
        self._calls = calls
        self._member_names = member_names
        self.nodes: dict[str, ExternalNode] = {}

    def _refuse_member(self, node: str) -> None:
        if node in self._member_names():
            raise MemberNamed(node)

    async def register(
        self, node: ExternalNode, service: Service | None, checks: Sequence[Check], *, replace_node: bool
    ) -> None:
        """Register; only services of the same call are known."""
        self._refuse_member(node.name)
        for check in checks:
            if check.service_id and (service is None or check.service_id not in (service.id, service.name)):
                raise NoSuchService(check.service_id)
        self._calls.append(("register external", node, service, checks, replace_node))
        self.nodes[node.name] = node

    async def deregister(self, node: str, *, service_id: str = "", check_id: str = "") -> bool:
        """Remove the node, whichever part of it was named."""
        self._refuse_member(node)
        self._calls.append(("deregister external", node, service_id, check_id))
        return self.nodes.pop(node, None) is not None

    async def place(self, node: str, coordinate: Coordinate) -> bool:
        """Record the call."""
        self._calls.append(("place external", node, coordinate))
        return node in self.nodes
