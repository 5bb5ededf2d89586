"""Twins: two processes of one identity, from a copied data directory, an image, or a volume that moved.

A process that speaks for an id which a live member has, with another start and from another address, is let in only
after the member's own process was asked at the address that this node's list holds:

    newcomer               this node                               the member's process
    hello, introduction -> twin ping, up to three; a stream     ->
                        <- refused: id_in_use                   <- ack
                        <- accepted                                silence, or its port refuses

Where the newcomer came by datagram and the member's process was silent, the newcomer has to answer too: a node that is
cut off hears neither, and what it believed would spread from its disk.

So a copy that starts beside a running node stays out, however often it is started. Both come in only where one could
not be asked: it was cut off, or stopped. Then the larger `statement.Process` goes on. It hears of the smaller, and
names its start in its own record (`twin`). The smaller reads that, and ends (`OwnRecord`). Nobody but who holds the
identity's key can write it, and no record of an earlier life holds a start that was drawn later: so a node whose disk
was restored from a backup meets its own past, and goes on.

A process that is refused ends, too, but the refusal may be a lie (`IdRefusal`).

Ours beyond SWIM. A restart at another address waits a round trip where the old port refuses, else three probe timeouts.
"""

from collections.abc import Callable
from dataclasses import dataclass, field
from enum import Enum, auto

from shoal.protocol.address import Address
from shoal.protocol.purpose import Purpose
from shoal.protocol.swim.context import Context
from shoal.protocol.swim.detector.ping import Pinger, ignore_answer
from shoal.protocol.swim.effects import Cloned, Dial, StreamClose, StreamVerdict
from shoal.protocol.swim.members.merge import record_rank
from shoal.protocol.swim.timers import Timer
from shoal.protocol.ulid import MemberId
from shoal.protocol.wire.message import TwinPing
from shoal.protocol.wire.statement import Process, Record

ASKS = 3
"""Pings, one after the other, before silence counts: with 5 % loss each way one in a thousand is silent to all, and the
stream is tried besides."""
QUESTIONS_MAX = 64
"""Questions under way at once. Each is about a live member, whose key it takes to cause one, and dials a stream."""
REFUSED_PAUSE = 5
"""Probe intervals that members have to answer a process that was refused because its id is in use."""
ASKED_AT_ONCE = 64
"""Members that it asks in that time, an eighth of all pings."""
ESTABLISHED_INTERVALS = 60
"""A process that was answered so long after its start is no copy: of copies that start together and are let in through
different members, all but one are refused within seconds."""


class Holder(Enum):
    """What became of the process that has an id."""

    RUNS = auto()
    GONE = auto()
    """Its port refuses, or the newcomer itself answers there."""
    SILENT = auto()
    """That, or this node is cut off."""


Found = Callable[[float, Holder], None]
"""What to do with it: (now, what became of the holder)."""


@dataclass(slots=True)
class _Question:
    id: MemberId
    twin: Process
    address: Address
    stream: int
    asks_left: int = ASKS
    waiting: list[Found] = field(default_factory=list)


