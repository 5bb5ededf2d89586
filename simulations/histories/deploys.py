"""Rolling deploys of `DEPLOYED_SERVICE`. Each release has its own port, so an answer shows how current it is."""

from collections.abc import Awaitable, Callable
from itertools import count, zip_longest

import trio

from shoal.simulations.histories.truth import Member, State
from shoal.simulations.histories.view import Instance
from shoal.simulations.operations.machine import CHECK_TTL, DEPLOYED_SERVICE

REGISTRATIONS = "/v1/cluster/registrations"
BROKEN_SUFFIX = "-broken"
LARGE_TAG_COUNTS = (2, 9)
"""Tags of 1 kB each. Two do not fit in a datagram, and nine do not fit in one fact."""
TAG_LENGTH = 1_000
ROLL_PAUSE_S = 0.02
"""Between the writes of a roll, so that they travel in separate datagrams, and several are in flight at once."""

Write = Callable[[Member, str, str, object], Awaitable[bool]]
"""Sends a method, a target and a body to a member."""


class Deploys:
    """Changes a member's instances. The truth changes first, because a watcher may be faster than the response."""

    def __init__(self, clock: Callable[[], float], write: Write) -> None:
        self._clock = clock
        self._write = write
        self._releases = count(1)
        self._prefixes: dict[Member, str] = {}
        """What the IDs of each member's latest deploy begin with."""
        self._broken: dict[Member, str] = {}
        """The ID of each member's extra instance, whose check never passes."""

    async def deploy(self, member: Member, size: int, *, reuses_ids: bool, is_large: bool = False) -> None:
        """Replace the instances one by one: register a new one, and then deregister an old one."""
        if member.state is not State.RUNNING:
            return
        release = next(self._releases)
        if not reuses_ids or member not in self._prefixes:
            self._prefixes[member] = f"r{release}"
        prefix = self._prefixes[member]
        new_ids = [f"{prefix}-{number}" for number in range(size)]
        old_ids = [one.id for one in member.instances[DEPLOYED_SERVICE] if one.id not in new_ids]
        if not size:
            member.undeployed.update(member.removed_at, member.instances[DEPLOYED_SERVICE])
        if member in self._broken:
            await self._deregister(member, self._broken.pop(member))
        tag_counts = iter(LARGE_TAG_COUNTS if is_large else ())
        for new_id, old_id in zip_longest(new_ids, old_ids):
            successor = Instance(new_id, release) if new_id else None
            if successor:
                await self._register(member, successor, next(tag_counts, 0))
            if old_id:
                await self._deregister(member, old_id, successor)
        if size:
            self._broken[member] = id = prefix + BROKEN_SUFFIX
            body = {"name": DEPLOYED_SERVICE, "id": id, "port": release, "checks": [{"ttl": CHECK_TTL}]}
            await self._write(member, "PUT", REGISTRATIONS, body)

    async def enlarge(self, member: Member) -> None:
        """Give two instances large tags."""
        if member.state is not State.RUNNING:
            return
        release = next(self._releases)
        for instance, tag_count in zip(sorted(member.instances[DEPLOYED_SERVICE]), LARGE_TAG_COUNTS, strict=False):
            await self._register(member, Instance(instance.id, release), tag_count)

    async def roll(self, member: Member, times: int) -> None:
        """Replace the oldest instance again and again, and change each new one right after the old one is gone."""
        registered = member.instances[DEPLOYED_SERVICE]
        for _ in range(times if member.state is State.RUNNING else 0):
            old = next(iter(registered), None)
            release = next(self._releases)
            new = Instance(f"r{release}-0", release)
            await self._register(member, new, tag_count=0)
            await trio.sleep(ROLL_PAUSE_S)
            if old is not None:
                await self._deregister(member, old.id, new)
            await trio.sleep(ROLL_PAUSE_S)
            await self._register(member, Instance(new.id, next(self._releases)), tag_count=0)
            await trio.sleep(ROLL_PAUSE_S)

    def roll_back_broken(self, member: Member, id: str, *, is_registered: bool) -> None:
        """Record that a restart has undone the registration or the removal of an instance whose check never passes."""
        if is_registered:
            self._broken[member] = id
        elif self._broken.get(member) == id:
            del self._broken[member]

    async def _register(self, member: Member, instance: Instance, tag_count: int) -> None:
        tags = [f"{instance.port}-{number}".ljust(TAG_LENGTH, "x") for number in range(tag_count)]
        self._record_removal(member, instance.id, instance)
        member.instances[DEPLOYED_SERVICE][instance] = self._clock()
        await self._write(member, "PUT", REGISTRATIONS, {"name": DEPLOYED_SERVICE, "tags": tags, **instance._asdict()})

    async def _deregister(self, member: Member, id: str, successor: Instance | None = None) -> None:
        self._record_removal(member, id, successor)
        await self._write(member, "DELETE", f"{REGISTRATIONS}/{id}", None)

    def _record_removal(self, member: Member, id: str, successor: Instance | None) -> None:
        registered = member.instances[DEPLOYED_SERVICE]
        for instance in [one for one in registered if one.id == id]:
            del registered[instance]
            member.removed_at[instance] = self._clock()
            if successor:
                member.successors[instance] = successor
