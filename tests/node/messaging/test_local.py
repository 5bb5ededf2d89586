"""Filters, coalescing, history, responders and the inbox, on one node with simulated members."""

import sys
import time
from uuid import UUID

import pytest
import trio

from shoal.node.events import bus
from shoal.node.events.event import USER
from shoal.node.messaging import asking, direct, responding
from shoal.node.messaging.coalescer import HOLD_S_MAX, Coalescer
from shoal.node.messaging.filters import Matcher
from shoal.node.messaging.values import (
    EventFilter,
    EventsLost,
    Message,
    QueryAck,
    QueryClosed,
    QueryResponse,
    QuerySummary,
    TooManyQueries,
    UnknownMember,
    UnsupportedMember,
    UserEvent,
)
from shoal.protocol.catalog.service import Service
from shoal.protocol.error import InvalidRequest
from shoal.protocol.status import Status
from tests.api.memory_node import MemoryNode, member_id
from tests.support.work import count_lines


@pytest.fixture
async def node():
    return MemoryNode()


@pytest.fixture
def without_re2(monkeypatch):
    monkeypatch.setitem(sys.modules, "re2", None)


def names(node):
    return [entry.change.name for entry in node.messaging.recent()]


async def test_subscriber_gets_later_events_with_its_name(node):
    node.user_event(2, "deploy", b"before")
    events, replay = node.messaging.subscribe("deploy"), node.messaging.subscribe("deploy", replay=True)
    index = node.events.index
    node.user_event(2, "other")
    fired = await node.messaging.fire("deploy", b"v2")
    assert await events.next_batch() == [fired]
    assert (fired.sender, fired.sender_id, str(UUID(fired.id))) == ("n1", member_id(1), fired.id)
    assert [event.payload for event in await replay.next_batch()] == [b"before", b"v2"]
    assert not node.events.since(index).entries, "readers of member events see no user events"


@pytest.mark.parametrize(
    ("filter", "is_selected"),
    [
        (EventFilter(nodes=("n2", "n1")), True),
        (EventFilter(nodes=("n",)), False),
        (EventFilter(tags=(("rack", "1"), ("missing", "^$"))), True),
        (EventFilter(tags=(("rack", "1"), ("missing", "."))), False),
        (EventFilter(node="^n[0-9]+$"), True),
        (EventFilter(node="^(n2|n3)$"), False),
        (EventFilter(service="^web$"), True),
        (EventFilter(service="^id-1$", service_tag="^blu.*"), True),
        (EventFilter(service="web", service_tag="green"), False),
        (EventFilter(service=".*e.*", service_tag=r"(?i)^B\w{3}$"), True),
        (EventFilter(service="db"), False),
    ],
)
@pytest.mark.parametrize("has_re2", [True, False])
async def test_receiver_applies_the_filter(node, request, filter, is_selected, has_re2):
    if not has_re2:
        request.getfixturevalue("without_re2")
    node.services.add_service(Service("id-1", "web", ("blue",)))
    node.user_event(2, "e", filter=filter)
    assert names(node) == ["e"] * is_selected
    assert not node.messaging.events.lost_count


@pytest.mark.slow
async def test_stall_during_a_match_loses_no_event(node, monkeypatch):
    compiled = type(pytest.importorskip("re2").compile(b""))
    search = compiled.search

    def stalled_search(*arguments):
        time.sleep(0.3)
        return search(*arguments)

    monkeypatch.setattr(compiled, "search", stalled_search)
    node.services.add_service(Service("id-1", "web"))
    node.user_event(2, "e", filter=EventFilter(service="^web$"))
    assert names(node) == ["e"]


@pytest.mark.parametrize(
    "pattern", [r"(a)\1", "(?s)a", "(a{999}){999}", "[[:alpha:]]", "[z-a]", "(" * 500, "(", ")", "*"]
)
def test_unsupported_patterns_are_rejected_without_re2(without_re2, pattern):
    with pytest.raises(InvalidRequest):
        Matcher(EventFilter(node=pattern))


