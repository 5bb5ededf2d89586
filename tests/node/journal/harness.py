"""Helpers for tests of a journal on a real file."""

import time

from shoal.node.journal.entry import Entry, Observation, Retention, Search
from shoal.node.journal.file import JournalFile
from shoal.node.journal.journal import Journal

MIB = 1 << 20


def start(path, age_s=3_600, size=MIB):
    return Journal(JournalFile(path, "n1"), "n1", lambda: Retention(age_s, size))


def add(journal, budget, name, age_s=0, **fields):
    journal.record(Observation(Entry(budget, time.time() - age_s, "event", name, "text", **fields)))


async def read(journal, kind, field="name", **search):
    return [entry.get(field) for entry in (await journal.search(Search([kind], 1_000, **search))).entries]
