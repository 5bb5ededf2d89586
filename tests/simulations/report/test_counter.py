"""The legend describes every counter that a run can have."""

import pytest

from shoal.simulations.recorder import COUNTED
from shoal.simulations.report.counter import EVENTS, explain_counts
from shoal.simulations.run import Run
from shoal.simulations.scenarios import SCENARIOS

BEFALLS = {"attack", "calm", "crash", "leave", "pause", "renew", "restart", "twin"}
"""Events emitted by the simulated world itself."""


@pytest.mark.slow
@pytest.mark.parametrize("name", ["revocation", "last_seat", "key_rotation", "lossy_links"])
def test_counts_of_a_run_are_explained(name: str) -> None:
    """Only world events may fall back to the generic description."""
    result = Run(SCENARIOS[name].plan(3, 8), SCENARIOS[name]).carry_out("")
    left = {word for names, meaning in explain_counts(result.counts) if meaning == EVENTS for word in names.split(", ")}
    assert left <= BEFALLS


def test_counts_of_changes_are_explained() -> None:
    assert all(meaning != EVENTS for _, meaning in explain_counts(COUNTED.values()))
