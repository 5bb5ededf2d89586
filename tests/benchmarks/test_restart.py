"""The benchmark of a rolling restart runs, and counts every kind of failed lookup."""

import json
from threading import Event
from unittest.mock import Mock

import pytest

from shoal.benchmarks.command import main
from shoal.benchmarks.discovery.agents import Agent, Api, Reply
from shoal.benchmarks.restart.clients import Outcome, looking_up, read_health
from shoal.benchmarks.restart.command import summarize, why_not_measurable
from shoal.benchmarks.restart.rollout import Restart, plan_catalog

CHECK = b'{"CheckID":"ttl-0-0"}'
TIMEOUT_S = 30


@pytest.mark.parametrize(
    ("total", "expected"), [(1, (2, 1, 1)), (4_096, (2, 2_048, 20)), (4_097, (3, 1_366, 20)), (10_000, (5, 2_000, 20))]
)
def test_catalog_has_the_fewest_agents_and_no_empty_service(total, expected):
    catalog = plan_catalog(total)
    assert (catalog.agent_count, catalog.instance_count, catalog.service_count) == expected


@pytest.mark.parametrize(
    ("status", "body", "is_failure"),
    [(200, CHECK * 2, False), (200, CHECK, True), (200, b"[]", True), (500, CHECK * 2, True), (0, b"", True)],
)
def test_only_a_complete_response_is_a_success(monkeypatch, status, body, is_failure):
    monkeypatch.setattr(Api, "request", Mock(return_value=Reply(status, body, 0)))
    assert bool(read_health(Agent("n1", 0, 0), "web0", 2)) == is_failure


def test_waiting_lookup_delays_no_other_and_is_counted():
    third_started = Event()

    def lookup(number):
        if number == 2:
            third_started.set()
        assert third_started.wait(TIMEOUT_S)
        return "" if number else "empty response"

    with looking_up(lookup, 100) as outcomes:
        assert third_started.wait(TIMEOUT_S)
    assert [one.failure for one in outcomes[:3]] == ["empty response", "", ""]


def test_failure_on_one_host_misses_the_target():
    good = Restart(0, 1, 2, {"getent": [Outcome(0, 4, "")]})
    bad = Restart(0, 1, 2, {"getent": [Outcome(0, 1, ""), Outcome(0, 2, "exit status 2")]})
    figures = {one.name: one for one in summarize("shoal", [good, bad, good])}
    assert [figures[f"shoal: getent {key}"].median for key in ("lookups", "failed", "longest wait")] == [4, 1, 4]
    assert figures["shoal: getent failed"].is_met is False


@pytest.mark.long
@pytest.mark.end_to_end
def test_small_catalog_loses_no_lookup(capsys):
    if reason := why_not_measurable():
        pytest.skip(reason)
    assert main(["restart", "--instances", "50", "--json"]) == 0
    figures = {one["name"]: one for one in json.loads(capsys.readouterr().out)["figures"]}
    assert figures["shoal: restart"]["sample_count"] == 2
    for kind in ("getent", "http"):
        assert figures[f"shoal: {kind} lookups"]["median"] > 0
        assert figures[f"shoal: {kind} failed"]["median"] == 0
