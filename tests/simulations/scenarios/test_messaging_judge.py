"""The promises of the messaging scenarios, each with an engine that breaks it."""

import pytest

from shoal.protocol.swim.messaging import event_window, event_writer
from shoal.protocol.swim.messaging.queries import Queries
from shoal.simulations.run import Run
from shoal.simulations.scenarios import SCENARIOS


def violated(name):
    scenario = SCENARIOS[name]
    run = Run(scenario.plan(1, scenario.sizes[0]), scenario)
    return {violation.checker for violation in run.carry_out("").violations}


@pytest.mark.slow
def test_query_that_waits_for_declining_members_is_caught(monkeypatch):
    respond = Queries.respond

    def never_decline(self, now, asker, id, payload):
        if payload is not None:
            respond(self, now, asker, id, payload)

    monkeypatch.setattr(Queries, "respond", never_decline)
    assert violated("queries") == {"promise"}


@pytest.mark.long
def test_window_that_does_not_outlast_the_partition_is_caught(monkeypatch):
    monkeypatch.setattr(event_window, "WINDOW_S", 20.0)
    assert violated("user_events") == {"promise"}


@pytest.mark.long
def test_flood_that_delays_other_senders_is_caught(monkeypatch):
    """A sender waits here while another has a longer queue, as if all events shared one."""
    writers = set()

    def is_behind_another(self, _now):
        writers.add(self)
        return any(other.queued_size > self.queued_size for other in writers)

    monkeypatch.setattr(event_writer.EventWriter, "_is_blocked", is_behind_another)
    assert violated("event_flood") == {"promise"}
