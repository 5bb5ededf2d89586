"""Says why a peer is gone, or would be if it were declared failed now.

Only unexplained silence suggests that this node is the one that is cut off. Suppose that B and C announce a restart,
and never return. They fail by timeout like any dead host, but A expected that, and has no reason to doubt its network.
"""

from enum import Enum, auto

from shoal.protocol.swim.members.member import Member
from shoal.protocol.swim.values.evidence import Evidence, PathResult, dial_result


class Departure(Enum):
    """Why a peer does not respond. Each value but `SILENCE` rules out a fault in this node's own network."""

    ANNOUNCED_STOP = auto()
    """It said that it would stop. It has its stop grace period to return."""
    REFUSAL = auto()
    """Its host refuses connections, so the network works and the process has ended."""
    MAINTENANCE = auto()
    """It was in maintenance, and so was every other peer."""
    SILENCE = auto()


def why_gone(member: Member, evidence: Evidence | None = None, *, are_all_in_maintenance: bool = False) -> Departure:
    """Return the explanation for a member that does not respond.

    Args:
        evidence: that of the verdict, if this node has just reached one.
        are_all_in_maintenance: whether every peer is. If only some are, they count as silent, because a node whose
            cable is out must still find a large loss.
    """
    if member.record.stop_grace_s:
        return Departure.ANNOUNCED_STOP
    if evidence is not None and dial_result(evidence.paths) is PathResult.REFUSED:
        return Departure.REFUSAL
    if are_all_in_maintenance:
        return Departure.MAINTENANCE
    return Departure.SILENCE
