"""Assigns keys to members. Nodes with the same member list agree on every key's owner without communicating.

A ring is not a lock. While member lists differ, as they do during a partition, a key can have two owners. `Ring.fence`
lets a data store reject writes from an earlier process of the same member, but it cannot decide between two different
members.

The algorithm is rendezvous hashing: each member scores a key by hashing it with the member's identity, and the highest
score wins. When a member joins or leaves, only the keys that it gains or loses move. A member of weight n gets n
scores.
"""

from collections.abc import AsyncIterator, Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass
from typing import overload

from shoal.api.facade.rendezvous import read_weight, score
from shoal.embedding import aio, blocking
from shoal.embedding.member import Member
from shoal.embedding.trio_node import Node
from shoal.node.arguments import (
    as_count,
    as_list,
    as_tags,
    as_text,
    invalid,
)
from shoal.node.cluster.tags import with_reserved_tags

Key = str | bytes


def owners(
    key: Key, members: Iterable[Member], count: int, weigh: Callable[[Member], int] = lambda _: 1
) -> list[Member]:
    """Return up to `count` members for a key: its owner, then those that would succeed it.

    `weigh` returns a member's weight, 1 to 100; a member of weight 0 owns nothing.
    """
    members, count = list(members), as_count("count", count)
    if not isinstance(key, str | bytes | bytearray | memoryview):
        raise invalid("a key", "a string or bytes", key)
    for member in members:
        if not isinstance(getattr(member, "id", None), str):
            raise invalid("each member", "one of Cluster.members() or Node.snapshots()", member)
    ranked = sorted(((score(key, member.id, weigh(member)), member.id, member) for member in members), reverse=True)
    return [member for best, _, member in ranked[: max(0, count)] if best]


@dataclass(frozen=True, slots=True)
class RingChange:
    """A change to a ring's members, which gives some keys new owners."""

    before: tuple[Member, ...]
    after: tuple[Member, ...]
    weigh: Callable[[Member], int]

    def moved[K: (str, bytes)](self, keys: Iterable[K]) -> dict[K, tuple[Member | None, Member | None]]:
        """Return the keys that moved, each with its old and new owner, or None for an empty ring.

        A key also counts as moved if its owner restarted, because the new process has none of the old one's state.
        """
        moved: dict[K, tuple[Member | None, Member | None]] = {}
        for key in as_list(keys):
            old, new = (next(iter(owners(key, members, 1, self.weigh)), None) for members in (self.before, self.after))
            if _process(old) != _process(new):
                moved[key] = (old, new)
        return moved


def _process(member: Member | None) -> tuple[str, int] | None:
    return None if member is None else (member.id, member.begun)


class Ring[C: (aio.Cluster, blocking.Cluster, Node)]:
    """A ring of the live members, optionally filtered by tags. Suspects keep their keys, since most are only slow."""

    def __init__(self, cluster: C, tags: Mapping[str, str] | None = None, weight_tag: str = "") -> None:
        """Create a ring that follows a node's member list.

        Args:
            cluster: A `Cluster` of `shoal.aio` or `shoal.blocking`, or a Trio `Node`.
            tags: Include only the members that have all of these tags, with exactly these values. `dc` and
                `region` count as tags.
            weight_tag: A tag that holds each member's weight, 1 to 100. A missing or invalid weight is 1.

        Raises:
            InvalidRequest: an argument has the wrong type.
        """
        if not hasattr(cluster, "members") or hasattr(type(cluster), "from_environ"):
            raise invalid("cluster", "a Cluster or a Node (with a client, call client.owner(key))", cluster)
        self._cluster: C = cluster
        self._members: Callable[[], list[Member]] = cluster.snapshots if isinstance(cluster, Node) else cluster.members
        self._tags = as_tags(tags)
        self._weight_tag = as_text("weight_tag", weight_tag or "")

    def members(self) -> tuple[Member, ...]:
        """Return the members of the ring, by id."""
        return tuple(member for member in self._members() if member.is_live and self._has_tags(member))

    def _has_tags(self, member: Member) -> bool:
        all_tags = with_reserved_tags(member.tags, member.region, member.datacenter)
        return self._tags.items() <= all_tags.items()

    def owner(self, key: Key) -> Member:
        """Return the member that owns a key.

        Raises:
            LookupError: the ring is empty.
        """
        found = self.owners(key, 1)
        if not found:
            wanted = " ".join(f"{name}={value}" for name, value in self._tags.items())
            raise LookupError(f"no live member has {wanted}" if wanted else "no member is alive")
        return found[0]

    def owners(self, key: Key, count: int) -> list[Member]:
        """Return the owner of a key and its successors, for placing replicas."""
        return owners(key, self.members(), count, self.weigh)

    def fence(self, key: Key) -> tuple[str, int]:
        """Return the owner's id and the incarnation at which its process began.

        A store that keeps the fence of the last write for each key should reject the same ID with a lower number,
        which comes from a replaced process. Raises as `owner`.
        """
        owner = self.owner(key)
        return owner.id, owner.begun

    def weigh(self, member: Member) -> int:
        """Return a member's weight."""
        return read_weight(member.tags.get(self._weight_tag, ""))

    @overload
    def watch(self: Ring[Node]) -> AsyncIterator[RingChange]: ...
    @overload
    def watch(self: Ring[aio.Cluster]) -> AsyncIterator[RingChange]: ...
    @overload
    def watch(self: Ring[blocking.Cluster]) -> Iterator[RingChange]: ...
    def watch(self) -> AsyncIterator[RingChange] | Iterator[RingChange]:
        """Return an iterator over the ring's changes from now on, which is async with asyncio and Trio."""
        changes = self._cluster.watch().include_local()
        seen = self.members()

        def follow() -> RingChange | None:
            """Return the change since the last call, or None if no key can have moved."""
            nonlocal seen
            before, seen = seen, self.members()
            old, new = ([(_process(one), self.weigh(one)) for one in members] for members in (before, seen))
            return None if old == new else RingChange(before, seen, self.weigh)

        if isinstance(changes, blocking.Changes):
            return (change for _ in changes if (change := follow()))
        return (change async for _ in changes if (change := follow()))
