"""Facts in whole clusters: how they spread, what they must not delay, and when they are removed."""

from statistics import median

import pytest

from shoal.protocol.status import Status
from shoal.protocol.swim.effects import FactMerged, Send
from shoal.protocol.swim.facts import publisher as publisher_module
from shoal.protocol.swim.members import fact_store as facts_module
from shoal.protocol.swim.settings import Settings
from shoal.protocol.wire.fact import WATERMARK_KEY
from shoal.simulations.world import Node, Step, World
from shoal.simulations.world.object_transport import ObjectTransport
from shoal.simulations.world.sealed_transport import SealedTransport
from shoal.simulations.world.transport import Transport
from tests.simulations.playbook import HOUR_S, lan_cluster
from tests.support.effort import long_cases

LARGE = bytes(range(1, 251)) * 10
"""2,500 bytes, which does not fit in a datagram."""


def stands(node: Node, owner: Node) -> dict[bytes, bytes]:
    """Return the live facts that one node stores for another."""
    return {key: fact.value for key, fact in node.engine.membership.facts.of(owner.id).items() if fact.value}


def all_hold(nodes: list[Node], owner: Node) -> bool:
    """Return whether every node has one owner's facts."""
    return all(stands(node, owner) == owner.disk.facts for node in nodes)


def churn(world: World, nodes: list[Node], each_s: float = 1.0) -> None:
    """Keep changing small facts at each node in turn."""
    turn = 0

    def change() -> None:
        nonlocal turn
        turn += 1
        world.put_fact(nodes[turn % len(nodes)], b"check", b"%d" % turn)
        world.after(each_s, change)

    change()


@pytest.mark.slow
def test_small_facts_usually_spread_within_a_second() -> None:
    """Of 120 changes in forty clusters, the median took 0.25 s.

    Two took over a second because gossip missed a member.
    """
    world, nodes = lan_cluster(20)
    taken_s = []
    for value in (b"80", b"81", None) * 3:
        world.put_fact(nodes[3], b"web", value)
        taken_s.append(world.run_until(lambda: all_hold(nodes, nodes[3]), 10.0, 0.05) or 0.0)
    assert median(taken_s) < 0.5
    assert sum(one > 1.0 for one in taken_s) <= 1


@pytest.mark.slow
def test_large_fact_spreads_by_sync() -> None:
    world, nodes = lan_cluster(12)
    sizes: list[int] = []

    class Sizes:
        def see_step(self, step: Step) -> None:
            for effect in step.effects:
                if isinstance(effect, Send):
                    sizes.extend(len(claim.statement.raw) for claim in effect.packet.claims)

        def see_event(self, at: float, kind: str, node: Node | None, text: str) -> None:
            pass

    world.watch(Sizes(), routine=True)
    world.put_fact(nodes[3], b"web", LARGE)
    assert world.run_until(lambda: all_hold(nodes, nodes[3]), 10.0, 0.05) is not None
    assert max(sizes, default=0) < len(LARGE)


@pytest.mark.slow
def test_large_fact_spreads_while_small_ones_change() -> None:
    """One small change per second is normal load, and must not delay the repair."""
    world, nodes = lan_cluster(12)
    churn(world, nodes)
    world.run(5.0)
    world.put_fact(nodes[3], b"web", LARGE)
    took = world.run_until(lambda: all(stands(node, nodes[3]).get(b"web") == LARGE for node in nodes), 60.0, 0.1)
    assert took is not None
    assert took < 10.0


@pytest.mark.slow
def test_missed_claim_about_a_member_is_repaired_while_facts_change() -> None:
    """A node misses a tag change during a partition that is too short to be detected."""
    world, nodes = lan_cluster(12)
    churn(world, nodes[:4], 0.25)
    world.run(5.0)
    world.network.cut([nodes[11]], nodes[:11], both_ways=True)
    world.perform(nodes[5], "tags", nodes[5].engine.set_tags(nodes[5].now(world.now), {"role": "db"}, ()))
    world.run(2.5)
    world.network.mend([nodes[11]], nodes[:11], both_ways=True)

    def knows() -> bool:
        member = nodes[11].engine.membership.get(nodes[5].id)
        return member is not None and dict(member.record.tags).get("role") == "db"

    assert not knows()
    took = world.run_until(knows, 60.0, 0.1)
    assert took is not None
    assert took < 10.0


