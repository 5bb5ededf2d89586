"""Services and checks of the configuration's files beside those that others registered, across restarts."""

from collections.abc import AsyncIterator
from dataclasses import replace
from pathlib import Path

import pytest
import trio
from trio.testing import MockClock

from shoal.node.config.config import Definitions
from shoal.node.services import inventory
from shoal.protocol.catalog.check import CheckStatus
from shoal.protocol.catalog.service import Service
from shoal.protocol.error import InvalidRequest
from tests.node.service_fixture import WEB, ServiceFixture, tcp, ttl

PASSING, _, CRITICAL = CheckStatus
UP = ttl("up", service_id="web1")
DB = Service("db", "db")


@pytest.fixture
async def fixture(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, nursery: trio.Nursery
) -> AsyncIterator[ServiceFixture]:
    """Return a data directory whose configuration defines a service with a check."""
    fixture = ServiceFixture(tmp_path / "d", nursery, monkeypatch)
    fixture.definitions = Definitions((WEB,), (UP,))
    yield fixture
    fixture.stop()


async def test_configured_services_follow_the_files_at_each_start(
    autojump_clock: MockClock, fixture: ServiceFixture
) -> None:
    """A start adds and removes services as the files do, and keeps what others registered."""
    registry = await fixture.start()
    await registry.register_service(DB)
    assert list(registry.services()) == ["web1", "db"]
    fixture.definitions = Definitions((Service("api", "api"),), (tcp("port"),))
    registry = await fixture.start()
    assert list(registry.services()) == ["db", "api"]
    assert list(registry.checks()) == ["port"]
    fixture.definitions = Definitions()
    registry = await fixture.start()
    assert (list(registry.services()), registry.checks()) == (["db"], {})


async def test_configured_service_that_was_deregistered_returns(
    autojump_clock: MockClock, fixture: ServiceFixture
) -> None:
    """A service of a file that somebody deregisters is back after a reload, and after a start."""
    registry = await fixture.start()
    await registry.deregister_service("web1")
    assert await registry.configure(fixture.definitions) == ("service web1: added",)
    await registry.deregister_service("web1")
    assert list((await fixture.start()).services()) == ["web1"]


async def test_configured_check_keeps_status_and_time(autojump_clock: MockClock, fixture: ServiceFixture) -> None:
    """A reload neither restarts the time of a TTL check, nor changes its status; a restart begins as the file says."""
    registry = await fixture.start()
    await registry.update_ttl("up", PASSING, "fine")
    await trio.sleep(6)
    assert await registry.configure(fixture.definitions) == ()
    assert registry.checks()["up"].status is PASSING
    await trio.sleep(6)
    assert registry.checks()["up"].status is CRITICAL
    fixture.definitions = Definitions((WEB,), (replace(UP, status=PASSING),))
    assert await registry.configure(fixture.definitions) == ("check up: changed",)
    assert (await fixture.start()).checks()["up"].status is PASSING


async def test_configured_check_may_move_to_another_service(autojump_clock: MockClock, fixture: ServiceFixture) -> None:
    """A check whose service is removed stays if another definition has its id; maintenance goes with the service."""
    registry = await fixture.start()
    await registry.set_maintenance("web1", enabled=True, reason="disk")
    changes = await registry.configure(Definitions((DB,), (replace(UP, service_id="db"),)))
    assert set(changes) == {"service web1: removed", "service db: added"}
    assert {id: check.service_id for id, check in registry.checks().items()} == {"up": "db"}


async def test_configured_services_beyond_the_quota_change_nothing(
    autojump_clock: MockClock, fixture: ServiceFixture, monkeypatch: pytest.MonkeyPatch
) -> None:
    """If files and others together have too many, nothing changes; a replacement of equal number fits."""
    registry = await fixture.start()
    await registry.register_service(DB)
    monkeypatch.setattr(inventory, "_LIMITS", (("services", 2), *inventory._LIMITS[1:]))
    with pytest.raises(InvalidRequest, match=r"this node would have 3 services \(the limit is 2\)"):
        await registry.configure(Definitions((WEB, Service("api", "api"))))
    assert list(registry.services()) == ["web1", "db"]
    assert await registry.configure(Definitions((Service("api", "api"),))) == (
        "service web1: removed",
        "service api: added",
    )
