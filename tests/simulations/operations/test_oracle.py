"""The oracle catches defects that are planted in the product, or in what a node says."""

import ast
import shlex
from dataclasses import replace
from pathlib import Path

import pytest
from click.testing import CliRunner

from shoal.api.facade.members import Members
from shoal.embedding.ring import Ring
from shoal.embedding.trio_node import Node
from shoal.node.services.listings import Listings
from shoal.node.services.node_list import NodeList
from shoal.node.services.ordered_facts import OrderedFacts
from shoal.protocol.status import Status
from shoal.protocol.swim.detector.ping import Pinger
from shoal.protocol.swim.detector.planned_restart import PlannedRestarts
from shoal.protocol.swim.detector.suspicion import Suspicion
from shoal.protocol.swim.detector.suspicion_table import SuspicionTable
from shoal.protocol.swim.members.roster import Roster
from shoal.protocol.swim.reaper import Reaper
from shoal.protocol.swim.relay.tree import FactTree
from shoal.simulations.cli.root import simulations
from shoal.simulations.histories import oracle
from shoal.simulations.histories.history import History
from shoal.simulations.histories.named import NAMED
from shoal.simulations.histories.trial import HistoryTrial
from shoal.simulations.histories.virtual_site import VirtualSite
from shoal.simulations.operations.front_ends import HttpReply
from shoal.simulations.operations.machine import Machine


def broken_rules(text, until_rule=""):
    result = HistoryTrial.of(1, History.parse(text), until_rule=until_rule).run()
    return {violation.checker for violation in result.violations}


@pytest.mark.parametrize(
    "module",
    [
        "oracle",
        "answers",
        "bounds",
        "truth",
        "observer",
        "losses",
        "ledger",
        "datacenters",
        "conditions",
        "allowance",
        "lateness",
        "alarms",
        "outages",
        "bystanders",
        "balancers",
        "drill",
        "lone_restart",
        "true_status",
    ],
)
def test_oracle_imports_nothing_from_the_product(module):
    tree = ast.parse(Path(oracle.__file__).with_stem(module).read_text())
    imported = {node.module for node in ast.walk(tree) if isinstance(node, ast.ImportFrom)}
    assert all(name.startswith("shoal.simulations.") for name in imported if name.startswith("shoal"))


# --- defects in the product ---------------------------------------------------------------------


def do_nothing(*_, **__):
    return None


def no_failure_is_declared(patch):
    patch(SuspicionTable, "declare_failed", lambda self, _now, id: self.clear(id))


def announced_restarts_are_ignored(patch):
    patch(PlannedRestarts, "handle_announced", lambda self, now, member, _age_s: self.end(now, member.id))


def relays_never_relay(patch):
    patch(Pinger, "relay", do_nothing)


def raised_timeouts_are_ignored(patch):
    patch(Suspicion, "timeout_s", property(lambda self: self.shortest_s))


def facts_are_left_to_syncs(patch):
    patch(FactTree, "submit", do_nothing)


def changes_are_shown_as_they_arrive(patch):
    patch(OrderedFacts, "handle_fact", lambda self, effect: self._deliver(effect))


def catalog_keeps_the_first_check_status(patch):
    store = Listings._store_check

    def store_unless_passing(self, owner, id, check):
        stored = self.node(owner).checks.get(id)
        if check is None or stored is None or stored.value.status.value != "passing":
            store(self, owner, id, check)

    patch(Listings, "_store_check", store_unless_passing)


def catalog_misses_failures(patch):
    read = NodeList._read_member
    patch(NodeList, "_read_member", lambda self, id: (found := read(self, id)) and replace(found, is_failed=False))


def nobody_is_reaped(patch):
    patch(Reaper, "handle_timer", do_nothing)


def ring_keeps_failed_members(patch):
    patch(Ring, "members", lambda self: self._members())


def embedded_lookup_finds_nobody(patch):
    patch(Node, "member", do_nothing)


