"""Revocations converge despite concurrent events, and harm no other member."""

from collections.abc import Callable

import pytest

from shoal.protocol.refusal import Refusal
from shoal.protocol.status import Status
from shoal.protocol.swim.context import Context
from shoal.protocol.swim.effects import ChangeKind, Expelled
from shoal.protocol.swim.members import revocations as revocations_module
from shoal.protocol.swim.settings import Settings
from shoal.protocol.swim.sync.reasons import SyncReason
from shoal.protocol.wire.message import Claim
from shoal.simulations.attackers import ATTACKERS
from shoal.simulations.attackers.signer import made_up_signer
from shoal.simulations.world import Node, World
from shoal.simulations.world.object_transport import ObjectTransport
from shoal.simulations.world.sealed_transport import SealedTransport
from shoal.simulations.world.transport import Transport
from tests.simulations.playbook import (
    accusation,
    all_alive,
    all_see,
    changes,
    deliver,
    lan_cluster,
    local_cluster,
    status,
)


def is_out(nodes: list[Node], subject: Node) -> bool:
    """Return whether all members share one view in which the node is revoked and unlisted."""
    is_revoked = all(node.engine.membership.revocations.is_revoked(subject.id) for node in nodes)
    return is_revoked and all_see(nodes, subject, None) and all_alive(nodes)


def is_expelled(node: Node) -> bool:
    """Return whether a node stopped because it was revoked."""
    return node.engine.standing.has_left and any(isinstance(refusal, Expelled) for refusal in node.refusals)


# --- out ----------------------------------------------------------------------------------------


@pytest.mark.slow
@pytest.mark.parametrize("size", [2, 3, 5, 40])
def test_revoked_member_is_off_every_list_within_seconds(size: int) -> None:
    """Every member publishes a leave event, the revoked node stops, and no member is suspected."""
    world, nodes = local_cluster(size)
    subject, others = nodes[-1], nodes[:-1]
    world.revoke(nodes[0], subject.id)
    assert world.run_until(lambda: is_out(others, subject) and is_expelled(subject), 3.0) is not None
    for node in others:
        assert [c.status for c in changes(node, ChangeKind.LEAVE, subject)] == [Status.LEFT]
        assert len(changes(node, ChangeKind.REAP, subject)) == 1
        assert not changes(node, ChangeKind.SUSPECT)
    assert subject.disk.left
    assert all(subject.id not in node.disk.contacts for node in others)
    before = subject.sent
    world.run(120.0)
    assert subject.sent == before


def test_revocation_survives_a_full_cluster_restart() -> None:
    world, nodes = local_cluster(4)
    subject, others = nodes[3], nodes[:3]
    world.revoke(nodes[0], subject.id)
    world.run(3.0)
    for node in nodes:
        world.crash(node)
    world.run(5.0)
    for node in nodes:
        world.restart(node)
    assert world.run_until(lambda: is_out(others, subject), 20.0) is not None
    assert subject.engine.standing.has_left
    assert subject.engine.membership.live_count == 0


def test_join_of_a_revoked_member_is_rejected_with_the_reason() -> None:
    """Every member rejects it, even after it loses its disk or changes its address."""
    world, nodes = local_cluster(4)
    subject, others = nodes[3], nodes[:3]
    world.revoke(nodes[0], subject.id)
    world.run(3.0)
    for seed in others:
        world.join(subject, seed)
        world.run(2.0)
        assert subject.joins[-1].refusal is Refusal.REVOKED
    world.crash(subject)
    world.restart(subject, keep_disk=False)
    world.join(subject, nodes[1])
    world.run(2.0)
    assert subject.joins[-1].refusal is Refusal.REVOKED
    world.run(60.0)
    assert is_out(others, subject)


def test_revoked_member_whose_join_is_refused_stays_silent() -> None:
    """This holds even if the other side has only just learned of the revocation."""
    world, nodes = local_cluster(5)
    subject = nodes[4]
    world.revoke(nodes[0], subject.id)
    world.run_until(lambda: is_expelled(subject), 1.0, 0.001)
    world.join(subject, nodes[1])
    world.run(10.0)
    assert subject.joins[-1].peer is None
    assert is_out(nodes[:4], subject)
    assert subject.engine.standing.has_left