@pytest.mark.parametrize(
    "arguments",
    [
        {"tags": {"rack": "("}},
        {"tags": {"rack": 1}},
        {"node": "["},
        {"service_tag": "blue"},
        {"payload": "text"},
        {"payload": bytes(8_193)},
        {"name": None},
    ],
)
async def test_invalid_event_is_rejected_at_the_sender(node, arguments):
    with pytest.raises(InvalidRequest):
        await node.messaging.fire(**{"name": "e", **arguments})
    assert not names(node)


async def test_losses_are_reported_in_place(node):
    events = node.messaging.subscribe("e")
    node.lose_events(2, 7)
    node.user_event(3, "e", filter=EventFilter(node="("))
    node.user_event(2, "e")
    expired, unreadable, event = await events.next_batch()
    assert [(loss.sender, loss.count) for loss in (expired, unreadable)] == [("n2", 7), ("n3", 1)]
    assert event.name == "e"


@pytest.mark.parametrize(("limit", "value"), [("USER_RING_MAX", 3), ("USER_RING_SIZE_MAX", 3 * 101)])
async def test_slow_reader_is_told_how_much_it_lost(node, monkeypatch, limit, value):
    monkeypatch.setattr(bus, limit, value)
    events = node.messaging.subscribe()
    for count in (10, 5):
        for number in range(count):
            node.user_event(2, "e", bytes([number]) * 100)
        loss, *rest = await events.next_batch()
        assert (type(loss), loss.count) == (EventsLost, count - 3)
        assert [event.payload[0] for event in rest] == list(range(count - 3, count))


async def test_history_holds_a_burst_of_the_largest_events(node):
    index, event = node.events.last_index(USER), UserEvent("", "e", bytes(8_192), "n2", "", 1)
    for _ in range(7_500):
        node.events.publish(event)
    node.events.cut(0.0)
    batch = node.events.since(index, kinds=USER)
    assert (len(batch.entries), batch.gap) == (7_500, False)


async def test_coalescing_keeps_the_latest_of_each_name(node):
    for name, payload in (("a", b"1"), ("b", b"2"), ("a", b"3")):
        node.user_event(2, name, payload, coalesce=True)
    node.user_event(2, "plain", b"4")
    node.release_coalesced()
    assert [entry.change.payload for entry in node.messaging.recent()] == [b"4", b"2", b"3"]


def test_coalescing_keeps_ties_and_ends_despite_a_steady_stream():
    coalescer = Coalescer()
    for step, ltime in enumerate((1, 5, 5, 4, 2, 3)):
        coalescer.add(step / 2, UserEvent(str(step), "e", b"", "", "", ltime))
    assert coalescer.deadline == HOLD_S_MAX
    assert [event.id for event in coalescer.release()] == ["1", "2"]


async def test_cursor_is_stored_before_delivery_and_a_full_disk_stops_nothing(node, monkeypatch):
    stored, publish = [], node.events.publish

    def record(change):
        stored.append([cursor.number for cursor in node.store.load_cursors()])
        publish(change)

    monkeypatch.setattr(node.events, "publish", record)
    for is_full in (False, True, False):
        node.fill_disk(is_full)
        node.user_event(2, "e")
    assert (stored, names(node)) == ([[1], [1], [3]], ["e"] * 3)


async def test_query_summary_accounts_for_every_member():
    node = MemoryNode(5)
    node.add_member(6, capabilities=0)
    node.set_status(2, Status.SUSPECT)
    node.set_status(5, Status.FAILED)
    node.remote_responders = {2: lambda _name, payload: payload * 2, 4: None}
    query = node.messaging.query("q", b"x")
    node.expire_queries()
    *results, summary = [result async for result in query]
    assert summary == QuerySummary(("n2",), ("n1", "n3"), ("n4",), ("n6",))
    assert sorted(result.member for result in results if type(result) is QueryAck) == ["n1", "n2", "n3", "n4"]
    assert QueryResponse("n2", member_id(2), b"xx") in results
    assert query.timeout == pytest.approx(3.2)


