"""Writes a line-by-line trace of a run, with a legend, for use with grep and diff.

As in TigerBeetle, terse aligned columns make differences easy to spot. The same plan always gives the same trace.
"""

from collections.abc import Callable, Iterator, Sequence
from typing import assert_never

from shoal.protocol.swim.effects import (
    Changed,
    Cloned,
    DatagramsBlocked,
    Dial,
    DuplicateFound,
    Effect,
    Expelled,
    FactDropped,
    FactMerged,
    FactsMissing,
    ForgetContact,
    JoinEnded,
    KeyChangeReceived,
    LeaveEnded,
    OthersDropped,
    PathChanged,
    PersistContact,
    PersistJoinTime,
    PersistPresence,
    PersistReserve,
    Refuted,
    RestartAnnounced,
    RevocationDropped,
    RevocationMerged,
    Send,
    StartRaised,
    SteppedDown,
    StreamClose,
    StreamSend,
    StreamVerdict,
    Synced,
    Traced,
)
from shoal.protocol.swim.values.delivery import (
    MessageEnded,
    MessageReceived,
    QueryAcked,
    QueryEnded,
    QueryReceived,
    QueryResponded,
)
from shoal.protocol.swim.values.event import CursorDropped, EventsDelivered, EventsLost
from shoal.protocol.ulid import MemberId, format_ulid
from shoal.protocol.wire.fact import Fact
from shoal.protocol.wire.key_change import KeyChange
from shoal.protocol.wire.message import Claim, Forgotten, Message, Packet, PingReq, RecordReq
from shoal.protocol.wire.statement import Accusation, Eviction, Record, Revocation
from shoal.simulations.checkers import ALL_CHECKERS, Checker
from shoal.simulations.faults import Fault
from shoal.simulations.plan import Plan
from shoal.simulations.result import Result
from shoal.simulations.run import Run
from shoal.simulations.scenario import Scenario
from shoal.simulations.world import Node, Step, World
from shoal.simulations.world.messaging import MessagingEffect
from shoal.simulations.world.stream import claims_of

LINES_MAX = 200_000
"""About 20 MB. For anything longer, trace a shorter run or fewer nodes."""
REMEMBERED_MAX = 4_096
"""The number of in-flight datagrams whose sender is remembered, because an arrival does not identify it."""
CLAIMS_SHOWN = 6
"""Claims shown per datagram or stream message. A sync may carry hundreds."""
IN_WIDTH = 34
OUT_WIDTH = 44
"""Column widths. Longer text shifts the following columns instead of being truncated."""

OF_ITSELF: dict[type[Effect], str] = {
    LeaveEnded: "left",
    RestartAnnounced: "announced its restart",
    OthersDropped: "lists only itself",
    Cloned: "cloned",
    DuplicateFound: "twin found",
    Expelled: "expelled",
    SteppedDown: "stepped down",
    StartRaised: "start raised",
}
"""The text of effects that need no more than their name."""

LEGEND = """\
# time       virtual seconds
# node       where it happened
# in         <n2 ping      a datagram from n2 and its contents; <? if the sender is unknown
#            ~root         a message on a stream; timer, start, join, ...: other inputs to the engine
# out        >n4 ack       a datagram; several are separated by a bar
#            dial n4 sync  a stream is opened for this purpose; ~root a message on a stream
# messages   ping ack nack, req:n7 (ping n7 for me), forgotten:n7, keyring
# claims     n7+0 its record, n7-0 its leave, n7?0 an accusation, n7!0 an eviction; the number counts
#            incarnations from the first one seen for that member
# change     n7=suspect    n7's new status at this node
# **         a planned fault, or an action on a process or the network
"""


