"""Counts executed lines of Python, as a machine-independent measure of work."""

import sys
from collections.abc import Callable
from types import FrameType
from typing import Any

from shoal.node.runtime.scheduler import Steps
from tests.support.memo_check import unchecked


def count_lines(act: Callable[[], object]) -> int:
    """Return how many lines an act executes; each round of a loop or a comprehension counts."""
    count = 0

    def trace(frame: FrameType, event: str, argument: Any) -> Any:
        nonlocal count
        del frame, argument
        count += event == "line"
        return trace

    before = sys.gettrace()
    with unchecked():
        sys.settrace(trace)
        try:
            act()
        finally:
            sys.settrace(before)
    return count


def finish[T](steps: Steps[T]) -> T:
    """Run all steps; return their result."""
    try:
        while True:
            next(steps)
    except StopIteration as end:
        result: T = end.value
        return result
