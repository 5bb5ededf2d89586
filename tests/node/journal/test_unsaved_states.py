"""While the journal cannot be written, a search does not present an outdated state of a service as the current one."""

import time
from contextlib import contextmanager

import pytest

from shoal.node.journal.entry import EVERYWHERE, MEMBER, STATE, STATE_EVENT, Entry, Observation, Search
from tests.node.journal.harness import add, read, start

BLIND = ("", EVERYWHERE)
WEB = ("web", "dc1")


@contextmanager
def unwritable(journal):
    connect = journal.file._connect

    @contextmanager
    def connect_for_reading():
        with connect() as connection:
            connection.execute("PRAGMA query_only = ON")
            yield connection

    journal.file._connect = connect_for_reading
    yield
    journal.file._connect = connect


def record_state(journal, status, previous, after_s):
    at = time.time() + after_s
    entry = Entry(STATE, at, STATE_EVENT, "web", "text", status=status, previous=previous, datacenter="dc1")
    journal.record(Observation(entry))


async def states(journal, after_s):
    return (await journal.search(Search(["service"], 1, since=time.time() + after_s, with_states=True))).states


@pytest.fixture
async def journal(tmp_path):
    """A journal in which `web` is passing."""
    journal = start(tmp_path / "journal.db")
    await journal.flush()
    record_state(journal, "passing", "", after_s=0)
    await journal.flush()
    return journal


async def test_states_are_unknown_from_the_first_unsaved_change(journal):
    with unwritable(journal):
        record_state(journal, "critical", "passing", after_s=10)
        record_state(journal, "warning", "critical", after_s=30)
        assert await read(journal, "service", "status") == ["unknown", "passing"]
        assert await read(journal, "service", "status", name="web") == ["unknown", "passing"]
        assert await read(journal, "service", name="no-service") == []
        assert await read(journal, "service", "status", until=time.time() + 5) == ["passing"]
        assert await read(journal, "service", since=time.time() + 20) == []
        assert await read(journal, "member") == []
        assert await states(journal, after_s=5) == {WEB: "passing"}
        assert await states(journal, after_s=20) == {WEB: "passing", BLIND: "unknown"}

        first = await journal.search(Search(["service"], 1))
        assert [entry["status"] for entry in first.entries] == ["unknown"]
        assert await read(journal, "service", "status", cursor=first.cursor) == ["passing"]
    await journal.flush()
    assert await read(journal, "service", "status") == ["warning", "critical", "passing"]


async def test_states_stay_known_if_none_has_changed(journal):
    with unwritable(journal):
        add(journal, MEMBER, "n2")
        assert await read(journal, "service", "status") == ["passing"]
        assert journal.failure


async def test_states_are_unknown_after_a_start_that_is_unsaved(journal):
    restarted = start(journal.file.path)
    with unwritable(restarted):
        assert await states(restarted, after_s=1) == {WEB: "passing", BLIND: "unknown"}
