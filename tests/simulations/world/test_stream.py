"""Both transports keep the stream guarantees that the engine relies on."""

from collections.abc import Callable

import pytest

from shoal.protocol.purpose import Purpose
from shoal.protocol.refusal import Refusal
from shoal.protocol.swim.effects import Dial, StreamClose
from shoal.protocol.swim.settings import Settings
from shoal.simulations.world import World
from shoal.simulations.world.object_transport import ObjectTransport
from shoal.simulations.world.sealed_transport import SealedTransport
from shoal.simulations.world.transport import Transport


@pytest.mark.parametrize("transport", [ObjectTransport, SealedTransport])
@pytest.mark.parametrize("paused_s", [0.0, 2.0])
@pytest.mark.parametrize("given_up_s", [0.0, 0.001, 0.002, 0.004, 0.006, 0.01])
def test_abandoned_stream_is_reported_closed_and_never_open(
    transport: Callable[[World], Transport], given_up_s: float, paused_s: float, monkeypatch: pytest.MonkeyPatch
) -> None:
    world = World(1, Settings.lan(watch_connections=False), transport=transport)  # no heartbeat starts a probe
    one, other = world.cluster(2)
    events: list[tuple[int, str]] = []

    def opened(now: float, stream: int, peer: object, purpose: Purpose | None = None) -> list[object]:
        events.append((stream, "opened"))
        return []

    def closed(now: float, stream: int, refusal: Refusal | None = None, reason: str = "", **_: object) -> list[object]:
        events.append((stream, reason))
        return []

    one.engine.prober.stop()  # with the handlers replaced, nothing would close the stream of a probe
    monkeypatch.setattr(one.engine, "handle_stream_opened", opened)
    monkeypatch.setattr(one.engine, "handle_stream_closed", closed)
    world.pause(other, paused_s)
    stream = one.engine.new_stream()
    world.perform_request(one, [Dial(stream, other.id, other.address, Purpose.SYNC)])
    world.run(given_up_s)
    expected = list(events) or [(stream, "given up")]
    world.perform_request(one, [StreamClose(stream)])
    world.run(15.0)
    assert [event for event in events if event[0] == stream] == expected
    assert len(other.engine.streams) == 0


def test_stream_over_the_limit_is_rejected_as_busy(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("shoal.simulations.world.stream.PROVEN_MAX", 2)
    world = World(1, transport=ObjectTransport)
    nodes = world.cluster(2)
    newcomers = [world.add() for _ in range(4)]
    for newcomer in newcomers:
        world.join(newcomer, nodes[0])
    world.run(1.0)
    assert [newcomer.joins[0].refusal for newcomer in newcomers] == [None, None, Refusal.BUSY, Refusal.BUSY]