@pytest.mark.long
def test_burst_of_facts_does_not_delay_claims_about_members() -> None:
    """Broadcasts about members are sent first, however many facts are waiting."""
    world, nodes = lan_cluster(20)
    for node in nodes:
        for n in range(60):
            world.put_fact(node, b"%d" % n, bytes(range(1, 201)))
    began = world.now
    world.perform(nodes[5], "tags", nodes[5].engine.set_tags(nodes[5].now(began), {"role": "db"}, ()))

    def all_know() -> bool:
        rows = [node.engine.membership.get(nodes[5].id) for node in nodes]
        return all(row is not None and dict(row.record.tags).get("role") == "db" for row in rows)

    assert world.run_until(all_know, 5.0, 0.05) is not None
    assert world.now - began < 1.0


@pytest.mark.slow
@pytest.mark.parametrize("transport", [ObjectTransport, SealedTransport])
def test_newcomer_knows_all_facts_as_soon_as_it_has_joined(transport: type[Transport]) -> None:
    """Facts follow the members on the same stream, so a small set arrives within milliseconds."""
    world = World(1, Settings.lan(), transport=transport)
    nodes = world.cluster(5)
    for node in nodes:
        for n in range(3):
            world.put_fact(node, b"%d" % n, b"v" * 100)
    world.run(10.0)
    newcomer = world.add()
    world.join(newcomer, nodes[2])
    assert world.run_until(lambda: any(join.peer for join in newcomer.joins), 5.0, 0.001) is not None
    assert world.run_until(lambda: len(newcomer.engine.membership.facts) == 15, 0.05, 0.001) is not None


@pytest.mark.slow
def test_facts_of_a_failed_and_of_a_left_member_stay_until_it_is_reaped() -> None:
    world, nodes = lan_cluster(5, settings=Settings.lan(reap_after_s=HOUR_S))
    for node in nodes[3:]:
        world.put_fact(node, b"web", b"80")
    world.run(2.0)
    world.crash(nodes[3])
    world.leave(nodes[4])
    world.run(40.0)
    one = nodes[0]
    assert [one.engine.membership.get(n.id).status for n in nodes[3:]] == [Status.FAILED, Status.LEFT]  # type: ignore[union-attr]
    assert [stands(one, node) for node in nodes[3:]] == [{b"web": b"80"}] * 2
    world.crash(nodes[4])
    world.run(one.settings.reap_after_s + 100.0)
    assert [stands(node, gone) for node in nodes[:3] for gone in nodes[3:]] == [{}] * 6
    assert len(one.engine.membership.facts) == 0


def test_facts_of_pruned_and_revoked_members_are_removed_at_once() -> None:
    gone: list[tuple[int, bytes]] = []

    class Gone:
        def see_step(self, step: Step) -> None:
            gone.extend(
                (step.node.index, e.owner) for e in step.effects if isinstance(e, FactMerged) and e.fact is None
            )

        def see_event(self, at: float, kind: str, node: Node | None, text: str) -> None:
            pass

    world, nodes = lan_cluster(5)
    for node in nodes[3:]:
        world.put_fact(node, b"web", b"80")
    world.run(2.0)
    world.watch(Gone())
    world.crash(nodes[3])
    world.run(30.0)
    world.perform(nodes[0], "force-leave", nodes[0].engine.force_leave(world.now, nodes[3].id, prune=True))
    world.revoke(nodes[1], nodes[4].id)
    world.run(3.0)
    assert all(len(node.engine.membership.facts) == 0 for node in nodes[:3])
    assert set(gone) >= {(index, owner.id) for index in range(3) for owner in nodes[3:]}
    assert len(gone) == len(set(gone))


