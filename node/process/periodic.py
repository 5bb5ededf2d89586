"""Timer coalescing for periodic tasks, such as checking the disk, the address and the seeds.

Waking an idle process costs about 0.3 ms, mostly in cold caches, so tasks are aligned to multiples of their period and
share a wakeup. Trio's clock has a random offset in each process, so nodes on one machine do not wake together.
"""

import trio


def until_due_s(period_s: float) -> float:
    """Return the seconds until the next multiple of `period_s`, which is never zero."""
    now = trio.current_time()
    return (now // period_s + 1) * period_s - now


async def sleep_until_due(period_s: float) -> None:
    """Sleep until the next multiple of `period_s`."""
    await trio.sleep(until_due_s(period_s))
