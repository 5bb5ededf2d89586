"""Lifeguard's experiment: what is counted, and what each configuration switches."""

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
"""Six of sixteen held up for 8 s at a time: twice the shortest suspicion at alpha 4."""


@cache
def outcome(configuration: str, anomaly: Anomaly = "blocked", cell: Cell = HARD) -> CellResult:
    """Run one short cell, once for all tests."""
    return run_cell(Task(cell, configuration, anomaly, NODES, 2, 6, 1, 60.0))


def test_configurations_switch_what_their_names_say() -> None:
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
def test_experiment_counts_alarms_about_the_healthy_apart() -> None:
    """SWIM alone has those who are held up accuse the healthy; with Lifeguard that is rare or never."""
    swim, lifeguard = outcome("SWIM"), outcome("Lifeguard")
    assert swim.false_alarms > 0
    assert swim.healthy_false_alarms <= swim.false_alarms
    assert lifeguard.false_alarms < swim.false_alarms
    assert swim.true_alarms > 0
    assert swim.bytes > 80 * swim.datagrams > 0


@pytest.mark.long
def test_experiment_is_the_same_each_time() -> None:
    """The same cell and seed have the same counts."""
    assert outcome("SWIM") == outcome.__wrapped__("SWIM")


@pytest.mark.parametrize("configuration", ["Shoal", *long_cases("SWIM")])
def test_experiment_stalled_processes_accuse_nobody_healthy(configuration: str) -> None:
    """A process that was stopped as a whole accuses no healthy member, in every configuration."""
    assert outcome(configuration, "stalled").false_alarms == 0


def test_experiment_with_nobody_troubled_for_long_is_quiet() -> None:
    """One member that is held up for an eighth of a second causes no false positive."""
    calm = outcome("SWIM", cell=Cell(1, 128, 16_384))
    assert (calm.false_alarms, calm.true_alarms) == (0, 0)
