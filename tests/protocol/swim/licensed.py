"""An engine under a license with few seats, and the states that one of its members can be in."""

from shoal.protocol.purpose import Purpose
from shoal.protocol.refusal import Refusal
from shoal.protocol.swim.effects import StreamVerdict
from shoal.protocol.swim.engine import Engine
from shoal.protocol.swim.members.admission import HEAL_INTERVALS, RACE_INTERVALS
from shoal.protocol.swim.settings import Settings
from shoal.protocol.swim.sync.join_check import Candidate
from shoal.protocol.wire.statement import Process, Statement
from tests.protocol.swim.bench import ACCUSER, FIRST, ME, PEER, SUBJECT, deliver_claim, only, started
from tests.protocol.wire.sample import HOME, Author, author

LAN = Settings.lan()
RACE_S, HEAL_S = RACE_INTERVALS * LAN.probe_interval_s, HEAL_INTERVALS * LAN.probe_interval_s
LATE = 1_000.0
"""A time long after all that happened at 0."""
X, Y, Z = author(20), author(21), author(22)
"""Newcomers, in the order of their ids."""


def licensed(seats: int, *known: Statement) -> Engine:
    """Return an engine under a license that merged some statements long ago; its time is LATE."""
    engine = started(ME, Settings.lan(seats=seats, final_probe=False), *known)
    engine.context.timers.postpone(LATE, LATE, 0.0)  # nothing was due: no stall
    return engine


def refusal_of_join(engine: Engine, who: Author, *, now: float = LATE, license_id: str = "") -> Refusal | None:
    """Propose a join under a free name; return the refusal, or None if the join is admitted."""
    candidate = Candidate(who.id, who.key, "free", license_id, HOME, Purpose.JOIN, Process(1, 1))
    (verdict,) = only(StreamVerdict, engine.handle_stream_proposed(now, 7, candidate, dialled=False))
    return verdict.refusal


def suspected(engine: Engine) -> None:
    """Accuse SUBJECT."""
    deliver_claim(engine, LATE, ACCUSER.accuse(SUBJECT.id, FIRST))


def failed(engine: Engine) -> None:
    """Accuse SUBJECT, and declare it failed."""
    suspected(engine)
    engine.suspicions.declare_failed(LATE, SUBJECT.id)


def evicted(engine: Engine) -> None:
    """Declare SUBJECT failed, and have an operator force it to leave."""
    failed(engine)
    deliver_claim(engine, LATE, PEER.evict(SUBJECT.id, FIRST))


def left(engine: Engine) -> None:
    """Deliver SUBJECT's left record."""
    deliver_claim(engine, LATE, SUBJECT.record(FIRST + 1, has_left=True))


def reaped(engine: Engine) -> None:
    """Declare SUBJECT failed, and have an operator prune it."""
    failed(engine)
    deliver_claim(engine, LATE, PEER.evict(SUBJECT.id, FIRST, prune=True))


def revoked(engine: Engine) -> None:
    """Revoke SUBJECT."""
    deliver_claim(engine, LATE, PEER.revoke(SUBJECT.id, 1))


def alive(engine: Engine) -> None:
    """Leave SUBJECT alive."""