def test_revoked_member_that_was_dead_already_stays_revoked() -> None:
    """A failed member is removed as soon as it is revoked, and is rejected when it restarts."""
    world, nodes = local_cluster(4)
    subject, others = nodes[3], nodes[:3]
    world.crash(subject)
    world.run(30.0)
    world.revoke(nodes[0], subject.id)
    assert world.run_until(lambda: is_out(others, subject), 3.0) is not None
    world.restart(subject)
    world.run(10.0)
    assert is_out(others, subject)
    world.join(subject, nodes[1])
    world.run(5.0)
    assert subject.joins[-1].refusal is Refusal.REVOKED


# --- at the same moment -------------------------------------------------------------------------


def test_revocation_beats_the_subjects_own_refutation() -> None:
    world, nodes = lan_cluster(5)
    subject, others = nodes[4], nodes[:4]
    deliver(world, nodes[1], subject, accusation(nodes[1], subject, subject.engine.local.incarnation))
    world.revoke(nodes[0], subject.id)
    risen = Claim(subject.engine.local.record)
    assert world.run_until(lambda: is_out(others, subject), 5.0) is not None
    for node in others:
        deliver(world, nodes[1], node, risen)
    world.run(30.0)
    assert is_out(others, subject)


@pytest.mark.parametrize("after_s", [0.0, 0.001, 0.002, 0.003, 0.004, 0.006, 0.01, 0.02, 0.2, 0.5])
def test_member_revoked_at_any_point_of_its_join_stays_revoked(after_s: float) -> None:
    world, nodes = local_cluster(4)
    subject = world.add()
    world.join(subject, nodes[1])
    world.run(after_s)
    world.revoke(nodes[0], subject.id)
    assert world.run_until(lambda: is_out(nodes, subject), 10.0) is not None
    world.run(30.0)
    assert is_out(nodes, subject)
    assert subject.engine.membership.live_count <= 1 or subject.engine.standing.has_left


@pytest.mark.slow
@pytest.mark.parametrize("after_s", [0.0, 0.001, 0.002, 0.003, 0.004, 0.006, 0.01])
def test_sync_in_progress_does_not_restore_a_revoked_member(after_s: float) -> None:
    world, nodes = local_cluster(4)
    subject, others = nodes[3], nodes[:3]
    world.network.cut([nodes[2]], [nodes[0], nodes[1]])
    world.run(20.0)
    world.network.heal()
    one, other = nodes[2].engine, nodes[1]
    one.syncs.request(world.now, other.id, SyncReason.RECONNECTED)
    world.perform_request(nodes[2], one.context.drain())
    world.run(after_s)
    world.revoke(nodes[0], subject.id)
    assert world.run_until(lambda: is_out(others, subject), 60.0) is not None


def test_concurrent_force_leave_prune_and_revocation_emit_one_event() -> None:
    world, nodes = local_cluster(5)
    subject, others = nodes[4], nodes[:4]
    world.crash(subject)
    world.run(30.0)
    for index, prune in ((1, False), (2, True)):
        world.perform_request(nodes[index], nodes[index].engine.force_leave(world.now, subject.id, prune=prune))
    world.revoke(nodes[0], subject.id)
    assert world.run_until(lambda: is_out(others, subject), 5.0) is not None
    assert {len(changes(node, ChangeKind.REAP, subject)) for node in others} == {1}


def test_concurrent_revocations_converge_on_one_statement() -> None:
    """Among the newest versions, the largest digest wins everywhere."""
    world, nodes = local_cluster(6)
    subject, others = nodes[5], nodes[:5]
    for node in others:
        world.revoke(node, subject.id)
    assert world.run_until(lambda: is_out(others, subject), 5.0) is not None
    held = {node.engine.membership.revocations.get(subject.id) for node in others}
    assert len(held) == 1


def test_revocation_beats_a_reinstatement_of_the_same_version() -> None:
    world, nodes = local_cluster(5)
    subject, others = nodes[4], nodes[:4]
    world.revoke(nodes[0], subject.id)
    world.revoke(nodes[1], subject.id, revoked=False)
    assert world.run_until(lambda: is_out(others, subject), 5.0) is not None


