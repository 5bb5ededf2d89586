"""Names for machines by their position on the relay ring, so that a history can aim a fault at a relay.

Member IDs depend on the seed, so a history cannot know which of n1, n2, ... is first. The order is that of "Positions
and arcs" in docs/protocol.md. The oracle does not use it.
"""

from collections.abc import Iterable

from shoal.protocol.ulid import parse_ulid
from shoal.simulations.histories.truth import Member

POSITION_BYTES = 6


def rank(members: Iterable[Member]) -> dict[str, str]:
    """Return the machine that each of r1, r2, ... stands for. The members of dc1 come first."""
    known = [member for member in members if member.id]
    known.sort(key=lambda member: (member.datacenter, parse_ulid(member.id)[-POSITION_BYTES:]))
    return {f"r{number}": member.name for number, member in enumerate(known, 1)}
