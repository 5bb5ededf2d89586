"""Events, queries and direct messages through `shoal.aio` and `shoal.blocking`."""

import asyncio
from concurrent.futures import ThreadPoolExecutor
from itertools import islice

import pytest

import shoal
from shoal import aio, blocking, testing
from shoal.node.events import bus
from tests.shoal.embedding.forking import child
from tests.shoal.embedding.harness import SOON_S, run
from tests.support.polling import wait_until

pytestmark = [pytest.mark.end_to_end, pytest.mark.filterwarnings("ignore:.*fork:DeprecationWarning")]


@pytest.fixture(scope="module")
def pair():
    with testing.cluster(0) as nodes:
        for name in "ab":
            nodes.add(name=name, tags={"is": name})
        yield nodes


def test_subscribers_get_their_events_in_order(pair):
    """Readers are independent, filters select members, and only a replay starts in the past."""
    a, b = pair
    named, everything = b.subscribe("deploy", timeout=SOON_S), b.subscribe(timeout=SOON_S)
    first = a.fire("deploy", b"\xff")
    a.fire("deploy", b"not for b", tags={"is": "a"})
    other, last = a.fire("other", nodes=None), a.fire("deploy", bytes(8_192), nodes=["b"])
    assert (first.sender, first.sender_id) == ("a", a.local.id)
    assert list(islice(named, 2)) == [first, last]
    assert list(islice(everything, 3)) == [first, other, last]
    assert next(b.subscribe(timeout=0.01)) is None
    assert next(b.subscribe("deploy", replay=True, timeout=SOON_S)) == first


def test_slow_subscriber_is_told_what_it_lost(monkeypatch):
    """The lost and the delivered events add up."""
    monkeypatch.setattr(bus, "USER_RING_MAX", 4)
    with testing.cluster(1) as (cluster,):
        slow, prompt = cluster.subscribe(timeout=SOON_S), cluster.subscribe(timeout=SOON_S)
        for number in range(10):
            cluster.fire("tick", bytes([number]))
            next(prompt)
        lost, *kept = islice(slow, 5)
        assert (lost.count, [event.payload[0] for event in kept]) == (6, [6, 7, 8, 9])


def test_query_collects_responses_and_names_the_rest(pair):
    """An oversized response can be corrected, and a second one is rejected."""
    a, b = pair
    with b.respond("load", timeout=SOON_S) as queries:
        results = a.query("load", b"cpu", timeout=SOON_S)
        query = next(queries)
        assert (query.name, query.payload, query.sender) == ("load", b"cpu", "a")
        with pytest.raises(shoal.InvalidRequest):
            query.respond(bytes(65_537))
        query.respond(bytes(65_536))
        with pytest.raises(blocking.QueryClosed):
            query.respond(b"again")
        *rest, summary = results
    assert blocking.QueryResponse("b", b.local.id, bytes(65_536)) in rest
    assert blocking.QueryAck("a", a.local.id) in rest
    assert summary == blocking.QuerySummary(responded=("b",), declined=("a",))


@pytest.mark.parametrize("end", [blocking.Stream.close, lambda _: None], ids=["closed", "dropped"])
def test_closed_responder_does_not_delay_queries(pair, end):
    """That includes the query that it was about to read."""
    a, b = pair
    responders = [b.respond("gone", timeout=0)]
    assert next(responders[0]) is None
    results = a.query("gone", nodes=["b"], timeout=SOON_S)
    assert isinstance(next(results), blocking.QueryAck)
    end(responders.pop())
    assert [*results] == [blocking.QuerySummary(declined=("b",))]


def test_closed_reader_loses_no_message(pair):
    """A message that arrives while there is no reader is kept too."""
    a, b = pair
    with b.messages(timeout=0) as impatient:
        assert next(impatient) is None
        a.send(a.member("b"), b"one")
    assert [*impatient] == []
    a.send("b", b"two")
    assert [*islice(b.messages(timeout=SOON_S), 2)] == [blocking.Message("a", a.local.id, x) for x in (b"one", b"two")]


