"""The live members by datacenter, for a detector that tells a dead host from a broken link (`neighbor_check`).

Without `Settings.link_timeout_s`, every member counts as local.
"""

from collections import defaultdict
from collections.abc import Sequence
from random import Random

from shoal.protocol.status import Status
from shoal.protocol.swim.members.live_set import LiveSet
from shoal.protocol.swim.members.membership import Membership
from shoal.protocol.ulid import MemberId
from shoal.protocol.wire.message import Claim
from shoal.protocol.wire.statement import Accusation, Record

_Group = tuple[str, Status]
"""A datacenter, and the status of some of its available members."""


class Datacenters:
    """Follows the member list on demand. Names are lowercase."""

    def __init__(self, membership: Membership) -> None:
        self._membership = membership
        self.is_enabled = membership.settings.link_timeout_s is not None
        self._generation: int | None = None
        self._members: defaultdict[_Group, LiveSet] = defaultdict(_no_members)
        self._groups: dict[MemberId, _Group] = {}

    def name_of(self, id: MemberId) -> str:
        """Return a member's datacenter, or an empty string if it is not listed."""
        member = self._membership.get(id)
        return "" if member is None else datacenter_in(member.record).lower()

    def is_remote(self, id: MemberId) -> bool:
        """Return whether a member is in another datacenter than this node."""
        return self.is_enabled and self.name_of(id) != self.name_of(self._membership.own_id)

    def is_in_silent_datacenter(self, id: MemberId) -> bool:
        """Return whether a member is in another datacenter, in which this node takes nobody for alive."""
        return self.is_remote(id) and not self._find(self.name_of(id), Status.ALIVE)

    def has_alive_member(self, name: str) -> bool:
        """Return whether a datacenter has a member that is neither suspected nor restarting."""
        return bool(self._find(name, Status.ALIVE))

    def find_behind_link(self, claims: Sequence[Claim]) -> set[MemberId]:
        """Return the accused that a short outage of a link may explain. Some may not be listed yet.

        They are in other datacenters, nobody there has accused them, and the link timeout has not passed.
        """
        timeout_s = self._membership.settings.link_timeout_s
        if timeout_s is None:
            return set()
        statements = [claim.statement for claim in claims]
        names = {one.id: datacenter_in(one).lower() for one in statements if type(one) is Record}
        own = self.name_of(self._membership.own_id)
        accused, ruled_out = set(), set()
        for claim in claims:
            if type(accusation := claim.statement) is Accusation:
                home = names.get(accusation.subject) or self.name_of(accusation.subject)
                accused_from = names.get(accusation.accuser) or self.name_of(accusation.accuser)
                accused.add(accusation.subject)
                if home in (own, accused_from) or claim.age_s >= timeout_s:
                    ruled_out.add(accusation.subject)
        return accused - ruled_out

    def sample_neighbors(self, rng: Random, id: MemberId, count: int, status: Status = Status.ALIVE) -> list[MemberId]:
        """Sample up to `count` other members of a member's datacenter. None of them is restarting."""
        return self._find(self.name_of(id), status).sample(rng, count, frozenset((id,)))

    def _find(self, name: str, status: Status) -> LiveSet:
        membership = self._membership
        if self._generation != membership.generation:
            changed = None if self._generation is None else membership.changed_since(self._generation)
            self._generation = membership.generation
            for id in (*self._groups, *membership.live_ids()) if changed is None else changed:
                member = membership.get(id) if membership.is_available(id) else None
                self._move(id, None if member is None else (self.name_of(id), member.status))
        return self._members.get((name, status)) or _no_members()

    def _move(self, id: MemberId, group: _Group | None) -> None:
        former = self._groups.get(id)
        if former == group:
            return
        if former is not None:
            del self._groups[id]
            self._members[former].remove(id)
            if not self._members[former]:
                del self._members[former]
        if group is not None:
            self._groups[id] = group
            self._members[group].add(id)


def _no_members() -> LiveSet:
    return LiveSet({}, (), ())


def datacenter_in(record: Record) -> str:
    """Return the datacenter in a record's tags, or the default."""
    return dict(record.tags).get("dc", "dc1")