@pytest.mark.parametrize(
    ("selection", "summary"),
    [
        ({"nodes": ["n1"]}, QuerySummary(declined=("n1",))),
        ({"nodes": [member_id(2), "gone"]}, QuerySummary(declined=("n2",), unfinished=("gone",))),
        ({"nodes": [member_id(2), member_id(2), member_id(3)]}, QuerySummary(declined=("n2", "n3"))),
        ({"nodes": [member_id(2), member_id(3)], "tags": {"rack": "r3"}}, QuerySummary(declined=("n3",))),
        ({"nodes": [member_id(77)]}, QuerySummary(unfinished=(member_id(77),))),
        ({"tags": {"rack": "r[23]"}}, QuerySummary(declined=("n2", "n3"))),
        ({"tags": {"rack": "none"}}, QuerySummary()),
    ],
)
async def test_query_selects_members(node, selection, summary):
    *acks, last = [result async for result in node.messaging.query("q", **selection)]
    assert (last, tuple(sorted(ack.member for ack in acks))) == (summary, summary.declined)


async def test_query_to_ids_does_not_scan_the_members():
    def work(size):
        messaging = MemoryNode(size).messaging
        return count_lines(lambda: messaging.query("q", nodes=[member_id(2), member_id(3)]))

    work(3)
    assert work(40) == work(4)


async def test_open_queries_are_limited_and_closing_frees_a_slot(node, monkeypatch):
    monkeypatch.setattr(asking, "OPEN_QUERIES_MAX", 1)
    node.remote_responders[2] = None
    with node.messaging.query("q"), pytest.raises(TooManyQueries):
        node.messaging.query("q")
    assert node.messaging.query("q").addressed == ("n1", "n2", "n3")


async def test_first_response_wins_and_all_must_decline(node):
    with node.messaging.respond("q") as named, node.messaging.respond() as every:
        node.ask(2, "q")
        first, second = await anext(named), await anext(every)
        with pytest.raises(InvalidRequest):
            second.respond(bytes(65_537))
        node.messaging.pending_query(second.id).respond(b"yes")
        with pytest.raises(QueryClosed):
            first.respond(b"late")
        node.ask(3, "q")
        (await anext(named)).decline()
        assert node.responses == [(2, b"yes")]
    node.ask(2, "q")
    assert node.responses == [(2, b"yes"), (3, None), (2, None)]


async def test_stuck_responder_is_bounded_and_recovers(node, monkeypatch):
    monkeypatch.setattr(responding, "PENDING_MAX", 2)
    with node.messaging.respond() as queries:
        for _ in range(3):
            node.ask(2, "old", timeout_s=1)
        assert (node.messaging.responders.overflow_count, node.responses) == (1, [])
        node.stall(2)
        node.ask(2, "new")
        assert (await anext(queries)).name == "new"


async def test_send_by_name_or_id_and_its_errors(node):
    node.add_member(4, capabilities=0)
    node.set_status(3, Status.FAILED)
    await node.messaging.send("n2", b"a")
    await node.messaging.send(member_id(2), b"b")
    for member, error in (("nobody", UnknownMember), ("n3", UnknownMember), ("n4", UnsupportedMember)):
        with pytest.raises(error):
            await node.messaging.send(member, b"c")
    assert node.sent == [(2, b"a"), (2, b"b")]


@pytest.mark.parametrize("limit", ["INBOX_MAX", "INBOX_SIZE_MAX"])
async def test_full_inbox_rejects_instead_of_dropping(node, monkeypatch, limit):
    monkeypatch.setattr(direct, limit, 2)
    assert [node.message(2, payload) for payload in (b"a", b"b", b"c")] == [True, True, False]
    with trio.CancelScope(deadline=0):
        await anext(node.messaging.messages())
    assert await anext(node.messaging.messages()) == Message("n2", member_id(2), b"a")
    assert node.message(2, b"d")
