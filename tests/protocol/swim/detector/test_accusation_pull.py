"""A survivor of a mass failure asks for the accusations that it lacks, and gets only those."""

import pytest

from shoal.protocol.status import Status
from shoal.protocol.swim.detector.accusation_pull import ANSWERED_MAX, REQUESTS_BURST
from shoal.protocol.swim.detector.mass_failure import GROUP_MIN
from shoal.protocol.swim.effects import Effect, Send
from shoal.protocol.swim.gossip.gossiper import PAYLOAD_CAPACITY, SMALL_MTU_RESERVE
from shoal.protocol.wire.field import pack
from shoal.protocol.wire.member_bitmap import BITMAP_SIZE_MAX, bitmap_of, may_contain
from shoal.protocol.wire.message import Ack, Packet, Ping
from shoal.protocol.wire.packet import decode_packet, encode_packet
from shoal.protocol.wire.statement import decode_statement
from tests.protocol.swim.bench import advance, deliver_message, only
from tests.protocol.swim.detector.silent_host import accuse_as_silent, with_successors


def pulls(effects: list[Effect]) -> list[Send]:
    sends = only(Send, effects)
    return [send for send in sends if any(type(one) is Ping and one.suspects for one in send.packet.messages)]


def suspecting(count: int, size: int = 50):
    """Return an engine that has heard of silent hosts at time 0, those hosts, and a member that is alive."""
    engine, (survivor, *others) = with_successors(size)
    victims = others[-count:]
    for index, victim in enumerate(victims):
        accuse_as_silent(engine, 0.0, others[index % 8], victim)
    return engine, victims, survivor


def test_fewer_suspects_than_a_mass_failure_cause_no_pull() -> None:
    engine, _, _ = suspecting(GROUP_MIN - 1)
    assert not pulls(advance(engine, 3.0))


def test_node_asks_survivors_and_stops_soon_after_its_newest_suspect() -> None:
    engine, victims, _ = suspecting(20)
    sent = pulls(advance(engine, 2.0))
    assert len(sent) >= 3
    assert not {send.to for send in sent} & {victim.id for victim in victims}
    for send in sent:
        assert all(may_contain(send.packet.messages[0].suspects, victim.id) for victim in victims)
    assert not pulls(advance(engine, 3.5))


def test_bitmap_of_a_very_large_failure_fits_one_datagram() -> None:
    engine, victims, _ = suspecting(256, size=300)
    assert all(engine.membership.get(victim.id).status is Status.SUSPECT for victim in victims)
    sizes = {len(send.packet.messages[0].suspects) for send in pulls(advance(engine, 2.0))}
    assert len(sizes) > 1, "a false match must not repeat every time"
    assert max(sizes) <= BITMAP_SIZE_MAX


@pytest.mark.parametrize("lacking_count", [0, 2, 30])
def test_ack_carries_what_the_sender_lacks_in_one_datagram(lacking_count: int, monkeypatch) -> None:
    monkeypatch.setattr("shoal.protocol.swim.gossip.broadcast_queue.BroadcastQueue.add", lambda *_, **__: None)
    engine, victims, survivor = suspecting(30)
    lacking, known = victims[:lacking_count], victims[lacking_count:]
    ping = Ping(7, bitmap_of([victim.id for victim in known], 997))

    (send,) = only(Send, deliver_message(engine, 0.01, ping, sender=survivor))

    assert type(send.packet.messages[0]) is Ack
    assert len(encode_packet(send.packet)) <= PAYLOAD_CAPACITY - SMALL_MTU_RESERVE
    subjects = {claim.statement.subject for claim in send.packet.claims}
    assert len(subjects) == min(lacking_count, ANSWERED_MAX)
    assert subjects <= {victim.id for victim in lacking}


def test_repeated_requests_get_different_accusations_and_then_none(monkeypatch) -> None:
    """The sender may have rejected the first ones, or may be using this node to amplify its traffic."""
    monkeypatch.setattr("shoal.protocol.swim.gossip.broadcast_queue.BroadcastQueue.add", lambda *_, **__: None)
    engine, _, survivor = suspecting(30)
    acks = [only(Send, deliver_message(engine, 0.01, Ping(7, b"\0"), sender=survivor))[0] for _ in range(20)]
    assert len({claim.statement for ack in acks[:3] for claim in ack.packet.claims}) > ANSWERED_MAX
    assert not any(ack.packet.claims for ack in acks[REQUESTS_BURST:])


@pytest.mark.parametrize("field", [b"", None, 5, "text", (1, 2)])
def test_invalid_bitmap_counts_as_absent(field: object) -> None:
    assert decode_packet(pack([(1, 7, field)]), decode_statement) == Packet((Ping(7),))
