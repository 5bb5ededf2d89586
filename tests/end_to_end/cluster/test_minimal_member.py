"""A member without capabilities stays healthy and keeps the catalog, and is sent nothing that it does not know."""

import re
import sys
from pathlib import Path

import pytest
import trio

from shoal import Config, Status, open_node
from shoal.node.messaging.values import QuerySummary, UnsupportedMember
from shoal.protocol.purpose import Purpose
from shoal.protocol.swim.effects import Dial
from shoal.simulations.processes.agent_process import COMMAND
from shoal.simulations.processes.cluster import Cluster
from tests.api.http_client import fetch
from tests.support.consul_cluster import CONSUL
from tests.support.mixed_catalog import check_every_kind_of_change
from tests.support.polling import until

pytestmark = [pytest.mark.end_to_end, pytest.mark.slow]

MINIMAL = (sys.executable, str(Path(__file__).with_name("minimal_agent.py")))


@pytest.fixture
def cluster(tmp_path):
    cluster = Cluster(tmp_path, ("--profile", "lan", *CONSUL))
    try:
        yield cluster
    finally:
        cluster.take_down()


@pytest.fixture
def minimal(cluster):
    cluster.make("minimal").command = MINIMAL
    cluster.start_made()
    return cluster.seed


@pytest.fixture
def join(minimal, tmp_path):
    """Return a function that opens a node beside the minimal member."""

    def open_beside(name, **settings):
        place = {"data_dir": tmp_path / name, "bind": "127.0.0.1:0", "key_file": minimal.data_dir / "cluster.key"}
        return open_node(Config.lan(name=name, join=[minimal.gossip], **place, **settings))

    return open_beside


def assert_understood_messages(agent):
    assert re.findall(r"(?m)^shoal_unknown_messages_total.* [1-9].*", agent.metrics()) == []
    assert agent.drops("malformed") == agent.drops("bad_signature") == 0


def assert_understood_everything(agent):
    assert_understood_messages(agent)
    assert agent.metric("shoal_handshakes_total", result="failed") == 0


async def test_events_queries_and_messages_pass_it_by(minimal, join):
    with trio.fail_after(60):
        async with join("a") as a, join("b") as b:
            await until(lambda: len(a.members(Status.ALIVE)) == len(b.members(Status.ALIVE)) == 3, 30)
            events = b.subscribe()
            for number in range(40):  # long enough for every member to probe every other
                assert await a.fire("tick", bytes([number]) * 2_000) == await anext(events)
                await trio.sleep(0.1)
            summary = [result async for result in a.query("q")][-1]
            assert summary == QuerySummary(declined=("a", "b"), unsupported=("minimal",))
            await a.send("b", b"hello")
            with pytest.raises(UnsupportedMember):
                await a.send("minimal", b"hello")
            assert len(a.members(Status.ALIVE)) == len(b.members(Status.ALIVE)) == 3
            assert minimal.statuses() == dict.fromkeys(("minimal", "a", "b"), "alive")
            assert not minimal.history("member-failed")
            assert_understood_everything(minimal)


async def test_it_is_not_watched_and_crashes_are_detected_both_ways(minimal, join):
    dials = []
    async with join("a", restart_grace=0) as a:
        a.driver.subscribe(dials.append, Dial)
        async with join("b", restart_grace=0) as b:
            b.driver.subscribe(dials.append, Dial)
            await until(lambda: a.engine.watches.watched and b.engine.watches.watched, 30)
            await until(lambda: minimal.sees("a", "alive") and minimal.sees("b", "alive"), 30)
            assert minimal.metric("shoal_watch_connections", direction="in") == 0
            assert_understood_everything(minimal)

        # b has closed its sockets without leaving, which looks like a crash.
        await until(lambda: minimal.sees("b", "failed"), 30)
        assert [entry["name"] for entry in minimal.history("member-failed")] == ["b"]
        minimal.kill()
        await until(lambda: len(a.members(Status.FAILED)) == 2, 30)
    assert {dial.to for dial in dials if dial.purpose is Purpose.WATCH} == {a.local.id, b.local.id}


async def test_status_names_it_as_unable_to_report(minimal, join):
    async with join("a") as node:
        await until(lambda: len(node.members()) == 2 and not node.is_partial, 30)
        status = (await fetch(node.facade, "GET", "/v1/cluster/status")).json
        assert_understood_everything(minimal)  # the stop can cut off a handshake, which then counts as failed
    assert (status["outdated"], status["unresponsive"]) == (["minimal"], [])
    assert [one["members"] for one in status["findings"] if one["kind"] == "versions-differ"] == [["minimal"]]
    assert_understood_messages(minimal)


def test_it_sends_and_receives_every_kind_of_change(cluster):
    # The service is too large for a datagram, but needs no capability.
    check_every_kind_of_change(cluster, MINIMAL, tag_count=40)
    for agent in cluster.agents:
        if agent.command != COMMAND:
            assert_understood_everything(agent)
