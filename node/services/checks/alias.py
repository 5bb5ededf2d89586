"""Checks that mirror a service of this node or of another, as the catalog lists it.

The status of an alias is the worst of the service's checks and its node's. Aliases of a whole node do not count for
others: in a Consul two of them keep each other critical for ever, and so does one that mirrors its own node.
"""

from collections.abc import Callable, Sequence
from typing import Final, Protocol

import trio

from shoal.node.services.checks.result import CheckResult, critical
from shoal.protocol.catalog.check import Check, CheckKind, CheckStatus
from shoal.protocol.catalog.definition import CheckDefinition

Report = Callable[[CheckDefinition, CheckResult], None]

PASSING: Final = "All checks passing."
NO_CHECKS: Final = "No checks found."


class CheckSource(Protocol):
    """The checks of all nodes. An empty `node` is this one, an empty `service_id` a node as a whole."""

    def checks(self, node: str, service_id: str) -> Sequence[Check] | None:
        """Return the checks of a service and of its node; None: there is no such service."""
        ...

    async def wait_synced(self, node: str) -> None:
        """Return once the checks of a node can be read: those of other nodes arrive with the first catalog sync."""
        ...

    async def wait(self, node: str, service_id: str) -> None:
        """Return once they may have changed since the call."""
        ...


class AliasRunner:
    """The alias checks of this node; each has a task that waits for changes of its service."""

    def __init__(self, report: Report) -> None:
        self.source: CheckSource | None = None
        """Set before `run`; without one all stay as they are."""
        self._report = report
        self._following: dict[str, tuple[CheckDefinition, trio.CancelScope]] = {}
        self._nursery: trio.Nursery | None = None
        self._turn = trio.Lock()
        """One alias a turn reads its checks: a node may have 16,000, and one change of it wakes all its aliases."""

    def start(self, definition: CheckDefinition) -> None:
        """Mirror a service from now on, in place of a check of the same id."""
        self.stop(definition.id)
        scope = trio.CancelScope()
        self._following[definition.id] = definition, scope
        if self._nursery is not None:
            self._nursery.start_soon(self._follow, definition, scope)

    def stop(self, id: str) -> None:
        """Stop mirroring."""
        following = self._following.pop(id, None)
        if following is not None:
            following[1].cancel()

    async def run(self) -> None:
        """Mirror until cancelled."""
        async with trio.open_nursery() as nursery:
            for definition, scope in self._following.values():
                nursery.start_soon(self._follow, definition, scope)
            self._nursery = nursery
            try:
                await trio.sleep_forever()
            finally:  # a check may still be registered while the node stops
                self._nursery = None

    async def _follow(self, definition: CheckDefinition, scope: trio.CancelScope) -> None:
        node, service_id = definition.alias_node, definition.alias_service
        with scope:
            while self.source is not None and not scope.cancel_called:
                await self.source.wait_synced(node)
                async with self._turn:
                    if not scope.cancel_called:
                        self._report(definition, mirror(definition, self.source.checks(node, service_id)))
                await self.source.wait(node, service_id)


def mirror(definition: CheckDefinition, checks: Sequence[Check] | None) -> CheckResult:
    """Return the result of an alias, in Consul's words; a service without checks passes."""
    if checks is None:
        return critical(f"Service {definition.alias_service} could not be found on node {definition.alias_node}")
    counted = [check for check in checks if check.service_id or check.kind is not CheckKind.ALIAS]
    for status in (CheckStatus.CRITICAL, CheckStatus.WARNING):
        for check in counted:
            if check.status is status:
                return CheckResult(status, f'Aliased check "{check.name}" failing: {check.output}')
    return CheckResult(CheckStatus.PASSING, PASSING if counted else NO_CHECKS)
