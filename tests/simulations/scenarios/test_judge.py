"""Each judge detects errors, both in tampered runs and in runs of a broken engine."""

from collections.abc import Callable
from dataclasses import replace

import msgspec
import pytest

from shoal.protocol.swim.detector.stall import StallDetector
from shoal.protocol.swim.effects import ChangeKind, JoinEnded, StreamVerdict
from shoal.protocol.swim.members.membership import Membership
from shoal.protocol.swim.own_record import OwnRecord
from shoal.protocol.swim.sync.join_check import Candidate, JoinCheck
from shoal.simulations.faults import Leave, Stutter
from shoal.simulations.result import Detection
from shoal.simulations.run import Run
from shoal.simulations.scenarios import SCENARIOS
from shoal.simulations.scenarios.network.partition_heal import sides
from shoal.simulations.scenarios.observations import faults_of
from shoal.simulations.world import Node
from tests.protocol.security.sample import add_key
from tests.simulations.scenarios.finished import (
    add_false_change,
    carry_out,
    delay,
    pairs,
    remove_changes,
    revive,
    verdict,
)

Doctor = Callable[[Run], None]
FAILED, SUSPECT, LEAVE = ChangeKind.FAILED, ChangeKind.SUSPECT, ChangeKind.LEAVE


def add_change(kind: ChangeKind, observer: int, subject: int) -> Doctor:
    """Add a change about another member to a node's events."""
    return lambda run: add_false_change(run, run.nodes[observer], run.nodes[subject], kind)


def silence(*kinds: ChangeKind) -> Doctor:
    """Remove some kinds of changes from all events."""
    return lambda run: remove_changes(run, *kinds)


def count(name: str) -> Doctor:
    """Increase a count by one."""
    return lambda run: run.recorder.counts.update({name: 1})


def converge_late(run: Run) -> None:
    """Set the convergence time to a minute."""
    run.converged_s = 60.0


def detect_late(run: Run) -> None:
    """Set a detection time to an hour."""
    run.recorder.detections[:] = [Detection(d.subject, d.observer, 3_600.0) for d in run.recorder.detections]


def fail_joins(run: Run) -> None:
    """Make every join fail."""
    for node in run.nodes:
        node.joins[:] = [JoinEnded(1, None, None, "timed out")]


def age_records(run: Run) -> None:
    """Set an earlier start in all records."""
    for observer, subject in pairs(run):
        member = observer.engine.membership.get(subject.id)
        if member is not None:
            old = replace(member.record, raw=b"old", start=member.record.start ^ 1)
            member.entry = replace(member.entry, record=old)


def fall_back(run: Run) -> None:
    """Set every incarnation to 1."""
    for node in run.nodes:
        node.engine.local.incarnation = 1


def clone(run: Run) -> None:
    """Mark all nodes as copies."""
    for node in run.nodes:
        node.cloned = True


def chatter(run: Run) -> None:
    """Add ten thousand datagrams to one node's count."""
    run.nodes[0].sent += 10_000


def idle(run: Run) -> None:
    """Set one node's count of probes to 0."""
    run.nodes[1].engine.counters.probes = 0


def sync_more(run: Run) -> None:
    """Add a hundred syncs to one node's count."""
    run.nodes[0].engine.counters.syncs += 100


def stall(run: Run) -> None:
    """Count a stall at one node."""
    run.nodes[0].engine.counters.stalls += 1


def hold_another_key(run: Run) -> None:
    """Add a key to one member that no other has."""
    keyring = run.world.transport.keyring(run.members[0])
    if keyring is not None:
        add_key(keyring, b"k" * 32, 1)


def refuse_for_nothing(run: Run) -> None:
    """Remove the reason of the newcomer's refusal."""
    for node in run.nodes[run.plan.nodes :]:
        node.joins[:] = [JoinEnded(1, None, None, "timed out")]


def end_newcomers(run: Run) -> None:
    """Stop all newcomers."""
    for node in run.nodes[run.plan.nodes :]:
        node.running = False


def lose_newcomer(run: Run) -> None:
    """Remove one newcomer."""
    run.nodes.pop()


def forget_use(run: Run) -> None:
    """Remove the count of keys put in use."""
    run.recorder.counts["key-use"] = 0


