"""The checkers of verdict timing, each with an engine that breaks only its law."""

import pytest

from shoal.protocol.swim.detector.probe import Prober
from shoal.protocol.swim.detector.stall import StallDetector
from shoal.protocol.swim.detector.suspicion import Suspicion
from shoal.protocol.swim.engine import Engine
from shoal.protocol.swim.timers import Timer
from shoal.protocol.swim.values.evidence import PathResult
from shoal.protocol.ulid import MemberId
from tests.simulations.checkers.checker_harness import CheckerHarness


def _deadline(share: float) -> property:
    return property(lambda self: self.started_at + share * self.timeout_s)


@pytest.mark.slow
def test_verdict_in_time_reports_a_suspicion_that_is_too_short(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(Suspicion, "deadline", _deadline(0.3))
    harness = CheckerHarness()
    harness.crash(harness.nodes[4])
    assert harness.complainers() == {"verdict-in-time"}


@pytest.mark.slow
def test_verdict_in_time_reports_a_suspicion_that_does_not_end(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(Suspicion, "deadline", _deadline(100.0))
    harness = CheckerHarness()
    harness.crash(harness.nodes[4], 80.0)
    assert harness.complainers() == {"verdict-in-time"}


@pytest.mark.slow
def test_verdict_in_time_reports_a_silent_host_that_gets_only_the_grace_period(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(Suspicion, "timeout_s", property(lambda self: self.gone_s))
    harness = CheckerHarness()
    harness.world.crash(harness.nodes[4], host=True)
    harness.world.run(15.0)
    assert harness.complainers() == {"verdict-in-time"}


@pytest.mark.slow
def test_verdict_in_time_reports_a_paused_process_that_gets_the_host_timeout(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(Engine, "handle_stream_connected", lambda self, now, stream: [])
    harness = CheckerHarness(20)
    harness.world.pause(harness.nodes[4], 15.0)
    harness.world.run(14.0)
    assert harness.complainers() == {"verdict-in-time"}


@pytest.mark.slow
def test_stalled_judge_reports_an_engine_that_blames_others_for_its_own_stall(monkeypatch: pytest.MonkeyPatch) -> None:
    handle_ack = Prober._handle_direct

    def late_is_never(self: Prober, now: float, sender: MemberId, result: PathResult) -> bool:
        probe = self._probe
        late = result is PathResult.ACK and probe is not None and now - probe.began_at > 1.0
        return not late and handle_ack(self, now, sender, result)

    harness = CheckerHarness()
    node = harness.nodes[0]
    monkeypatch.setattr(StallDetector, "check", lambda self, now, due: False)
    monkeypatch.setattr(Prober, "_handle_direct", late_is_never)
    monkeypatch.setattr(Prober, "_handle_fallback", lambda *_: None)
    monkeypatch.setattr(Prober, "handle_pong", lambda self, sender, number: None)
    harness.world.run(10.0)
    assert harness.world.run_until(lambda: node.engine.prober.current is not None, 5.0, 0.0002) is not None
    harness.world.pause(node, 2.0)
    harness.world.run(5.0)
    assert harness.complainers() == {"stalled-judge"}


@pytest.mark.slow
def test_stalled_judge_accepts_an_engine_that_notices_its_stall() -> None:
    harness = CheckerHarness()
    node = harness.nodes[0]
    harness.world.run(10.0)
    assert harness.world.run_until(lambda: node.engine.prober.current is not None, 5.0, 0.0002) is not None
    harness.world.pause(node, 2.0)
    harness.world.run(5.0)
    assert harness.complainers() == set()


@pytest.mark.slow
def test_stalled_judge_reports_an_engine_that_gives_relays_no_time(monkeypatch: pytest.MonkeyPatch) -> None:
    handle_timeout = Prober.handle_timeout

    def end_at_once(self: Prober, now: float) -> None:
        handle_timeout(self, now)
        self._context.timers.arm(now, Timer.PROBE)

    monkeypatch.setattr(Prober, "handle_timeout", end_at_once)
    harness = CheckerHarness()
    _lose_a_ping(harness)
    harness.world.run(5.0)
    assert harness.complainers() == {"stalled-judge"}


@pytest.mark.slow
def test_stalled_judge_accepts_simultaneous_deadlines(monkeypatch: pytest.MonkeyPatch) -> None:
    """After a stall, the relay requests and the probe deadline may be due together. The deadline is then extended."""
    monkeypatch.setattr(Prober, "begin_anew", lambda self, now: None)
    harness = CheckerHarness()
    world, node = harness.world, harness.nodes[0]
    _lose_a_ping(harness)
    world.pause(node, 2.0)
    world.run(5.0)
    assert harness.complainers() == set()


def _lose_a_ping(harness: CheckerHarness) -> None:
    """Drop the first node's next ping, and nothing else."""
    world, (node, *others) = harness.world, harness.nodes
    assert world.run_until(lambda: node.engine.prober.current is None, 5.0, 0.0002) is not None
    world.network.cut([node], others)
    assert world.run_until(lambda: node.engine.prober.current is not None, 5.0, 0.0002) is not None
    world.network.heal()
