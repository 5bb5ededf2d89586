"""`subscribe` and `respond` of `aio.Cluster` return while the node is busy, and miss nothing that follows."""

import asyncio
import threading
from contextlib import asynccontextmanager

import pytest

import shoal
from shoal import aio, testing
from shoal.node.messaging.responding import RESPONDERS_MAX
from shoal.node.messaging.values import TooManyQueries
from tests.shoal.embedding.harness import run

pytestmark = pytest.mark.end_to_end

BUSY_LONGEST_S = 3.0


@asynccontextmanager
async def busy(cluster, then=lambda node: None):
    """Occupy a node's thread for the duration of the block. `then` runs there before any other task."""
    began = threading.Event()
    released = threading.Event()

    async def occupy(node):
        began.set()
        was_released = released.wait(BUSY_LONGEST_S)
        then(node)
        return was_released

    task = asyncio.create_task(cluster.ask(occupy))
    await asyncio.to_thread(began.wait, BUSY_LONGEST_S)
    try:
        yield
    finally:
        released.set()
    assert await task, "the block waited for the node"


@pytest.mark.parametrize("sender_index", [0, 1], ids=["same node", "other node"])
def test_what_is_sent_after_the_call_is_delivered(sender_index):
    """Trio runs its ready tasks in random order, so there are several rounds."""

    async def main():
        async with testing.aio_cluster(2) as nodes:
            cluster = nodes[0]
            sender = nodes[sender_index]
            for number in range(12):
                name = f"round-{number}"
                async with busy(cluster):
                    events = cluster.subscribe(name)
                    queries = cluster.respond(name)
                    results = sender.query(name, nodes=["n1"], timeout=5)
                    firing = asyncio.create_task(sender.fire(name))
                    await asyncio.sleep(0.1)
                async with events, queries, asyncio.timeout(5):
                    assert await anext(events) == await firing
                    await (await anext(queries)).respond(b"here")
                    assert [one.payload async for one in results if isinstance(one, aio.QueryResponse)] == [b"here"]

    run(main)


def test_query_that_overtakes_the_registration_is_delivered():
    async def main():
        async with testing.aio_cluster(1) as (cluster,):
            async with busy(cluster, then=lambda node: node.query("load")):
                queries = cluster.respond("load")
            assert (await asyncio.wait_for(anext(queries), 5)).name == "load"

    run(main)


@pytest.mark.parametrize("method", ["subscribe", "respond"])
def test_errors_are_raised_at_the_call(method):
    async def main():
        async with testing.aio_cluster(1) as (cluster,):
            async with busy(cluster):
                with pytest.raises(shoal.InvalidRequest):
                    getattr(cluster, method)(b"name")
            await cluster.close()
            with pytest.raises(shoal.NodeEnded):
                getattr(cluster, method)("name")

    run(main)


def test_responder_limit_is_enforced_at_the_call():
    async def main():
        async with testing.aio_cluster(1) as (cluster,):
            async with busy(cluster):
                responders = [cluster.respond() for _ in range(RESPONDERS_MAX)]
            with pytest.raises(TooManyQueries):
                cluster.respond()
            responders.pop().close()
            cluster.respond()

    run(main)


def test_responder_that_is_closed_before_it_opens_is_not_waited_for():
    async def main():
        async with testing.aio_cluster(1) as (cluster,):
            async with busy(cluster):
                cluster.respond("load").close()
            *_, summary = [one async for one in cluster.query("load")]
            assert summary.declined == ("n1",)

    run(main)
