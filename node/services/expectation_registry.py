"""Writes expectations through this node."""

from collections.abc import Awaitable, Callable, Iterable
from contextlib import suppress

from shoal.node.clock import unix_ms
from shoal.node.records.outbox import Outbox
from shoal.node.services.expectations import EXPECTATIONS_MAX, Expectations
from shoal.node.storage.state import State
from shoal.node.view.completeness import Completeness
from shoal.protocol.catalog.expectation import Expectation, Where, expectation_key
from shoal.protocol.error import InvalidRequest

CommitAction = Callable[[str, str, str], Awaitable[None]]
"""Adds an administrative action to the history, given its event, subject and text."""


class ExpectationRegistry:
    """A write returns once it is on this node's disk and in its history. Case is ignored."""

    def __init__(
        self, store: Expectations, outbox: Outbox, state: State, sync: Completeness, commit_action: CommitAction
    ) -> None:
        self._store = store
        self._outbox = outbox
        self._state = state
        self._sync = sync
        self._commit_action = commit_action

    def current(self) -> list[Expectation]:
        """Return the cluster's expectations, sorted by name."""
        return self._store.current()

    async def put(self, service: str, where: Where, datacenters: Iterable[str] = ()) -> Expectation:
        """Replace the expectation for a name or prefix.

        Raises:
            InvalidRequest: it is invalid, or there are too many.
            StoreError: the write failed. It applies all the same, and other members store it.
            CatalogUnavailable: this node has left.
        """
        self._sync.require_membership()
        service = service.lower()
        earlier = self._store.get(expectation_key(service))
        written_at_ms = unix_ms() if earlier is None else max(unix_ms(), earlier.written_at_ms + 1)
        expectation = Expectation(service, where, tuple(sorted(set(map(str.lower, datacenters)))), written_at_ms)
        expectation.validate()
        is_new = earlier is None or earlier.where is Where.CLEARED
        is_too_many = is_new and len(self.current()) >= EXPECTATIONS_MAX
        if is_too_many or not self._store.merge(expectation.key, expectation):
            raise InvalidRequest(f"the cluster has too many expectations (the limit is {EXPECTATIONS_MAX}): clear some")
        with suppress(InvalidRequest):  # the quota of facts is used up, and `Carriers` tries again
            self._outbox.publish((self._store, expectation.key))
        event = "expectation-clear" if where is Where.CLEARED else "expectation-set"
        await self._commit_action(event, service, _describe(expectation))
        await self._state.flush("the expectation was changed")
        return expectation

    async def clear(self, service: str) -> bool:
        """Remove the expectation for a name or prefix, and return whether there was one.

        Raises:
            CatalogUnavailable: this node has left, or finds none in a partial view.
        """
        earlier = self._store.get(expectation_key(service.lower()))
        if earlier is None or earlier.where is Where.CLEARED:
            self._sync.require_known_absent("the expectation")
            return False
        await self.put(service, Where.CLEARED)
        return True


def _describe(expectation: Expectation) -> str:
    return {
        Where.DATACENTERS: f"is now expected in {', '.join(expectation.datacenters)}",
        Where.ANYWHERE: "is now expected anywhere in the cluster",
        Where.NEVER: "is now never expected, so it raises no alerts",
        Where.CLEARED: "had its expectation cleared",
    }[expectation.where]
