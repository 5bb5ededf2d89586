"""The oracle catches a cluster that pages more or less than its expectations and maintenance ask for."""

import pytest

from shoal.simulations.histories.expectations import ANYWHERE, NEVER, resolve
from shoal.simulations.operations import Machine
from tests.simulations.operations.planted import broken_rules, findings_are, rewrite, run

PLANNED_HOST_HAS_FAILED = {
    "kind": "member-failed",
    "severity": "warning",
    "summary": "n2 failed.",
    "members": ["n2"],
    "services": [],
}


def expectations_are_ignored(patch):
    http = Machine.http

    async def ignore_writes(self, target, method="GET", body=None):
        is_expectation = target.startswith("/v1/cluster/expectations/")
        return await http(self, "/readyz") if is_expectation else await http(self, target, method, body)

    patch(Machine, "http", ignore_writes)


def exported_verdicts_ignore_expectations(patch):
    verdict = b'\nshoal_service_down{datacenter="dc1",service="web"} 1\n'
    rewrite(patch, "/metrics", lambda body: body + verdict)


DEFECTS = [
    (expectations_are_ignored, "lan 1 drill; expect-never web n1", "drill/listed"),
    (exported_verdicts_ignore_expectations, "lan 1 drill; expect-never w* n1", "drill/ignored"),
    (findings_are(PLANNED_HOST_HAS_FAILED), "lan 2; enter-maintenance n2; wait 2; lose n2", "maintenance/finding"),
]


@pytest.mark.long
@pytest.mark.parametrize(("plant", "history", "rule"), DEFECTS)
def test_planted_defect_is_caught(monkeypatch, plant, history, rule):
    plant(monkeypatch.setattr)
    assert rule in broken_rules(history)


@pytest.mark.slow
def test_drill_ends_maintenance_and_pages_once_for_a_service_that_is_expected_anywhere():
    result = run("lan 2 drill dc2=n2; expect-anywhere web n1; expect-never svc-n1 n2; enter-maintenance n2")
    assert not result.violations
    assert result.counts["services in drills"] == 2  # web in the whole cluster, and svc-n2


@pytest.mark.slow
def test_finding_is_true_if_no_node_can_know_of_the_maintenance():
    assert not run("local 4; split n4; enter-maintenance n4; wait 60").violations


@pytest.mark.slow
def test_finding_is_true_for_a_host_that_ends_just_after_its_maintenance():
    assert not run("lan 2; enter-maintenance n2; exit-maintenance n2; scale-down n2").violations


@pytest.mark.parametrize(
    ("settings", "possible"),
    [
        ({"a*": [NEVER]}, {None}),
        ({"w*": [NEVER]}, {NEVER}),
        ({"w*": [NEVER, None]}, {NEVER, None}),
        ({"w*": [NEVER], "web": [ANYWHERE]}, {ANYWHERE}),
        ({"w*": [NEVER], "web": [ANYWHERE, None]}, {ANYWHERE, NEVER}),
    ],
)
def test_prefix_applies_only_if_the_service_may_have_no_expectation_of_its_own(settings, possible):
    assert resolve(settings, "web") == possible
