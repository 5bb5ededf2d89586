"""Replayer, equivocator, flooder and slow stream; and what stands against each."""

import pytest

from shoal.protocol.budget import Budget
from shoal.protocol.swim.effects import ChangeKind
from shoal.protocol.swim.members import membership
from shoal.protocol.swim.members import merge as entry
from shoal.protocol.swim.members.merge import MemberState, add_statement
from shoal.protocol.swim.sync.streams import PEER_STREAMS_MAX
from shoal.protocol.wire.statement import MemberStatement, Record
from shoal.simulations.attackers import ATTACKERS
from tests.simulations.attackers.attack_harness import AttackHarness


def retag(harness: AttackHarness, index: int) -> None:
    """Change a node's tags, so that there is an old record to replay."""
    node = harness.nodes[index]
    harness.world.perform_request(node, node.engine.set_tags(harness.world.now, {"turn": "two"}, ()))


def stale_rows(harness: AttackHarness) -> int:
    """Count the states at healthy nodes that are not of the subject's last record."""
    nodes = harness.nodes
    last = {node.id: node.engine.local.incarnation for node in nodes}
    return sum(member.record.incarnation < last[member.id] for node in nodes[1:] for member in node.engine.membership)


def test_replayer_turns_nobody_back() -> None:
    """Old records of all members are sent without end, and change nothing."""
    harness = AttackHarness("replayer")
    harness.begin(6.0, 40.0)
    retag(harness, 2)
    harness.world.run(7.0)
    assert stale_rows(harness) == 0
    assert (harness.impact.harms, harness.impact.suspicions) == ([], 0)


def test_replayer_wins_where_the_last_record_is_stored(monkeypatch: pytest.MonkeyPatch) -> None:
    """Replayed records win where the engine does not order them by incarnation."""

    def newest_heard(held: MemberState, statement: MemberStatement) -> MemberState:
        if isinstance(statement, Record) and statement.raw != held.record.raw:
            return MemberState(statement)
        return add_statement(held, statement)

    harness = AttackHarness("replayer")
    harness.begin(6.0, 40.0)
    retag(harness, 2)
    harness.world.run(1.0)
    monkeypatch.setattr(membership, "add_statement", newest_heard)
    monkeypatch.setattr(membership, "record_rank", lambda record: (0, False, b""))
    assert harness.world.run_until(lambda: stale_rows(harness) > 0, 4.0, 0.1) is not None


def split_views(harness: AttackHarness) -> int:
    """Count the different records of the attacker that are held."""
    attacker = harness.nodes[0]
    held = [node.engine.membership.get(attacker.id) for node in harness.healthy]
    return len({member.record.raw for member in held if member is not None})


def test_equivocator_parts_views_for_a_moment_only() -> None:
    """Two records of one incarnation are sent, and all come to hold the same one; checkers know the equivocator."""
    harness = AttackHarness("equivocator")
    attacker = harness.begin(5.0, 2.0)
    assert harness.world.equivocators == {0}
    harness.world.run(5.1)
    assert attacker.counts["pairs"] >= 2
    assert harness.world.run_until(lambda: split_views(harness) == 1, 10.0) is not None


def test_equivocator_parts_views_for_good_where_the_first_heard_stays(monkeypatch: pytest.MonkeyPatch) -> None:
    """Without the rule for equal incarnations each half keeps its own record for good."""

    def no_tie(record: Record) -> tuple[int, bool, bytes]:
        return (record.incarnation, record.has_left, b"")

    monkeypatch.setattr(membership, "record_rank", no_tie)
    monkeypatch.setattr(entry, "record_rank", no_tie)
    harness = AttackHarness("equivocator")
    parted = []
    harness.begin(8.0, 2.0)
    for _ in range(16):
        harness.world.run(0.5)
        parted.append(split_views(harness) > 1)
    assert sum(parted) >= 12


def updates(harness: AttackHarness) -> int:
    """Count the updates that healthy nodes published."""
    return sum(change.kind is ChangeKind.UPDATE for node in harness.healthy for change in node.changes)


@pytest.mark.long
def test_flooder_is_held_to_a_pace_by_budgets_alone(monkeypatch: pytest.MonkeyPatch) -> None:
    """With budgets a flooder's records cost less than it sends; without, all of them are gossiped."""
    guarded = AttackHarness("flooder")
    guarded.attack(8.0, 300.0)
    counters = [node.engine.counters for node in guarded.healthy]
    assert sum(held.records_over_budget for held in counters) > 0
    assert sum(held.accusations_over_budget for held in counters) > 0
    assert guarded.impact.harms == []
    monkeypatch.setattr(Budget, "take", lambda budget, now, holder=None: True)
    open_to_all = AttackHarness("flooder")
    open_to_all.attack(8.0, 300.0)
    assert updates(open_to_all) > 1.5 * updates(guarded)


def test_slow_stream_fills_what_may_be_held_and_no_more(monkeypatch: pytest.MonkeyPatch) -> None:
    """Each node holds as many streams as one peer may have, and closes the next at once; without a bound all."""
    harness = AttackHarness("slow_stream", 3)
    attacker = harness.attack(4.0, 40.0)
    assert attacker.counts["streams"] >= 100
    assert harness.impact.streams_most <= PEER_STREAMS_MAX
    assert (harness.impact.harms, harness.impact.suspicions) == ([], 0)
    monkeypatch.setattr("shoal.protocol.swim.sync.streams.PEER_STREAMS_MAX", 10_000)
    open_to_all = AttackHarness("slow_stream", 3)
    open_to_all.attack(4.0, 40.0)
    assert open_to_all.impact.streams_most > 2 * PEER_STREAMS_MAX


@pytest.mark.parametrize("kind", sorted(ATTACKERS.keys() - {"crowd"}))
@pytest.mark.long
def test_attack_sealed_sends_as_much_as_in_objects(kind: str) -> None:
    """A sealed attack sends as much as one with objects, to a newcomer too, whose address is not proven yet."""
    counts = []
    for encode in (False, True):
        harness = AttackHarness(kind, 4, encode=encode)
        attacker = harness.begin(3.0, 40.0)
        harness.world.run(1.0)
        harness.world.join(harness.world.add(), harness.nodes[1])
        harness.world.run(2.1)
        counts.append(attacker.counts["datagrams"] + attacker.counts["streams"])
        assert harness.impact.harms == []
    assert counts[1] == pytest.approx(counts[0], rel=0.1)


@pytest.mark.parametrize("kind", sorted(ATTACKERS))
def test_attack_is_the_same_each_time(kind: str) -> None:
    """The same seed makes the same attack: all chance is from the world's generator."""
    digests = []
    for _ in range(2):
        harness = AttackHarness(kind, 4)
        harness.attack(2.0, 40.0)
        digests.append((harness.world.digest.hexdigest(), harness.impact.counts()))
    assert digests[0] == digests[1]
    assert digests[0][1]["attack_datagrams"] + digests[0][1].get("attack_streams", 0) > 15


@pytest.mark.parametrize("kind", sorted(ATTACKERS))
def test_attack_ends_with_its_time(kind: str) -> None:
    """After the attack the process is an honest member again, and sends no more of it."""
    harness = AttackHarness(kind, 4)
    honest = harness.nodes[0].engine
    attacker = harness.attack(1.0, 40.0)
    counts = dict(attacker.counts)
    assert harness.nodes[0].engine is honest
    harness.world.run(2.0)
    assert attacker.counts == counts
