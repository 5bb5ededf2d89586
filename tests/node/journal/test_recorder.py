"""What real nodes record when they restart or rejoin."""

import time
from unittest import mock

import pytest
import trio

from shoal.node.config.config import Config
from shoal.node.journal import recorder
from shoal.node.journal.entry import STATE_EVENT, VIEW_EVENT, Search
from shoal.node.journal.journal import Journal
from shoal.node.startup import open_node
from shoal.protocol.catalog.service import Service
from shoal.simulations.operations import simulated


@pytest.fixture
def member(tmp_path):
    def start(name, **changes):
        return open_node(Config.local(name=name, bind="127.0.0.1:0", http="off", data_dir=tmp_path / name, **changes))

    return start


async def recorded(node, *awaited, since=0.0):
    with trio.fail_after(30):
        while True:
            page = await node.history.search(Search(("member", "service", "check"), 100, since=since))
            found = [(entry["event"], entry["name"]) for entry in page.entries]
            found = [one for one in found if one[0] not in (STATE_EVENT, VIEW_EVENT)]  # the tracker's
            if set(awaited) <= set(found):
                return sorted(one for one in found if one[0] not in ("member-suspect", "member-alive"))
            await trio.sleep(0.05)


@pytest.mark.slow
@pytest.mark.parametrize("restarts", [True, False])
async def test_only_what_changed_during_an_absence_is_recorded(member, tmp_path, monkeypatch, restarts):
    monkeypatch.setattr(recorder, "SETTLE_S", 1.0)
    expected = [("service-deregister", "gone"), ("service-register", "new"), ("service-update", "moved")]

    async def change_services():
        await peer.services.deregister_service("gone")
        for name in ("new", "moved"):
            await peer.services.register_service(Service(name, name, port=81))

    async with member("n2") as peer:
        for name in ("same", "gone", "moved"):
            await peer.services.register_service(Service(name, name))
        await peer.services.set_maintenance("same", enabled=True, reason="")
        joining = {"key_file": tmp_path / "n2" / "cluster.key", "join": [str(peer.address)]}
        async with member("n1", **joining) as node:
            await node.services.register_service(Service("own", "own"))
            services = [("service-register", name) for name in ("same", "gone", "moved", "own")]
            await recorded(node, *services, ("member-join", "n2"), ("check-status", "Service Maintenance Mode"))
            since = time.time() + 0.001
            if not restarts:
                await node.leave(stay=True)
                await change_services()
                await node.join(joining["join"])
                assert await recorded(node, *expected, since=since) == expected
                return
        await change_services()
        async with member("n1", **joining) as node:
            assert await recorded(node, *expected, since=since) == expected


@pytest.mark.slow
async def test_a_peer_that_died_unseen_is_recorded_as_failed(member, tmp_path):
    async with member("n2") as peer, member("n1", key_file=tmp_path / "n2" / "cluster.key") as node:
        await node.join([str(peer.address)])
    async with member("n1") as node:
        assert await recorded(node, ("member-failed", "n2")) == [("member-failed", "n2"), ("member-join", "n2")]


@pytest.mark.slow
@pytest.mark.parametrize("event", ["member-failed", "member-leave"])
@simulated(nodes=3)
async def test_a_verdict_reaches_the_journal_once(cluster, event):
    n1, n3 = cluster["n1"], cluster["n3"]
    with mock.patch.object(Journal, "record", autospec=True, side_effect=Journal.record) as record:
        await (n3.crash() if event == "member-failed" else n3.node.leave(stay=True))
        await cluster.until(lambda: n1.statuses().get("n3") in ("failed", "left"))
        await trio.sleep(5)
    observed = [call.args[1].entry.event for call in record.call_args_list if call.args[0] is n1.node.history]
    assert observed.count(event) == 1


async def test_a_node_runs_without_its_journal(member, tmp_path):
    (tmp_path / "n1").mkdir(mode=0o700)
    (tmp_path / "n1" / "journal.db").mkdir()
    async with member("n1") as node:
        await node.history.flush()
        assert await node.set_tags({"a": "b"}) == {"a": "b"}
        assert ("journal.db" in node.history.failure, node.storage_failure) == (True, "")


async def test_nothing_is_written_to_a_replaced_directory(member, tmp_path):
    async with member("n1"):
        (tmp_path / "n1").rename(tmp_path / "moved")
        (tmp_path / "n1").mkdir()
    assert not (tmp_path / "n1" / "journal.db").exists()
