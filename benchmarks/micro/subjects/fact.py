"""The cost of merging, publishing, storing and syncing facts."""

import tracemalloc
from collections.abc import Iterator
from itertools import count

from shoal.benchmarks.figure import Figure, figure
from shoal.benchmarks.micro.material import NOW_MS, Author, make_authors, make_keyring, read_as
from shoal.benchmarks.micro.roster import make_engine, receive_claims
from shoal.benchmarks.micro.scale import Scale, time_call, time_each
from shoal.benchmarks.micro.subjects.sync import Cost, make_side, sync_sides
from shoal.benchmarks.progress import Progress
from shoal.protocol.swim.engine import Engine
from shoal.protocol.swim.keys.keyring import Keyring
from shoal.protocol.swim.members.fact_store import Facts
from shoal.protocol.swim.members.view_hash import ViewHash
from shoal.protocol.wire.fact import Fact, encode_fact
from shoal.protocol.wire.message import Claim
from shoal.protocol.wire.statement import SIGNATURE_SIZE

VALUE_SIZE = 250
"""Bytes: a service with some tags, or a check with its output."""
OWNER_COUNT = 50
HELD_PER_SYNC_SIZE = 10
"""Facts stored for the memory figure, per member of the largest sync: 100,000 in total at full scale."""
DIFFERENCES = (1, 100)
REPETITIONS_MAX = 5


def measure(scale: Scale) -> Iterator[Figure]:
    """Measure the store, the engine, memory, and syncs of two sizes with few and many differences."""
    progress = Progress("fact")
    keyring = make_keyring()
    *authors, newcomer = make_authors(keyring, OWNER_COUNT + 1)
    yield from _measure_store(scale, authors)
    yield from _measure_engine(scale, authors)
    held = max(scale.sync_sizes) * HELD_PER_SYNC_SIZE
    progress.report(f"memory of {held:,} facts")
    yield _measure_memory(authors, held)
    for size in scale.sync_sizes:
        progress.report(f"two stores of {size:,} facts")
        yield from _measure_sync(keyring, authors, newcomer, size, min(scale.repetitions, REPETITIONS_MAX))


def sign(author: Author, number: int, version: int = NOW_MS, *, signed: bool = True) -> Fact:
    """Create a fact the size of a typical service. Signing can be skipped if the fact is never verified."""
    value = b"%d " % version
    body = encode_fact(author.id, b"service/%08d" % number, version, value.ljust(VALUE_SIZE, b"."))
    return read_as(Fact, (author.signer.sign(body) if signed else bytes(SIGNATURE_SIZE)) + body)


def _measure_store(scale: Scale, authors: list[Author]) -> Iterator[Figure]:
    facts = Facts(ViewHash())
    for number in range(1_000):
        facts.merge(sign(authors[0], number, signed=False))
    known, later = sign(authors[0], 7, signed=False), count(NOW_MS + 1)
    yield time_call("store: a duplicate fact", lambda: facts.merge(known), scale)
    yield time_each("store: a newer fact", lambda: sign(authors[0], 7, next(later), signed=False), facts.merge, scale)
    stale = sign(authors[0], 7, NOW_MS - 1, signed=False)
    yield time_call("store: a stale fact", lambda: facts.merge(stale), scale)


def _measure_engine(scale: Scale, authors: list[Author]) -> Iterator[Figure]:
    engine = make_engine(authors[0])
    receive_claims(engine, authors[1], [author.claim() for author in authors])
    versions, turn = count(NOW_MS + 1), count(1)

    def put(value: bytes) -> None:
        engine.put_fact(0.0, NOW_MS, b"service", value)

    yield time_each("engine: a put, signed", lambda: (b"%d " % next(turn)).ljust(VALUE_SIZE, b"."), put, scale)
    yield time_each(
        "engine: a peer's newer fact, already verified",
        lambda: [Claim(sign(authors[next(turn) % 40 + 2], 1, next(versions), signed=False))],
        lambda claims: receive_claims(engine, authors[1], claims),
        scale,
    )


def _measure_memory(authors: list[Author], held: int) -> Figure:
    """Measure the memory allocated for facts, including their encoded bytes."""
    facts = Facts(ViewHash())
    tracemalloc.start()
    before = tracemalloc.get_traced_memory()[0]
    for number in range(held):
        facts.merge(sign(authors[number % len(authors)], number, NOW_MS + number, signed=False))
    grown = tracemalloc.get_traced_memory()[0] - before
    tracemalloc.stop()
    wire = len(next(iter(facts)).raw)
    return figure(f"memory per fact, {len(facts):,} stored", "B", [grown / len(facts)], note=f"{wire} B on the wire")


def _measure_sync(
    keyring: Keyring, authors: list[Author], stranger: Author, size: int, repetitions: int
) -> Iterator[Figure]:
    one, other = (make_side(keyring, author) for author in authors[:2])
    for side in (one, other):
        receive_claims(side.engine, authors[2], [author.claim() for author in authors])
    for number in range(size):
        fact = sign(authors[number % len(authors)], number)
        for side in (one, other):
            side.engine.membership.facts.merge(fact)
    later = count(NOW_MS + 1)
    for differences in DIFFERENCES:
        costs: list[Cost] = []
        for _ in range(repetitions):
            for number in range(differences):
                _change((one, other)[number % 2].engine, authors, number * 7 % size, next(later))
            costs.append(sync_sides(keyring, one, other))
        title = f"{size:,} facts, {differences} different"
        yield figure(f"{title}: bytes", "B", [cost.size_bytes for cost in costs])
        yield figure(f"{title}: CPU of both sides", "ms", [cost.cpu_s * 1e3 for cost in costs])
    newcomer = make_side(keyring, stranger)
    receive_claims(newcomer.engine, authors[2], [author.claim() for author in authors])
    receive_claims(other.engine, authors[2], [stranger.claim()])
    cost = sync_sides(keyring, newcomer, other)
    yield figure(f"{size:,} facts, one side empty: bytes", "B", [cost.size_bytes])
    yield figure(f"{size:,} facts, one side empty: CPU of both sides", "ms", [cost.cpu_s * 1e3])


def _change(engine: Engine, authors: list[Author], number: int, version: int) -> None:
    engine.membership.facts.merge(sign(authors[number % len(authors)], number, version))
