"""The oracle catches a replaced host that takes its name back."""

import pytest

from shoal.node.cluster import absence
from shoal.node.cluster.replacement import Replacement
from shoal.simulations.histories.generate import generate
from shoal.simulations.histories.history import Operation
from shoal.simulations.histories.turnover_episodes import turnover_history
from tests.simulations.operations.planted import broken_rules, findings_are, run

pytestmark = pytest.mark.slow

REPLACED = "lan 2; recreate n2; wait 10; skip-days 1; boot-old n2"
BOOTS = "boots of a replaced host"


@pytest.mark.parametrize(
    ("history", "boots"),
    [(REPLACED, 2), ("lan 2; leave n2; recreate n2; wait 10; boot-old n2", 2), ("lan 2; recreate n2; boot-old n2", 0)],
)
def test_promise_is_kept_where_it_applies(history, boots):
    result = run(history)
    assert not result.violations
    assert result.counts.get(BOOTS, 0) == boots


def test_host_that_never_yields_is_caught(monkeypatch):
    monkeypatch.setattr(absence.Absence, "may_be_replacement", lambda *_: False)
    assert {"replaced/name", "replaced/listed", "replaced/ready"} <= broken_rules(REPLACED, "replaced/name")


def test_host_that_yields_only_after_its_greeting_is_caught(monkeypatch):
    async def skip(*_):
        pass

    monkeypatch.setattr(Replacement, "check_before_start", skip)
    assert "replaced/listed" in broken_rules(REPLACED, "replaced/listed")


def test_status_without_the_replacement_is_caught(monkeypatch):
    findings_are()(monkeypatch.setattr)
    assert "replaced/unnamed" in broken_rules(REPLACED, "replaced/unnamed")


def test_some_generated_histories_boot_an_old_disk():
    histories = [generate(seed, turnover_history) for seed in range(20)]
    assert {any(step.operation is Operation.BOOT_OLD for step in one.steps) for one in histories} == {False, True}
