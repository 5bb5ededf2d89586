"""Engines and nodes match the hashes in `behaviour.json`. An intended change must regenerate them and explain why."""

import json
from typing import get_args

import pytest

from shoal.benchmarks.release import commit_of, is_in_history
from shoal.protocol.swim.effects import Effect
from shoal.protocol.swim.reconnect import Reconnector
from shoal.simulations.behaviour import KINDS, STORED_SEED, BehaviourCase, hash_run, read_kept, stored_cases
from shoal.simulations.node_behaviour import HISTORIES, hash_history, history_row
from shoal.simulations.parent_behaviour import hash_at
from shoal.simulations.scenarios import SCENARIOS
from tests.support import ROOT
from tests.support.effort import slow_cases
from tests.support.generated import REGENERATE
from tests.support.programs import run

QUICK = ("crash", "graceful_leave", "key_rotation", "mass_crash", "partition_heal", "rolling_restart")
OTHERS = tuple(name for name in SCENARIOS if name not in QUICK)


def test_behaviour_has_a_number_for_each_kind_of_effect() -> None:
    assert KINDS.keys() == set(get_args(Effect))
    assert len(set(KINDS.values())) == len(KINDS)


def test_exactly_the_checked_hashes_are_stored() -> None:
    engine_rows = {case.row for case in stored_cases(SCENARIOS.values())}
    assert read_kept().keys() == engine_rows | set(map(history_row, HISTORIES)), REGENERATE


@pytest.mark.parametrize("name", [*QUICK, *slow_cases(*OTHERS)])
def test_behaviour_is_unchanged(name: str) -> None:
    (case,) = stored_cases([SCENARIOS[name]])
    assert hash_run(case) == read_kept().get(case.row, {}).get(case.seed), REGENERATE


@pytest.mark.slow
@pytest.mark.parametrize("name", HISTORIES)
def test_behaviour_of_whole_nodes_is_unchanged(name: str) -> None:
    assert hash_history(name) == read_kept().get(history_row(name), {}).get(STORED_SEED), REGENERATE


@pytest.mark.slow
def test_a_history_has_a_member_that_returns_while_in_doubt(monkeypatch: pytest.MonkeyPatch) -> None:
    handle_alive, returns_in_doubt = Reconnector.handle_alive, []

    def record(self, now, id):
        returns_in_doubt.append(self._context.peers.is_doubted(id))
        handle_alive(self, now, id)

    monkeypatch.setattr(Reconnector, "handle_alive", record)
    hash_history("isolation_and_healing")
    assert any(returns_in_doubt)


@pytest.mark.end_to_end
def test_another_commit_is_hashed_with_its_own_code() -> None:
    if not is_in_history("0.4.0"):
        pytest.skip("needs the git history")
    commit = commit_of("0.4.0")
    stored = json.loads(run("git", "show", f"{commit}:simulations/behaviour.json", cwd=ROOT).stdout)
    case = BehaviourCase("crash", "local", encode=True, seed=2)
    assert hash_at(commit, [case]) == {case.row: {2: stored[case.row][1]}}
