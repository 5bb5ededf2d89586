"""The laws on replies and heartbeats, each with an engine that breaks it and no other."""

import pytest

from shoal.protocol.swim.detector import heartbeat
from shoal.protocol.swim.members.live_set import ring_position
from shoal.protocol.swim.updates.handler import UpdateHandler
from shoal.protocol.wire.message import Heartbeat, Packet
from shoal.simulations.checkers.replies import RepliesDieDown
from shoal.simulations.run import Run
from shoal.simulations.scenarios import SCENARIOS
from shoal.simulations.world import Latency
from tests.simulations.checkers.checker_harness import CheckerHarness
from tests.simulations.playbook import deliver

pytestmark = pytest.mark.slow


def leave_together():
    harness = CheckerHarness()
    harness.world.network.latency = Latency.uniform(1.0, 3.0)
    for node in harness.nodes:
        harness.world.leave(node)
    harness.world.run(60.0)
    return harness.complainers()


def test_replies_die_down_accepts_a_joint_leave():
    assert leave_together() == set()


def test_replies_die_down_reports_a_leave_that_is_answered_with_a_leave(monkeypatch):
    monkeypatch.setattr(UpdateHandler, "_handle_fellow_leaver", UpdateHandler._send_leave)
    assert leave_together() == {"replies-die-down"}


@pytest.mark.parametrize(("gap_intervals", "complainers"), [(0.5, set()), (0.0, {"heartbeat-rate"})])
def test_heartbeat_rate_reports_a_node_that_passes_on_a_flood(monkeypatch, gap_intervals, complainers):
    monkeypatch.setattr(heartbeat, "GAP_MIN_INTERVALS", gap_intervals)
    harness = CheckerHarness()
    harness.world.run(3.0)
    _, receiver, flooder, *_ = sorted(harness.nodes, key=lambda node: ring_position(node.id))
    for _ in range(20):
        deliver(harness.world, flooder, receiver, packet=Packet((Heartbeat(),)))
        harness.world.run(0.1)
    assert harness.complainers() == complainers


def test_replies_die_down_accepts_probes_that_begin_early_on_each_others_pings():
    scenario = SCENARIOS["clock_jump"]
    run = Run(scenario.plan(1, 29), scenario, checkers=(RepliesDieDown,))
    assert list(run.carry_out("").violations) == []


@pytest.mark.long
def test_replies_die_down_accepts_such_probes_with_the_hash_of_an_event_log():
    scenario = SCENARIOS["large_and_old"]
    run = Run(scenario.plan(6, 80), scenario, checkers=(RepliesDieDown,))
    assert list(run.carry_out("").violations) == []
