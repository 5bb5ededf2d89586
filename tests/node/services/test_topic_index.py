"""Topic indexes: which ones a change raises, and which tasks it wakes."""

import pytest
import trio
import trio.testing
from hypothesis import given
from hypothesis import strategies as st

from shoal.node.services.topic_index import SOURCES_MIN, Topic, TopicIndex
from tests.api.memory_node import MemoryNode, remote_service
from tests.support.work import count_lines

FIRST = 1_000
WEB: Topic = ("service", "web")
DB: Topic = ("service", "db")
NODES: Topic = ("nodes", "")
ANSWERS = (WEB, DB, NODES)
MANY = [("service", bytes((number,))) for number in range(SOURCES_MIN)]
"""So many sources that an index computed from them is cached."""
ONE: Topic = ("service", b"one")

_answers = st.sampled_from(ANSWERS)
_sources = st.sampled_from((ONE, MANY[0], MANY[1]))


@pytest.mark.slow
@given(st.lists(st.tuples(st.lists(_answers), st.lists(_sources), st.none() | st.tuples(_answers, _sources))))
def test_source_change_raises_the_index_of_each_dependent_topic(
    acts: list[tuple[list[Topic], list[Topic], tuple[Topic, Topic] | None]],
) -> None:
    sources: dict[Topic, list[Topic]] = {WEB: [*MANY], DB: [], NODES: []}
    index = TopicIndex(FIRST, lambda topic: sources[topic])
    plain = dict.fromkeys(ANSWERS, FIRST)
    for topics, changed, added in acts:
        number = index.touch(topics, changed)
        plain |= {one: number for one in ANSWERS if one in topics or not {*sources[one]}.isdisjoint(changed)}
        if added is not None:
            answer, source = added
            plain[answer] = index.touch([answer])
            sources[answer].append(source)
        assert {one: index.index(one) for one in ANSWERS} == plain


async def test_source_change_wakes_only_dependent_topics() -> None:
    sources: dict[Topic, list[Topic]] = {WEB: [ONE, *MANY], DB: [*MANY], NODES: []}
    index = TopicIndex(FIRST, lambda topic: sources[topic])
    woken: list[Topic] = []

    async def wait(topic: Topic) -> None:
        await index.wait(topic, index.index(topic))
        woken.append(topic)

    async with trio.open_nursery() as nursery:
        for topic in (WEB, WEB, DB, NODES):
            nursery.start_soon(wait, topic)
        await trio.testing.wait_all_tasks_blocked()
        index.touch([], [ONE])
        await trio.testing.wait_all_tasks_blocked()
        assert woken == [WEB, WEB]
        index.touch([NODES])
        await trio.testing.wait_all_tasks_blocked()
        assert woken == [WEB, WEB, NODES]
        assert index._waiting
        nursery.cancel_scope.cancel()
    assert not index._waiting
    assert not index._waiting_on


def test_source_change_cost_is_independent_of_topic_count() -> None:
    index = TopicIndex(FIRST, lambda topic: MANY)
    for number in range(1_000):
        index.touch([("service", str(number))])
    assert count_lines(lambda: index.touch([], [MANY[0]])) < 30
    assert index.index(("service", "7")) == index.newest
    assert count_lines(lambda: index.index(("service", "7"))) < 10


@pytest.mark.parametrize("size", [10, 40])
async def test_one_change_raises_no_other_index_however_large_the_catalog(monkeypatch, size):
    monkeypatch.setattr("shoal.node.services.topic_index.TOPICS_MAX", 16)
    view = MemoryNode(size)
    topics = view.node.catalog.topics
    for number in range(2, size + 1):
        view.add_remote(f"n{number}", remote_service(f"s{number}"))
    others = [("service", f"s{number}") for number in range(3, size + 1)]
    before = list(map(topics.index, others))
    view.add_remote("n2", remote_service("new"))
    assert list(map(topics.index, others)) == before

    for number in range(4 * size):
        view.add_remote("n2", remote_service(f"job{number}"))
        view.remove_remote("n2", service_id=f"job{number}")
    assert len(topics._changed) <= 16 + 5 * (size + 1), "the topics of removed services are still evicted"
