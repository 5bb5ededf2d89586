"""The counters and configurations of the Lifeguard experiment."""

from functools import cache

import pytest

from shoal.simulations.experiments.lifeguard_experiment import (
    BY_NAME,
    CONFIGURATIONS,
    Anomaly,
    Cell,
    CellResult,
    Task,
    full_ladder,
    run_cell,
    thin_ladder,
)
from tests.support.effort import long_cases

NODES = 16
HARD = Cell(6, 8_192, 16)
"""Six of sixteen members are blocked for 8 s at a time, twice the minimum suspicion timeout at alpha 4."""


@cache
def outcome(configuration: str, anomaly: Anomaly = "blocked", cell: Cell = HARD) -> CellResult:
    """Run one short cell, once for all tests."""
    return run_cell(Task(cell, configuration, anomaly, NODES, 2, 6, 1, 60.0))


def test_configurations_match_their_names() -> None:
    """The first is SWIM alone, and the last three are the only ones with extensions."""
    switches = {
        one.name: (
            one.settings(5, 6).lha_probe,
            one.settings(5, 6).lha_suspicion,
            one.settings(5, 6).buddy,
            one.settings(5, 6).final_probe,
            one.settings(5, 6).corroborate,
            one.settings(5, 6).piggyback_probe,
        )
        for one in CONFIGURATIONS
    }
    assert switches == {
        "SWIM": (False, False, False, False, False, False),
        "LHA-Probe": (True, False, False, False, False, False),
        "LHA-Suspicion": (False, True, False, False, False, False),
        "Buddy": (False, False, True, False, False, False),
        "Lifeguard": (True, True, True, False, False, False),
        "Second look": (True, True, True, True, False, False),
        "Own look": (True, True, True, True, True, False),
        "Shoal": (True, True, True, True, True, True),
    }
    assert (BY_NAME["SWIM"].settings(5, 6).suspicion_alpha, BY_NAME["SWIM"].settings(5, 3).suspicion_beta) == (5, 3)


def test_ladder_is_the_papers_grid() -> None:
    """The full ladder has the paper's 9 x 9 x 8 cells, and the thin one is a part of it."""
    assert len(full_ladder(1)) == 9 * 9 * 8
    assert set(thin_ladder(1)) < set(full_ladder(1))
    assert len(set(thin_ladder(3))) == 3 * len(thin_ladder(1))


@pytest.mark.long
def test_experiment_counts_false_positives_separately() -> None:
    """In plain SWIM, blocked members accuse healthy ones. With Lifeguard they rarely do."""
    swim, lifeguard = outcome("SWIM"), outcome("Lifeguard")
    assert swim.false_alarms > 0
    assert swim.healthy_false_alarms <= swim.false_alarms
    assert lifeguard.false_alarms < swim.false_alarms
    assert swim.true_alarms > 0
    assert swim.bytes > 80 * swim.datagrams > 0


@pytest.mark.long
def test_experiment_is_deterministic() -> None:
    assert outcome("SWIM") == outcome.__wrapped__("SWIM")


@pytest.mark.slow
@pytest.mark.parametrize("configuration", ["Shoal", *long_cases("SWIM")])
def test_stalled_processes_accuse_no_healthy_member(configuration: str) -> None:
    assert outcome(configuration, "stalled").false_alarms == 0


@pytest.mark.slow
def test_short_anomalies_cause_no_false_positives() -> None:
    calm = outcome("SWIM", cell=Cell(1, 128, 16_384))
    assert (calm.false_alarms, calm.true_alarms) == (0, 0)
