"""The oracle notices late changes, and a status that hides them."""

import pytest

from shoal.node.services.listings import Listings
from shoal.protocol.swim.relay.handovers import Handovers
from shoal.simulations.histories.history import History
from shoal.simulations.histories.trial import HistoryTrial
from shoal.simulations.operations.machine import Machine
from shoal.simulations.operations.network import Network

pytestmark = pytest.mark.slow


def run(text):
    return HistoryTrial.of(1, History.parse(text)).run()


def broken_rules(text):
    return {violation.checker for violation in run(text).violations}


def add_latency(monkeypatch, latency_s):
    """Slow down the network without the oracle's knowledge, so that the nodes seem to be late."""
    monkeypatch.setattr(Network, "_sample_latency_s", lambda *_: latency_s)


def report_only(monkeypatch, kind):
    status = Machine.status

    async def report_one_finding(self):
        return await status(self) | {"verdict": "degraded", "findings": [{"kind": kind, "summary": kind}]}

    monkeypatch.setattr(Machine, "status", report_one_finding)


@pytest.mark.parametrize(("latency_s", "rules"), [(0.45, set()), (0.55, {"late/healthy"})])
def test_deploy_is_timed_between_samples(monkeypatch, latency_s, rules):
    http = Machine.http

    async def slow_down_at_first_write(self, target, method="GET", body=None):
        if method == "PUT":
            add_latency(monkeypatch, latency_s)
        return await http(self, target, method, body)

    monkeypatch.setattr(Machine, "http", slow_down_at_first_write)
    assert {rule for rule in broken_rules("lan 2; deploy 1 n1") if rule.startswith("late/")} == rules


def test_late_check_is_caught(monkeypatch):
    add_latency(monkeypatch, 1.5)
    assert "late/healthy" in broken_rules("wan 2; wait 30; register n1")


@pytest.mark.long
def test_change_that_is_left_to_a_sync_by_a_dead_relay_is_caught(monkeypatch):
    monkeypatch.setattr(Handovers, "keep", lambda *_: None)
    history = History.parse("lan 9; register r4; wait 12; cut r1 r2; fail-check r4; wait 0.17; lose r1; wait 25")
    assert "changes/stale" in {violation.checker for violation in HistoryTrial.of(6, history).run().violations}


def test_slow_link_of_the_owner_excuses_its_own_delay():
    result = run("lan 2; slow 400 n1; wait 6; deploy 1 n1; wait 3; heal")
    assert not result.violations
    assert result.counts["delays of changes"]


@pytest.mark.parametrize(("kind", "is_caught"), [("service-degraded", True), ("not-synced", False)])
def test_node_that_stays_behind_must_say_so(monkeypatch, kind, is_caught):
    store = Listings._store_service

    def store_unless_deployed(self, owner, id, service):
        if not id.startswith("r1-"):
            store(self, owner, id, service)

    monkeypatch.setattr(Listings, "_store_service", store_unless_deployed)
    report_only(monkeypatch, kind)
    assert ("true-status/behind" in broken_rules("lan 2; deploy 1 n1; wait 12")) == is_caught


def test_chatter_keeps_changing_the_output_until_it_is_hushed(monkeypatch):
    http = Machine.http
    outputs = []

    async def record_output(self, target, method="GET", body=None):
        if "heartbeats" in target:
            outputs.append(body["output"])
        return await http(self, target, method, body)

    monkeypatch.setattr(Machine, "http", record_output)
    assert not broken_rules("lan 2; chatter 60 n1; wait 21; hush n1")
    assert len(set(outputs)) == len(outputs) == 4  # two instances, twice each


def test_chatter_survives_the_end_of_its_process():
    assert not broken_rules("lan 2; chatter 5 n1; crash n1; wait 11; start n1; wait 11; pause n1; wait 11")


@pytest.mark.parametrize(("wait_s", "rules"), [(1, set()), (35, {"true-status/unhealthy"})])
def test_small_mtu_may_be_reported_only_until_the_path_is_probed_again(monkeypatch, wait_s, rules):
    report_only(monkeypatch, "small-mtu")
    assert broken_rules(f"lan 2; mtu 1200 n1; wait 1; heal; wait {wait_s}") == rules