class DuplicateCheck:
    """Asks members' own processes whether they still run."""

    def __init__(self, context: Context, pinger: Pinger) -> None:
        self._context = context
        self._pinger = pinger
        self._questions: dict[tuple[MemberId, int], _Question] = {}
        """By id and the newcomer's start."""
        self._streams: dict[int, _Question] = {}
        """By the stream that was dialled for it, until somebody proves itself there."""
        self._answered: set[int] = set()
        """Streams on which somebody did, and which are closed as soon as they are open."""

    @property
    def is_busy(self) -> bool:
        """Whether nobody can be asked now."""
        return self._pinger.is_busy or len(self._questions) >= QUESTIONS_MAX

    def is_contested(self, id: MemberId, process: Process, address: Address) -> bool:
        """Return whether another process may still run as the live member that a newcomer claims to be.

        A change of address under one start is the same process, and a second process at one address has bound its port.
        Two that have met are settled: the larger comes back in.
        """
        member = self._context.membership.get(id)
        if member is None or not member.is_live or self._context.silent or id == self._context.own_id:
            return False
        held = member.record
        if held.start == process.start or held.address == address:
            return False
        return held.twin != process.start or held.process > process

    def is_held_back(self, record: Record) -> bool:
        """Return whether an introduction would replace what is held of a live member whose process may still run."""
        member = self._context.membership.get(record.id)
        if member is None or record_rank(record) <= record_rank(member.record):
            return False
        return self.is_contested(record.id, record.process, record.address)

    def ask(self, now: float, id: MemberId, twin: Process, address: Address, done: Found) -> None:
        """Ask a member's own process, by datagram and stream; `done` is called once."""
        key = (id, twin.start)
        question = self._questions.get(key)
        if question is not None:
            question.waiting.append(done)
            return
        context = self._context
        question = self._questions[key] = _Question(id, twin, address, context.new_stream(), waiting=[done])
        holder_address = context.address(id)
        if holder_address is not None and context.settings.stream_fallback:
            self._streams[question.stream] = question
            context.emit(Dial(question.stream, id, holder_address, Purpose.PING))
        self._ping(now, question)

    def _ping(self, now: float, question: _Question) -> None:
        def heard(at: float, answered: bool) -> None:
            if question.asks_left and not answered:
                self._ping(at, question)
            else:
                self._end(at, question, Holder.RUNS if answered else Holder.SILENT)

        if self._questions.get((question.id, question.twin.start)) is not question:
            return
        question.asks_left -= 1
        wait_s = self._context.settings.probe_timeout_s
        self._pinger.ask(now, question.id, wait_s, heard, introduce=True, message=self._message(question))

    def _message(self, question: _Question) -> Callable[[int], TwinPing]:
        return lambda number: TwinPing(number, question.twin, question.address)

    def _end(self, now: float, question: _Question, holder: Holder) -> None:
        if self._questions.get((question.id, question.twin.start)) is not question:
            return
        del self._questions[question.id, question.twin.start]
        if question.stream in self._streams:  # a host that is silent holds up no other stream until that times out
            self._context.emit(StreamClose(question.stream))
        for done in question.waiting:
            done(now, holder)

    # --- the stream -----------------------------------------------------------------------------

    def handle_proposed(self, now: float, stream: int, process: Process) -> bool:
        """Handle a peer on a stream dialled for a question; return False if it was dialled for something else.

        The address may lead to the newcomer itself, where it runs on the same machine, bound to all addresses.
        """
        question = self._streams.pop(stream, None)
        if question is None:
            return False
        self._answered.add(stream)
        self._context.emit(StreamVerdict(stream, None))
        self._end(now, question, Holder.GONE if process.start == question.twin.start else Holder.RUNS)
        return True

    def handle_stream_opened(self, stream: int) -> bool:
        """Return whether a stream that opened was dialled for a question, which ended with that."""
        if stream not in self._answered:
            return False
        self._answered.remove(stream)
        return True

    def handle_stream_failed(self, now: float, stream: int, *, refused: bool) -> None:
        """Note that a stream was not answered; where the port refused, the process is gone."""
        self._answered.discard(stream)
        question = self._streams.pop(stream, None)
        if question is not None and refused:
            self._end(now, question, Holder.GONE)


class IdRefusal:
    """Ends this process after a refusal because its id is in use, unless a member answers it.

    It asks all whom it knows: the liar may have made up those that are asked first.
    """

    def __init__(self, context: Context, pinger: Pinger) -> None:
        self._context = context
        self._pinger = pinger
        self._refused_at = 0.0
        self._unasked: list[MemberId] = []

    def begin(self, now: float) -> None:
        """Handle a refusal; nothing follows for a process that is established, or still asks after another one."""
        context = self._context
        answered_s = context.answered_at - (own.first_seen if (own := context.membership.get(context.own_id)) else now)
        is_established = answered_s > ESTABLISHED_INTERVALS * context.settings.probe_interval_s
        if not is_established and context.timers.deadline(Timer.ID_IN_USE) is None:
            self._refused_at = now
            known = dict.fromkeys((*context.book.ids(), *context.membership.live_ids()))
            self._unasked = [id for id in known if id != context.own_id]
            self._ask_next(now)

    def handle_timer(self, now: float) -> None:
        """Ask the next members, or end where all were silent."""
        if self._context.answered_at >= self._refused_at or self._context.silent:
            self._unasked = []
        elif self._unasked:
            self._ask_next(now)
        else:
            self._context.emit(Cloned(None))

    def _ask_next(self, now: float) -> None:
        wait_s = REFUSED_PAUSE * self._context.settings.probe_interval_s
        for _ in range(ASKED_AT_ONCE):
            if self._unasked and not self._pinger.is_busy and not self._context.silent:
                self._pinger.ask(now, self._unasked.pop(), wait_s, ignore_answer, introduce=True, times=ASKS)
        self._context.timers.arm(now + wait_s, Timer.ID_IN_USE)