def test_timed_out_read_leaves_the_next_message_in_the_inbox(pair):
    """Another kind of reader can take the message, and it is then not delivered twice."""
    a, b = pair
    assert next(b.messages(timeout=0.05)) is None
    a.send("b", b"one")
    assert b.read(lambda node: node.messaging.inbox.waiting_count) == 1
    assert b.ask(lambda node: anext(node.messages())).payload == b"one"
    a.send("b", b"two")
    assert next(b.messages(timeout=SOON_S)).payload == b"two"


def test_invalid_calls_raise_in_the_caller(pair):
    """The node keeps running."""
    a, _ = pair
    for call in (
        lambda: a.fire("big", bytes(8_193)),
        lambda: a.fire("text", "not bytes"),
        lambda: a.fire("number", nodes=5),
        lambda: a.query("q", tags={"role": "("}),
        lambda: a.query("q", timeout=-1),
        lambda: a.watch(kinds="user"),
        lambda: a.send("b", bytes(65_537)),
    ):
        with pytest.raises(shoal.InvalidRequest):
            call()
    with pytest.raises(shoal.UnknownMember):
        a.send("nobody", b"")


def test_asyncio_program_can_cancel_any_read(pair):
    """Each operation works in both directions, and a canceled read loses nothing."""
    a, _ = pair

    async def main():
        async with aio.Cluster(pair.config(name="c")) as c, c.respond() as queries:
            wait_until("a and c have met", lambda: a.member("c") and c.member("a"), SOON_S)
            events, messages = c.subscribe("ping"), c.messages()
            for stream in (events, messages, queries):
                with pytest.raises(TimeoutError):
                    await asyncio.wait_for(anext(stream), 0.01)
            assert await c.fire("ping") == await anext(events)
            a.send("c", b"hello")
            message = await anext(messages)
            await c.send(message.sender_id, message.payload)
            assert next(a.messages(timeout=SOON_S)).payload == b"hello"

            results = a.query("any", nodes=["c"], timeout=SOON_S)
            await (await anext(queries)).decline()
            assert [*results][-1].declined == ("c",)
            results = c.query("own", nodes=["c"], timeout=SOON_S)
            await (await anext(queries)).respond(b"42")
            assert [result async for result in results][1].payload == b"42"
            with pytest.raises(shoal.InvalidRequest):
                await anext(c.query("big", bytes(1 << 20)))
        assert [event async for event in events] == []

    run(main)


def test_closing_wakes_the_readers():
    """Closing a stream or the cluster ends iteration, but a query that is cut short raises."""
    with ThreadPoolExecutor(5) as pool:
        with testing.cluster(1) as (cluster,):
            streams = [cluster.subscribe(), cluster.messages(), cluster.subscribe(), cluster.messages()]
            readers = [pool.submit(list, stream) for stream in streams]
            for stream, reader in zip(streams[:2], readers, strict=False):
                stream.close()
                assert reader.result(SOON_S) == []
            queries = cluster.respond()
            asker = pool.submit(list, cluster.query("never", timeout=SOON_S))
            next(queries)
            cluster.close()
        assert [reader.result(SOON_S) for reader in readers] == [[]] * 4
        assert isinstance(asker.exception(SOON_S), shoal.NodeEnded)
    for call in (cluster.subscribe, cluster.messages, cluster.respond, lambda: cluster.fire("late")):
        with pytest.raises(shoal.NodeEnded):
            call()


def test_forked_child_cannot_use_the_streams(pair):
    """It gets an error instead of waiting forever, and closing a stream there does not affect the parent."""
    a, _ = pair
    events = a.subscribe("fork", timeout=SOON_S)

    def in_child():
        for call in (lambda: next(events), a.messages, lambda: a.fire("fork")):
            with pytest.raises(shoal.NodeEnded):
                call()
        events.close()

    with child(in_child):
        pass
    assert a.fire("fork") == next(events)
