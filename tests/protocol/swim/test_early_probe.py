"""A node that answers a ping starts its own probe of that interval at once: as many probes, fewer wake-ups."""

import pytest

from shoal.protocol.swim.effects import Send
from shoal.protocol.swim.engine import Engine
from shoal.protocol.swim.settings import Settings
from shoal.protocol.swim.timers import Timer
from shoal.protocol.wire.message import Ack, Ping
from shoal.simulations.world import World
from shoal.simulations.world.object_transport import ObjectTransport
from tests.protocol.swim.bench import ACCUSER, FIRST, ME, PEER, SUBJECT, advance, deliver_message, only, started
from tests.protocol.wire.sample import Author

PEOPLE: dict[bytes, Author] = {who.id: who for who in (PEER, SUBJECT, ACCUSER)}


class Rested:
    """An engine whose first probe was answered; `due` is the time of its next probe."""

    def __init__(self, settings: Settings | None = None) -> None:
        self.engine: Engine = started(ME, settings, *(who.record(FIRST) for who in PEOPLE.values()))
        while self.engine.prober.current is None:
            self.began = self.engine.next_deadline() or 0.0
            self.engine.handle_timer(self.began)
        self.answer(self.began + 0.001)
        self.due = self.probe_time

    @property
    def probe_time(self) -> float:
        """Return the deadline of the probe timer."""
        at = self.engine.context.timers.deadline(Timer.PROBE)
        assert at is not None
        return at

    def answer(self, now: float) -> None:
        """Deliver the ack of the member that is being probed."""
        probe = self.engine.prober.current
        assert probe is not None
        deliver_message(self.engine, now, Ack(probe.number, 0), sender=PEOPLE[probe.subject])
        assert self.engine.prober.current is None

    def ping(self, now: float) -> list[Send]:
        """Ping the engine; return what it sends."""
        return only(Send, deliver_message(self.engine, now, Ping(7)))


def test_ping_starts_the_probe_of_the_interval() -> None:
    """A node that answers a ping sends its next probe at once; the probe after that comes at its usual time."""
    node = Rested()
    sends = node.ping(node.due - 0.7)
    assert [type(send.packet.messages[0]) for send in sends] == [Ack, Ping]
    node.answer(node.due - 0.69)
    assert node.probe_time == pytest.approx(node.due + 1.0)


def test_interval_has_one_probe_however_often_the_node_is_pinged() -> None:
    """A node sends one probe per interval however often it is pinged, so no peer can make it probe more."""
    node = Rested()
    node.ping(node.due - 0.7)
    node.answer(node.due - 0.69)
    probes = node.engine.counters.probes
    for count in range(60):
        node.ping(node.due - 0.6 + count * 0.01)
    assert node.engine.counters.probes == probes
    node.ping(node.due + 0.1)
    assert node.engine.counters.probes == probes + 1


def test_probe_begun_early_has_its_whole_interval_for_an_answer() -> None:
    """A probe that began early waits a whole interval for its ack before it fails; then the next probe begins."""
    node = Rested()
    began = node.due - 0.7
    node.ping(began)
    assert node.probe_time == pytest.approx(began + 1.0)
    advance(node.engine, began + 0.999)
    assert node.engine.counters.probe_failures == 0
    advance(node.engine, began + 1.001)
    assert node.engine.counters.probe_failures == 1
    assert node.engine.prober.current is not None


def test_ping_begins_no_probe_while_one_is_in_progress() -> None:
    node = Rested()
    advance(node.engine, node.due)
    probe = node.engine.prober.current
    assert probe is not None
    assert len(node.ping(node.due + 0.1)) == 1
    assert node.engine.prober.current is probe


def test_ping_starts_no_early_probe_while_awareness_is_raised() -> None:
    """A node whose awareness score is above 0 does not probe early: it is to send less, not more."""
    node = Rested()
    node.engine.context.awareness.apply_delta(1)
    assert len(node.ping(node.due - 0.7)) == 1


def test_ping_begins_no_probe_where_that_is_disabled() -> None:
    """With `piggyback_probe` off a ping is answered with an ack alone, as in the SWIM paper."""
    node = Rested(Settings.lan(piggyback_probe=False))
    assert len(node.ping(node.due - 0.7)) == 1


@pytest.mark.slow
@pytest.mark.parametrize("piggyback_probe", [True, False])
@pytest.mark.parametrize(("has_heartbeats", "expected"), [(True, 40), (False, 60)])
def test_probe_rate_of_a_cluster(piggyback_probe: bool, has_heartbeats: bool, expected: int) -> None:
    """Each node probes once per interval, less the turns that heartbeats replace, whether it probes early or not."""
    settings = Settings.lan(piggyback_probe=piggyback_probe, watch_connections=has_heartbeats)
    world = World(1, settings, transport=ObjectTransport)
    nodes = world.cluster(20)
    before = [node.engine.counters.probes for node in nodes]
    world.run(60.0)
    counts = [node.engine.counters.probes - begun for node, begun in zip(nodes, before, strict=True)]
    assert min(counts) >= expected - 1
    assert max(counts) <= expected + 1
