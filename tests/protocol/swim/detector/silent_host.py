"""Sets up an engine that suspects a member whose host is silent."""

from shoal.protocol.swim.effects import Dial
from shoal.protocol.swim.engine import Engine
from shoal.protocol.swim.members.live_set import ring_position
from shoal.protocol.swim.settings import Settings
from shoal.protocol.wire.message import Nack
from shoal.protocol.wire.statement import Statement, decode_statement, encode_accusation
from tests.protocol.swim.bench import FIRST, ME, SUBJECT, advance, deliver_claim, deliver_message, only, started
from tests.protocol.swim.detector.effects import CROWD, requests
from tests.protocol.wire.sample import Author, author

HOST_S, LONGEST_S = 4.0, 24.0


def report_silent(engine: Engine, now: float, incarnation: int) -> None:
    accuse_as_silent(engine, now, CROWD[0], SUBJECT, incarnation)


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


def with_successors(count: int, remote_count: int = 0) -> tuple[Engine, list[Author]]:
    """Return an engine that does not probe, and the other members in ring order from it.

    The first `remote_count` of them are in another datacenter.
    """
    others = [author(100 + number) for number in range(count)]
    others.sort(key=lambda who: (ring_position(who.id) < ring_position(ME.id), ring_position(who.id)))
    remote = [who.record(FIRST, tags={"dc": "far"}) for who in others[:remote_count]]
    local = [who.record(FIRST) for who in others[remote_count:]]
    engine = started(ME, Settings.lan(link_timeout_s=30 if remote else None), *remote, *local)
    engine.prober.stop()
    return engine, others


def accuse_as_silent(
    engine: Engine, now: float, accuser: Author, subject: Author, incarnation: int = FIRST
) -> Statement:
    body = encode_accusation(accuser.id, subject.id, incarnation, True)
    accusation = decode_statement(accuser.sign(body) + body)
    deliver_claim(engine, now, accusation, sender=accuser)
    return accusation
