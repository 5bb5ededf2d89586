"""Nomad's service list, event stream and log stream over a real catalog."""

import base64
import json
import logging
from contextlib import asynccontextmanager

import pytest
import trio
import trio.testing

from shoal.api.facade.tokens import Scope
from shoal.api.nomad import event, event_buffer
from shoal.protocol.catalog.check import CheckStatus
from tests.api.http_client import RawClient, fetch_app, make_app, serving
from tests.api.memory_node import MemoryNode, token_of
from tests.shoal.agent.catalog_harness import CatalogHarness

CRITICAL = CheckStatus.CRITICAL
OUTAGES = {
    "critical check": (
        lambda harness: harness.put_check(1, "c", CRITICAL, "w"),
        lambda harness: harness.put_check(1, "c", CheckStatus.PASSING, "w"),
    ),
    "failure": (lambda h: h.fail(1), lambda h: h.put_member(1, "n2")),
    "node maintenance": (
        lambda h: h.put_check(1, "_node_maintenance", CRITICAL),
        lambda h: h.remove_check(1, "_node_maintenance"),
    ),
    "service maintenance": (
        lambda h: h.put_check(1, "_service_maintenance:w", CRITICAL, "w"),
        lambda h: h.remove_check(1, "_service_maintenance:w"),
    ),
}


@pytest.fixture(autouse=True)
def no_pace(monkeypatch):
    monkeypatch.setattr(event, "PACE_S", 0.0)


@pytest.fixture
def harness():
    harness = CatalogHarness()
    harness.put_member(1, "n2")
    harness.put_service(1, "w", "web")
    return harness


class Stream:
    """The lines of a chunked response."""

    def __init__(self, client):
        self.client = client

    async def read(self):
        """Return the next JSON line; None at the end of the response."""
        while line := await self.client.read_until(b"\n"):
            if line.startswith(b"{"):
                return json.loads(line)
            if line == b"0\r\n":
                break
        return None

    async def events(self):
        while not (frame := await self.read()):
            assert frame is not None
        return frame["Events"]

    async def types(self):
        return [one["Type"] for one in await self.events()]


@asynccontextmanager
async def streaming(app, target, shutdown=None, header=""):
    with trio.fail_after(10):
        async with serving(app, shutdown) as address:
            client = await RawClient.connect(address)
            async with client.stream:
                await client.send(f"GET {target} HTTP/1.1\r\nHost: localhost\r\n{header}\r\n".encode())
                assert (await client.read_until(b"\r\n\r\n")).startswith(b"HTTP/1.1 200")
                yield Stream(client)


@pytest.mark.parametrize("path", ["/v1/services", "/v1/service/web"])
@pytest.mark.parametrize("outage", OUTAGES)
async def test_unavailable_instances_are_left_out_and_queries_wake(harness, outage, path, autojump_clock):
    app = harness.apps()[1]

    async def change_soon(change):
        await trio.sleep(1)
        change(harness)

    response = await fetch_app(app, "GET", path)
    for change, count in zip(OUTAGES[outage], (0, 1), strict=True):
        async with trio.open_nursery() as nursery:
            nursery.start_soon(change_soon, change)
            with trio.fail_after(2):
                response = await fetch_app(app, "GET", f"{path}?index={response.headers['x-nomad-index']}")
        assert len(response.json) == count


async def test_warning_and_maintenance_of_another_service_change_nothing(harness):
    app = harness.apps()[1]
    before = await fetch_app(app, "GET", "/v1/services")
    harness.put_check(1, "c", CheckStatus.WARNING, "w")
    assert (await fetch_app(app, "GET", "/v1/services")).headers["x-nomad-index"] == before.headers["x-nomad-index"]
    harness.put_service(1, "d", "db")
    harness.put_check(1, "_service_maintenance:d", CRITICAL, "d")
    assert (await fetch_app(app, "GET", "/v1/services")).json == before.json


@pytest.mark.parametrize("outage", OUTAGES)
async def test_service_events_follow_the_list(harness, outage):
    app = harness.apps()[1]
    async with streaming(app, "/v1/event/stream?topic=Service:*") as stream:
        assert await stream.read() == {}
        (first,) = await stream.events()
        assert [first["Payload"]["Service"]] == (await fetch_app(app, "GET", "/v1/service/web")).json
        for change, kind in zip(OUTAGES[outage], ("ServiceDeregistration", "ServiceRegistration"), strict=True):
            change(harness)
            assert [(one["Type"], one["Key"]) for one in await stream.events()] == [(kind, first["Key"])]