def distort_members(patch, distort):
    list_all = Members.all
    patch(Members, "all", lambda self: map(distort, list_all(self)))


def failed_is_shown_as_left(patch):
    distort_members(patch, lambda one: replace(one, status=Status.LEFT) if one.status is Status.FAILED else one)


def left_is_shown_as_failed(patch):
    distort_members(patch, lambda one: replace(one, status=Status.FAILED) if one.status is Status.LEFT else one)


def tags_of_others_are_dropped(patch):
    distort_members(patch, lambda one: one if one.is_local else replace(one, tags={}))


@pytest.mark.long
@pytest.mark.parametrize(
    ("plant", "history", "rule"),
    [
        (no_failure_is_declared, "lan 4; cut n1 n2; lose n4; wait 300", "dead/live"),
        (announced_restarts_are_ignored, "lan 3; stop n3; wait 8; start n3; wait 25", "restart/dropped"),
        (relays_never_relay, "lan 4; cut n1 n2; wait 60", "reachable/suspected"),
        (raised_timeouts_are_ignored, "lan 3 host-timeout=30; lose n3; wait 20", "detector/early"),
        (facts_are_left_to_syncs, "lan 3; block-tcp n3; register n1; wait 15", "changes/stale"),
        (facts_are_left_to_syncs, "lan 3; block-tcp n3; deploy 2 n1", "changes/deploy"),
        (changes_are_shown_as_they_arrive, str(NAMED["deploys-behind-faults"]), "deploy/order"),
        (changes_are_shown_as_they_arrive, str(NAMED["deploys-through-relays"]), "deploy/emptied"),
        (catalog_keeps_the_first_check_status, "lan 2; register n1; wait 2; fail-check n1", "changes/stale"),
        (catalog_misses_failures, "lan 3; crash n3; wait 10", "one-story/lookups"),
        (nobody_is_reaped, "lan 2; crash n2; wait 90", "dead/unreaped"),
        (ring_keeps_failed_members, "lan 2; crash n2", "one-story/members"),
        (embedded_lookup_finds_nobody, "lan 1", "one-story/embedding"),
        (failed_is_shown_as_left, "lan 2; crash n2", "left/false"),
        (left_is_shown_as_failed, "lan 2; leave n2", "left/ignored"),
        (tags_of_others_are_dropped, "lan 2; tag n2", "changes/stale"),
    ],
)
def test_planted_defect_is_caught(monkeypatch, plant, history, rule):
    plant(monkeypatch.setattr)
    assert rule in broken_rules(history, rule)


# --- defects in what a node says ----------------------------------------------------------------


def never_doubt(view):
    lookups = {name: {by: one or frozenset() for by, one in found.items()} for name, found in view.lookups.items()}
    return replace(view, is_partial=False, is_isolated=False, lookups=lookups)


def doubt_every_failure(view):
    return replace(view, is_partial=len(view.live) < len(view.members))


def isolate_when_alone(view):
    return replace(view, is_isolated=len(view.live) == 1)


def unready_after_a_failure(view):
    return replace(view, is_ready=len(view.live) == len(view.members))


@pytest.mark.long
@pytest.mark.parametrize(
    ("defect", "history", "rule"),
    [
        (never_doubt, "lan 3; split n3", "doubt/skipped"),
        (never_doubt, "lan 3; lose n1 n2 n3; start n1", "doubt/skipped"),
        (never_doubt, "lan 3; block-tcp n3; restart n3", "lacking/denied"),
        (never_doubt, "lan 1; lose n1; add", "seeds/unjoined"),
        (never_doubt, "lan 2 first-seed; leave n1; split n1; start n1", "rejoin/denied"),
        (never_doubt, "lan 2; wait 65; rotate-key n1; try-old-key", "rejected/cluster"),
        (never_doubt, "lan 3 catalog-limit=30; deploy 20 n1 n2", "changes/deploy"),
        (doubt_every_failure, "lan 3; lose n3", "doubt/lasting"),
        (isolate_when_alone, "lan 2; lose n2", "isolation/false"),
        (lambda view: replace(view, is_isolated=False), "lan 3; lose n2 n3", "isolation/skipped"),
        (lambda view: replace(view, missing={}), "lan 3; lose n2 n3", "isolation/unnamed"),
        (unready_after_a_failure, "lan 2; crash n2", "seeds/unready"),
    ],
)
def test_distorted_view_is_caught(monkeypatch, defect, history, rule):
    observe = VirtualSite.observe

    async def distort(*arguments, **options):
        return {name: defect(view) for name, view in (await observe(*arguments, **options)).items()}

    monkeypatch.setattr(VirtualSite, "observe", distort)
    assert rule in broken_rules(history, rule)


