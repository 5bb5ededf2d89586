"""The product satisfies the oracle in the named histories, and in a slice of the random ones."""

import pytest

from shoal.protocol.swim.relay.ring import FANOUT
from shoal.simulations.operations.generate import generate
from shoal.simulations.operations.history import EPISODE_OPERATIONS, Operation
from shoal.simulations.operations.named import NAMED
from shoal.simulations.operations.trial import HistoryTrial

CI_SEEDS = (1, 2, 3, 4, 5, 13, 19)


def with_mark(name):
    has_deploys = any(step.operation is Operation.DEPLOY for step in NAMED[name].steps)
    return pytest.param(name, marks=pytest.mark.slow if has_deploys else pytest.mark.smoke)


def test_a_named_history_is_large_enough_for_relays():
    assert NAMED["deploys-through-relays"].nodes > FANOUT + 1


@pytest.mark.parametrize("name", [with_mark(name) for name in NAMED])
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
