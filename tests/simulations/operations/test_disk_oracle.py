"""A node can be drained while its disk fails, and the oracle catches one that loses changes or hides the fault."""

import resource
from contextlib import suppress
from dataclasses import replace

import pytest

from shoal.node.runtime.host import current_host
from shoal.node.storage import stall
from shoal.node.storage.error import StoreError
from shoal.node.storage.services import ServiceStore
from shoal.node.storage.state import State
from shoal.simulations.histories.attempts import TOKENS
from shoal.simulations.histories.disk_episodes import disk_history
from shoal.simulations.histories.history import DISK_OPERATIONS, Operation
from shoal.simulations.histories.paging_steps import MAINTENANCE
from shoal.simulations.histories.trial import HistoryTrial
from shoal.simulations.operations import Machine, simulated
from shoal.simulations.operations.disk import Disk
from shoal.simulations.operations.front_ends import HttpReply
from tests.simulations.operations.planted import broken_rules, findings_are, rewrite, run

CI_SEED = 31

FULL = "lan 2; fill-disk n1; enter-maintenance n1; wait 31; repeat n1; restart n1; wait 31; repair-disk n1"
HUNG = "lan 2; hang-disk n1; deregister-all n1; wait 31; repeat n1; wait 1; crash n1; start n1"
REPEATED = "lan 1; fill-disk n1; enter-maintenance n1; repair-disk n1; repeat n1; crash n1; start n1"
RECOVERED = "lan 2; fill-disk n1; enter-maintenance n1; repair-disk n1; wait 21; crash n1; start n1"
UNDONE_DEPLOY = "lan 2; deploy 2 n1; wait 6; fill-disk n1; deploy 2 n1; wait 1; reboot n1; wait 6; undeploy n1"
# The node is alone, because a peer would give a lost external node back to it.
SHARED_WRITE = "lan 1; hang-disk n1; deploy 1 n1; try-token n1; wait 0.15; try-external n1; wait 0.15; try-tag n1"


def paused_for(milliseconds):
    return f"{SHARED_WRITE}; wait 0.1; pause-disk {milliseconds} n1; wait 13; restart n1"


SHORT_PAUSE = paused_for(9_000)
LONG_PAUSE = paused_for(11_500)


def change_needs_the_disk(patch):
    http = Machine.http

    async def write_first(self, target, method="GET", body=None):
        if method != "GET" and (self.disk.is_full or self.disk.is_hung):
            return HttpReply(500, {}, b'{"code": "NOT_STORED"}')
        return await http(self, target, method, body)

    patch(Machine, "http", write_first)


def success_does_not_wait_for_the_disk(patch):
    async def skip(*_):
        pass

    patch(ServiceStore, "flush", skip)


def repeat_succeeds_as_it_changes_nothing(patch):
    http = Machine.http

    async def compare_first(self, target, method="GET", body=None):
        if (target, method) == (MAINTENANCE, "PUT"):
            present = await http(self, target)
            if present.json()["enabled"] == body["enabled"]:
                return present
        return await http(self, target, method, body)

    patch(Machine, "http", compare_first)


def failed_write_is_not_retried(patch):
    put = ServiceStore.put

    def drop(self, *arguments):
        if not current_host().disk.is_full:
            put(self, *arguments)

    patch(ServiceStore, "put", drop)


def response_waits_for_the_disk(patch):
    patch(stall, "STALL_S", 25.0)


def error_has_another_code(patch):
    rewrite(patch, MAINTENANCE, lambda body: body.replace(b"NOT_STORED", b"INTERNAL"))


def start_needs_the_disk(patch):
    start = Machine.start

    async def fail(self, *arguments):
        if self.disk.is_full:
            raise StoreError("the disk is full")
        await start(self, *arguments)

    patch(Machine, "start", fail)


def always_ready(patch):
    http = Machine.http

    async def pass_anyway(self, target, *arguments):
        reply = await http(self, target, *arguments)
        return replace(reply, status=200) if target == "/readyz" else reply

    patch(Machine, "http", pass_anyway)


def readiness_blames_something_else(patch):
    rewrite(patch, "/readyz", lambda body: body.replace(b"disk", b"network"))


def node_never_recovers(patch):
    patch(Disk, "repair", lambda _: None)


def tag_succeeds_although_its_write_failed(patch):
    save_tags = State.save_tags

    async def ignore_failure(self, *arguments):
        with suppress(StoreError):
            await save_tags(self, *arguments)

    patch(State, "save_tags", ignore_failure)


def tag_fails_although_it_is_stored(patch):
    save_tags = State.save_tags

    async def fail_afterward(self, *arguments):
        await save_tags(self, *arguments)
        raise StoreError("the disk has not responded")

    patch(State, "save_tags", fail_afterward)


def token_is_not_listed(patch):
    rewrite(patch, TOKENS, lambda body: body.replace(b"try-", b"other-"))


