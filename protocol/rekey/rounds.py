"""Paces the requests with which one node sends its keys to all members, and learns which ones they hold.

A *round* asks each member that has not confirmed yet, in batches, so that the responses never crowd out the failure
detector's datagrams. Finding those members takes a scan of the whole list, so it is done once per round. A member
responds before it applies the changes in the same datagram, and therefore usually confirms them in the second round.
"""

from collections.abc import Callable, Generator, Iterator, Sequence

from shoal.protocol.ulid import MemberId

ASK_BATCH = 64
"""Members contacted at once. A node reads this many responses in one loop iteration."""
BATCH_PAUSE_S = 0.05
"""The pause between the batches of a round. 5,000 members take 4 s, and about a fifth of a core."""
ASK_PAUSE_S = 0.2
"""The pause after a round, in which the last responses arrive."""
ROUNDS_NEEDED = 2

AskStep = float | tuple[MemberId, ...]
"""Sleep for this many seconds, or send keys to these members."""


def rounds_s(member_count: int) -> float:
    """Return how much longer this many members need to confirm a change than a single batch does."""
    pause_count = max(member_count - 1, 0) // ASK_BATCH
    return ROUNDS_NEEDED * pause_count * BATCH_PAUSE_S


def ask_once(ids: Sequence[MemberId]) -> Iterator[AskStep]:
    """Yield the steps of one round."""
    for start in range(0, len(ids), ASK_BATCH):
        end = start + ASK_BATCH
        yield tuple(ids[start:end])
        yield BATCH_PAUSE_S if end < len(ids) else ASK_PAUSE_S


def ask_until(
    clock: Callable[[], float], until: float, find: Callable[[], list[MemberId]]
) -> Generator[AskStep, object, list[MemberId]]:
    """Send keys to the members that `find` returns, until there are none or time is up. Return those that remain."""
    while (found := find()) and clock() < until:
        for step in ask_once(found):
            yield step
            if clock() >= until:
                break
    return found
