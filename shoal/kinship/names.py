"""Identifies members by name, as kinship does.

Each process of a kinship program is a new member to Shoal, so several members can have one name. Only one of them is
shown. A process that took over both the name and the address of another is a restart, and replaces it immediately.
Otherwise the older process keeps the name for as long as it lives.
"""

from collections import defaultdict
from collections.abc import Collection, Iterable

from shoal.embedding.member import Member


def name_of(member: Member) -> str:
    """Return a member's name without the `~` suffix that Shoal adds to duplicates."""
    return member.name.partition("~")[0]


def group_by_name(members: Iterable[Member]) -> dict[str, dict[str, Member]]:
    """Return the members by name, and then by ID."""
    groups: dict[str, dict[str, Member]] = defaultdict(dict)
    for member in members:
        groups[name_of(member)][member.id] = member
    return groups


def choose_holder(namesakes: Collection[Member]) -> Member | None:
    """Return the member that a name stands for. Each node considers itself the holder of its own name."""
    latest_by_address = {one.address: one for one in sorted(namesakes, key=lambda one: (one.is_local, one.begun))}
    return max(
        latest_by_address.values(),
        key=lambda one: (one.is_local, one.is_live, -one.begun if one.is_live else one.begun),
        default=None,
    )
