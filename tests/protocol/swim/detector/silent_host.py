"""Sets up an engine that suspects a member whose host is silent."""

from shoal.protocol.swim.effects import Dial
from shoal.protocol.swim.engine import Engine
from shoal.protocol.swim.settings import Settings
from shoal.protocol.wire.message import Nack
from shoal.protocol.wire.statement import decode_statement, encode_accusation
from tests.protocol.swim.bench import FIRST, ME, SUBJECT, advance, deliver_claim, deliver_message, only, started
from tests.protocol.swim.detector.effects import CROWD, requests

HOST_S, LONGEST_S = 4.0, 24.0


def report_silent(engine: Engine, now: float, incarnation: int) -> None:
    body = encode_accusation(CROWD[0].id, SUBJECT.id, incarnation, True)
    deliver_claim(engine, now, decode_statement(CROWD[0].sign(body) + body), sender=CROWD[0])


def dialed() -> tuple[Engine, int]:
    """Return an engine at 0.3 s that has just dialed a suspect with one accuser, and the stream."""
    engine = started(ME, Settings.lan(), *(who.record(FIRST) for who in (SUBJECT, *CROWD)))
    engine.prober.stop()
    report_silent(engine, 0.0, FIRST)
    (dial,) = only(Dial, advance(engine, 0.31))
    return engine, dial.stream


def nack(engine: Engine, at: float = 1.2) -> None:
    """Send the nack of the one relay, which is asked at 0.8 s."""
    ((relay, request),) = requests(advance(engine, at)).items()
    deliver_message(engine, at, Nack(request.number), sender=next(who for who in CROWD if who.id == relay))
