"""An engine with watch connections, for the tests of watches and heartbeats."""

from shoal.protocol.purpose import Purpose
from shoal.protocol.swim.effects import Dial
from shoal.protocol.swim.settings import Settings
from shoal.protocol.wire.statement import CAPABILITIES, READS_HEARTBEATS
from tests.protocol.swim.bench import FIRST, ME, SUBJECT, advance, deliver_claim, only, started
from tests.protocol.swim.detector.effects import CROWD

SECOND, THIRD = CROWD[:2]
"""The ring is ME, SUBJECT, SECOND, THIRD, and then the rest of CROWD."""
CLOSED_AT = 1.0
WITHOUT_HEARTBEATS = CAPABILITIES & ~READS_HEARTBEATS
"""The default, because a member that announces heartbeats is accused unless the test sends them or acks its pings."""


def record(who, incarnation=FIRST, capabilities=WITHOUT_HEARTBEATS, **fields):
    return who.record(incarnation, capabilities=capabilities, **fields)


def quiet(me=ME, others=(SUBJECT, *CROWD), capabilities=WITHOUT_HEARTBEATS, **settings):
    """Return an engine whose probe cycle and periodic sync do not run."""
    records = [record(who, capabilities=capabilities) for who in others]
    engine = started(me, Settings.lan(sync_interval_s=1e6, **settings), *records)
    engine.prober.stop()
    return engine


def merge(engine, now, statement):
    effects = deliver_claim(engine, now, statement, sender=CROWD[-1])
    engine.prober.stop()
    return effects


def dials(effects, purpose=Purpose.WATCH):
    return {dial.to: dial for dial in only(Dial, effects) if dial.purpose is purpose}


def watching(**arguments):
    """Return an engine whose watch connections are open, and their streams by member."""
    engine = quiet(**arguments)
    streams = {id: dial.stream for id, dial in dials(advance(engine, 0.5)).items()}
    for id, stream in streams.items():
        assert engine.handle_stream_opened(0.5, stream, id) == []
    advance(engine, CLOSED_AT)
    return engine, streams
