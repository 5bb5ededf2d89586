"""Check results survive a short restart of the agent, but not a reboot, a long outage or a changed definition."""

from dataclasses import replace

import pytest
import trio

from shoal.node.config.config import Definitions
from shoal.node.services.checks.result import CheckResult
from shoal.protocol.catalog.check import Check, CheckStatus
from shoal.protocol.catalog.definition import CheckDefinition
from tests.node.service_fixture import WEB, ServiceFixture
from tests.support.saving import execute

PASSING, WARNING, CRITICAL = CheckStatus
BASE = CheckDefinition("c", "c", service_id=WEB.id, interval_s=20.0)
TCP, TTL = replace(BASE, tcp="db:1"), replace(BASE, ttl_s=3.0).checked()
KINDS = [
    TCP,
    TTL,
    replace(BASE, http="http://db/"),
    replace(BASE, grpc="db:1"),
    replace(BASE, args=("true",)),
    replace(BASE, args=("true",), docker_container="db"),
    replace(BASE, alias_node="db").checked(),
]


class HealthyTarget:
    async def follow(self, definition, report):
        report(CheckResult(PASSING, ""))


@pytest.fixture
async def fixture(tmp_path, monkeypatch, nursery):
    fixture = ServiceFixture(tmp_path / "d", nursery, monkeypatch)
    fixture.scripts_enabled = True
    yield fixture
    fixture.stop()


async def run_for_a_while(fixture, definition, *, is_configured=False):
    if is_configured:
        fixture.definitions = Definitions((WEB,), (definition,))
    registry = await fixture.start()
    registry._results._runner.aliases = HealthyTarget()
    if not is_configured:
        await registry.register_service(WEB, [definition])
    await trio.sleep(300)
    if definition.ttl_s:
        await registry.update_ttl("c", PASSING, "")
    return registry


async def restart(fixture, down_s=5):
    """Kill and start the node, and return the statuses that it publishes right away."""
    fixture.stop()
    await trio.sleep(down_s)
    fixture.news.clear()
    await fixture.start()
    await trio.sleep(0.001)
    return list(dict.fromkeys(Check.decode("c", value).status for key, value in fixture.news if key == b"cc"))


@pytest.mark.parametrize("is_configured", [False, True])
@pytest.mark.parametrize("definition", KINDS, ids=lambda one: one.kind.value)
async def test_healthy_check_stays_healthy(autojump_clock, fixture, definition, is_configured):
    await run_for_a_while(fixture, definition, is_configured=is_configured)
    assert await restart(fixture) == [PASSING]
    await fixture.end()
    assert await restart(fixture) == [PASSING]


@pytest.mark.parametrize(("threshold", "published"), [(0, [PASSING, CRITICAL]), (2, [PASSING])])
async def test_check_runs_at_once_and_keeps_its_threshold(autojump_clock, fixture, threshold, published):
    await run_for_a_while(fixture, replace(TCP, failures_before_critical=threshold))
    fixture.outcomes["c"] = CheckResult(CRITICAL, "")
    assert await restart(fixture) == published
    assert await restart(fixture) == published[-1:]


async def test_long_outage_discards_the_result(autojump_clock, fixture):
    await run_for_a_while(fixture, TCP)
    assert await restart(fixture, 100) == [CRITICAL, PASSING]


@pytest.mark.parametrize("definition", [TCP, TTL])
async def test_reboot_discards_the_result(autojump_clock, fixture, monkeypatch, definition):
    await run_for_a_while(fixture, definition)
    monkeypatch.setattr("shoal.node.storage.services.boot_id", lambda: "another")
    assert (await restart(fixture))[0] is CRITICAL


@pytest.mark.parametrize(
    ("service", "check"),
    [(WEB, replace(TCP, tcp="db:2")), (replace(WEB, port=2), TCP), (replace(WEB, socket_path="/a"), TCP)],
)
async def test_changed_file_starts_afresh(autojump_clock, fixture, service, check):
    await run_for_a_while(fixture, TCP, is_configured=True)
    fixture.definitions = Definitions((service,), (check,))
    assert await restart(fixture) == [CRITICAL, PASSING]


async def test_result_of_a_replaced_definition_is_not_restored(autojump_clock, fixture):
    registry = await run_for_a_while(fixture, TCP)
    await registry.register_check(replace(TCP, tcp="db:2"))
    assert await restart(fixture) == [CRITICAL, PASSING]


