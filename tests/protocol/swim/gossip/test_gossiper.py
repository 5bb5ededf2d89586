"""What counts as a transmission of a claim."""

import pytest

from shoal.protocol.swim.effects import Send
from shoal.protocol.swim.gossip.broadcast_queue import RETRANSMITS_MIN
from shoal.protocol.swim.gossip.gossiper import PIGGYBACKS_BURST
from shoal.protocol.swim.settings import Settings
from shoal.protocol.wire.message import Claim, Ping, PingReq
from tests.protocol.swim.bench import ACCUSER, FIRST, ME, PEER, SUBJECT, advance, deliver_message, only, started

QUIET_AT = 0.9
"""All earlier claims have been sent, and no probe has failed yet."""


@pytest.mark.parametrize("mult", [4, 12])
@pytest.mark.parametrize("question", [Ping(7), PingReq(7, ME.id, 500), PingReq(7, PEER.id, 500)])
def test_constant_pinger_cannot_drain_broadcasts(question: Ping | PingReq, mult: int) -> None:
    """Responses to the pinger carry a new record, and a gossip round still delivers it to the other members."""
    settings = Settings.lan(piggyback_probe=False, retransmit_mult=mult)
    engine = started(ME, settings, *(who.record(FIRST) for who in (PEER, SUBJECT, ACCUSER)))
    advance(engine, QUIET_AT)
    engine.set_tags(QUIET_AT, {"colour": "green"}, ())
    for _ in range(3 * RETRANSMITS_MIN):
        deliver_message(engine, QUIET_AT, question)
    sends = only(Send, advance(engine, QUIET_AT + settings.gossip_interval_s / 2))
    assert {SUBJECT.id, ACCUSER.id} <= {send.to for send in sends if Claim(engine.local.record) in send.packet.claims}


@pytest.mark.parametrize(("mult", "expected"), [(4, PIGGYBACKS_BURST), (12, 12 - RETRANSMITS_MIN)])
def test_claims_are_piggybacked_only_on_counted_responses(mult: int, expected: int) -> None:
    """In a burst of pings, only a few responses may use one of the claim's last six transmissions."""
    engine = started(ME, Settings.lan(piggyback_probe=False, retransmit_mult=mult), PEER.record(FIRST))
    sends = [send for _ in range(40) for send in only(Send, deliver_message(engine, 0.0, Ping(7)))]
    assert sum(Claim(engine.local.record) in send.packet.claims for send in sends) == expected
    assert engine.gossip.has_broadcasts


def test_infrequent_responses_drain_the_queue() -> None:
    engine = started(ME, Settings.lan(piggyback_probe=False), PEER.record(FIRST))
    for _ in range(PIGGYBACKS_BURST):
        deliver_message(engine, 0.0, Ping(7))
    for step in range(RETRANSMITS_MIN - PIGGYBACKS_BURST):
        engine.context.timers.postpone(0.2 * (step + 1), 0.2, 0.0)  # no round runs
        assert engine.gossip.has_broadcasts
        deliver_message(engine, 0.2 * (step + 1), Ping(7))
    assert not engine.gossip.has_broadcasts