# --- issuers ------------------------------------------------------------------------------------


@pytest.mark.parametrize("seed", range(1, 7))
def test_revocation_spreads_even_if_its_issuer_crashes_at_once(seed: int) -> None:
    """The subject's acks carry it to the other members."""
    world, nodes = lan_cluster(5, seed)
    issuer, subject, others = nodes[0], nodes[4], nodes[1:4]
    world.revoke(issuer, subject.id)
    world.crash(issuer)
    assert world.run_until(lambda: all_see(others, subject, None), 30.0) is not None
    world.restart(issuer)
    assert world.run_until(lambda: is_out([issuer, *others], subject), 30.0) is not None


@pytest.mark.slow
def test_revocation_stored_only_on_the_issuers_disk_applies_after_its_restart() -> None:
    world, nodes = lan_cluster(5)
    issuer, subject, others = nodes[0], nodes[4], nodes[1:4]
    world.network.cut([issuer], nodes[1:])
    world.revoke(issuer, subject.id)
    world.crash(issuer)
    world.network.heal()
    world.run(60.0)
    assert all_see(others, subject, Status.ALIVE)
    world.restart(issuer)
    assert world.run_until(lambda: is_out([issuer, *others], subject), 30.0) is not None


def test_revocation_outlives_its_issuers_membership() -> None:
    world, nodes = local_cluster(5)
    issuer, subject, others = nodes[3], nodes[4], nodes[:3]
    world.revoke(issuer, subject.id)
    world.run(0.3)
    world.revoke(nodes[0], issuer.id)
    assert world.run_until(lambda: is_out(others, subject) and is_out(others, issuer), 5.0) is not None
    newcomer = world.add()
    world.join(newcomer, nodes[0])
    assert world.run_until(lambda: is_out([*others, newcomer], subject), 5.0) is not None


@pytest.mark.slow
def test_two_members_that_revoke_each_other_leave_one_view() -> None:
    """Either both are revoked everywhere, or one remains because all members dropped the other's datagrams."""
    out_counts = set()
    for seed in range(1, 9):
        world, nodes = local_cluster(5, seed)
        one, other, rest = nodes[3], nodes[4], nodes[:3]
        world.revoke(one, other.id)
        world.revoke(other, one.id)
        world.run(5.0)
        staying = [node for node in (one, other) if not is_out(rest, node)]
        assert all_alive([*rest, *staying])
        out_counts.add(2 - len(staying))
    assert 2 in out_counts
    assert 0 not in out_counts


# --- partitions ---------------------------------------------------------------------------------


@pytest.mark.slow
def test_member_revoked_during_a_partition_is_rejected_after_healing() -> None:
    world, nodes = local_cluster(5)
    subject, others = nodes[4], nodes[:4]
    world.network.cut(others, [subject])
    world.run(5.0)
    world.revoke(nodes[0], subject.id)
    world.run(30.0)
    world.network.heal()
    began = world.now
    world.run(120.0)
    assert is_out(others, subject)
    assert not [change for node in others for change in node.changes if change.at >= began]
    world.join(subject, nodes[1])
    world.run(5.0)
    assert subject.joins[-1].refusal is Refusal.REVOKED


@pytest.mark.slow
def test_side_that_was_cut_off_with_the_subject_merges_the_revocation() -> None:
    world, nodes = local_cluster(6)
    subject, others = nodes[5], nodes[:5]
    world.network.cut(nodes[:3], nodes[3:])
    world.run(30.0)
    world.revoke(nodes[0], subject.id)
    world.run(10.0)
    assert status(nodes[4], subject) is Status.ALIVE
    world.network.heal()
    assert world.run_until(lambda: is_out(others, subject) and is_expelled(subject), 30.0) is not None


