"""The live members by datacenter, for a detector that tells a dead host from a broken link (`neighbor_check`).

Without `Settings.link_timeout_s`, every member counts as local.
"""

from random import Random

from shoal.protocol.status import Status
from shoal.protocol.swim.members.member import Member
from shoal.protocol.swim.members.membership import Membership
from shoal.protocol.ulid import MemberId


class Datacenters:
    """Follows the member list on demand. Names are lowercase."""

    def __init__(self, membership: Membership) -> None:
        self._membership = membership
        self.is_enabled = membership.settings.link_timeout_s is not None
        self._generation: int | None = None
        self._members: dict[tuple[str, Status], list[MemberId]] = {}

    def name_of(self, id: MemberId) -> str:
        """Return a member's datacenter, or an empty string if it is not listed."""
        member = self._membership.get(id)
        return "" if member is None else _name_of(member)

    def is_remote(self, id: MemberId) -> bool:
        """Return whether a member is in another datacenter than this node."""
        return self.is_enabled and self.name_of(id) != self.name_of(self._membership.own_id)

    def is_cut_off(self, id: MemberId) -> bool:
        """Return whether a member is in another datacenter, in which this node takes nobody for alive."""
        return self.is_remote(id) and not self._find(self.name_of(id), Status.ALIVE)

    def sample_neighbors(self, rng: Random, id: MemberId, count: int, status: Status = Status.ALIVE) -> list[MemberId]:
        """Sample up to `count` other members of a member's datacenter. None of them is restarting."""
        members = self._find(self.name_of(id), status)
        sampled = rng.sample(members, min(count + 1, len(members)))
        return [other for other in sampled if other != id][:count]

    def _find(self, name: str, status: Status) -> list[MemberId]:
        membership = self._membership
        if self._generation != membership.generation:
            self._generation = membership.generation
            self._members = {}
            for id in filter(membership.is_available, membership.live_ids()):
                if (member := membership.get(id)) is not None:
                    self._members.setdefault((_name_of(member), member.status), []).append(id)
        return self._members.get((name, status), [])


def _name_of(member: Member) -> str:
    return dict(member.record.tags).get("dc", "dc1").lower()
