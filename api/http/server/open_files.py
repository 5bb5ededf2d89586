"""The limit of open files, and the connections that it allows: each is an open file."""

import resource
from typing import Final

FILES_ELSEWHERE: Final = 864
"""Open besides the connections of one listener: those of another, streams between members, checks, the store."""


def connection_room(wanted: int, given: int) -> int:
    """Return how many connections a listener may hold: `wanted`, or fewer where the system does not allow so many.

    Up to `given` fit under every usual limit. For more this process raises its own limit, as far as the system allows,
    and returns what that leaves.
    """
    if wanted <= given:
        return wanted
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    needed = wanted + FILES_ELSEWHERE
    if soft != resource.RLIM_INFINITY and soft < needed:
        raised = needed if hard == resource.RLIM_INFINITY else min(needed, hard)
        try:
            resource.setrlimit(resource.RLIMIT_NOFILE, (raised, hard))
            soft = raised
        except (OSError, ValueError):  # macOS has a further limit
            pass
    if soft == resource.RLIM_INFINITY:
        return wanted
    return max(min(wanted, soft - FILES_ELSEWHERE), given // 2)