@pytest.mark.slow
@pytest.mark.parametrize("reinstater", [0, 3], ids=["same side", "other side"])
def test_subject_reinstated_in_a_partition_returns(reinstater: int) -> None:
    """A member that is revoked, and reinstated on one side of a partition, returns: the newer statement wins."""
    world, nodes = local_cluster(6)
    subject = nodes[5]
    world.network.cut(nodes[:3], nodes[3:])
    world.run(30.0)
    world.revoke(nodes[0], subject.id)
    world.run(5.0)
    world.revoke(nodes[reinstater], subject.id, revoked=False)
    world.run(5.0)
    world.network.heal()
    assert world.run_until(lambda: all_alive(nodes), 60.0) is not None
    assert len({node.engine.membership.revocations.get(subject.id) for node in nodes}) == 1


@pytest.mark.slow
def test_later_revocation_beats_a_reinstatement_across_a_partition() -> None:
    world, nodes = local_cluster(6)
    subject, others = nodes[5], nodes[:5]
    world.network.cut(nodes[:3], nodes[3:])
    world.run(30.0)
    world.revoke(nodes[3], subject.id, revoked=False)
    world.run(5.0)
    world.revoke(nodes[0], subject.id)
    world.network.heal()
    assert world.run_until(lambda: is_out(others, subject), 60.0) is not None


# --- in again -----------------------------------------------------------------------------------


@pytest.mark.parametrize("how", ["invite", "join", "restart and join", "lost disk and join"])
def test_reinstated_member_returns(how: str) -> None:
    """A reinstated member returns by an invitation or by itself, in the same process or another."""
    world, nodes = local_cluster(5)
    subject, others = nodes[4], nodes[:4]
    world.revoke(nodes[0], subject.id)
    world.run(5.0)
    world.revoke(nodes[1], subject.id, revoked=False)
    world.run(3.0)
    assert is_expelled(subject)
    assert all_see(others, subject, None)
    if how.endswith("disk and join") or how.startswith("restart"):
        world.crash(subject)
        world.restart(subject, keep_disk=how.startswith("restart"))
    if how == "invite":
        world.invite(nodes[2], subject)
    else:
        world.join(subject, nodes[2])
    assert world.run_until(lambda: all_alive(nodes), 10.0) is not None
    world.run(60.0)
    assert all_alive(nodes)
    assert not subject.disk.left


def test_invitation_of_a_revoked_member_is_refused() -> None:
    world, nodes = local_cluster(4)
    subject, others = nodes[3], nodes[:3]
    world.revoke(nodes[0], subject.id)
    world.run(3.0)
    world.invite(nodes[1], subject)
    world.run(3.0)
    assert nodes[1].joins[-1].refusal is Refusal.REVOKED
    assert is_out(others, subject)
    assert subject.engine.standing.has_left


@pytest.mark.slow
def test_repeated_revocations_and_reinstatements_apply_in_order() -> None:
    """Each supersedes the previous one, regardless of its signer's clock."""
    world, nodes = local_cluster(4)
    subject, others = nodes[3], nodes[:3]
    nodes[1].clock.wall_offset_s = -3_600.0
    for turn in range(10):
        world.revoke(nodes[turn % 3], subject.id)
        assert world.run_until(lambda: is_out(others, subject), 5.0) is not None
        world.revoke(nodes[(turn + 1) % 3], subject.id, revoked=False)
        world.run(3.0)
        world.invite(nodes[turn % 3], subject)
        assert world.run_until(lambda: all_alive(nodes), 10.0) is not None


# --- insiders -----------------------------------------------------------------------------------


@pytest.mark.slow
@pytest.mark.parametrize("loss", [0.0, 0.05])
def test_member_that_ignores_its_own_revocation_stays_excluded(loss: float) -> None:
    """It tries to join, sync and gossip its record for a minute."""
    world, nodes = lan_cluster(5)
    subject, others = nodes[4], nodes[:4]
    world.network.loss = loss
    stubborn = ATTACKERS["stubborn"](world, subject, 60.0, 20.0)
    stubborn.begin()
    world.revoke(nodes[0], subject.id)
    assert world.run_until(lambda: is_out(others, subject), 10.0) is not None
    began = world.now
    world.run(60.0)
    assert stubborn.counts["smuggled"] + stubborn.counts["streams"] > 500
    assert stubborn.counts["doors_opened"] == 0
    assert is_out(others, subject)
    assert not [c for node in others for c in node.changes if c.at >= began and c.id == subject.id]


