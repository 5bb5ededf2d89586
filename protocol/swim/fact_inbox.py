"""The receiving end of the tree: merges a batch, passes it on, and has it acknowledged."""

from collections import OrderedDict
from collections.abc import Iterator

from shoal.protocol.bounded import put_bounded
from shoal.protocol.budget import Budget
from shoal.protocol.error import BadSignature, MalformedMessage
from shoal.protocol.swim.context import Context
from shoal.protocol.swim.facts.publisher import SYNCED_BURST, SYNCED_PERIOD, FactPublisher
from shoal.protocol.swim.relay.ring import Arc
from shoal.protocol.swim.relay.tree import FactTree
from shoal.protocol.swim.updates import UpdateHandler
from shoal.protocol.ulid import MemberId
from shoal.protocol.wire.claim import OpenStatement
from shoal.protocol.wire.fact import Fact
from shoal.protocol.wire.message import Packet
from shoal.protocol.wire.relay import FactAck, FactBatch, FactPiece

INCOMPLETE_MAX = 1_024
"""Large facts that are being reassembled, up to 4 MB. Beyond this the oldest is dropped, and left to syncs."""
SERVED_MAX = 4_096
"""Facts that are remembered with the arc that they were passed to, so that a second copy stops here."""
SERVED_INTERVALS = 3
"""For how many probe intervals. A later copy comes from a sync, which shows that the first one missed some members."""


class FactInbox:
    """Handles the packets that begin with a `FactBatch`."""

    def __init__(self, context: Context, tree: FactTree, facts: FactPublisher, updates: UpdateHandler) -> None:
        self.open_statement: OpenStatement = lambda _raw: None
        """Verifies a reassembled fact. The driver sets it."""
        self._context = context
        self._tree = tree
        self._facts = facts
        self._updates = updates
        self._incomplete: OrderedDict[tuple[MemberId, Arc, int], dict[int, bytes]] = OrderedDict()
        self._served: OrderedDict[tuple[Arc, MemberId, int, bytes], float] = OrderedDict()
        self._served_s = SERVED_INTERVALS * context.settings.probe_interval_s
        self._repeats = Budget(context.settings.probe_interval_s * SYNCED_PERIOD, SYNCED_BURST)
        """Limits the known facts that one member can have passed on. New ones are charged to their owner."""

    def handle(self, now: float, sender: MemberId, batch: FactBatch, packet: Packet) -> None:
        """Handle a packet whose claims have been verified."""
        context = self._context
        if records := [claim for claim in packet.claims if type(claim.statement) is not Fact]:
            self._updates.accept_gossip(now, sender, records)
        if context.silent:
            return
        arc = Arc(batch.first, batch.last)
        facts = [claim.statement for claim in packet.claims if type(claim.statement) is Fact]
        for message in packet.messages[1:]:
            if type(message) is FactAck:
                self._tree.handle_ack(now, sender, message)
            elif type(message) is FactPiece and (fact := self._assemble(sender, arc, message)) is not None:
                facts.append(fact)
        is_ack_due = self._tree.receipts.record(sender, batch)
        if facts:
            context.facts_moved_at = now
            self._pass_on(now, arc, list(self._merge(now, sender, facts)))
        if is_ack_due:
            self._tree.acknowledge(now, sender)

    def _merge(self, now: float, sender: MemberId, facts: list[Fact]) -> Iterator[Fact]:
        """Merge facts, and yield the stored copies of those that may be passed on."""
        store = self._context.membership.facts
        self._facts.begin_message()
        for fact in facts:
            held = store.get(fact.owner, fact.key)
            if held is not None and held.raw == fact.raw:
                if self._repeats.take(now, sender):
                    yield held
            elif store.beats(fact) is None and self._facts.allows_relayed(now, fact):
                self._facts.merge(now, fact, sender, spreads=False)
                yield fact

    def _pass_on(self, now: float, arc: Arc, facts: list[Fact]) -> None:
        ring = self._tree.ring
        is_leaf = len(ring.indexes(arc)) == 1 and ring.includes_self(arc)
        if is_leaf:
            return
        unserved = []
        for fact in facts:
            key = (arc, fact.owner, fact.version, fact.key)
            if self._served.get(key, now) <= now:
                put_bounded(self._served, key, now + self._served_s, SERVED_MAX, refresh=True)
                unserved.append(fact)
        if unserved:
            self._tree.serve(now, arc, unserved)

    def _assemble(self, sender: MemberId, arc: Arc, piece: FactPiece) -> Fact | None:
        """Store a piece, and return its fact if that is now complete and valid."""
        key = (sender, arc, piece.id)
        pieces = self._incomplete.pop(key, {})
        pieces[piece.index] = piece.data
        if len(pieces) < piece.count:
            put_bounded(self._incomplete, key, pieces, INCOMPLETE_MAX)
            return None
        try:
            statement = self.open_statement(b"".join(pieces[index] for index in sorted(pieces)))
        except (MalformedMessage, BadSignature):
            self._context.counters.claims_refused += 1
            return None
        return statement if type(statement) is Fact else None