def test_reinstated_member_regains_its_facts() -> None:
    world, nodes = lan_cluster(5)
    world.put_fact(nodes[4], b"web", b"80")
    world.run(1.0)
    world.revoke(nodes[0], nodes[4].id)
    world.run(3.0)
    assert stands(nodes[0], nodes[4]) == {}
    world.revoke(nodes[0], nodes[4].id, revoked=False)
    world.invite(nodes[0], nodes[4])
    assert world.run_until(lambda: all_hold(nodes, nodes[4]), 20.0, 0.1) is not None


@pytest.mark.slow
def test_returning_node_does_not_resurrect_removed_facts() -> None:
    """It missed the removal, the watermark, and the owner's restart without its disk."""
    world, nodes = lan_cluster(6)
    owner, away = nodes[1], nodes[5]
    for n in range(80):
        world.put_fact(owner, b"%d" % n, b"v")
    world.run(8.0)
    assert all_hold(nodes, owner)
    world.network.cut([away], nodes[:5], both_ways=True)
    for n in range(80):
        world.put_fact(owner, b"%d" % n, None)
    world.run(30.0)
    world.crash(owner)
    world.run(1.0)
    world.restart(owner, keep_disk=False)
    world.join(owner, nodes[0])
    world.run(10.0)
    assert len(stands(away, owner)) == 80
    world.network.mend([away], nodes[:5], both_ways=True)
    assert world.run_until(lambda: stands(away, owner) == {}, 90.0, 0.5) is not None
    world.run(30.0)
    assert all_hold(nodes, owner)


@pytest.mark.slow
@pytest.mark.parametrize("seed", [1, *long_cases(2, 3)])
def test_tombstone_compaction_never_hides_live_facts(monkeypatch: pytest.MonkeyPatch, seed: int) -> None:
    """The owner republishes its live facts to drop tombstones. No observer may see them disappear."""
    monkeypatch.setattr(publisher_module, "TOMBSTONES_MIN", 8)
    blinks: list[str] = []

    class Blinks:
        def see_step(self, step: Step) -> None:
            for effect in step.effects:
                if isinstance(effect, FactMerged) and effect.fact is not None and effect.fact.key == WATERMARK_KEY:
                    lost = set(owner.disk.facts) - set(stands(step.node, owner)) - {b"fresh"}
                    blinks.extend(f"{step.at:.3f}: {key!r} is gone at {step.node.name}" for key in sorted(lost))

        def see_event(self, at: float, kind: str, node: Node | None, text: str) -> None:
            pass

    world, nodes = lan_cluster(12, seed)
    owner = nodes[3]
    for n in range(20):
        world.put_fact(owner, b"service %d" % n, bytes(range(1, 201)))
    world.run(10.0)
    assert all_hold(nodes, owner)
    world.network.loss = 0.02
    world.watch(Blinks())
    for _ in range(160):
        world.put_fact(owner, b"fresh", b"v")
        world.put_fact(owner, b"fresh", None)
        world.put_fact(owner, b"f%d" % int(world.now * 1_000), b"v")
        world.put_fact(owner, b"f%d" % int(world.now * 1_000), None)
        world.run(0.5)
    assert owner.engine.membership.facts.get(owner.id, WATERMARK_KEY) is not None
    assert blinks == []


@pytest.mark.slow
def test_views_agree_about_a_member_with_too_many_facts(monkeypatch: pytest.MonkeyPatch) -> None:
    """All members must keep the same subset of an attacker's facts, or syncs would never end."""
    world, nodes = lan_cluster(6)
    monkeypatch.setattr(publisher_module, "OWN_FACTS_MAX", 1_000)
    monkeypatch.setattr(facts_module, "FACTS_MAX", 1_000)
    for n in range(100):
        world.put_fact(nodes[0], b"%d" % n, b"v")
    monkeypatch.setattr(facts_module, "FACTS_MAX", 60)
    world.run(30.0)
    before = sum(node.engine.counters.syncs for node in nodes)
    world.put_fact(nodes[2], b"web", b"80")
    world.run(30.0)
    others = {frozenset(f.raw for f in node.engine.membership.facts.of(nodes[0].id).values()) for node in nodes[1:]}
    syncs = sum(node.engine.counters.syncs for node in nodes) - before
    assert len(others) == 1, f"{len(others)} different views, {syncs} syncs in 30 s after one change of another's"
