"""An engine that has nothing to gossip, and syncs that bring nothing."""

from shoal.protocol.swim.engine import Engine
from shoal.protocol.ulid import MemberId
from shoal.protocol.wire.message import (
    SyncEnd,
)
from tests.protocol.swim.bench import (
    ME,
    PEER,
    SUBJECT,
    started,
)


def quiet_pair() -> Engine:
    """Return an engine with two peers, long after the last broadcast."""
    engine = started(ME, None, PEER.record(5), SUBJECT.record(5))
    for who in (ME, PEER, SUBJECT):
        engine.gossip.queue.drop(who.id)
    engine.gossip.quiet_since = -60.0
    engine.context.drain()
    return engine


def end_sync(engine: Engine, now: float, stream: int, peer: MemberId) -> None:
    """End a sync at once, without any claims."""
    engine.handle_stream_opened(now, stream, peer)
    engine.handle_stream_message(now, stream, SyncEnd())
