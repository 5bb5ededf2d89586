"""Reports of changes to services and checks. `test_catalog_model` checks that they add up to the listings."""

from dataclasses import replace

import pytest
import trio
import trio.testing

from shoal.node.events.event import ServiceChange
from shoal.node.services.catalog import Catalog
from shoal.node.services.changes import LOAD_CHANGES_MIN, LOAD_POLL_S
from shoal.node.services.publisher import ServicePublisher
from shoal.protocol.catalog.check import Check, CheckStatus
from shoal.protocol.catalog.service import Service
from shoal.protocol.ulid import format_ulid
from tests.node.catalog_feed import FedNode
from tests.protocol.swim.bench import FIRST, PEER, SUBJECT
from tests.protocol.wire.fact_sample import sign_fact

PASSING, CRITICAL = CheckStatus.PASSING, CheckStatus.CRITICAL


class Rig(FedNode):
    """A catalog that receives what the publisher of another member sends."""

    def __init__(self):
        super().__init__()
        self.changes, self.sent, self.version = [], [], 0
        self.catalog = Catalog(self.engine.membership, 1, on_change=self.changes.append)
        self.publisher = ServicePublisher(self._publish)
        self.receive(SUBJECT.record(FIRST, name="other"))

    def _publish(self, key, value, metadata=b""):
        self.version += 1
        self.sent.append(replace(sign_fact(SUBJECT, key, self.version, value or b""), metadata=metadata))

    def register(self, port=80, status=PASSING, name="up"):
        self.publisher.put_check(Check("up", name, status, output="ok", service_id="web1"))
        self.publisher.put_service(Service("web1", "web", port=port))
        for step in self.publisher.flush():
            step()

    async def reports(self, *statements):
        """Deliver statements, by default all that were published, and return a summary of the new reports."""
        self.receive(*(statements or self.sent))
        await trio.testing.wait_all_tasks_blocked()
        changes, self.changes[:] = list(self.changes), []
        assert all(one.node == "other" for one in changes)
        return [
            one.kind.name if isinstance(one, ServiceChange) else (one.check.id, one.previous, one.status)
            for one in changes
        ]


@pytest.fixture
async def rig(nursery):
    rig = Rig()
    nursery.start_soon(rig.catalog.run)
    return rig


def load(rig, batch):
    """Deliver enough services to count as a load."""
    for number in range(LOAD_CHANGES_MIN):
        id = f"s{batch}-{number}"
        rig.catalog.apply_fact(SUBJECT.id, sign_fact(SUBJECT, b"s" + id.encode(), 1, Service(id, "db").encode()))


@pytest.mark.parametrize("ends_with", ["sync", "silence"])
async def test_reports_wait_for_the_end_of_a_load(nursery, autojump_clock, ends_with):
    rig, synced = Rig(), trio.Event()
    nursery.start_soon(rig.catalog.run, synced.is_set)
    for batch in range(4):
        load(rig, batch)
        await trio.sleep(LOAD_POLL_S * 0.6)
    assert not rig.changes
    if ends_with == "sync":
        synced.set()
    with trio.fail_after(LOAD_POLL_S * (1 if ends_with == "sync" else 2)):
        await rig.catalog.wait_reported()
    assert len(rig.changes) == 4 * LOAD_CHANGES_MIN


async def test_a_load_merges_no_changes(nursery, autojump_clock):
    rig = Rig()
    nursery.start_soon(rig.catalog.run, lambda: False)
    load(rig, 0)
    seen = []
    for port, status in ((80, PASSING), (81, CRITICAL), (81, PASSING)):
        rig.register(port, status)
        seen += await rig.reports()
    await rig.catalog.wait_reported()
    seen += await rig.reports()
    assert (seen.count("REGISTERED"), seen.count("UPDATED")) == (LOAD_CHANGES_MIN + 1, 1)
    checks = [one[1:] for one in seen if isinstance(one, tuple)]
    assert checks == [(None, PASSING), (PASSING, CRITICAL), (CRITICAL, PASSING)]


async def test_only_visible_changes_are_reported(rig):
    rig.register()
    assert await rig.reports() == ["REGISTERED", ("up", None, PASSING)]
    rig.publisher.publish_all()
    rig.register(name="renamed")
    rig.catalog.rebuild()
    assert await rig.reports() == []
    rig.register(port=81, status=CRITICAL)
    assert await rig.reports() == ["UPDATED", ("up", PASSING, CRITICAL)]
    left = SUBJECT.record(FIRST + 1, name="other", has_left=True)
    assert await rig.reports(left) == ["DEREGISTERED", ("up", CRITICAL, None)]
    assert await rig.reports(PEER.revoke(SUBJECT.id)) == []


async def test_placeholder_is_reported_while_it_is_listed(rig):
    rig.register()
    check, service = rig.sent
    assert await rig.reports(service) == ["REGISTERED", ("_pending_checks:web1", None, CRITICAL)]
    assert await rig.reports(check) == [("up", None, PASSING), ("_pending_checks:web1", CRITICAL, None)]


async def test_failure_changes_serf_health_only(rig):
    rig.register()
    await rig.reports()
    accusation = PEER.accuse(SUBJECT.id, FIRST)
    assert await rig.reports(accusation) == []
    rig.wait(120.0)
    await trio.testing.wait_all_tasks_blocked()
    rig.changes[:] = [one for one in rig.changes if one.node_id == format_ulid(SUBJECT.id)]
    assert await rig.reports(accusation) == [("serfHealth", PASSING, CRITICAL)]
    assert await rig.reports(SUBJECT.record(FIRST + 1, name="other")) == [("serfHealth", CRITICAL, PASSING)]


async def test_small_batch_is_reported_at_its_end_without_intermediate_states(rig):
    await trio.testing.wait_all_tasks_blocked()
    rig.register()
    with rig.catalog.batch:
        rig.receive(*reversed(rig.sent))
        assert not rig.changes
    assert len(rig.changes) == 2
    assert await rig.reports() == ["REGISTERED", ("up", None, PASSING)]


async def test_large_batch_is_left_to_the_task(rig):
    await trio.testing.wait_all_tasks_blocked()
    with rig.catalog.batch:
        load(rig, 0)
    assert not rig.changes
    await trio.testing.wait_all_tasks_blocked()
    assert len(rig.changes) == LOAD_CHANGES_MIN
