"""Resolution of a race in which two new members take a license's last seat.

This happens when they join through different members, each of which sees a free seat. The lower ID wins. A member that
lists both sends the loser a `NoSeat` message, with the records of the rivals that beat it. The loser leaves only if its
own state confirms the conflict: it joined recently, for the first time or after a leave, the winner is alive, and there
are more members than seats.

A node that is still joining, or has just joined, cannot tell who was there first. It never sends `NoSeat` to a lower
ID.

A member that does not list the loser cannot send it a `NoSeat`. That happens if the loser has found its former peers
without a join, or came in through a node that was returning itself. Such a member rejects the loser's syncs instead,
and the loser leaves if that still happens after the race is over.
"""

from shoal.protocol.swim.context import Context
from shoal.protocol.swim.effects import SteppedDown
from shoal.protocol.swim.gossip.gossiper import Gossiper
from shoal.protocol.swim.leave import LeaveSequence
from shoal.protocol.swim.standing import Input
from shoal.protocol.swim.sync.streams import Streams
from shoal.protocol.ulid import MemberId
from shoal.protocol.wire.message import Claim, Message, NoSeat

Answer = tuple[tuple[Message, ...], list[Claim]]
"""The message for a loser, and the records of the winners."""
NOTHING: Answer = ((), [])


class SeatConflict:
    """Sends `NoSeat` to the losers of a race for a seat, and obeys one that this node receives."""

    def __init__(self, context: Context, gossip: Gossiper, streams: Streams, leave_sequence: LeaveSequence) -> None:
        self._context = context
        self._gossip = gossip
        self._streams = streams
        self._leave_sequence = leave_sequence
        self._deferred: tuple[MemberId, MemberId] | None = None
        """The sender and winner of a `NoSeat` that arrived during this node's join."""

    def settle(self, now: float, id: MemberId) -> None:
        """Notify every new member that has lost its seat."""
        del id
        context = self._context
        for loser in context.membership.admission.losers(now):
            messages, claims = self.answer_for(now, loser)
            if loser != context.own_id and messages:
                self._gossip.send(now, loser, messages, claims)

    def answer_for(self, now: float, id: MemberId) -> Answer:
        """Return the messages and claims that tell a member that it has lost its seat. They are empty if it has not."""
        membership = self._context.membership
        admission = membership.admission
        if not admission.excess or self._streams.is_joining or self._context.standing.has_left:
            return NOTHING
        if self._context.standing.is_on_probation(now) and id < self._context.own_id:
            return NOTHING
        if id not in admission.losers(now):
            return NOTHING
        # newest first: the loser is most likely to lack that record, and they may not all fit in one datagram
        smaller = [rival for rival in reversed(admission.rivals(now)) if rival < id]
        records = [Claim(member.record) for rival in smaller if (member := membership.get(rival)) is not None]
        return ((NoSeat(smaller[0]),), records) if smaller else NOTHING

    def handle_no_seat(self, now: float, sender: MemberId, winner: MemberId) -> None:
        """Handle a `NoSeat`. During a join, it is deferred until the join ends."""
        if self._streams.is_joining:
            self._deferred = (sender, winner)
        else:
            self._step_down_if_confirmed(now, sender, winner)

    def end_join(self, now: float) -> None:
        """Handle a `NoSeat` that was deferred."""
        deferred, self._deferred = self._deferred, None
        if deferred is not None and not self._streams.is_joining:
            self._step_down_if_confirmed(now, *deferred)

    def handle_refusal(self, now: float, peer: MemberId) -> None:
        """Handle a peer that has rejected a sync because it has no seat for this node.

        The rejection of a join is no evidence, because it makes no exception for a partition that is healing.
        """
        standing = self._context.standing
        membership = self._context.membership
        if membership.admission.terms.seats is None or not standing.obeys(peer):
            return
        if not membership.is_live(peer):
            standing.apply(now, Input.TURNED_AWAY)
        else:  # if a sync has shown that there are enough seats, the peer has only missed a leave
            self._step_down(now, Input.OVER_LIMIT if membership.admission.excess else Input.NOT_ADMITTED)

    def _step_down_if_confirmed(self, now: float, sender: MemberId, winner: MemberId) -> None:
        context = self._context
        has_lost = winner < context.own_id and context.membership.is_live(winner)
        if has_lost and context.membership.admission.excess and context.standing.obeys(sender):
            self._step_down(now, Input.LOST_RACE)

    def _step_down(self, now: float, input: Input) -> None:
        if self._context.standing.accepts(now, input):
            self._context.emit(SteppedDown())
            self._leave_sequence.begin(now, input)
