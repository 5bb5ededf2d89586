"""When a node does its chores: looks at its disk, address, seeds and services, each every ten seconds or a few tens.

A wake-up of an idle process costs a third of a millisecond, nearly all of it for cold caches. So chores that are due in
the same seconds share one. Trio's clock begins elsewhere in each process, so that nodes of one machine do not wake
together.
"""

import trio


def until_due_s(period_s: float) -> float:
    """Return the seconds until a chore with this period is due, more than none and `period_s` at most."""
    now = trio.current_time()
    return (now // period_s + 1) * period_s - now


async def sleep_until_due(period_s: float) -> None:
    """Sleep until a chore with this period is due."""
    await trio.sleep(until_due_s(period_s))
