"""The commands that send records: stream, query and monitor."""

import logging
import re

import trio

from shoal.api.facade.log import attach_to_log
from shoal.api.facade.messaging import UserEvent
from shoal.api.serf.session import Shared
from shoal.protocol.status import Status
from tests.api.memory_node import member_address
from tests.api.serf.client import connect


async def results(client, **body):
    """Run a query, and return its records up to `done`."""
    assert await client.call("query", body) == ""
    records = []
    while (record := await client.record())["Type"] != "done":
        records.append((record["Type"], record["From"], record["Payload"]))
    assert record["From"] == ""
    return sorted(records)


async def test_a_stream_sends_each_later_matching_event_once_until_stopped(autojump_clock, node):
    node.user_event(2, "deploy", b"before")
    async with connect(node) as client:
        for wrong in ("deploy", "service"):
            assert await client.call("stream", {"Type": wrong}) == "Invalid event filter"
        assert await client.call("stream", {"Type": "user:deploy,user:deploy"}) == ""
        assert await client.call("stream", {"Type": "user"}) == "Stream with given sequence exists"
        node.user_event(2, "other")
        node.lose_events(2, 1)
        node.user_event(2, "deploy")
        node.add_member(4)
        assert await client.record() == {
            "Event": "user",
            "LTime": 4,
            "Name": "deploy",
            "Payload": None,
            "Coalesce": False,
        }
        assert await client.is_quiet()
        assert await client.call("stop", {"Stop": 7}, seq=8) == ""
        node.user_event(2, "deploy")
        assert await client.is_quiet()


async def test_member_events_are_coalesced(autojump_clock, node):
    async with connect(node) as client:
        assert await client.call("stream", {"Type": ""}) == ""
        node.set_status(2, Status.FAILED)
        node.set_status(3, Status.FAILED)
        record = await client.record()
        assert record["Event"] == "member-failed"
        assert [(one["Name"], one["Status"]) for one in record["Members"]] == [("n2", "failed"), ("n3", "failed")]
        assert await client.is_quiet()


async def test_only_a_join_with_replay_sends_earlier_events(autojump_clock, node, monkeypatch):
    monkeypatch.setattr(node.messaging, "earlier", lambda: [UserEvent("id", "old", b"", "n4", "", 1)])
    shared, addresses = Shared(node), [str(member_address(4))]
    async with connect(shared) as reader, connect(shared) as client:
        assert await reader.call("stream", {"Type": "user"}) == ""
        await client.get("join", {"Existing": addresses})
        assert await reader.is_quiet()
        await client.get("join", {"Existing": addresses, "Replay": True})
        assert (await reader.record())["Name"] == "old"
        assert await reader.is_quiet()


async def test_a_query_is_responded_to_once_and_only_on_its_connection(autojump_clock, node):
    async with connect(node) as client, connect(node) as other:
        assert await client.call("stream", {"Type": "query:load"}) == ""
        node.ask(3, "other")
        node.ask(2, "load", b"cpu")
        assert await client.record() == {"Event": "query", "ID": 1, "LTime": 1, "Name": "load", "Payload": b"cpu"}
        assert await other.call("respond", {"ID": 1}) == "No pending queries matching ID"
        assert await client.call("respond", {"ID": 1, "Payload": bytes(70_000)}) != ""
        assert await client.call("respond", {"ID": 1, "Payload": "0.4"}) == ""
        assert await client.call("respond", {"ID": 1}) == "failed to respond to key query: response already sent"
        assert node.responses == [(3, None), (2, b"0.4")]
        node.stall(61)
        assert await client.call("respond", {"ID": 1}) == "No pending queries matching ID"


async def test_a_query_reports_acks_and_responses(autojump_clock, node):
    node.remote_responders = {2: lambda name, payload: payload + b"!", 3: lambda *_: b""}
    async with connect(node) as client:
        responses = await results(client, Name="q", Payload=b"a", FilterNodes=["n2", "n3"])
        assert responses == [("response", "n2", b"a!"), ("response", "n3", None)]
        assert await results(
            client, Name="q", RequestAck=True, FilterTags={"rack": "[12]"}, FilterNodes=["n2", "n3"]
        ) == [
            ("ack", "n2", None),
            ("response", "n2", b"!"),
        ]
        assert await results(client, Name="q", RequestAck=True, FilterTags={"rack": "("}) == []
        assert "bytes" in await client.call("query", {"Name": "q", "Payload": bytes(10_000)})


async def test_a_ping_is_acknowledged_but_not_shown(autojump_clock, node):
    async with connect(node) as client, connect(node) as reader:
        assert await reader.call("stream", {"Type": "*"}) == ""
        acks = await results(client, Name="_serf_ping", RequestAck=True)
        assert acks == [("ack", name, None) for name in ("n1", "n2", "n3")]
        for body in ({"Name": "_serf_ping", "Payload": b"x"}, {"Name": "_serf_list-keys"}):
            assert await client.call("query", body) == "Queries cannot contain the '_serf_' prefix"
        assert await reader.is_quiet()


async def test_a_disconnect_cancels_the_query(autojump_clock, node):
    node.remote_responders = {2: None}
    async with connect(node) as client:
        assert await client.call("query", {"Name": "q"}) == ""
        assert node.messaging.asker.open
        await client.stream.aclose()
        await trio.sleep(1)
        assert not node.messaging.asker.open


async def test_a_monitor_begins_with_earlier_lines(autojump_clock, node, caplog):
    caplog.set_level(logging.INFO, "shoal")
    shared, log = Shared(node), logging.getLogger("shoal.test")
    with attach_to_log(shared.log_history):
        log.info("below the level")
        log.warning("earlier")
        async with connect(shared) as client:
            assert await client.call("monitor", {"LogLevel": "loud"}) == "Unknown log level: LOUD"
            assert await client.call("monitor", {"LogLevel": "Warn"}) == ""
            assert await client.call("monitor", {"LogLevel": "err"}, seq=8) == "Monitor already exists"
            log.error("later")
            assert re.fullmatch(
                r"\d{4}/\d\d/\d\d \d\d:\d\d:\d\d \[WARN\] test: earlier", (await client.record())["Log"]
            )
            assert (await client.record())["Log"].endswith(" [ERR] test: later")
            assert await client.call("stop", {"Stop": 7}) == ""
            log.error("unseen")
            assert await client.is_quiet()
