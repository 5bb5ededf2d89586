"""The cost of a full sync between two member lists: the CPU time of both sides, and the bytes on the stream.

The bytes include the handshake, the sealed frames with their length prefixes, and the closing frames. TCP and IP
headers add about 40 bytes per segment.
"""

from collections.abc import Iterator
from dataclasses import dataclass, field
from time import thread_time

from shoal.benchmarks.figure import Figure, figure
from shoal.benchmarks.micro.material import INCARNATION, Author, make_authors, make_keyring
from shoal.benchmarks.micro.roster import make_engine, receive_claims
from shoal.benchmarks.micro.scale import Scale
from shoal.benchmarks.micro.subjects.handshake import Shaken, shake_hands
from shoal.benchmarks.progress import Progress
from shoal.protocol.rekey.updater import KeyUpdater
from shoal.protocol.security.channel import Channel
from shoal.protocol.security.verifier import REMEMBERED_MAX, Verifier
from shoal.protocol.swim.engine import Engine
from shoal.protocol.swim.keys.keyring import Keyring
from shoal.protocol.swim.sync.push_pull import PushPullSync, SyncStage
from shoal.protocol.wire.message import StreamMessage
from shoal.protocol.wire.stream import decode_stream_message, encode_stream_message

EQUAL_SIZE_MAX = 4 * 1024
"""The target, in bytes, for a sync between identical views of 1,000 members."""
DIFFERENT_SIZE_MAX = 16 * 1024
"""The same with 10 differences."""
DIFFERENCE_COUNT = 10
TARGET_MEMBERS = 1_000
REPETITIONS_MAX = 5


@dataclass(slots=True)
class SyncSide:
    """One of the two nodes."""

    author: Author
    engine: Engine
    verifier: Verifier

    def begin(self, peer: SyncSide, stage: SyncStage) -> PushPullSync:
        """Begin a sync with the other side."""
        return PushPullSync(self.engine.context, peer.author.id, self.engine.updates, self.engine.keys, stage)


@dataclass(slots=True)
class Cost:
    """The cost of one sync."""

    size_bytes: int = 0
    cpu_s: float = 0.0
    messages: list[str] = field(default_factory=list)


def measure(scale: Scale) -> Iterator[Figure]:
    """Measure equal views, ten differences, and a newcomer that lacks everything."""
    progress = Progress("sync")
    keyring = make_keyring()
    authors = make_authors(keyring, max(scale.sync_sizes))
    for size in scale.sync_sizes:
        progress.report(f"two lists of {size:,} members")
        yield from _measure_size(keyring, authors[:size], min(scale.repetitions, REPETITIONS_MAX))


def _measure_size(keyring: Keyring, authors: list[Author], repetitions: int) -> Iterator[Figure]:
    claims = [author.claim() for author in authors]
    one, other = (make_side(keyring, author) for author in authors[:2])
    for side in (one, other):
        receive_claims(side.engine, authors[2], claims)
        for claim in claims[-REMEMBERED_MAX:]:
            side.verifier.remember(claim.statement)
    is_target = len(authors) <= TARGET_MEMBERS
    costs = [sync_sides(keyring, one, other) for _ in range(repetitions)]
    yield from _figures(f"{len(authors):,} members, equal views", costs, EQUAL_SIZE_MAX if is_target else None)

    costs = []
    for round in range(1, repetitions + 1):
        for index, author in enumerate(authors[-DIFFERENCE_COUNT:]):
            receive_claims((one, other)[index % 2].engine, authors[2], [author.claim(INCARNATION + round)])
        costs.append(sync_sides(keyring, one, other))
    title = f"{len(authors):,} members, {DIFFERENCE_COUNT} differences"
    yield from _figures(title, costs, DIFFERENT_SIZE_MAX if is_target else None)

    newcomer = make_side(keyring, authors[0])
    yield from _figures(f"{len(authors):,} members, one side empty", [sync_sides(keyring, newcomer, other)], None)


def _figures(title: str, costs: list[Cost], size_max: int | None) -> Iterator[Figure]:
    note = f"in {len(costs[0].messages)} messages"
    yield figure(f"{title}: bytes", "B", [cost.size_bytes for cost in costs], at_most=size_max, note=note)
    yield figure(f"{title}: CPU of both sides", "ms", [cost.cpu_s * 1e3 for cost in costs])


def make_side(keyring: Keyring, author: Author) -> SyncSide:
    """Return an author's node, with an empty list."""
    engine = make_engine(author)
    verifier = Verifier(keyring.cluster_id, engine.public_key)
    KeyUpdater(engine, keyring, verifier.open_statement, verifier.operator_id).update_engine(0.0)
    return SyncSide(author, engine, verifier)


def sync_sides(keyring: Keyring, one: SyncSide, other: SyncSide) -> Cost:
    """Run one sync from the first byte of the stream to the last.

    Raises:
        RuntimeError: the views differ afterwards.
    """
    cost = Cost()
    began = thread_time()
    shaken = shake_hands(keyring, one.author, other.author)
    cost.size_bytes = shaken.size_bytes
    exchanges = (one.begin(other, SyncStage.ANSWER), other.begin(one, SyncStage.ROOT))
    speaks = 0
    while exchanges[speaks].has_more:
        receiver = 1 - speaks
        while (message := exchanges[speaks].next_message(0.0)) is not None:
            received = _carry(shaken, receiver, message, (one, other)[receiver].verifier, cost)
            exchanges[receiver].receive(0.0, received)
            for side in (one, other):
                side.engine.context.drain()
                side.engine.updates.pop_replies()
        speaks = receiver
    cost.size_bytes += len(shaken.initiator.close()) + len(shaken.responder.close())
    cost.cpu_s = thread_time() - began
    if one.engine.membership.hash.digest != other.engine.membership.hash.digest:
        raise RuntimeError("the views differ after a sync")
    return cost


def _carry(shaken: Shaken, to: int, message: StreamMessage, verifier: Verifier, cost: Cost) -> StreamMessage:
    ends: tuple[Channel, Channel] = (shaken.initiator, shaken.responder)
    frame = ends[1 - to].seal(encode_stream_message(message))
    cost.size_bytes += len(frame)
    cost.messages.append(type(message).__name__)
    return decode_stream_message(ends[to].receive(frame)[0], verifier.open_statement)