DEFECTS = [
    pytest.param(change_needs_the_disk, FULL, "disk/effect", id="no drain on a full disk"),
    pytest.param(change_needs_the_disk, HUNG, "changes/stale", id="no drain at the peer of a hung disk"),
    pytest.param(success_does_not_wait_for_the_disk, HUNG, "disk/lost", id="early success"),
    pytest.param(repeat_succeeds_as_it_changes_nothing, FULL, "disk/lost", id="early success of a repeat"),
    pytest.param(failed_write_is_not_retried, REPEATED, "disk/lost", id="lost despite a repeat"),
    pytest.param(failed_write_is_not_retried, RECOVERED, "changes/stale", id="lost despite the recovery"),
    pytest.param(response_waits_for_the_disk, HUNG, "disk/response", id="late response"),
    pytest.param(error_has_another_code, FULL, "disk/response", id="wrong error"),
    pytest.param(start_needs_the_disk, FULL, "disk/start", id="no start"),
    pytest.param(always_ready, HUNG, "disk/readiness", id="ready"),
    pytest.param(readiness_blames_something_else, FULL, "disk/readiness", id="unready for another reason"),
    pytest.param(findings_are(), HUNG, "disk/status", id="no finding"),
    pytest.param(node_never_recovers, RECOVERED, "disk/recovery", id="no recovery"),
    pytest.param(tag_succeeds_although_its_write_failed, LONG_PAUSE, "disk/lost", id="success of an overdue write"),
    pytest.param(tag_fails_although_it_is_stored, SHORT_PAUSE, "disk/phantom", id="failed change after a restart"),
    pytest.param(token_is_not_listed, SHORT_PAUSE, "disk/effect", id="success without an effect"),
]


@pytest.mark.long
@pytest.mark.parametrize(("plant", "history", "rule"), DEFECTS)
def test_planted_defect_is_caught(monkeypatch, plant, history, rule):
    plant(monkeypatch.setattr)
    assert rule in broken_rules(history, until_rule=rule)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("history", "is_undone"),
    [(FULL, True), (HUNG, True), (REPEATED, False), (RECOVERED, False), (UNDONE_DEPLOY, True)],
    ids=["full", "hung", "repeated", "recovered", "undone deploy"],
)
def test_history_is_clean_without_the_defect(history, is_undone):
    result = run(history)
    assert not result.violations
    assert result.counts["changes that were not stored"]
    assert ("changes that a restart undid" in result.counts) == is_undone


@pytest.mark.slow
@pytest.mark.parametrize(
    ("history", "outcome"),
    [(SHORT_PAUSE, "attempts that succeeded"), (LONG_PAUSE, "attempts that were not stored")],
    ids=["short", "long"],
)
def test_pause_is_clean_without_the_defect(history, outcome):
    result = run(history)
    assert not result.violations
    assert result.counts[outcome] == result.counts["attempts checked after a restart"] == 3


@pytest.mark.slow
@pytest.mark.parametrize("milliseconds", range(9_925, 10_600, 100))
def test_responses_are_true_when_a_shared_write_ends_around_the_limit(milliseconds):
    result = run(paused_for(milliseconds))
    assert not result.violations
    assert result.counts["attempts checked after a restart"] == 3


@pytest.mark.slow
def test_findings_about_a_disk_leave_a_run_repeatable():
    history = "lan 1; fill-disk n1; register n1; wait 5; repair-disk n1"
    assert run(history).digest == run(history).digest


@pytest.mark.slow
def test_random_history():
    result = HistoryTrial.of(CI_SEED, disk_history(CI_SEED)).run()
    assert not result.violations
    assert result.counts["starts during a disk fault"]


def test_twenty_seeds_cover_every_fault_drain_and_exit():
    operations = {step.operation for seed in range(1, 21) for step in disk_history(seed).steps}
    drains = {Operation.ENTER_MAINTENANCE, Operation.DEREGISTER, Operation.DEREGISTER_ALL, Operation.UNDEPLOY}
    assert operations >= {*DISK_OPERATIONS, *drains, Operation.STOP, Operation.CRASH, Operation.LOSE}


@simulated(nodes=2)
async def test_disk_fault_affects_only_its_machine(cluster):
    n1, n2 = cluster.machines
    limit = resource.getrlimit(resource.RLIMIT_FSIZE)
    n1.disk.fill()
    assert (await n1.http(MAINTENANCE, "PUT", {"enabled": True})).status == 500
    assert (await n2.http(MAINTENANCE, "PUT", {"enabled": True})).status == 200
    assert resource.getrlimit(resource.RLIMIT_FSIZE) == limit
    n1.disk.hang()  # the simulation ends nevertheless
    assert (await n1.http(MAINTENANCE, "PUT", {"enabled": False})).status == 500
