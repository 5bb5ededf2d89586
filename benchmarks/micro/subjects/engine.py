"""The cost of one packet in the engine alone, excluding decryption, verification, decoding and I/O."""

from collections.abc import Iterator
from dataclasses import dataclass
from itertools import count, cycle
from random import Random

from shoal.benchmarks.figure import Figure
from shoal.benchmarks.micro.kernel import SEED, Calls, Kernel, again, each, seeded_authors, time_kernel
from shoal.benchmarks.micro.material import INCARNATION, Author, make_author, make_keyring
from shoal.benchmarks.micro.roster import make_engine, receive_claims
from shoal.benchmarks.micro.scale import Scale
from shoal.protocol.swim.effects import Effect
from shoal.protocol.swim.engine import Engine
from shoal.protocol.wire.message import Ack, Packet, Ping

MEMBER_COUNT = 300
NEWS_COUNT = 16
"""Members whose records change in turn."""
STEP_S = 1.0
"""The interval between packets with changes. Without it, the engine's rate limits would drop them."""


@dataclass(frozen=True, slots=True)
class Bench:
    """An engine with a full list and nothing to gossip."""

    engine: Engine
    authors: list[Author]
    """The first is the engine's own identity."""

    @property
    def peer(self) -> Author:
        """The member that sends the packets."""
        return self.authors[1]

    def handle(self, packet: Packet, now: float = 0.0) -> list[Effect]:
        """Handle a packet from the peer."""
        return self.engine.handle_packet(now, self.peer.id, packet)


def make_bench(member_count: int = MEMBER_COUNT) -> Bench:
    """Create an engine that knows the given number of members and has finished gossiping them."""
    _, authors = seeded_authors(member_count + 1)
    engine = make_engine(authors[0])
    receive_claims(engine, authors[1], [author.claim() for author in authors[1:]])
    while len(engine.gossip.queue):
        engine.gossip.queue.take(1_300, 1)
    return Bench(engine, authors)


def _ping() -> Calls:
    bench = make_bench()
    packet = Packet((Ping(12_345_678),))
    return again(lambda: bench.handle(packet))


def _ack() -> Calls:
    """Use a fresh engine for each ack, because an ack completes the probe in flight."""
    _, authors = seeded_authors(2)
    claims = [authors[1].claim()]

    def probing() -> tuple[Bench, Packet, float]:
        bench, now = Bench(make_engine(authors[0]), authors), 0.0
        receive_claims(bench.engine, authors[1], claims)
        while (probe := bench.engine.prober.current) is None:
            now = bench.engine.next_deadline() or 0.0
            bench.engine.handle_timer(now)
        return bench, Packet((Ack(probe.number, bench.engine.membership.hash.hint),)), now + 0.001

    def handle(waiting: tuple[Bench, Packet, float]) -> None:
        bench, packet, now = waiting
        bench.handle(packet, now)
        if bench.engine.prober.current is not None:
            raise RuntimeError("the ack did not end the probe")

    return each(probing, handle)


def _known() -> Calls:
    bench = make_bench()
    packet = Packet((), tuple(author.claim() for author in bench.authors[2:8]))
    return again(lambda: bench.handle(packet))


def _news() -> Calls:
    bench = make_bench()
    speakers, incarnations, seconds = cycle(bench.authors[2 : 2 + NEWS_COUNT]), count(INCARNATION + 1), count(1)

    def handle(news: tuple[float, Packet]) -> None:
        now, packet = news
        bench.handle(packet, now)
        if bench.engine.counters.records_over_budget:
            raise RuntimeError("the engine did not accept a record")

    return each(lambda: (next(seconds) * STEP_S, Packet((), (next(speakers).claim(next(incarnations)),))), handle)


def _newcomer() -> Calls:
    bench, indices, entropy = make_bench(), count(MEMBER_COUNT + 1), Random(SEED + 1).randbytes
    keyring = make_keyring(entropy)
    return each(
        lambda: Packet((), (make_author(keyring, next(indices), entropy).claim(),)),
        bench.handle,
    )


KERNELS = (
    Kernel("a ping", "engine", _ping, 256),
    Kernel("the ack of a probe under way", "engine", _ack),
    Kernel("six known records", "engine", _known),
    Kernel("one new record of a member", "engine", _news),
    Kernel("one record of a newcomer", "engine", _newcomer, 32),
)


def measure(scale: Scale) -> Iterator[Figure]:
    """Measure the most common kinds of packet."""
    for kernel in KERNELS:
        yield time_kernel(kernel, scale)