CUT_HOUR = {"cut_s": "3600"}
DOCTORED: list[tuple[str, int, int, dict[str, str], Doctor, str]] = [
    ("address_reuse", 1, 6, {}, end_newcomers, "did not remain a member"),
    ("bootstrap", 1, 6, {}, count("suspicions"), "in a run without faults"),
    ("bootstrap", 1, 6, {}, converge_late, "views converged 60.0 s after"),
    ("bootstrap", 1, 6, {}, fail_joins, "did not join: timed out"),
    ("clock_jump", 5, 6, {}, clone, "mistook its own old record for a clone"),
    ("clock_jump", 5, 6, {}, age_records, "from an earlier start"),
    ("crash", 1, 6, {}, revive, "instead of failed"),
    ("crash", 1, 6, {}, detect_late, "was detected after 3600.0 s"),
    ("crash", 1, 6, {}, add_change(SUSPECT, 0, 1), "suspected healthy member"),
    ("graceful_leave", 1, 6, {}, revive, "although it left"),
    ("graceful_leave", 1, 6, {}, lambda run: delay(run, LEAVE, 100.0), "s to learn that"),
    ("join_storm", 1, 5, {}, fail_joins, "never joined: timed out"),
    ("join_storm", 1, 5, {}, lose_newcomer, "joined a cluster of 5"),
    ("key_rotation", 1, 4, {}, hold_another_key, "have different keys"),
    (
        "key_rotation",
        1,
        4,
        {},
        forget_use,
        "never reached the step key-use",
    ),
    ("mass_crash", 1, 6, {}, revive, "failed"),
    ("mass_restart", 1, 6, {}, age_records, "from an earlier start"),
    ("mass_restart", 1, 6, {}, fall_back, "below its start"),
    ("partition_heal", 1, 5, CUT_HOUR, silence(FAILED), "never declared"),
    ("partition_heal", 1, 5, CUT_HOUR, silence(ChangeKind.JOIN), "published no event for the return"),
    ("rolling_restart", 1, 5, {}, silence(ChangeKind.RESTART, ChangeKind.JOIN), "published no event for the restart"),
    ("rolling_restart", 1, 5, {}, age_records, "from an earlier start"),
    ("steady", 1, 6, {}, count("suspicions"), "1 suspicions"),
    ("steady", 1, 6, {}, chatter, "datagrams in 60 s (the limit is"),
    ("steady", 1, 6, {}, idle, "sent 0 probes"),
    ("steady", 1, 6, {}, sync_more, "syncs in 60 s (the limit is"),
    ("steady", 1, 6, {}, stall, "stalls but was never paused"),
]


@pytest.mark.parametrize(("name", "seed", "nodes", "options", "doctor", "wrong"), DOCTORED)
@pytest.mark.long
def test_judge_accepts_a_run_and_rejects_it_after_tampering(
    name: str, seed: int, nodes: int, options: dict[str, str], doctor: Doctor, wrong: str
) -> None:
    run = carry_out(name, seed, nodes, options)
    assert verdict(run) == ""
    doctor(run)
    assert wrong in verdict(run)


def seed_of(name: str, nodes: int, *faults: str) -> int:
    """Return a seed whose plan has faults of these kinds, and no others."""
    for seed in range(1, 100):
        plan = SCENARIOS[name].plan(seed, nodes)
        if {type(planned.fault).__name__ for planned in plan.faults} == set(faults):
            return seed
    raise LookupError(name)


def add_change_of_holder(run: Run, kind: ChangeKind) -> None:
    """Add a change about the member whose name a refused newcomer wanted."""
    refused = next(node for node in run.nodes[run.plan.nodes :] if not node.running)
    holder = next(node for node in run.nodes if node.name == refused.name)
    add_false_change(run, next(node for node in run.members if node is not holder), holder, kind)


NAME_CASES: list[tuple[Doctor, str]] = [
    (refuse_for_nothing, "instead of a name conflict"),
    (lambda run: add_change_of_holder(run, LEAVE), "when a newcomer claimed its name"),
    (end_newcomers, "although the owner of its name was dead"),
    (silence(ChangeKind.CONFLICT), "no conflict event for the two members named"),
]


@pytest.mark.slow
@pytest.mark.parametrize(("doctor", "wrong"), NAME_CASES)
def test_name_reuse_judge_reports_a_false_event_in_each_case(doctor: Doctor, wrong: str) -> None:
    run = carry_out("name_reuse", 1, 6)
    assert verdict(run) == ""
    doctor(run)
    assert wrong in verdict(run)


