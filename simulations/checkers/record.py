"""Checks that statements are authentic, and that no incarnation has two records."""

from shoal.protocol.swim.effects import FactMerged, RevocationMerged
from shoal.protocol.ulid import MemberId
from shoal.protocol.wire.statement import Record, Statement, statement_author
from shoal.simulations.checkers.checker import Checker, Report
from shoal.simulations.checkers.shadow import Transition
from shoal.simulations.world import Node, Step, World
from shoal.simulations.world.object_transport import ObjectTransport


class OneRecord(Checker):
    """All nodes that list a member at the same incarnation store the same record for it."""

    name = "one-record"

    def __init__(self, world: World, report: Report) -> None:
        super().__init__(world, report)
        self._records: dict[MemberId, dict[int, Record]] = {}
        self._index_of: dict[MemberId, int] = {}
        self._lost_disk: set[int] = set()

    def see_event(self, at: float, kind: str, node: Node | None, text: str) -> None:
        """Record which nodes lost their disk: they cannot know which incarnations they have used."""
        if node is not None and kind == "restart" and not text.startswith("with its"):
            self._lost_disk.add(node.index)

    def see_own_record(self, step: Step, before: Record | None, now: Record) -> None:
        """Exempt copied data directories, and nodes that restart below an incarnation that they have used."""
        index = self._index_of.setdefault(step.node.id, step.node.index)
        used = max(self._records.get(now.id, ()), default=-1)
        if index != step.node.index or (step.node.index in self._lost_disk and now.incarnation <= used):
            self.excuse(step.node)

    def see_transition(self, step: Step, transition: Transition) -> None:
        """Compare with the first record that any observer stored."""
        before, now = transition.before, transition.now
        if now is None or (before is not None and before.record is now.record):
            return
        record = now.record
        first = self._records.setdefault(transition.id, {}).setdefault(record.incarnation, record)
        if first is not record and first.raw != record.raw and not self.is_excused(transition.id):
            text = (
                f"the record of {record.name} at incarnation {record.incarnation} differs from another observer's copy"
            )
            self.violate(step.at, step.node, text)


class Genuine(Checker):
    """Every stored record was created by the member it describes, and every statement is signed by its author."""

    name = "genuine"

    def __init__(self, world: World, report: Report) -> None:
        super().__init__(world, report)
        self._signed: dict[MemberId, dict[int, list[Record]]] = {}
        self._signs_by_hash = isinstance(world.transport, ObjectTransport)

    def see_own_record(self, step: Step, before: Record | None, now: Record) -> None:
        """Store a node's new record."""
        self._store(now)

    def see_event(self, at: float, kind: str, node: Node | None, text: str) -> None:
        """Store a process's last record, from a step that had no effect yet."""
        if node is not None and kind == "crash":
            self._store(node.engine.local.record)

    def _store(self, record: Record) -> None:
        signed = self._signed.setdefault(record.id, {}).setdefault(record.incarnation, [])
        if not any(other.raw == record.raw for other in signed):
            signed.append(record)

    def see_transition(self, step: Step, transition: Transition) -> None:
        before, now = transition.before, transition.now
        if now is None:
            return
        if before is None or before.record is not now.record:
            self._check_signed(step, now.record)
            if self.world.find(transition.id) is not None and not self.is_excused(transition.id):
                self._check_said(step, now.record)
        old = before.entry.accusations if before is not None else ()
        for accusation in now.entry.accusations:
            if accusation not in old:
                self._check_signed(step, accusation)
        if now.entry.eviction is not None and (before is None or before.entry.eviction is not now.entry.eviction):
            self._check_signed(step, now.entry.eviction)

    def see_step(self, step: Step, touched: tuple[MemberId, ...]) -> None:
        for effect in step.effects:
            if type(effect) is RevocationMerged:
                self._check_signed(step, effect.revocation)
            elif type(effect) is FactMerged and effect.fact is not None:
                self._check_signed(step, effect.fact)

    def _check_signed(self, step: Step, statement: Statement) -> None:
        """Check the signature. The sealed transport already verifies every incoming statement."""
        if self._signs_by_hash and not self.world.signatures.is_genuine(statement):
            author = self.world.find(statement_author(statement))
            name = author.name if author else "somebody"
            self.violate(step.at, step.node, f"stores a {type(statement).__name__.lower()} that {name} did not sign")

    def _check_said(self, step: Step, record: Record) -> None:
        signed = self._signed.get(record.id, {})
        exact = signed.get(record.incarnation)
        if exact is not None:
            if any(other is record or other == record for other in exact):
                return
        elif self._is_fresh(record) or self._is_between(record, signed):
            return
        text = (
            f"stores a record that {record.name} never signed (address {record.address}, incarnation "
            f"{record.incarnation})"
        )
        self.violate(step.at, step.node, text)

    def _is_fresh(self, record: Record) -> bool:
        """Return whether this is the subject's current record, which no step has reported yet."""
        return any(node.engine.local.record.raw == record.raw for node in self.world.nodes if node.id == record.id)

    def _is_between(self, record: Record, signed: dict[int, list[Record]]) -> bool:
        """Return whether this was an intermediate record within one step, with the same content as its neighbor."""
        below = max((incarnation for incarnation in signed if incarnation < record.incarnation), default=None)
        above = min((incarnation for incarnation in signed if incarnation > record.incarnation), default=None)
        if below is None or above is None:
            return False
        return any(_content(other) == _content(record) for other in (*signed[below], *signed[above]))


def _content(record: Record) -> tuple[object, ...]:
    return record.name, record.address, record.tags, record.display_name, record.public_key
