"""The benchmark of a rolling restart runs, and counts every kind of failed lookup."""

import json
from threading import Event
from unittest.mock import Mock

import pytest

from shoal.benchmarks.command import main
from shoal.benchmarks.discovery.agents import Agent, Api, Reply
from shoal.benchmarks.release import take_turns
from shoal.benchmarks.restart.clients import Outcome, looking_up, read_health
from shoal.benchmarks.restart.command import compare, summarize, why_not_measurable
from shoal.benchmarks.restart.rollout import CpuTimes, Plan, Restart, spread_instances

CHECK = b'{"CheckID":"ttl-0-0"}'
TIMEOUT_S = 30


@pytest.mark.parametrize(
    ("total", "own", "expected"),
    [
        (1, None, [1, 0]),
        (4_096, None, [2_048] * 2),
        (4_097, None, [1_366, 1_366, 1_365]),
        (6_000, 0, [2_000, 2_000, 2_000, 0]),
        (2_000, 2_000, [0, 2_000]),
        (12, 5, [7, 5]),
    ],
)
def test_catalog_has_the_fewest_agents_and_no_empty_service(total, own, expected):
    plan = Plan(spread_instances(total, own), 1)
    assert plan.instance_counts == expected
    sizes = [sum(plan.count_instances(service)) for service in range(plan.service_count)]
    assert all(sizes)
    assert sum(sizes) == total


def test_each_round_begins_with_the_next_product():
    assert [product for _, product in take_turns("ab", 3)] == list("abbaab")
    assert [product for _, product in take_turns("abc", 3)] == list("abcbcacab")


def test_ratios_compare_the_restarts_of_one_round():
    def restart(*cpu_s):
        return Restart(0, 1, 2, {}, CpuTimes(*cpu_s))

    restarts = {"shoal": [restart(1, 4, 1), restart(2, 8, 2)], "old": [restart(1, 4, 3), restart(2, 8, 6)]}
    ratios = {one.name: (one.low, one.high) for one in compare(restarts, "old")}
    assert ratios["shoal / old: CPU to stop and to load"] == (0.5, 0.5)
    assert ratios["shoal / old: CPU for the whole restart"] == (0.75, 0.75)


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
    good = Restart(0, 1, 2, {"getent": [Outcome(0, 4, "")]}, CpuTimes(1, 1, 1))
    bad = Restart(0, 1, 2, {"getent": [Outcome(0, 1, ""), Outcome(0, 2, "exit status 2")]}, CpuTimes(1, 1, 1))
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
    assert figures["shoal: CPU to stop"]["low"] > 0
    for kind in ("getent", "http"):
        assert figures[f"shoal: {kind} lookups"]["median"] > 0
        assert figures[f"shoal: {kind} failed"]["median"] == 0
