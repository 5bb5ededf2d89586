"""Each property catches a defect that is planted in what a node says."""

import shlex
from dataclasses import replace

import pytest
from click.testing import CliRunner

from shoal.embedding.ring import Ring
from shoal.simulations.cli.root import simulations
from shoal.simulations.operations.front_ends import HttpReply
from shoal.simulations.operations.history import History
from shoal.simulations.operations.machine import Machine
from shoal.simulations.operations.trial import HistoryTrial
from shoal.simulations.operations.virtual_site import VirtualSite


def broken_rules(text):
    return {violation.checker for violation in HistoryTrial.of(1, History.parse(text)).run().violations}


def never_doubt(view):
    lookups = {name: {by: one or frozenset() for by, one in found.items()} for name, found in view.lookups.items()}
    return replace(view, is_partial=False, lookups=lookups)


def doubt_every_failure(view):
    return replace(view, is_partial=len(view.live) < len(view.members))


@pytest.mark.slow
@pytest.mark.parametrize(
    ("defect", "history", "rule"),
    [
        (never_doubt, "lan 3; split n3", "no-false-denial/unconfirmed"),
        (doubt_every_failure, "lan 3; lose n3", "no-lasting-doubt/partial"),
        (lambda view: replace(view, is_ready=False), "lan 1", "no-lasting-doubt/ready"),
        (lambda view: replace(view, missing={}), "lan 3; lose n2 n3", "one-story/unnamed"),
    ],
)
def test_distorted_view_is_caught(monkeypatch, defect, history, rule):
    observe = VirtualSite.observe

    async def distort(*arguments, **options):
        return {name: defect(view) for name, view in (await observe(*arguments, **options)).items()}

    monkeypatch.setattr(VirtualSite, "observe", distort)
    assert rule in broken_rules(history)


@pytest.mark.slow
def test_ring_that_keeps_failed_members_is_caught(monkeypatch):
    monkeypatch.setattr(Ring, "members", lambda self: self._members())
    assert broken_rules("lan 2; crash n2") == {"one-story/members"}


@pytest.mark.slow
def test_force_leave_without_effect_is_caught(monkeypatch):
    async def ignore(*_):
        return HttpReply(200, {}, b"")

    monkeypatch.setattr(Machine, "force_leave", ignore)
    assert broken_rules("lan 2; crash n2; wait 10; force-leave n1") == {"one-story/force-leave"}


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
