"""Writes expectations through this node."""

import logging
from collections.abc import Awaitable, Callable, Iterable
from contextlib import suppress
from dataclasses import replace
from functools import partial

from shoal.node.clock import unix_ms
from shoal.node.records.outbox import Outbox
from shoal.node.services.expectations import EXPECTATIONS_MAX, Expectations
from shoal.node.storage.error import StoreError
from shoal.node.storage.state import State
from shoal.node.view.completeness import Completeness
from shoal.protocol.catalog.expectation import Expectation, Where, expectation_key
from shoal.protocol.catalog.loss import Loss
from shoal.protocol.error import InvalidRequest

CommitAction = Callable[[str, str, str], Awaitable[None]]
"""Adds an administrative action to the history, given its event, subject and text."""

_log = logging.getLogger("shoal.catalog")


class ExpectationRegistry:
    """A write returns once it is on this node's disk and in its history. Case is ignored."""

    def __init__(
        self,
        store: Expectations,
        outbox: Outbox,
        state: State,
        completeness: Completeness,
        commit_action: CommitAction,
        retire_matching: Callable[[Callable[[Loss], bool]], Awaitable[None]],
    ) -> None:
        self._retire_matching = retire_matching
        self._store = store
        self._outbox = outbox
        self._state = state
        self._completeness = completeness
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
        self._completeness.require_membership()
        service = service.lower()
        earlier = self._store.get(expectation_key(service))
        written_at_ms = unix_ms() if earlier is None else max(unix_ms(), earlier.written_at_ms + 1)
        names = tuple(sorted(set(map(str.lower, datacenters))))
        expectation = Expectation(service, where, names, written_at_ms, has_dismissed=where is Where.CLEARED)
        expectation.validate()
        is_new = earlier is None or earlier.where is Where.CLEARED
        is_too_many = is_new and len(self.current()) >= EXPECTATIONS_MAX
        if is_too_many or not self._store.accepts(expectation.key, expectation):
            raise InvalidRequest(f"the cluster has too many expectations (the limit is {EXPECTATIONS_MAX}): clear some")
        await self._write(expectation)
        return expectation

    async def _write(self, expectation: Expectation) -> None:
        """Store and publish a version. Clearing an expectation, or ignoring a service, retires the present losses."""
        if expectation.where is Where.CLEARED:
            await self._retire_losses_under(expectation.service)
        self._store.merge(expectation.key, expectation)
        with suppress(InvalidRequest):  # the quota of facts is used up, and `Carriers` tries again
            self._outbox.publish((self._store, expectation.key))
        if expectation.where is Where.NEVER:
            await self._retire_losses_under(expectation.service)
        event = "expectation-clear" if expectation.where is Where.CLEARED else "expectation-set"
        await self._commit_action(event, expectation.service, _describe(expectation))
        await self._state.flush("the expectation was changed")

    async def _retire_losses_under(self, name: str) -> None:
        """Dismiss the losses to which the current expectation for a name or prefix applies."""

        def matches(loss: Loss) -> bool:
            found = self._store.of(loss.service)
            return found is not None and found.service == name and found.covers(loss.datacenter)

        await self._retire_matching(matches)

    async def follow_rename(self, former: str, current: str) -> bool:
        """Replace a datacenter's former name in every expectation. Return False if a write failed.

        Each renamed member does this. A version is dated just after the one that it replaces, so all write the same,
        and none overwrites a later change by an operator. Nothing could end a loss under the former name, so it is
        retired, and the service is missing under the new one instead.
        """
        for key in [one.key for one in self.current() if former in one.datacenters]:
            earlier = self._store.get(key)
            if earlier is None or former not in earlier.datacenters:  # another member's version has arrived
                continue
            names = tuple(sorted({current, *earlier.datacenters} - {former}))
            moved = replace(earlier, datacenters=names, written_at_ms=earlier.written_at_ms + 1)
            try:
                moved.validate()
                await self._retire_matching(partial(_is_loss_of, earlier.service, former))
                await self._write(moved)
            except (InvalidRequest, StoreError) as error:
                _log.warning("cannot move the expectation for %a to %s: %s", earlier.service, current, error)
                if isinstance(error, StoreError):
                    return False
        return True

    async def clear(self, service: str) -> bool:
        """Remove the expectation for a name or prefix, and return whether there was one.

        Raises:
            CatalogUnavailable: this node has left, or finds none in a partial view.
        """
        earlier = self._store.get(expectation_key(service.lower()))
        if earlier is None or earlier.where is Where.CLEARED:
            self._completeness.require_known_absent("the expectation")
            return False
        await self.put(service, Where.CLEARED)
        return True


def _is_loss_of(service: str, datacenter: str, loss: Loss) -> bool:
    return (loss.service, loss.datacenter) == (service, datacenter)


def _describe(expectation: Expectation) -> str:
    return {
        Where.DATACENTERS: f"is now expected in {', '.join(expectation.datacenters)}",
        Where.ANYWHERE: "is now expected anywhere in the cluster",
        Where.NEVER: "is now never expected, so it raises no alerts",
        Where.CLEARED: "had its expectation cleared",
    }[expectation.where]
