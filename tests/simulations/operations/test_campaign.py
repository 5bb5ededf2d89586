"""The product satisfies the oracle in the named histories, and in a slice of the random ones."""

import pytest

from shoal.simulations.operations.generate import generate
from shoal.simulations.operations.history import EPISODE_OPERATIONS, Operation
from shoal.simulations.operations.named import NAMED
from shoal.simulations.operations.trial import HistoryTrial

CI_SEEDS = (1, 2, 3, 4, 5, 13, 19)


@pytest.mark.smoke
@pytest.mark.parametrize("name", NAMED)
def test_named_history(name):
    assert not HistoryTrial.of(1, NAMED[name]).run().violations


def test_random_histories_in_ci_have_network_faults_and_deregistrations():
    histories = [generate(seed) for seed in CI_SEEDS]
    assert {step.operation for one in histories for step in one.steps} >= {Operation.SPLIT, *EPISODE_OPERATIONS}
    assert any(history.catalog_limit for history in histories)


@pytest.mark.slow
@pytest.mark.parametrize("seed", CI_SEEDS)
def test_random_history(seed):
    assert not HistoryTrial.of(seed, generate(seed)).run().violations
