"""The replayer, equivocator, flooder and slow stream, and the defense against each."""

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
    """Count the outdated member records at healthy nodes."""
    nodes = harness.nodes
    last = {node.id: node.engine.local.incarnation for node in nodes}
    return sum(member.record.incarnation < last[member.id] for node in nodes[1:] for member in node.engine.membership)


def test_replayed_records_change_nothing() -> None:
    harness = AttackHarness("replayer")
    harness.begin(6.0, 40.0)
    retag(harness, 2)
    harness.world.run(7.0)
    assert stale_rows(harness) == 0
    assert (harness.impact.harms, harness.impact.suspicions) == ([], 0)


def test_replay_succeeds_without_incarnation_ordering(monkeypatch: pytest.MonkeyPatch) -> None:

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
    """Count the distinct stored records of the attacker."""
    attacker = harness.nodes[0]
    held = [node.engine.membership.get(attacker.id) for node in harness.healthy]
    return len({member.record.raw for member in held if member is not None})


def test_equivocator_splits_views_only_briefly() -> None:
    harness = AttackHarness("equivocator")
    attacker = harness.begin(5.0, 2.0)
    assert harness.world.equivocators == {0}
    harness.world.run(5.1)
    assert attacker.counts["pairs"] >= 2
    assert harness.world.run_until(lambda: split_views(harness) == 1, 10.0) is not None


def test_equivocator_splits_views_permanently_without_a_tiebreak(monkeypatch: pytest.MonkeyPatch) -> None:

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
def test_only_budgets_limit_the_gossip_of_flooded_records(monkeypatch: pytest.MonkeyPatch) -> None:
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


@pytest.mark.slow
def test_slow_streams_are_capped_by_the_per_peer_limit(monkeypatch: pytest.MonkeyPatch) -> None:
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
def test_attack_sends_as_much_with_either_transport(kind: str) -> None:
    """This includes traffic to a newcomer whose address is still unverified."""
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


@pytest.mark.slow
@pytest.mark.parametrize("kind", sorted(ATTACKERS))
def test_attack_is_deterministic(kind: str) -> None:
    digests = []
    for _ in range(2):
        harness = AttackHarness(kind, 4)
        harness.attack(2.0, 40.0)
        digests.append((harness.world.digest.hexdigest(), harness.impact.counts()))
    assert digests[0] == digests[1]
    assert digests[0][1]["attack_datagrams"] + digests[0][1].get("attack_streams", 0) > 15


@pytest.mark.parametrize("kind", sorted(ATTACKERS))
def test_attack_stops_after_its_duration(kind: str) -> None:
    harness = AttackHarness(kind, 4)
    honest = harness.nodes[0].engine
    attacker = harness.attack(1.0, 40.0)
    counts = dict(attacker.counts)
    assert harness.nodes[0].engine is honest
    harness.world.run(2.0)
    assert attacker.counts == counts
