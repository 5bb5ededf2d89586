"""`api.facade.services.ServicesView` over `node.services.registry`: a node's own services and checks."""

from collections.abc import Mapping, Sequence

from shoal.node.agent.stored import stored
from shoal.node.node import Node
from shoal.protocol.catalog.check import CheckStatus
from shoal.protocol.catalog.definition import CheckDefinition
from shoal.protocol.catalog.listed import ListedCheck
from shoal.protocol.catalog.service import Service


class AgentServices:
    """The registry; a change that the disk refuses becomes an HTTP error."""

    def __init__(self, node: Node) -> None:
        self._node = node
        self._registry = node.services

    @property
    def script_checks_enabled(self) -> bool:
        """Whether checks may run programs."""
        return self._registry.scripts_enabled

    @property
    def result_count(self) -> int:
        """How often the status or output of a check has changed."""
        return self._registry.result_count

    def services(self) -> Mapping[str, Service]:
        """Return the services by id."""
        return self._registry.services()

    def service(self, service_id: str) -> Service | None:
        """Return one service; None: there is none of that id."""
        return self._registry.service(service_id)

    def checks(self) -> Mapping[str, ListedCheck]:
        """Return the checks by id."""
        name = self._node.membership.shown_name(self._node.local)
        return {
            id: ListedCheck(check, name, self._registry.service(check.service_id))
            for id, check in self._registry.checks().items()
        }

    async def register_service(
        self, service: Service, checks: Sequence[CheckDefinition], *, replace_checks: bool, token_id: str
    ) -> None:
        """Register a service with its checks, or replace it."""
        await stored(self._registry.register_service(service, checks, replace_checks=replace_checks, token_id=token_id))

    async def deregister_service(self, service_id: str) -> bool:
        """Remove a service with all its checks."""
        return await stored(self._registry.deregister_service(service_id))

    async def register_check(self, check: CheckDefinition, *, token_id: str) -> None:
        """Register a check, or replace it."""
        await stored(self._registry.register_check(check, token_id=token_id))

    async def deregister_check(self, check_id: str) -> bool:
        """Remove a check."""
        return await stored(self._registry.deregister_check(check_id))

    async def update_ttl(self, check_id: str, status: CheckStatus, output: str) -> None:
        """Set the status of a TTL check."""
        await stored(self._registry.update_ttl(check_id, status, output))

    async def set_maintenance(self, service_id: str | None, *, enabled: bool, reason: str, token_id: str) -> None:
        """Put a service or the node into maintenance or out of it."""
        await stored(self._registry.set_maintenance(service_id, enabled=enabled, reason=reason, token_id=token_id))
