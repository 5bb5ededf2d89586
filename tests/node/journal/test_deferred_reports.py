"""The history of a node whose change reports lag behind its first sync."""

from collections import Counter

import pytest
import trio

from shoal.node.journal.baseline import LATE
from shoal.node.journal.entry import VIEW_EVENT, Search
from shoal.node.journal.journal import Journal
from shoal.node.services import changes
from shoal.protocol.catalog.service import Service
from shoal.simulations.operations import simulated

COUNT = 2 * changes.LOAD_CHANGES_MIN


@pytest.fixture(autouse=True)
def slow_reports(monkeypatch):
    monkeypatch.setattr(changes, "REPORTS_PER_ITERATION", 8)
    monkeypatch.setattr(Journal, "wait_for_capacity", lambda _: trio.sleep(1))


@pytest.mark.slow
@simulated(nodes=2, profile="lan")
async def test_what_a_sync_brought_is_recorded_once_and_as_learned_late(cluster):
    n1, n2 = cluster.machines
    await n2.stop()
    for number in range(COUNT):
        await n1.node.services.register_service(Service(f"db{number}", "db"))
    await trio.sleep(20)
    expected = {f"was registered{LATE}": COUNT, f"is passing in dc1{LATE}": 1}
    for _ in range(2):
        await n2.start()
        await trio.sleep(20)
        page = await n2.node.history.search(Search(["service"], 1_000, name="db"))
        assert Counter(entry["text"] for entry in page.entries if entry["event"] != VIEW_EVENT) == expected
        await n2.stop()
