"""The members that cannot read large tags and services.

Such members relay them unharmed, but leave them out of their own responses. A change that would hide something from a
listed member is therefore rejected.
"""

from shoal.protocol.error import InvalidRequest
from shoal.protocol.status import Status
from shoal.protocol.swim.members.member import Member
from shoal.protocol.swim.members.membership import Membership
from shoal.protocol.wire.statement import CAN_LARGE_VALUES

NAMES_SHOWN_MAX = 5


def lacks_large_values(member: Member) -> bool:
    """Return whether a member runs an older release and has not left. A failed member may return at any time."""
    return not member.record.capabilities & CAN_LARGE_VALUES and member.status is not Status.LEFT


def require_large_values(membership: Membership, problem: str) -> None:
    """Check that every member can read a large value. `problem` says how the value exceeds the older limits.

    Raises:
        InvalidRequest: some members cannot. The message names them.
    """
    older = sorted(
        membership.shown_name(member) + ("" if member.is_live else " (failed)")
        for member in membership
        if member.id != membership.own_id and lacks_large_values(member)
    )
    if not older:
        return
    names = ", ".join(older[:NAMES_SHOWN_MAX])
    if len(older) > NAMES_SHOWN_MAX:
        names += f" and {len(older) - NAMES_SHOWN_MAX} more"
    who, them = (f"member {names} runs", "it") if len(older) == 1 else (f"members {names} run", "them")
    raise InvalidRequest(f"{problem} while {who} an older release: upgrade {them}, or remove {them} from the cluster")
