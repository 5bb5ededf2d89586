"""How long the largest input of each kind blocks a node's event loop.

`tests/benchmarks/test_turn.py` counts the work done for the same inputs.
"""

from collections.abc import Callable, Iterator
from itertools import count, islice
from time import thread_time

from shoal.benchmarks.figure import Figure, figure
from shoal.benchmarks.micro.insider import NO_DIGEST, ROOT, Insider, Turn
from shoal.benchmarks.micro.material import INCARNATION, make_authors, make_keyring
from shoal.benchmarks.micro.roster import receive_claims
from shoal.benchmarks.micro.scale import Scale
from shoal.benchmarks.progress import Progress
from shoal.protocol.swim.engine import Engine
from shoal.protocol.swim.settings import Settings
from shoal.protocol.swim.sync.listing import END, MEMBERS_END, START, position_of
from shoal.protocol.swim.timers import Timer
from shoal.protocol.ulid import MemberId
from shoal.protocol.wire.message import (
    Claim,
    Forgotten,
    KeyringOffer,
    Ping,
    PingReq,
    Summary,
    SyncSummaries,
    Topic,
    TwinPing,
)
from shoal.protocol.wire.statement import Process
from shoal.protocol.wire.sync import KEY_CHANGES_MAX, SUMMARIES_MAX

TURN_SHARE = 0.1
"""The fraction of a probe interval that one input may take without making an ack late."""
SAMPLES_MAX = 3
ALL_BUCKETS = bytes(range(256))


def _listing(topic: Topic) -> SyncSummaries:
    """List as many unknown entries as fit in one page."""
    ids = (MemberId((INCARNATION + number).to_bytes(16, "big")) for number in range(SUMMARIES_MAX))
    keys = sorted(((topic, id) for id in ids), key=position_of)
    lines = tuple(Summary(topic, id, INCARNATION, NO_DIGEST) for _, id in keys)
    return SyncSummaries(ALL_BUCKETS, START if topic is Topic.MEMBER else MEMBERS_END, position_of(keys[-1]), lines)


def _next_frame(insider: Insider) -> Turn:
    insider.read(LACKS_MEMBERS, ROOT)()
    engine, stream = insider.side.engine, insider.stream
    return lambda: engine.handle_stream_sent(0.0, stream)


def _timer(insider: Insider) -> Turn:
    engine = insider.side.engine
    due = engine.next_deadline() or 0.0
    return lambda: engine.handle_timer(due)


def _reap_all(insider: Insider) -> Turn:
    """Make all members leave, so that their retention periods expire simultaneously."""
    engine = insider.side.engine
    age_s = int(engine.context.settings.reap_after_s) - 1
    leaves = [Claim(author.record(INCARNATION + 1, has_left=True), age_s) for author in insider.authors[2:]]
    receive_claims(engine, insider.peer, leaves)
    return _timer_at(engine, 1.0)


def _fail_all(insider: Insider) -> Turn:
    """Accuse all members simultaneously, each by a different accuser."""
    engine, accused = insider.side.engine, insider.authors[2:]
    accusations = [Claim(accuser.accuse(one.id)) for accuser, one in zip(insider.authors[1:], accused, strict=False)]
    receive_claims(engine, insider.peer, accusations)
    return _timer_at(engine, engine.context.timers.deadline(Timer.SUSPICION, accused[0].id) or 0.0)


def _timer_at(engine: Engine, at: float) -> Turn:
    """Fire the timers due at one instant, excluding earlier ones."""
    while (due := engine.next_deadline()) is not None and due < at:
        engine.context.timers.pop_due(due)
    return lambda: engine.handle_timer(at)


def _list_last_bucket(insider: Insider) -> Turn:
    insider.fill()
    after = position_of((Topic.FACT, MemberId(bytes(15) + b"\xff")))
    return insider.read(SyncSummaries(ALL_BUCKETS, after, END, ()), ROOT)


LACKS_MEMBERS = SyncSummaries(ALL_BUCKETS, START, MEMBERS_END, ())
LACKS_FACTS = SyncSummaries(ALL_BUCKETS, MEMBERS_END, END, ())

TURNS: dict[str, Callable[[Insider], Turn]] = {
    "a datagram of pings": lambda it: it.receive_datagram(map(Ping, count(1))),
    "a datagram of ping requests": lambda it: it.receive_datagram(
        PingReq(number, author.id, 500) for number, author in enumerate(it.authors[2:])
    ),
    "a datagram of claims that the node was forgotten": lambda it: it.receive_datagram(
        Forgotten(it.authors[0].id, INCARNATION + number) for number in count(1)
    ),
    "a datagram of duplicate-process checks": lambda it: it.receive_datagram(
        TwinPing(number, Process(INCARNATION + number, number), it.peer.address) for number in count(1)
    ),
    "a datagram of newcomers": lambda it: it.receive_datagram(claims=it.newcomers()),
    "a datagram of accusations": lambda it: it.receive_datagram(claims=it.accusations()),
    "a datagram of revocations": lambda it: it.receive_datagram(claims=it.revocations()),
    "a datagram of facts": lambda it: it.receive_datagram(claims=it.facts()),
    "a sync's newcomers": lambda it: it.sync(it.newcomers()),
    "a sync's accusations": lambda it: it.sync(it.accusations()),
    "a sync's revocations": lambda it: it.sync(it.revocations()),
    "a sync's facts": lambda it: it.sync(it.facts()),
    "a sync that ends all facts by watermarks": lambda it: it.sync(it.ends(by_watermark=True)),
    "a sync that revokes the owner of all facts": lambda it: it.sync(it.ends(by_watermark=False)),
    "a sync that ends the facts of many by watermarks": lambda it: it.sync(it.ends(by_watermark=True, owner_count=50)),
    "a sync that revokes many owners of facts": lambda it: it.sync(it.ends(by_watermark=False, owner_count=50)),
    "a sync that lacks the last of all facts": _list_last_bucket,
    "a sync's keys": lambda it: it.read(KeyringOffer(tuple(islice(it.key_changes(), KEY_CHANGES_MAX))), ROOT),
    "a sync's first message": lambda it: it.read(ROOT),
    "a sync that lists fake members": lambda it: it.read(_listing(Topic.MEMBER), ROOT),
    "a sync that lists fake facts": lambda it: it.read(_listing(Topic.FACT), ROOT),
    "a sync that lacks all members": lambda it: it.read(LACKS_MEMBERS, ROOT),
    "a sync that lacks all facts": lambda it: it.read(LACKS_FACTS, ROOT),
    "a sync's next frame": _next_frame,
    "a round of gossip": _timer,
    "a timer that reaps all members": _reap_all,
    "a timer that ends all suspicions": _fail_all,
}


def measure(scale: Scale) -> Iterator[Figure]:
    """Measure each input on a node with as many members as in the largest sync."""
    progress = Progress("turn")
    size = max(scale.sync_sizes)
    keyring = make_keyring()
    authors = make_authors(keyring, size)
    progress.report(f"{len(TURNS)} kinds of input at a node that knows {size:,} members")
    at_most = Settings.lan().probe_interval_s * TURN_SHARE * 1e3
    for name, prepare in TURNS.items():
        samples = [_time(prepare(Insider(keyring, authors))) for _ in range(min(scale.repetitions, SAMPLES_MAX))]
        yield figure(name, "ms", samples, at_most=at_most)


def _time(turn: Turn) -> float:
    began = thread_time()
    turn()
    return (thread_time() - began) * 1e3
