"""A failure never improves the status of a check, whatever its thresholds and its history."""

from dataclasses import replace
from random import Random

import pytest
import trio

from shoal.node.services.checks.result import CheckResult
from shoal.protocol.catalog.check import CheckStatus
from tests.node.service_fixture import WEB, ServiceFixture, tcp

PASSING, WARNING, CRITICAL = CheckStatus
STATUSES = {"P": PASSING, "W": WARNING, "C": CRITICAL}
SLOW_TO_RECOVER = tcp(
    "c", interval_s=1.0, success_before_passing=3, failures_before_warning=1, failures_before_critical=3
)


@pytest.fixture
async def fixture(tmp_path, nursery, monkeypatch):
    made = ServiceFixture(tmp_path / "d", nursery, monkeypatch)
    yield made
    made.stop()


async def run_once(fixture, registry, status):
    """Let the check run with this result, and return its status afterward."""
    fixture.outcomes["c"] = CheckResult(status, "")
    count = len(fixture.runs)
    while len(fixture.runs) == count:
        await trio.sleep(0.25)
    return registry.checks()["c"].status


async def test_a_failure_during_recovery_leaves_the_check_critical(autojump_clock, fixture):
    registry = await fixture.start()
    await registry.register_check(SLOW_TO_RECOVER)
    shown = [await run_once(fixture, registry, STATUSES[letter]) for letter in "PCCCPCCPPPC"]
    assert shown == [STATUSES[letter] for letter in "PWWCCCCCCPW"]


async def test_a_restored_critical_status_outlasts_a_failure(autojump_clock, fixture):
    registry = await fixture.start()
    await registry.register_check(SLOW_TO_RECOVER)
    await run_once(fixture, registry, CRITICAL)
    await fixture.end()
    fixture.outcomes["c"] = CheckResult(PASSING, "")
    registry = await fixture.start()
    await trio.sleep(0.001)
    assert await run_once(fixture, registry, CRITICAL) is CRITICAL


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(3))
async def test_no_failure_improves_a_status(autojump_clock, fixture, seed):
    rng = Random(seed)

    def redefine():
        critical = rng.randint(0, 4)
        return replace(
            SLOW_TO_RECOVER,
            success_before_passing=rng.randint(0, 4),
            failures_before_warning=rng.randint(0, critical),
            failures_before_critical=critical,
        )

    registry = await fixture.start()
    definition = SLOW_TO_RECOVER
    for step in range(200):
        if rng.random() < 0.04:
            definition = redefine()
        if step == 0 or rng.random() < 0.15:
            initial = rng.choice(list(CheckStatus))
            await registry.register_service(
                replace(WEB, port=rng.choice((80, 81))), [replace(definition, status=initial)]
            )
        if rng.random() < 0.02:
            await fixture.end()
            registry = await fixture.start()
        before = registry.checks()["c"].status
        result = rng.choice((PASSING, WARNING, CRITICAL, CRITICAL))
        after = await run_once(fixture, registry, result)
        if result is CRITICAL:
            assert after in {PASSING: CheckStatus, WARNING: (WARNING, CRITICAL), CRITICAL: (CRITICAL,)}[before], step
