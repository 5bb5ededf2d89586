"""The environment's expectations, tested against scripted responses."""

from contextlib import ExitStack
from pathlib import Path
from random import Random
from typing import Any

import pytest

from shoal.simulations.processes.cluster import Cluster
from shoal.simulations.processes.run_log import PromiseBroken, RunLog
from shoal.simulations.processes.scenario import RETURNED_WITHIN_S, Environment


def _row(incarnation: int) -> dict[str, Any]:
    return {"name": "n3", "id": "ID-n3", "status": "alive", "incarnation": incarnation}


class Answering(Cluster):
    """A one-agent cluster that reports the given incarnations of n3 in turn, and then repeats the last."""

    def __init__(self, directory: Path, *incarnations: int) -> None:
        super().__init__(directory)
        self._left = list(incarnations)

    def views(self, *_names: str) -> dict[str, dict[str, dict[str, Any]]]:
        """Return the next response."""
        incarnation = self._left.pop(0) if len(self._left) > 1 else self._left[0]
        return {"n1": {"n3": _row(incarnation)}}


@pytest.fixture
def run_log(monkeypatch: pytest.MonkeyPatch) -> RunLog:
    """Return a log whose sleep is a step of its clock."""
    now = [0.0]
    monkeypatch.setattr("shoal.simulations.processes.run_log.time.sleep", lambda s: now.__setitem__(0, now[0] + s))
    return RunLog(clock=lambda: now[0])


def _stage(tmp_path: Path, run_log: RunLog, *incarnations: int) -> Environment:
    return Environment(tmp_path, 2, 0.0, Random(1), run_log, Answering(tmp_path, *incarnations), ExitStack())


def test_fast_restart_waits_for_the_new_incarnation(tmp_path: Path, run_log: RunLog) -> None:
    """A member that restarts before it is suspected appears alive throughout."""
    _stage(tmp_path, run_log, 5, 5, 6).expect_same_self(_row(5), RETURNED_WITHIN_S)
    assert run_log.violations == []


def test_restart_with_unchanged_incarnation_is_a_violation(tmp_path: Path, run_log: RunLog) -> None:
    with pytest.raises(PromiseBroken):
        _stage(tmp_path, run_log, 5).expect_same_self(_row(5), RETURNED_WITHIN_S)
    assert [violation.checker for violation in run_log.violations] == ["same_self"]
