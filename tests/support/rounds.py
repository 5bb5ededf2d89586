"""Measures the work done in each iteration of Trio's event loop."""

from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager

import pytest
import trio

from shoal.node.runtime import scheduler


class RoundCounter(trio.abc.Instrument):
    """Counts pieces of work by the round in which they were done."""

    def __init__(self) -> None:
        self.number = 0
        self.counts: Counter[int] = Counter()

    def after_io_wait(self, timeout: float) -> None:
        """Begin a round."""
        self.number += 1

    def note(self, *_: object) -> None:
        """Count one piece."""
        self.counts[self.number] += 1

    @property
    def most(self) -> int:
        """The pieces of the round that had most."""
        return max(self.counts.values())


@contextmanager
def counting_rounds(round_s: float = -1.0) -> Iterator[RoundCounter]:
    """Count rounds of this length; by default each is spent from its beginning, so that one turn passes in it."""
    counter = RoundCounter()
    trio.lowlevel.add_instrument(counter)
    try:
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(scheduler, "BUDGET_S", round_s)
            yield counter
    finally:
        trio.lowlevel.remove_instrument(counter)
