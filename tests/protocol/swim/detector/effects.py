"""Reads pings, requests and verdicts from the failure detector."""

from shoal.protocol.status import Status
from shoal.protocol.swim.effects import Effect, Send
from shoal.protocol.swim.engine import Engine
from shoal.protocol.wire.message import Ping, PingReq
from tests.protocol.swim.bench import SUBJECT, only, status
from tests.protocol.wire.sample import Author, author

CROWD = [author(number) for number in range(10, 18)]


def pings(effects: list[Effect], to: Author = SUBJECT) -> list[Ping]:
    """Return the pings to one member."""
    return [m for s in only(Send, effects) if s.to == to.id for m in s.packet.messages if isinstance(m, Ping)]


def requests(effects: list[Effect]) -> dict[bytes, PingReq]:
    """Return the ping requests, by relay."""
    return {s.to: m for s in only(Send, effects) for m in s.packet.messages if isinstance(m, PingReq)}


def verdict_at(engine: Engine) -> float:
    """Run the timers until the subject is declared failed, and return when that was."""
    while status(engine) is not Status.FAILED:
        now = engine.next_deadline()
        assert now < 100
        engine.handle_timer(now)
    return now