async def test_node_events_are_in_every_namespace(harness):
    async with streaming(harness.apps()[1], "/v1/event/stream?namespace=other") as stream:
        assert await stream.types() == ["NodeRegistration"] * 2
        harness.put_check(1, "_node_maintenance", CRITICAL)
        assert await stream.types() == ["NodeEligibility"]
        harness.fail(1)
        assert [one["Payload"]["Node"]["Status"] for one in await stream.events()] == ["down"]
        harness.put_member(1, "n2", leaves=True)
        assert await stream.types() == ["NodeDeregistration"]


async def test_stream_filters_by_name_and_resumes_at_an_index(harness):
    app = harness.apps()[1]
    async with streaming(app, "/v1/event/stream?topic=Service:db&topic=Job") as stream:
        assert await stream.read() == {}
        harness.put_service(1, "d", "db")
        (registered,) = await stream.events()
        assert registered["Payload"]["Service"]["ServiceName"] == "db"
    harness.remove_service(1, "d")
    async with streaming(app, f"/v1/event/stream?index={registered['Index']}") as stream:
        assert await stream.events() == [registered]
        assert await stream.types() == ["ServiceDeregistration"]
    async with streaming(app, f"/v1/event/stream?index={1 << 60}") as stream:
        assert await stream.types() == ["ServiceDeregistration"]


async def test_reader_that_falls_behind_the_buffer_is_disconnected(harness, monkeypatch):
    monkeypatch.setattr(event_buffer, "EVENTS_MAX", 2)
    view = MemoryNode(1)
    view.catalog = harness.view
    streams = event.NomadEventStreams(view, None, None)
    everything = event.Subscription(frozenset({("*", "*")}), "*", "")
    slow, fast = (streams._follow(everything, 0, trio.Event(), lambda: True) for _ in range(2))
    assert await anext(slow) == await anext(fast)
    await anext(fast)
    for number in range(4):
        harness.put_service(1, f"s{number}", "db")
        assert len(json.loads(await anext(fast))["Events"]) == 1
    assert [line async for line in slow] == []
    await fast.aclose()


async def test_stream_sends_heartbeats_and_ends_with_the_server(harness, monkeypatch):
    monkeypatch.setattr(event, "HEARTBEAT_S", 0.02)
    shutdown = trio.Event()
    async with streaming(harness.apps()[1], "/v1/event/stream?topic=Job", shutdown) as stream:
        assert [await stream.read() for _ in range(3)] == [{}] * 3
        shutdown.set()
        while (frame := await stream.read()) is not None:
            assert frame == {}


async def test_each_topic_requires_its_scope_for_as_long_as_the_stream_lasts(monkeypatch):
    monkeypatch.setattr(event, "HEARTBEAT_S", 0.02)
    view = MemoryNode()
    app, token = make_app(view, acl=True), token_of(Scope.SERVICE_READ)
    for query in ("", "topic=Node", "topic=Service&topic=Node", "topic=*:web"):
        assert (
            await fetch_app(app, "GET", f"/v1/event/stream?{query}", headers={"X-Nomad-Token": token})
        ).status == 403
    async with streaming(app, "/v1/event/stream?topic=Service", header=f"X-Nomad-Token: {token}\r\n") as stream:
        assert await stream.read() == {}
        view.forget_token(token)
        while (frame := await stream.read()) is not None:
            assert frame == {}


@pytest.mark.parametrize(
    "target",
    [
        *("event/stream?index=x", "event/stream?topic=a:b:c", "agent/monitor?log_level=err", "agent/monitor?plain=x"),
        *("agent/monitor?log_json=x", "agent/monitor?node_id=n2", "agent/monitor?node_id=n1&server_id=n1"),
    ],
)
async def test_bad_stream_parameters_are_rejected(target):
    assert (await fetch_app(make_app(MemoryNode()), "GET", f"/v1/{target}")).status == 400


async def test_monitor_streams_frames_from_a_level_up():
    log = logging.getLogger("shoal.test")
    async with streaming(make_app(MemoryNode()), "/v1/agent/monitor?log_level=error&node_id=&server_id=n1") as stream:
        log.warning("hidden")
        log.error("shown")
        while not (frame := await stream.read()):
            pass
        (line,) = base64.b64decode(frame["Data"]).decode().splitlines()
        assert line.endswith("shown")
    async with streaming(make_app(MemoryNode()), "/v1/agent/monitor?plain=true&log_json=true") as stream:
        log.error("shown")
        assert (await stream.read())["@message"] == "shown"
    assert not [one for one in logging.getLogger("shoal").handlers if type(one).__name__ == "LogFollower"]
