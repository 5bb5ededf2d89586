"""How much work a test does: a small slice in CI, the rest in `make test-long`."""

import os
from typing import Final

import pytest

FACTOR: Final = int(os.environ.get("SHOAL_EXAMPLES", "1"))
"""Multiplies every number of examples. It is read at import, because tests run without the SHOAL_* variables."""


def examples(count: int) -> int:
    """Return how many examples a property test tries: a third of `count`, or all of it in `make test-long`."""
    return max(1, count * FACTOR // 3)


def required_markers(config: pytest.Config) -> set[str]:
    """Return the terms of a `-m` expression such as "slow and not long", or nothing if it has another form."""
    expression = config.option.markexpr
    if " or " in expression or "(" in expression:
        return set()
    return set(expression.split(" and "))


def slow_cases(*cases):
    """Mark cases of a parametrized test as `slow`. A tuple holds the values of several parameters."""
    return _mark_cases(cases, pytest.mark.slow)


def long_cases(*cases):
    """Like `slow_cases`, with the `long` marker."""
    return _mark_cases(cases, pytest.mark.long)


def _mark_cases(cases, mark):
    return [pytest.param(*(case if isinstance(case, tuple) else (case,)), marks=mark) for case in cases]


def long_except(cases, *quick):
    """Return all `cases`, marked as `long` unless they are among `quick`."""
    return [*quick, *long_cases(*(case for case in cases if case not in quick))]


def long_except_last(count, cases):
    """Return all `cases`, marked as `long` except the last `count`. A list that grows then costs CI no more time."""
    return [*long_cases(*cases[:-count]), *cases[-count:]]


def slow_except_last(count, cases):
    """Like `long_except_last`, but only the very last case stays in `make test`. The other ones in CI are `slow`."""
    return [*long_cases(*cases[:-count]), *slow_cases(*cases[-count:-1]), cases[-1]]