async def test_ttl_that_expired_before_the_restart_stays_critical(autojump_clock, fixture):
    await run_for_a_while(fixture, TTL)
    await trio.sleep(3.1)
    assert await restart(fixture) == [CRITICAL]


async def test_checks_of_an_earlier_release_run_before_they_are_published(autojump_clock, fixture):
    await run_for_a_while(fixture, TCP)
    await execute(fixture.store, ("DELETE FROM meta", ()), ("DELETE FROM check_states", ()))
    assert await restart(fixture) == [PASSING]


async def test_stored_output_of_an_earlier_release_is_masked(autojump_clock, fixture):
    url = "http://s3cret@db/?token=s3cret"
    fixture.outcomes["c"] = CheckResult(PASSING, f"HTTP GET {url}: 200 OK Output: ")
    await run_for_a_while(fixture, replace(BASE, http=url))
    fixture.outcomes.clear()
    await restart(fixture)
    outputs = [Check.decode("c", value).output for key, value in fixture.news if key == b"cc"]
    assert outputs[0] == "HTTP GET http://***@db/?***: 200 OK Output: "


@pytest.mark.parametrize(
    ("stored", "output", "shown"),
    [
        (
            replace(BASE, http="http://db/9fK2mQ7xLp0aZr4T/up", headers=(("Authorization", ("Bearer s3cret",)),)),
            "HTTP GET http://db/9fK2mQ7xLp0aZr4T/up: 200 OK Output: s3cret",
            "HTTP GET http://db/***/up: 200 OK Output: ***",
        ),
        (
            replace(BASE, http=f"http://db/{WEB.name}/ok/sesame"),
            f"HTTP GET http://db/{WEB.name}/ok/sesame: 200 OK Output: ok",
            f"HTTP GET http://db/{WEB.name}/***/***: 200 OK Output: ok",
        ),
        (KINDS[2], 'Get "http://other/ping/sesame": EOF', 'Get "http://other/ping/***": EOF'),
        (KINDS[-1], 'Aliased check "up" failing: s3cret', 'Aliased check "up" failing: '),
    ],
    ids=["http", "words", "redirect", "alias"],
)
async def test_stored_output_loses_the_keys_of_paths_and_headers(autojump_clock, fixture, stored, output, shown):
    await run_for_a_while(fixture, stored)
    await execute(fixture.store, ("INSERT OR REPLACE INTO check_states VALUES ('c', 'passing', ?, 0.0)", (output,)))
    fixture.outcomes.clear()
    await restart(fixture)
    outputs = [Check.decode("c", value).output for key, value in fixture.news if key == b"cc"]
    assert outputs[0] == shown


@pytest.mark.parametrize("container", ["", "db"], ids=["script", "docker"])
async def test_program_check_stays_critical_while_scripts_are_disabled(autojump_clock, fixture, container):
    definition = replace(BASE, args=("true",), docker_container=container, interval_s=5.0, deregister_after_s=60.0)
    await run_for_a_while(fixture, definition)

    fixture.scripts_enabled = False
    fixture.runs.clear()
    for wait_s in (600, 1):
        registry = await fixture.start()
        assert registry.check("c").status is CheckStatus.CRITICAL
        await trio.sleep(wait_s)
        check = registry.check("c")
        assert (check.status, fixture.runs, list(registry.services())) == (CheckStatus.CRITICAL, [], [WEB.id])
        assert "enable_script_checks" in check.output
        assert "enable_script_checks" in registry.reason(check)

    fixture.scripts_enabled = True
    registry = await fixture.start()
    assert registry.check("c").status is CheckStatus.CRITICAL  # its last result is from before the pause
    await trio.sleep(1)
    assert registry.check("c").status is PASSING


async def test_disabled_check_runs_once_a_file_defines_it(autojump_clock, fixture):
    definition = replace(BASE, args=("true",), interval_s=5.0)
    await run_for_a_while(fixture, definition)
    fixture.scripts_enabled = False
    fixture.local_scripts_enabled = True
    registry = await fixture.start()
    await trio.sleep(10)
    assert registry.check("c").status is CheckStatus.CRITICAL
    await registry.configure(Definitions((WEB,), (definition,)))
    await trio.sleep(10)
    assert registry.check("c").status is PASSING


async def test_disabled_check_can_be_deregistered(autojump_clock, fixture):
    await run_for_a_while(fixture, replace(BASE, args=("true",), interval_s=5.0))
    fixture.scripts_enabled = False
    assert await (await fixture.start()).deregister_check("c")
    assert (await fixture.start()).checks() == {}
