"""The cost of queuing broadcasts and of filling a datagram from the queue."""

from collections.abc import Iterator
from functools import partial

from shoal.benchmarks.figure import Figure
from shoal.benchmarks.micro.material import make_authors, make_keyring
from shoal.benchmarks.micro.scale import Scale, time_call
from shoal.protocol.swim.gossip.broadcast_queue import BroadcastQueue

ROOM = 1_300
"""Payload bytes of one datagram."""


def measure(scale: Scale) -> Iterator[Figure]:
    """Measure queues of 1, 6 and 1,000 broadcasts."""
    claims = [author.claim() for author in make_authors(make_keyring(), 1_000)]
    for count in (1, 6, 1_000):
        queue = BroadcastQueue()
        for claim in claims[:count]:
            queue.add(claim)
        yield time_call(f"queue of {count}: add a duplicate", partial(queue.add, claims[0]), scale)
        yield time_call(f"queue of {count}: fill one datagram", partial(queue.take, ROOM, None), scale)
    queue = BroadcastQueue()
    for claim in claims[:6]:
        queue.add(claim)
    yield time_call("queue of 6: fill one and count", lambda: _cycle(queue), scale)


def _cycle(queue: BroadcastQueue) -> None:
    """Send with a transmit limit of two, so that every other call empties the queue and refills it."""
    claims = queue.take(ROOM, 2)
    if not len(queue):
        for claim in claims:
            queue.add(claim)
