"""When a change of a check's output alone is published."""

from dataclasses import replace

import pytest
import trio

from shoal.node.config.config import Definitions
from shoal.node.services.checks.result import CheckResult
from shoal.protocol.catalog.check import CheckStatus, check_key
from tests.node.service_fixture import WEB, ServiceFixture, tcp, ttl

PASSING, WARNING, CRITICAL = CheckStatus
DAY_S = 86_400.0


@pytest.fixture
async def fixture(tmp_path, monkeypatch, nursery):
    fixture = ServiceFixture(tmp_path / "d", nursery, monkeypatch)
    yield fixture
    fixture.stop()


def output(fixture):
    return fixture.published_check("c").output


@pytest.mark.parametrize(
    ("interval_s", "status", "expected_s"),
    [(300, PASSING, 300), (60, PASSING, 60), (0, PASSING, 10), (300, WARNING, 10), (300, CRITICAL, 10)],
)
async def test_the_newest_output_is_published_after_the_interval(
    autojump_clock, fixture, interval_s, status, expected_s
):
    fixture.check_update_interval = interval_s
    registry = await fixture.start()
    await registry.register_check(ttl("c", DAY_S, status=WARNING if status is CRITICAL else CRITICAL))
    await registry.update_ttl("c", status, "first")
    for published in ("first", "newest after first"):
        await registry.update_ttl("c", status, "overtaken")
        await trio.sleep(expected_s - 1)
        await registry.update_ttl("c", status, f"newest after {published}")
        assert (output(fixture), registry.check("c").output) == (published, f"newest after {published}")
        await trio.sleep(1.001)
        assert output(fixture) == f"newest after {published}"


async def test_a_new_status_replaces_a_held_output_at_once(autojump_clock, fixture):
    registry = await fixture.start()
    await registry.register_check(ttl("c", DAY_S))
    for status, text in ((PASSING, "1"), (PASSING, "held"), (CRITICAL, "down")):
        await registry.update_ttl("c", status, text)
    assert output(fixture) == "down"
    await registry.update_ttl("c", CRITICAL, "still down")
    await trio.sleep(11)
    assert output(fixture) == "still down"
    await trio.sleep(600)
    assert output(fixture) == "still down"


async def test_the_first_result_is_not_held_behind_an_empty_output(autojump_clock, fixture):
    registry = await fixture.start()
    await registry.register_check(ttl("c", DAY_S, status=PASSING))
    for text in ("1", "2"):
        await registry.update_ttl("c", PASSING, text)
    await trio.sleep(11)
    assert output(fixture) == "2"
    await registry.update_ttl("c", PASSING, "3")
    await trio.sleep(200)
    assert output(fixture) == "2"


@pytest.mark.parametrize("cause", ["restart", "new target"])
async def test_the_first_result_is_not_held_behind_an_outdated_one(autojump_clock, fixture, cause):
    registry = await fixture.start()
    await registry.register_check(tcp("c"))
    await trio.sleep(11)
    fixture.outcomes["c"] = CheckResult(PASSING, "newer")
    await trio.sleep(11)
    assert output(fixture) == "fine"
    fixture.outcomes["c"] = CheckResult(PASSING, "newest")
    await (fixture.start() if cause == "restart" else registry.register_check(tcp("c", tcp="10.0.0.2:80")))
    await trio.sleep(11)
    assert output(fixture) == "newest"


async def test_registering_again_neither_releases_nor_postpones_a_held_output(autojump_clock, fixture):
    registry = await fixture.start()
    check = ttl("c", DAY_S)
    await registry.register_service(WEB, [check])
    await registry.update_ttl("c", PASSING, "first")
    fixture.news.clear()
    for number in range(14):
        await trio.sleep(20)
        await registry.register_service(WEB, [check], token_id=f"token-{number}")
        await registry.configure(Definitions((WEB,), (replace(check, service_id=WEB.id),)))
        await registry.update_ttl("c", PASSING, str(number))
    assert fixture.news == []
    await trio.sleep(21)
    assert ([key for key, _ in fixture.news], output(fixture)) == ([check_key("c")], "13")
