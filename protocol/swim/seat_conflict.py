"""Seat conflicts: two newcomers, one seat. Who sends which of them a `NoSeat`, and who obeys.

They came in through different members, each of which saw a free seat. A member that lists both sends the one of the
larger id a `NoSeat` that names one of a smaller id, with the records of all of smaller ids. The receiver steps down
only on its own evidence: it was no member before, joined lately, sees that one alive, and more members than seats. A
node that is joining, or has just joined, does not know who was there before it, and judges nobody smaller.
"""

from shoal.protocol.swim.context import Context
from shoal.protocol.swim.effects import SteppedDown
from shoal.protocol.swim.gossip.gossiper import Gossiper
from shoal.protocol.swim.leave import LeaveSequence
from shoal.protocol.swim.own_record import OwnRecord
from shoal.protocol.swim.sync.streams import Streams
from shoal.protocol.ulid import MemberId
from shoal.protocol.wire.message import Claim, Message, NoSeat

Answer = tuple[tuple[Message, ...], list[Claim]]
"""What goes to a loser: the message, and the records of those who won."""
NOTHING: Answer = ((), [])


class SeatConflict:
    """Owned by one Engine."""

    def __init__(
        self, context: Context, gossip: Gossiper, local: OwnRecord, streams: Streams, leave_sequence: LeaveSequence
    ) -> None:
        self._context = context
        self._gossip = gossip
        self._local = local
        self._streams = streams
        self._leave_sequence = leave_sequence
        self._announced: tuple[MemberId, MemberId] | None = None
        """Sender and winner of a `NoSeat` that came while its own join was under way."""

    def handle_alive(self, now: float, id: MemberId) -> None:
        """Note that this node is among others."""
        del id
        self._context.membership.admission.record_in_cluster(now)

    def settle(self, now: float, id: MemberId) -> None:
        """Send every newcomer that has to step down who goes before it, as others were listed."""
        del id
        context = self._context
        for loser in context.membership.admission.losers(now):
            messages, claims = self.answer_for(now, loser)
            if loser != context.own_id and messages:
                self._gossip.send(now, loser, messages, claims)

    def answer_for(self, now: float, id: MemberId) -> Answer:
        """Return the messages and claims that go with an ack to a newcomer that has to step down; to others nothing."""
        membership = self._context.membership
        admission = membership.admission
        if not admission.excess or self._streams.is_joining:
            return NOTHING
        if admission.on_probation(now) and id < self._context.own_id:
            return NOTHING
        if id not in admission.losers(now):
            return NOTHING
        # the last to come first: it is the one that the loser may lack, and in a young cluster not all of them fit
        smaller = [rival for rival in reversed(admission.rivals(now)) if rival < id]
        records = [Claim(member.record) for rival in smaller if (member := membership.get(rival)) is not None]
        return ((NoSeat(smaller[0]),), records) if smaller else NOTHING

    def handle_no_seat(self, now: float, sender: MemberId, winner: MemberId) -> None:
        """Handle a `NoSeat`; it is judged when this node's join is over, if one is under way."""
        if self._streams.is_joining:
            self._announced = (sender, winner)
        else:
            self._judge(now, sender, winner)

    def end_join(self, now: float) -> None:
        """Judge a `NoSeat` that came while this node was joining."""
        announced, self._announced = self._announced, None
        if announced is not None and not self._streams.is_joining:
            self._judge(now, *announced)

    def _judge(self, now: float, sender: MemberId, winner: MemberId) -> None:
        context, admission = self._context, self._context.membership.admission
        if self._local.has_left or not admission.on_probation(now) or not admission.excess:
            return
        if admission.obeys(sender) and winner < context.own_id and context.membership.is_live(winner):
            context.emit(SteppedDown())
            self._leave_sequence.begin(now)