@pytest.mark.slow
def test_name_reuse_judge_reports_a_predecessor_that_stays_listed(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(Membership, "successor", lambda self, member: None)
    assert "lists the former" in verdict(carry_out("name_reuse", 1, 6))


@pytest.mark.slow
def test_name_reuse_judge_reports_the_younger_id_keeping_the_name(monkeypatch: pytest.MonkeyPatch) -> None:
    run = carry_out("name_reuse", 1, 6)
    monkeypatch.setattr(Membership, "shown_name", lambda self, member: member.record.name)
    assert "shows the other" in verdict(run)


@pytest.mark.slow
def test_name_reuse_judge_reports_admission_under_a_used_name(monkeypatch: pytest.MonkeyPatch) -> None:

    def let_in(self: JoinCheck, now: float, stream: int, candidate: Candidate, *, dialled: bool) -> None:
        self._context.emit(StreamVerdict(stream, None))

    monkeypatch.setattr(JoinCheck, "check", let_in)
    assert "although the name was in use" in verdict(carry_out("name_reuse", 1, 6))


@pytest.mark.slow
def test_address_reuse_judge_reports_a_dead_member_listed_as_alive() -> None:
    run = carry_out("address_reuse", 1, 6)
    revive(run)
    assert "lists dead member" in verdict(run)


@pytest.mark.slow
def test_asymmetric_link_judge_reports_a_suspicion() -> None:
    seed = next(s for s in range(1, 50) if len(SCENARIOS["asymmetric_link"].plan(s, 6).faults) == 2)
    run = carry_out("asymmetric_link", seed, 6)
    assert verdict(run) == ""
    run.recorder.counts["suspicions"] = 1
    assert "caused by one broken link" in verdict(run)


@pytest.mark.slow
def test_clock_jump_judge_reports_an_accusation() -> None:
    run = carry_out("clock_jump", 1, 6)
    assert verdict(run) == ""
    for observer, subject in pairs(run):
        member = observer.engine.membership.get(subject.id)
        if member is not None:
            observer.engine.context.record_evidence(observer.now(run.world.now), member, "probe-failed")
    assert "which stayed up" in verdict(run)


@pytest.mark.slow
def test_graceful_leave_judge_reports_a_leaver_declared_failed() -> None:
    run = carry_out("graceful_leave", 1, 6)
    leaver = next(fault.concerns[0] for _, fault in faults_of(run, Leave))
    add_false_change(run, next(node for node in run.members if node.index != leaver), run.nodes[leaver], FAILED)
    assert "although it left" in verdict(run)


@pytest.mark.slow
def test_rolling_restart_judge_reports_a_missing_leave_event() -> None:
    run = carry_out("rolling_restart", 1, 4)
    assert verdict(run) == ""
    remove_changes(run, LEAVE)
    assert "published no leave event" in verdict(run)


@pytest.mark.slow
def test_partition_heal_judge_reports_a_failure_on_the_same_side() -> None:
    run = carry_out("partition_heal", 1, 5, CUT_HOUR)
    side = sorted(sides(run)[0])
    add_false_change(run, run.nodes[side[0]], run.nodes[side[1]], FAILED)
    assert "both were on the same side" in verdict(run)


@pytest.mark.slow
def test_partition_heal_judge_reports_an_unreaped_member() -> None:
    run = carry_out("partition_heal", 1, 4, CUT_HOUR)
    run.settings = replace(run.settings, reap_after_s=1_000.0)
    assert "never reaped" in verdict(run)


@pytest.mark.parametrize("name", ["slow_member", "stalled_process"])
@pytest.mark.long
def test_judge_reports_an_engine_that_ignores_its_own_stalls(name: str, monkeypatch: pytest.MonkeyPatch) -> None:
    settings = {"final_probe": False, "corroborate": False}

    def judge(seed):
        return verdict(carry_out(name, seed, 8, settings=settings, typical_s=0.15, longest_s=0.3))

    with monkeypatch.context() as broken:
        broken.setattr(StallDetector, "check", lambda self, now, due: False)
        broken.setattr(Node, "enqueue", lambda self, queue, arrival: None)
        caught = next(filter(judge, range(1, 17)), None)
    assert caught is not None
    assert [judge(seed) for seed in range(1, caught + 1)] == [""] * caught


@pytest.mark.slow
def test_slow_member_judge_reports_a_missing_verdict() -> None:
    run = carry_out("slow_member", seed_of("slow_member", 8, "Crash", "Stutter"), 8)
    slow = {f"n{fault.concerns[0]}" for _, fault in faults_of(run, Stutter)}
    run.recorder.detections[:] = [
        Detection(d.subject, d.observer, 100_000.0 if d.observer in slow else d.after_s)
        for d in run.recorder.detections
    ]
    assert "others did so within" in verdict(run)


@pytest.mark.slow
def test_udp_blocked_judge_reports_an_engine_without_tcp_pings() -> None:
    run = carry_out("udp_blocked", 1, 6, settings={"stream_fallback": False})
    assert "which is reachable over TCP" in verdict(run)


@pytest.mark.parametrize("name", ["lossy_links", "flip_flop", "join_storm"])
@pytest.mark.long
def test_false_positives_are_reported_without_refutation_and_final_probe(
    name: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(OwnRecord, "_refute", lambda self, now: False)
    settings = {"final_probe": False, "stream_fallback": False, "indirect_probes": 1, "suspicion_beta": 1}
    for seed in range(1, 30):
        run = Run(msgspec.structs.replace(SCENARIOS[name].plan(seed, 8), settings=settings), SCENARIOS[name])
        run._begin()
        run._trouble()
        if any(violation.checker == "spared" for violation in run.watch.violations):
            return
    raise AssertionError(f"{name} did not notice")
