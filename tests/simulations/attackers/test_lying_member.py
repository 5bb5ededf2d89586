"""A single lying member."""

import pytest

from shoal.protocol.swim.own_record import OwnRecord
from shoal.protocol.swim.settings import Settings
from shoal.protocol.wire.message import Ack, Claim, Nack, Packet, Ping, PingReq, StreamPong, SyncClaims
from shoal.simulations.attackers.lying_member import LyingMember
from tests.simulations.attackers.attack_harness import AttackHarness


@pytest.mark.slow
def test_liar_causes_suspicions_but_no_failures() -> None:
    harness = AttackHarness("liar")
    attacker = harness.attack(20.0, 60.0)
    assert attacker.counts["accusations"] >= 2_000
    assert harness.impact.suspicions >= 100
    assert harness.impact.harms == []


@pytest.mark.slow
def test_liar_causes_failures_without_refutation_and_final_probe(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(OwnRecord, "_refute", lambda local, now: False)
    harness = AttackHarness("liar", settings=Settings.lan(final_probe=False))
    harness.attack(10.0, 60.0)
    assert any("lists running member" in harm for harm in harness.impact.harms)


def test_liar_nacks_for_live_members_and_acks_for_dead_ones() -> None:
    harness = AttackHarness("liar")
    liar = harness.begin(5.0, 0.0)
    assert isinstance(liar, LyingMember)
    asker, living, dead = harness.nodes[1:4]
    harness.world.crash(dead)
    packet = Packet((PingReq(7, living.id, 500), Ping(8), PingReq(9, dead.id, 500)))
    received, (answer,) = liar.filter_packet(0.0, asker.id, packet)
    assert received.messages == (Ping(8),)
    first, second = answer.packet.messages  # type: ignore[union-attr]
    assert first == Nack(7)
    assert isinstance(second, Ack)
    assert second.number == 9


def test_liar_forwards_no_gossip_and_reports_wrong_hashes() -> None:
    harness = AttackHarness("liar")
    liar = harness.begin(5.0, 0.0)
    assert isinstance(liar, LyingMember)
    records = [node.engine.local.record for node in harness.nodes[:2]]
    claims = tuple(Claim(record) for record in records)
    root = harness.nodes[0].engine.membership.hash.hint
    altered = [
        liar._alter_stream_message(message) for message in (StreamPong(1, root), SyncClaims(claims, (), (), last=True))
    ]
    assert isinstance(altered[0], StreamPong)
    assert altered[0].view_hash != root
    assert isinstance(altered[1], SyncClaims)
    assert altered[1].claims == claims[:1]
    assert len(altered[1].forgotten) == len(harness.nodes) - 1
