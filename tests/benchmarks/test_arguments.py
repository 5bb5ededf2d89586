"""The parameter types that the benchmarks share."""

import click
import pytest

from shoal.benchmarks.arguments import NodeCounts, Seconds

SIZES = NodeCounts(3, 500)


def test_node_counts_are_sorted() -> None:
    """Duplicates are dropped."""
    assert SIZES.convert("50,5,5", None, None) == (5, 50)


@pytest.mark.parametrize("text", ["", "5,", "2", "501", "-5", "5.0", "five", "\u0665"])
def test_invalid_node_counts_are_rejected(text: str) -> None:
    with pytest.raises(click.BadParameter):
        SIZES.convert(text, None, None)


@pytest.mark.parametrize("text", ["0", "-1", "86401", "nan", "long"])
def test_invalid_duration_is_rejected(text: str) -> None:
    with pytest.raises(click.BadParameter):
        Seconds().convert(text, None, None)
