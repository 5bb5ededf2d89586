"""Ways to see what a request did to a `MemoryNode`."""

from shoal.protocol.catalog.definition import CheckDefinition
from shoal.protocol.status import Status
from tests.api.memory_node import MemoryNode, identity


def snapshot(view: MemoryNode) -> tuple[int, ...]:
    """Return a value that differs after any write to the database, change of members or catalog, or dial."""
    return view.store._connection.total_changes, view.generation, view.catalog.newest, len(view.dialed)


def status_of(view: MemoryNode, number: int) -> Status | None:
    """Return a member's status, or None if it is not listed."""
    member = view.node.membership.get(identity(number).id)
    return member and member.status


def definitions(view: MemoryNode) -> dict[str, CheckDefinition | None]:
    """Return the definitions of the node's own checks by ID."""
    return {id: held.definition for id, held in view.node.services._inventory.checks.items()}


def count_calls(owner: object, name: str) -> list[tuple[object, ...]]:
    """Wrap a method, and return the list to which the arguments of each call are added."""
    calls, method = [], getattr(owner, name)

    def counted(*arguments, **keywords):
        calls.append(arguments)
        return method(*arguments, **keywords)

    setattr(owner, name, counted)
    return calls


class Waiters:
    """Counts the tasks that are waiting for a change of the catalog."""

    def __init__(self, view: MemoryNode) -> None:
        self.count = 0
        self._wait, view.catalog.wait = view.catalog.wait, self._counted_wait

    async def _counted_wait(self, *arguments):
        self.count += 1
        try:
            await self._wait(*arguments)
        finally:
            self.count -= 1
