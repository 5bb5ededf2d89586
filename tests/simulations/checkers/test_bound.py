"""The bounds checker, with engines that ignore their limits."""

from collections.abc import Callable

import pytest

from shoal.protocol.purpose import Purpose
from shoal.protocol.swim.detector import ping
from shoal.protocol.swim.gossip import broadcast_queue
from shoal.protocol.swim.members import member, revocations
from shoal.protocol.swim.members import merge as entry
from shoal.protocol.swim.members.membership import Membership
from shoal.protocol.swim.settings import Settings
from shoal.protocol.swim.sync import streams
from shoal.protocol.ulid import MemberId
from shoal.protocol.wire.message import Claim
from shoal.protocol.wire.statement import Accusation
from shoal.simulations.attackers.signer import made_up_signer
from tests.simulations.checkers.checker_harness import CheckerHarness

NO_BOUND = 1_000_000
SPARE = 10
BROADCASTS, PINGS = broadcast_queue.BROADCASTS_MAX + SPARE, ping.PINGS_MAX + SPARE
EVIDENCE, STREAMS = member.EVIDENCE_MAX + SPARE, streams.STREAMS_MAX + SPARE
STREAMS_EACH = streams.PEER_STREAMS_MAX + SPARE
WORDS = revocations.REVOCATIONS_MAX + SPARE
ACCUSERS = entry.ACCUSATIONS_MAX + SPARE


def _queue_broadcasts(harness: CheckerHarness) -> None:
    node = harness.nodes[0]
    for number in range(BROADCASTS):
        accusation = Accusation(bytes(120), MemberId(number.to_bytes(16, "big")), harness.nodes[1].id, 1)
        node.engine.gossip.queue.add(Claim(accusation))


def _ask_often(harness: CheckerHarness) -> None:
    world, node = harness.world, harness.nodes[0]
    for _ in range(PINGS):
        node.engine.pinger.ask(world.now, harness.nodes[1].id, 1.0, lambda now, answered: None)
        world.perform(node, "ask", node.engine.context.drain())


def _change_often(harness: CheckerHarness) -> None:
    world, node = harness.world, harness.nodes[0]
    for turn in range(EVIDENCE):
        world.perform(node, "tags", node.engine.set_tags(world.now, {"turn": str(turn)}, ()))


def _open_streams(harness: CheckerHarness) -> None:
    for number in range(STREAMS):
        _open_stream(harness, MemberId(number.to_bytes(16, "big")))


def _open_streams_of_one(harness: CheckerHarness) -> None:
    for _ in range(STREAMS_EACH):
        _open_stream(harness, harness.nodes[1].id)


def _open_stream(harness: CheckerHarness, peer: MemberId) -> None:
    world, node = harness.world, harness.nodes[0]
    number = node.engine.new_stream()
    world.perform(node, "stream", node.engine.handle_stream_opened(world.now, number, peer, Purpose.SYNC))


def _accuse_in_many_names(harness: CheckerHarness) -> None:
    node, subject, accuser = harness.nodes[0], harness.nodes[1], harness.nodes[4]
    for serial in range(ACCUSERS):
        signer = made_up_signer(harness.world, accuser, serial)
        harness.receive(accuser, node, Claim(signer.accuse(subject.id, subject.engine.local.incarnation)))


def _revoke_made_up_ids(harness: CheckerHarness) -> None:
    evil = made_up_signer(harness.world, harness.nodes[4], 1)
    for number in range(WORDS):
        word = evil.revoke(MemberId(number.to_bytes(16, "big")), number, revoked=True)
        harness.nodes[0].engine.merge_revocation(harness.world.now, word)


BOUNDS: dict[str, tuple[object, str, Callable[[CheckerHarness], None]]] = {
    "BROADCASTS_MAX": (broadcast_queue, "BROADCASTS_MAX", _queue_broadcasts),
    "PINGS_MAX": (ping, "PINGS_MAX", _ask_often),
    "STREAMS_MAX": (streams, "STREAMS_MAX", _open_streams),
    "PEER_STREAMS_MAX": (streams, "PEER_STREAMS_MAX", _open_streams_of_one),
    "ACCUSATIONS_MAX": (entry, "ACCUSATIONS_MAX", _accuse_in_many_names),
    "REVOCATIONS_MAX": (revocations, "REVOCATIONS_MAX", _revoke_made_up_ids),
    "EVIDENCE_MAX": (member, "EVIDENCE_MAX", _change_often),
}


@pytest.mark.slow
@pytest.mark.parametrize("bound", BOUNDS)
def test_bounds_reports_each_exceeded_limit(monkeypatch: pytest.MonkeyPatch, bound: str) -> None:
    module, name, fill = BOUNDS[bound]
    monkeypatch.setattr(module, name, NO_BOUND)
    harness = CheckerHarness()
    fill(harness)
    complainers = harness.complainers()
    assert complainers == {"bounds"}
    assert any(violation.text.endswith(f"set by {name}") for violation in harness.watch.violations)


@pytest.mark.slow
@pytest.mark.parametrize("bound", BOUNDS)
def test_bounds_accepts_the_production_engine(bound: str) -> None:
    harness = CheckerHarness()
    BOUNDS[bound][2](harness)
    assert harness.complainers() == set()


def test_bounds_reports_a_newcomer_over_the_seat_limit(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(Membership, "_rejects_new", lambda self, now, record: False)
    monkeypatch.setattr(Membership, "check_peer", lambda self, now, id, license_id, *, lets_in: None)
    assert CheckerHarness(5, settings=Settings.lan(members_max=3)).complainers() == {"bounds"}


def test_bounds_accepts_refused_newcomers() -> None:
    assert CheckerHarness(5, settings=Settings.lan(members_max=3)).complainers() == set()
