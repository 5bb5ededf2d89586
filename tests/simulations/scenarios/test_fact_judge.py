"""The facts scenario's judge and the final comparison detect errors in tampered runs."""

import pytest

from shoal.protocol.wire.fact import Fact
from shoal.simulations.attackers.signer import own_signer
from shoal.simulations.faults import AnyFault, Crash, PutFact, PutFacts, RemoveFact, RemoveFacts, Revoke
from shoal.simulations.plan import Plan, Planned
from shoal.simulations.run import Run
from shoal.simulations.scenarios import SCENARIOS
from shoal.simulations.scenarios.observations import faults_of
from shoal.simulations.world import Node
from tests.simulations.scenarios.finished import carry_out, verdict


def finished() -> Run:
    """Return a run of five in which one died, one was revoked, and all published facts."""
    faults = [Planned(0.0, PutFact(index, "web", 30)) for index in range(5)]
    faults += [Planned(1.0, PutFact(1, "large", 2_500)), Planned(4.0, Revoke(0, 3)), Planned(4.0, Crash(4))]
    plan = Plan(scenario="facts", seed=1, nodes=5, faults=tuple(faults), lasts_s=8.0)
    run = Run(plan, SCENARIOS["facts"])
    result = run.carry_out("")
    assert result.violations == ()
    return run


def forge(run: Run, observer: Node, subject: Node, key: bytes, value: bytes) -> Fact:
    """Have an observer store a fact that its owner never published."""
    fact = own_signer(run.world, subject).fact(key, 1 << 60, value)
    observer.engine.membership.facts.merge(fact)
    return fact


@pytest.mark.slow
def test_judge_reports_removed_altered_and_missing_facts() -> None:
    for key, value, wrong in (
        (b"old", b"v", "which n1 removed"),
        (b"web", b"v", "a different value"),
        (b"web", b"", "n2 is missing b'web' of n1"),
    ):
        run = finished()
        forge(run, run.nodes[2], run.nodes[1], key, value)
        assert wrong in verdict(run)
        assert "which published a different value" in run.disagreement()


def test_judge_reports_facts_of_a_revoked_member() -> None:
    run = finished()
    forge(run, run.nodes[2], run.nodes[3], b"web", b"v")
    assert "n2 stores facts of revoked member n3" in verdict(run)


def test_judge_reports_disagreement_on_a_dead_members_facts() -> None:
    run = finished()
    forge(run, run.nodes[2], run.nodes[4], b"web", b"v")
    assert "different facts for departed member n4" in verdict(run)


def test_comparison_ignores_attackers() -> None:
    run = finished()
    forge(run, run.nodes[2], run.nodes[1], b"old", b"v")
    run.world.equivocators.add(1)
    assert "which published a different value" not in run.disagreement()


def test_inapplicable_faults_do_nothing() -> None:
    """A shrunk plan may refer to missing keys, oversized facts or dead nodes."""
    faults: list[AnyFault] = [RemoveFact(1, "web"), RemoveFacts(1, 5), PutFact(2, "web", 5_000), PutFact(2, "", 5)]
    faults += [Crash(3), PutFacts(3, 4)]
    plan = Plan(scenario="facts", seed=1, nodes=4, faults=tuple(Planned(1.0, fault) for fault in faults), lasts_s=2.0)
    run = Run(plan, SCENARIOS["facts"])
    assert run.carry_out("").violations == ()
    assert run.recorder.counts["fact-refused"] == 2
    assert [node.disk.facts for node in run.nodes] == [{}] * 4


def test_many_facts_are_put_and_removed_at_once() -> None:
    faults = (Planned(0.0, PutFacts(1, 30, 50)), Planned(1.0, PutFacts(1, 30, 50)), Planned(2.0, RemoveFacts(1, 28)))
    run = Run(Plan(scenario="facts", seed=1, nodes=4, faults=faults, lasts_s=4.0), SCENARIOS["facts"])
    assert run.carry_out("").violations == ()
    assert set(run.nodes[1].disk.facts) == {b"many/28", b"many/29"}
    assert {len(value) for value in run.nodes[1].disk.facts.values()} == {50}


@pytest.mark.slow
def test_restart_publishes_the_facts_on_disk() -> None:
    """A node that restarts publishes the facts on its disk, and none without it."""
    for keep, expected in ((True, {b"web"}), (False, set())):
        run = finished()
        one = run.nodes[1]
        run.world.put_fact(one, b"large", None)
        run.world.crash(one)
        run.world.restart(one, keep_disk=keep)
        assert set(one.disk.facts) == expected
        own = one.engine.membership.facts.of(one.id)
        assert {key for key, fact in own.items() if fact.value} == expected


@pytest.mark.parametrize("fault", ["PutFacts", "RemoveFacts", "Crash", "Restart", "Cut", "Revoke", "Invite", "Jump"])
def test_facts_scenario_generates_every_kind_of_fault(fault: str) -> None:
    plans = [SCENARIOS["facts"].plan(seed, 10) for seed in range(1, 30)]
    assert any(type(planned.fault).__name__ == fault for plan in plans for planned in plan.faults)


@pytest.mark.long
def test_facts_scenario_passes_with_encryption() -> None:
    """Uses the real codec, encryption, handshake and signatures."""
    run = carry_out("facts", 3, 5, encode=True)
    assert not run.watch.violations
    assert verdict(run) == ""
    assert any(True for _ in faults_of(run, PutFacts))
    assert all(len(node.engine.membership.facts) for node in run.members)
