"""The product satisfies the oracle in the named histories, and in a slice of the random ones."""

import pytest

from shoal.simulations.operations.generate import generate
from shoal.simulations.operations.named import NAMED
from shoal.simulations.operations.trial import HistoryTrial


@pytest.mark.smoke
@pytest.mark.parametrize("name", NAMED)
def test_named_history(name):
    assert not HistoryTrial.of(1, NAMED[name]).run().violations


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(1, 4))
def test_random_history(seed):
    assert not HistoryTrial.of(seed, generate(seed)).run().violations