@pytest.mark.slow
@pytest.mark.parametrize(
    "history",
    [
        "lan 3; wait 65; lose n1 n2 n3; start n1 n2; wait 20; rotate-key n1; start n3; wait 60",
        "lan 3; wait 65; split n1; restart n1; wait 20; rotate-key n1; heal; wait 60",
    ],
)
def test_lockout_by_a_rotation_after_a_restart_is_caught(monkeypatch, history):
    assert not broken_rules(history)
    monkeypatch.setattr(Roster, "remembered", lambda _: [])
    assert broken_rules(history)


@pytest.mark.slow
@pytest.mark.parametrize(("change", "rule"), [("undeploy n2", "catalog/revived"), ("wait 1", "catalog/dropped")])
def test_wrong_answer_between_two_samples_is_caught(monkeypatch, change, rule):
    watch = VirtualSite.watch

    async def flicker(self, name, service, on_answer):
        answers = []

        def repeat_previous(answer):
            for one in (answer, *answers[-1:], answer):
                on_answer(one)
            answers.append(answer)

        await watch(self, name, service, repeat_previous)

    monkeypatch.setattr(VirtualSite, "watch", flicker)
    assert rule in broken_rules(f"lan 2; deploy 2 n2; wait 2; {change}", rule)


@pytest.mark.slow
def test_force_leave_without_effect_is_caught(monkeypatch):
    async def ignore(*_):
        return HttpReply(200, {}, b"")

    monkeypatch.setattr(Machine, "force_leave", ignore)
    assert broken_rules("lan 2; crash n2; wait 10; force-leave n1") == {"left/force-leave"}


@pytest.mark.slow
def test_history_may_end_with_a_paused_node():
    assert not broken_rules("lan 2; pause n2")


@pytest.mark.slow
def test_resumed_node_gets_time_to_catch_up():
    assert not broken_rules("lan 3; pause n2; wait 45; register n3; wait 20; resume n2")


def test_false_alarm_is_caught(monkeypatch):
    monkeypatch.setattr("shoal.node.transport.driver.Driver.is_often_late", True)
    assert broken_rules("lan 1") == {"true-status/unhealthy"}


@pytest.mark.slow
def test_command_prints_a_shrunk_history_that_replays(monkeypatch):
    arguments = ["operations", "--history", "lan 2; wait 1; crash n2; heal", "--attempts", "10"]
    assert CliRunner().invoke(simulations, arguments).exit_code == 0

    monkeypatch.setattr("shoal.api.facade.status.status._verdict", lambda _: "healthy")
    found = CliRunner().invoke(simulations, arguments)
    violation, command, _ = found.output.splitlines()[-3:]
    assert (found.exit_code, shlex.split(command)[-1]) == (1, "lan 2; crash n2")
    assert "true-status/healthy" in violation
    assert violation in CliRunner().invoke(simulations, shlex.split(command)[3:]).output


@pytest.mark.slow
def test_run_is_repeatable():
    trial = HistoryTrial.of(3, History.parse("lan 3; pause n1; reboot n2; wait 4; resume n1"))
    assert replace(trial.run(), wall_s=0) == replace(trial.run(), wall_s=0)
