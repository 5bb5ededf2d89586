"""The oracle catches what a bystander's trouble may do to the other hosts, and the drill catches a disarmed alarm.

The defects are planted in what a machine does or says, so they do not depend on how the product records losses.
"""

import pytest

from shoal.simulations.operations import Machine
from tests.simulations.operations.planted import broken_rules, findings_are, rewrite, run

pytestmark = pytest.mark.slow

RETIRE = "lan 4 ephemeral=n3 bystander=n4; deregister-all n3; wait 6; lose n3; wait 12"
LEAVE = "lan 4 bystander=n4; leave n3; wait 12"
DIE = "lan 4 reap-after=120 ephemeral=n3 bystander=n4; lose n3; wait 106"
DRILL = "lan 1 drill"


def exported_verdicts_are_zero(patch):
    rewrite(patch, "/metrics", lambda body: body.replace(b'"} 1', b'"} 0'))


def exported_verdicts_are_one(patch):
    rewrite(patch, "/metrics", lambda body: body.replace(b'"} 0', b'"} 1'))


def nothing_is_exported(patch):
    rewrite(patch, "/metrics", lambda _: b"")


def a_leave_is_a_power_cut(patch):
    patch(Machine, "leave", Machine.lose)


def deregistrations_are_ignored(patch):
    http = Machine.http

    async def ignore_deletes(self, target, method="GET", body=None):
        return await http(self, "/readyz") if method == "DELETE" else await http(self, target, method, body)

    patch(Machine, "http", ignore_deletes)


def dns_denies_a_running_service(patch):
    resolve = Machine.resolve

    async def resolve_wrongly(self, question, kind="A"):
        return await resolve(self, question.replace("svc-n2", "nothing"), kind)

    patch(Machine, "resolve", resolve_wrongly)


RETIRED_HOST_HAS_FAILED = {
    "kind": "member-failed",
    "severity": "warning",
    "summary": "n3 failed.",
    "members": ["n3"],
    "services": [],
}
DEFECTS = [
    (deregistrations_are_ignored, RETIRE, {"bystander/revived", "bystander/paged"}),
    (a_leave_is_a_power_cut, LEAVE, {"bystander/revived", "bystander/paged"}),
    (exported_verdicts_are_one, LEAVE, {"bystander/paged"}),
    (dns_denies_a_running_service, LEAVE, {"bystander/dropped"}),
    (findings_are(RETIRED_HOST_HAS_FAILED), LEAVE, {"bystander/finding"}),
    (findings_are(), DIE, {"bystander/silenced"}),
    (findings_are(), DRILL, {"drill/status"}),
    (exported_verdicts_are_zero, DRILL, {"drill/exported"}),
    (nothing_is_exported, DRILL, {"drill/exported"}),
]


@pytest.mark.long
@pytest.mark.parametrize(("plant", "history", "rules"), DEFECTS)
def test_planted_defect_is_caught(monkeypatch, plant, history, rules):
    plant(monkeypatch.setattr)
    assert broken_rules(history) >= rules


@pytest.mark.parametrize("history", [RETIRE, LEAVE, DIE])
def test_history_is_clean_without_the_defect(history):
    assert not broken_rules(history)


def test_drill_covers_every_service_in_each_datacenter():
    result = run("lan 2 drill dc2=n2")
    assert not result.violations
    assert result.counts["services in drills"] == 4


@pytest.mark.parametrize(
    "history",
    [
        pytest.param("lan 4 bystander=n4; split n3; deregister-all n3; wait 6; lose n3; wait 12", id="deregistration"),
        pytest.param("lan 5 bystander=n5; lose n4; wait 12; prune n3; lose n3; wait 12", id="prune"),
    ],
)
def test_nothing_is_promised_about_a_change_that_could_not_spread(history):
    assert not broken_rules(history)
