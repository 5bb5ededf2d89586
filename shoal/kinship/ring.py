"""kinship's hash ring, which assigns keys to a cluster's live members."""

import time
from collections.abc import AsyncIterator, Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass, fields
from datetime import timedelta
from typing import Any, overload

from shoal.kinship import blocking, rendezvous
from shoal.kinship.cluster import Cluster
from shoal.kinship.event import EventsLost, Member, State
from shoal.kinship.values import read_timeout

__all__ = ["Ring", "RingChanged"]

Where = Mapping[str, str] | Callable[[Member], bool] | None


@dataclass(frozen=True, slots=True)
class RingChanged:
    """A change to the ring, and the names of its current members."""

    added: tuple[Member, ...]
    removed: tuple[Member, ...]
    suspect: tuple[Member, ...]
    recovered: tuple[Member, ...]
    members: tuple[Member, ...]

    def __repr__(self) -> str:
        names = (f"{one.name}={[member.name for member in getattr(self, one.name)]}" for one in fields(self))
        return f"RingChanged({', '.join(names)})"


def read_where(where: Where) -> Where:
    """Return a ring's filter, with a mapping copied.

    Raises:
        TypeError: it is neither a mapping nor a function.
    """
    if where is None or callable(where):
        return where
    if not isinstance(where, Mapping):
        raise TypeError(f"`where` must be a mapping or a function, got {type(where).__name__}")
    return dict(where)


class Ring[C: (Cluster, blocking.Cluster)]:
    """A hash ring of the live members whose metadata matches `where`."""

    def __init__(self, cluster: C, *, where: Where = None) -> None:
        self._cluster: C = cluster
        self._where = read_where(where)

    def __repr__(self) -> str:
        return f"Ring(where={self._where!r})"

    @property
    def cluster(self) -> C:
        """The underlying cluster."""
        return self._cluster

    def matches(self, member: Member) -> bool:
        """Return whether a member is on the ring."""
        where = self._where
        if member.state not in (State.ALIVE, State.SUSPECT):
            return False
        if where is None or callable(where):
            return where is None or bool(where(member))
        return all(member.meta.get(key) == value for key, value in where.items())

    def members(self) -> tuple[Member, ...]:
        """Return the members on the ring, by name."""
        return tuple(sorted(filter(self.matches, self._cluster.members()), key=lambda member: member.name))

    def owner(self, key: str | bytes, *, new_work: bool = False) -> Member:
        """Return the member that owns a key. With `new_work`, a suspect is passed over for its successor.

        Raises:
            LookupError: the ring is empty.
        """
        found = self.replicas(key, 1, new_work=new_work)
        if not found:
            raise LookupError("no member on the ring")
        return found[0]

    def replicas(self, key: str | bytes, n: int, *, new_work: bool = False) -> list[Member]:
        """Return a key's owner, followed by its successors."""
        members = (member for member in self.members() if member.state is State.ALIVE or not new_work)
        return rendezvous.owners(key, members, n)

    def fence(self, key: str | bytes, *, new_work: bool = False) -> tuple[str, int]:
        """Return a fencing token: the owner's name, and a number that identifies its process. Raises like `owner`."""
        owner = self.owner(key, new_work=new_work)
        return owner.name, owner.epoch

    def moved[K: (str, bytes)](
        self, keys: Iterable[K], before: Iterable[Member], after: Iterable[Member]
    ) -> dict[K, tuple[Member | None, Member | None]]:
        """Return the keys whose owner has changed or restarted, each with its old and new owner."""
        lists = [[member for member in members if self.matches(member)] for members in (before, after)]
        found = {}
        for key in keys:
            old, new = (rendezvous.owner(key, members) if members else None for members in lists)
            if (old and (old.name, old.epoch)) != (new and (new.name, new.epoch)):
                found[key] = (old, new)
        return found

    @overload
    def changes(self: Ring[Cluster]) -> AsyncIterator[RingChanged]: ...
    @overload
    def changes(
        self: Ring[blocking.Cluster], timeout: float | timedelta | None = None
    ) -> Iterator[RingChanged | None]: ...
    def changes(
        self, timeout: float | timedelta | None = None
    ) -> AsyncIterator[RingChanged] | Iterator[RingChanged | None]:
        """Iterate over future changes. On a blocking cluster, this yields None after `timeout` without a change."""
        cluster = self._cluster
        if isinstance(cluster, blocking.Cluster):
            return self._changes(cluster.events(timeout), self._by_name(), read_timeout(timeout))
        if timeout is not None:
            raise TypeError("only a blocking cluster takes a timeout: use asyncio.timeout() instead")
        return _AsyncChanges(self, cluster.events(), self._by_name())

    def _by_name(self) -> dict[str, Member]:
        return {member.name: member for member in self.members()}

    def _changes(
        self, events: Iterator[object], held: dict[str, Member], timeout_s: float
    ) -> Iterator[RingChanged | None]:
        deadline = time.monotonic() + timeout_s
        for event in events:
            change = self._compare(held, event)
            if change is not None or event is None or time.monotonic() >= deadline:
                yield change
                deadline = time.monotonic() + timeout_s

    def _compare(self, held: dict[str, Member], event: object) -> RingChanged | None:
        """Bring `held` up to date and return what changed. Lost events always count as a change."""
        present = self._by_name()
        restarted = set()
        suspect = []
        recovered = []
        for name, new in present.items():
            old = held.get(name)
            if old is None:
                continue
            if old.epoch != new.epoch:
                restarted.add(name)
            transition = (old.state, new.state)
            if transition == (State.ALIVE, State.SUSPECT):
                suspect.append(new)
            elif transition == (State.SUSPECT, State.ALIVE):
                recovered.append(new)

        # A restarted member counts as both removed and added.
        remaining = (held.keys() & present.keys()) - restarted
        added = tuple(member for name, member in present.items() if name not in remaining)
        removed = tuple(member for name, member in held.items() if name not in remaining)
        held.clear()
        held.update(present)

        has_changed = any((added, removed, suspect, recovered))
        if has_changed or isinstance(event, EventsLost):
            return RingChanged(added, removed, tuple(suspect), tuple(recovered), tuple(present.values()))
        return None


@dataclass(slots=True)
class _AsyncChanges(AsyncIterator[RingChanged]):
    """Unlike an async generator, this iterator remains usable after a timeout has canceled a read."""

    ring: Ring[Any]
    events: AsyncIterator[object]
    held: dict[str, Member]

    async def __anext__(self) -> RingChanged:
        async for event in self.events:
            if (change := self.ring._compare(self.held, event)) is not None:
                return change
        raise StopAsyncIteration
