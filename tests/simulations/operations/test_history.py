"""Generating, writing and reading histories."""

import pytest

from shoal.protocol.error import InvalidRequest
from shoal.simulations.operations.generate import SHRINK_PASSES, generate
from shoal.simulations.operations.history import PROFILES, History, Operation

HISTORIES = [generate(seed) for seed in range(1, 101)]


def test_a_hundred_seeds_cover_every_operation_size_and_profile():
    assert {step.operation for history in HISTORIES for step in history.steps} == set(Operation)
    assert {history.nodes for history in HISTORIES} == set(range(1, 9))
    assert {history.profile for history in HISTORIES} == set(PROFILES)
    assert any(step.seconds > history.reap_after_s for history in HISTORIES for step in history.steps)


def test_generated_and_shrunk_histories_can_be_replayed_from_their_text():
    smaller = [one for history in HISTORIES[:10] for propose in SHRINK_PASSES for one in propose(history)]
    for history in (*HISTORIES, *smaller):
        assert History.parse(str(history)) == history


@pytest.mark.parametrize("step", ["burn n1", "wait", "wait -1", "wait nan", "stop", "stop n9", "add n2", "cut n1 n1"])
def test_malformed_step_is_rejected(step):
    with pytest.raises(InvalidRequest):
        History.parse(f"lan 3; {step}")
