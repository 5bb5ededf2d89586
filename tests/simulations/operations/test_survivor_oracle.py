"""The last hosts of a cluster list what they can reach, and the oracle catches lists that stay wrong."""

import json
from dataclasses import replace

import pytest

from shoal.simulations.histories.history import History, Operation
from shoal.simulations.histories.survivor_episodes import survivor_history
from shoal.simulations.histories.trial import HistoryTrial
from shoal.simulations.operations import Machine
from shoal.simulations.operations.front_ends import HttpReply
from tests.simulations.operations.planted import broken_rules, rewrite

CI_SEEDS = (1, 7, 15, 20)
"""Short runs, a power cut from which some return, a wait past the reaping, and a replacement."""

TWO_OF_THREE = "lan 3 balancers; lose n2 n3; register n1"
SHORT_RUNS = "lan 3 balancers reap-after=3600; lose n2 n3" + "; wait 12; crash n1; start n1" * 6 + "; wait 12"
STAYS_ALONE = "lan 3; lose n2 n3; wait 70; start n2; wait 20"
PAIR = "lan 2 balancers; register n2"
HALF_OF_A_PAIR = "lan 2 balancers; lose n2"


def errors_never_end(patch):
    settings = History.settings.fget
    patch(History, "settings", property(lambda history: settings(history) | {"isolation_grace": 3_600}))


def errors_end_early(patch):
    settings = History.settings.fget
    patch(History, "settings", property(lambda history: settings(history) | {"isolation_grace": 20}))


def health_of_web_fails(patch):
    consul = Machine.consul

    async def fail(self, target, *arguments):
        if target == "/v1/health/service/web":
            return HttpReply(500, {}, b"No cluster leader")
        return await consul(self, target, *arguments)

    patch(Machine, "consul", fail)


def every_check_passes(patch):
    consul = Machine.consul

    async def hide_failures(self, target, *arguments):
        reply = await consul(self, target, *arguments)
        if target == "/v1/health/state/any":
            return replace(reply, body=reply.body.replace(b'"critical"', b'"passing"'))
        return reply

    patch(Machine, "consul", hide_failures)


def nomad_omits_the_new_service(patch):
    def omit(body):
        namespaces = json.loads(body)
        for namespace in namespaces:
            namespace["Services"] = [one for one in namespace["Services"] if one["ServiceName"] != "app"]
        return json.dumps(namespaces).encode()

    rewrite(patch, "/v1/services", omit)


DEFECTS = [
    pytest.param(errors_never_end, TWO_OF_THREE, "lists/error", id="endless errors"),
    pytest.param(errors_never_end, SHORT_RUNS, "lists/error", id="endless errors in short runs"),
    pytest.param(errors_never_end, STAYS_ALONE, "grace/error", id="endless errors of lookups"),
    pytest.param(errors_end_early, STAYS_ALONE, "doubt/skipped", id="early empty results"),
    pytest.param(health_of_web_fails, PAIR, "lists/contact", id="error despite contact"),
    pytest.param(every_check_passes, HALF_OF_A_PAIR, "lists/dead", id="dead host"),
    pytest.param(nomad_omits_the_new_service, PAIR, "lists/stale", id="new service"),
]


@pytest.mark.long
@pytest.mark.parametrize(("plant", "history", "rule"), DEFECTS)
def test_planted_defect_is_caught(monkeypatch, plant, history, rule):
    plant(monkeypatch.setattr)
    assert rule in broken_rules(history, until_rule=rule)


@pytest.mark.slow
@pytest.mark.parametrize(
    "history", [TWO_OF_THREE, SHORT_RUNS, STAYS_ALONE, PAIR, HALF_OF_A_PAIR], ids=lambda text: text[:45]
)
def test_history_is_clean_without_the_defect(history):
    assert not broken_rules(history)


@pytest.mark.slow
@pytest.mark.parametrize("seed", CI_SEEDS)
def test_random_history(seed):
    result = HistoryTrial.of(seed, survivor_history(seed)).run()
    assert not result.violations
    assert result.counts["views whose lists must not fail"]


def test_twenty_seeds_cover_every_size_and_ending_without_an_operator():
    histories = [survivor_history(seed) for seed in range(1, 21)]
    operations = {step.operation for history in histories for step in history.steps}
    assert {history.nodes for history in histories} == {1, 2, 3, 4, 5}
    assert operations >= {Operation.LOSE, Operation.CRASH, Operation.LEAVE, Operation.SCALE_DOWN, Operation.ADD}
    assert operations.isdisjoint({Operation.FORCE_LEAVE, Operation.PRUNE})