@pytest.mark.slow
def test_member_that_ignores_revocations_cannot_restore_a_revoked_member() -> None:
    world, nodes = lan_cluster(5)
    subject, loyal, others = nodes[4], nodes[3], nodes[:3]
    stubborn = ATTACKERS["stubborn"](world, loyal, 30.0, 20.0)
    stubborn.begin()
    world.revoke(nodes[0], subject.id)
    world.run(5.0)
    assert all_see(others, subject, None)
    syncs = sum(node.engine.counters.syncs for node in others)
    world.run(24.0)
    assert stubborn.counts["smuggled"] > 50
    assert stubborn.counts["doors_opened"] > 50
    assert all_see(others, subject, None)
    assert sum(node.engine.counters.syncs for node in others) - syncs <= 3 * 30
    assert world.run_until(lambda: is_out([*others, loyal], subject), 60.0) is not None  # by a slow sync at the latest


@pytest.mark.slow
def test_flood_of_revocations_costs_a_bounded_number_of_statements() -> None:
    """The revoked IDs are unused. No real member is harmed, and the views converge."""
    world, nodes = lan_cluster(5)
    flooder = ATTACKERS["flooder"](world, nodes[4], 20.0, 100.0)
    flooder.begin()
    world.run(21.0)
    assert flooder.counts["revocations"] > 500
    assert not [c for node in nodes for c in node.changes if c.kind is ChangeKind.FAILED and world.find(c.id)]
    held = max(len(node.engine.membership.revocations) for node in nodes)
    assert 100 < held <= 4_096
    assert world.run_until(lambda: len({n.engine.membership.hash.digest for n in nodes}) == 1, 120.0) is not None


@pytest.mark.slow
@pytest.mark.parametrize("transport", [ObjectTransport, SealedTransport])
@pytest.mark.parametrize("is_kept", [True, False], ids=["with overflow store", "shared store only"])
def test_revocation_flood_from_many_issuers_restores_no_member(
    monkeypatch: pytest.MonkeyPatch, transport: Callable[[World], Transport], is_kept: bool
) -> None:
    """Revocations of fake IDs, dated a century ahead and each from a new issuer, fill the shared store twice over.

    Members that had listed the subject keep it out, even after a restart. An absent member learns of the revocation
    from them as soon as it admits the subject. Without their overflow store, the subject returns.
    """
    monkeypatch.setattr(revocations_module, "REVOCATIONS_MAX", 24)
    if not is_kept:
        monkeypatch.setattr(Context, "member_s", lambda self, now, id: None)
    world = World(1, Settings.local(), transport=transport)
    nodes = world.cluster(6)
    subject, away, insider, others = nodes[5], nodes[4], nodes[3], nodes[:3]
    world.crash(away)
    world.run(1.0)
    world.revoke(nodes[0], subject.id)
    world.run(2.0)
    for number in range(48):
        signer = made_up_signer(world, insider, number)
        made_up = made_up_signer(world, insider, 1_000 + number)
        word = signer.revoke(made_up.id, 4_000_000_000_000 + number, revoked=True)
        world.perform_request(insider, insider.engine.merge_revocation(insider.now(world.now), word))
        world.run(0.05)
    world.run(20.0)
    for node in others:
        assert len(node.disk.revocations) <= 24 + 1
        world.crash(node)
        world.run(0.5)
        world.restart(node)
        world.run(3.0)
    world.restart(away)
    world.run(5.0)
    world.crash(subject)
    world.restart(subject, keep_disk=False)
    world.join(subject, away)
    world.run(30.0)
    if is_kept:
        assert is_out([*others, away], subject)
    else:
        assert any(node.engine.membership.is_live(subject.id) for node in others)


def test_any_member_may_revoke_any_other() -> None:
    """This is a known limitation of clusters without an operator key."""
    world, nodes = local_cluster(4, settings=Settings.local())
    world.revoke(nodes[3], nodes[0].id)
    assert world.run_until(lambda: is_out(nodes[1:], nodes[0]), 5.0) is not None
    world.revoke(nodes[1], nodes[0].id, revoked=False)
    world.run(2.0)
    world.invite(nodes[2], nodes[0])
    assert world.run_until(lambda: all_alive(nodes), 10.0) is not None
