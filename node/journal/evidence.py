"""Summarizes why a member was suspected or declared failed. The engine forgets this when it reaps the member."""

from collections.abc import Callable, Iterator

from shoal.protocol.swim.members.member import Member
from shoal.protocol.swim.values.evidence import Evidence, PathKind, PathResult
from shoal.protocol.ulid import MemberId

NameOf = Callable[[MemberId | None], str]

LINES_MAX = 12
"""Enough for the accuser, the paths of one probe and the confirmations."""
STALL_MIN_S = 0.1
"""Timers always fire slightly late."""

_STEPS = {
    "member-suspect": "suspected by {by}",
    "confirmed": "confirmed by {by}",
    "evicted": "evicted by {by}",
    "watch-closed": "the watch connection closed",
    "restarting": "it announced a restart",
    "overdue": "its stop grace period expired",
    "hearsay": "only a relay reported it alive",
}
_RESULTS = {
    PathResult.ACK: "responded",
    PathResult.NACK: "the relay could not reach it",
    PathResult.SILENCE: "no response",
    PathResult.REFUSED: "refused",
    PathResult.ACCEPTED: "accepted, so the process may be paused or overloaded",
    PathResult.UNKNOWN: "inconclusive",
}


def summarize(member: Member, name_of: NameOf) -> tuple[str, ...]:
    """Return the evidence against a member's current incarnation, oldest first and without repetition."""
    current = (one for one in member.evidence if one.incarnation == member.incarnation)
    return tuple(dict.fromkeys(line for one in current for line in _lines(one, name_of)))[:LINES_MAX]


def _lines(evidence: Evidence, name_of: NameOf) -> Iterator[str]:
    for path in evidence.paths:
        way = "direct ping" if path.kind is PathKind.DIRECT else "stream"
        if path.kind is PathKind.RELAY:
            way = f"through {name_of(path.relay)}"
        yield f"{way}: {path.detail or _RESULTS[path.result]}"
    if evidence.paths and evidence.stall_s >= STALL_MIN_S:
        yield f"this node had stalled for {evidence.stall_s:.1f} s"
    if evidence.event in _STEPS:
        yield _STEPS[evidence.event].format(by=name_of(evidence.by))