class Tracer:
    """A watcher that writes lines."""

    def __init__(self, world: World, write: Callable[[str], object]) -> None:
        """`write` receives complete lines without a trailing newline."""
        self._world, self._write = world, write
        self._lines = 0
        self._first: dict[MemberId, int] = {}
        self._senders: dict[tuple[MemberId, Packet], str] = {}

    def begin(self, plan: Plan, command: str) -> None:
        """Write the header: the run's description, its replay command and the legend."""
        self._write(f"# {plan.scenario}: {plan.nodes} nodes, seed {plan.seed}, profile {plan.profile}")
        self._write(f"# {command}")
        for line in LEGEND.splitlines():
            self._write(line)
        self._write(f"# {'time':>9} {'node':<6}{'in':<{IN_WIDTH}} {'out':<{OUT_WIDTH}} change")

    def end(self, result: Result) -> None:
        """Write the violations, and the digest."""
        for violation in result.violations:
            where = f" at {violation.node}" if violation.node else ""
            self._write(f"# violation: {violation.checker} at {violation.at:.4f} s{where}: {violation.text}")
        self._write(f"# {result.events} events, digest {result.digest}")

    # --- watching -------------------------------------------------------------------------------

    def see_fault(self, fault: Fault) -> None:
        """Write a fault of the plan."""
        self._line("", f"** {fault.text()}")

    def see_event(self, at: float, kind: str, node: Node | None, text: str) -> None:
        """Write an action on a process or the network."""
        self._line(node.name if node else "", f"** {kind} {text}".rstrip())

    def see_step(self, step: Step) -> None:
        """Write a step that had any input or output."""
        came = self._came(step)
        went = " | ".join(self._sent(step.node, step.effects))
        changes = " ".join(self._changes(step.effects))
        if came or went or changes:
            self._line(step.node.name, f"{came or step.kind:<{IN_WIDTH}} {went:<{OUT_WIDTH}} {changes}".rstrip())

    def _line(self, node: str, text: str) -> None:
        self._lines += 1
        if self._lines < LINES_MAX:
            self._write(f"{self._world.now:11.4f} {node:<6}{text}")
        elif self._lines == LINES_MAX:
            self._write(f"# trace truncated at {LINES_MAX} lines")

    # --- inputs ---------------------------------------------------------------------------------

    def _came(self, step: Step) -> str:
        detail = step.detail
        if detail is None:
            return "" if step.kind in ("timer", "stream") else step.kind
        if isinstance(detail, Packet):
            sender = self._senders.get((step.node.id, detail), "?")
            return f"<{sender} {self._packet(detail, step.claims)}"
        return " ".join([f"~{type(detail).__name__.lower()}", *self._claims(step.claims)])

    def _packet(self, packet: Packet, claims: Sequence[Claim]) -> str:
        words = [self._message(message) for message in packet.messages]
        return " ".join(words + self._claims(claims))

    def _message(self, message: Message) -> str:
        match message:
            case PingReq(target=target):
                return f"req:{self._name(target)}"
            case RecordReq(target=target):
                return f"record-req:{self._name(target)}"
            case Forgotten(subject=subject):
                return f"forgotten:{self._name(subject)}"
        return type(message).__name__.lower()

    def _claims(self, claims: Sequence[Claim]) -> list[str]:
        """Return the claims in brackets, or nothing if there are none."""
        shown = [self._claim(claim) for claim in claims[:CLAIMS_SHOWN]]
        if len(claims) > CLAIMS_SHOWN:
            shown.append(f"and {len(claims) - CLAIMS_SHOWN} more")
        return [f"[{' '.join(shown)}]"] if shown else []

    def _claim(self, claim: Claim) -> str:
        statement = claim.statement
        match statement:
            case Record():
                id, sign = statement.id, "-" if statement.has_left else "+"
            case Accusation():
                id, sign = statement.subject, "?"
            case Eviction():
                id, sign = statement.subject, "!"
            case Revocation():
                return f"{self._name(statement.subject)}{'x' if statement.revoked else 'o'}"
            case Fact():
                return f"{self._name(statement.owner)}:{statement.key.decode(errors='replace') or 'watermark'}"
            case KeyChange():
                return f"key:{statement.step.name.lower()}"
            case _:
                assert_never(statement)
        first = self._first.setdefault(id, statement.incarnation)
        return f"{self._name(id)}{sign}{statement.incarnation - first}"

    def _name(self, id: MemberId) -> str:
        node = self._world.find(id)
        return node.name if node else format_ulid(id)[-4:]

    # --- effects --------------------------------------------------------------------------------

    def _sent(self, node: Node, effects: Sequence[Effect]) -> Iterator[str]:
        for effect in effects:
            match effect:
                case Send(to=to, packet=packet):
                    self._remember(node, effect)
                    introduced = " (new)" if effect.introduce else ""
                    yield f">{self._name(to)} {self._packet(packet, packet.claims)}{introduced}"
                case Dial(to=to, purpose=purpose):
                    whom = self._name(to) if to else str(effect.address)
                    yield f"dial {whom} {purpose.name.lower()}"
                case StreamVerdict(refusal=refusal):
                    yield f"refuse: {refusal.value}" if refusal else "agree"
                case StreamSend(message=message):
                    yield " ".join([f"~{type(message).__name__.lower()}", *self._claims(claims_of(message))])
                case StreamClose():
                    yield "close"
                case _:
                    continue

    def _remember(self, node: Node, effect: Send) -> None:
        """Record a packet's sender, or all of them if several sent the same packet to one receiver."""
        key = (effect.to, effect.packet)
        known = self._senders.pop(key, node.name)
        self._senders[key] = known if node.name in known.split("/") else f"{known}/{node.name}"
        if len(self._senders) > REMEMBERED_MAX:
            del self._senders[next(iter(self._senders))]

    def _changes(self, effects: Sequence[Effect]) -> Iterator[str]:
        for effect in effects:
            if isinstance(effect, MessagingEffect):
                yield self._messaging(effect)
                continue
            match effect:
                case Changed(change):
                    yield f"{self._name(change.id)}={change.status.value}"
                case JoinEnded(peer=peer):
                    yield f"joined {self._name(peer)}" if peer else f"join failed: {effect.reason}"
                case (
                    LeaveEnded()
                    | RestartAnnounced()
                    | OthersDropped()
                    | Cloned()
                    | DuplicateFound()
                    | Expelled()
                    | SteppedDown()
                    | StartRaised()
                ):
                    yield OF_ITSELF[type(effect)]
                case RevocationMerged(revocation, _):
                    yield f"{self._name(revocation.subject)} {'out' if revocation.revoked else 'in again'}"
                case FactMerged(owner, fact):
                    what = f"published {fact.key.decode(errors='replace')}" if fact else "has no facts left"
                    yield f"{self._name(owner)} {what}"
                case DatagramsBlocked(id):
                    yield f"{self._name(id)} is reachable only over TCP"
                case PathChanged(id, condition):
                    yield f"the path to {self._name(id)} is {condition}"
                case (
                    PersistReserve()
                    | PersistContact()
                    | PersistPresence()
                    | PersistJoinTime()
                    | RevocationDropped()
                    | FactDropped()
                    | FactsMissing()
                    | ForgetContact()
                    | KeyChangeReceived()
                    | Traced()
                    | Synced()
                    | Refuted()
                ):
                    continue
                case Send() | Dial() | StreamVerdict() | StreamSend() | StreamClose():
                    continue
                case _:
                    assert_never(effect)

    def _messaging(self, effect: MessagingEffect) -> str:
        match effect:
            case EventsDelivered(events, cursor):
                return f"{len(events)} events of {self._name(cursor.sender)} up to {cursor.number}"
            case EventsLost(sender, _, count, cursor):
                return f"lost {count} events of {self._name(sender)} up to {cursor.number}"
            case CursorDropped(sender):
                return f"forgets a run of {self._name(sender)}"
            case MessageReceived(sender):
                return f"message from {self._name(sender)}"
            case MessageEnded(_, error):
                return f"message failed: {error.value}" if error else "message acknowledged"
            case QueryReceived(asker):
                return f"query from {self._name(asker)}"
            case QueryAcked(_, member):
                return f"query ack from {self._name(member)}"
            case QueryResponded(_, member):
                return f"response from {self._name(member)}"
            case QueryEnded():
                return f"query ended, {len(effect.declined)} declined, {len(effect.unfinished)} unfinished"


class TracedRun(Run):
    """A run with a tracer. The caller begins and ends the trace."""

    def __init__(
        self,
        plan: Plan,
        scenario: Scenario,
        write: Callable[[str], object],
        checkers: Sequence[type[Checker]] = ALL_CHECKERS,
        report_progress: Callable[[float, float], None] | None = None,
    ) -> None:
        """`write` receives the lines. The other arguments are those of `Run`."""
        super().__init__(plan, scenario, checkers=checkers, report_progress=report_progress)
        self.tracer = Tracer(self.world, write)
        self.world.watch(self.tracer, routine=True)

    def _applier(self, fault: Fault) -> Callable[[], None]:
        apply = super()._applier(fault)

        def traced() -> None:
            self.tracer.see_fault(fault)
            apply()

        return traced
