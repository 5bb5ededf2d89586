"""What the components must do when this node starts, returns, meets a peer or finishes a join.

`standing` has the states. A leave takes several round trips, and has its own module.
"""

from collections.abc import Sequence

from shoal.protocol.swim.components import Components
from shoal.protocol.swim.effects import Contact, PersistPresence
from shoal.protocol.swim.standing import RETURNED, Input, Standing
from shoal.protocol.swim.timers import Timer
from shoal.protocol.wire.message import Claim


def start(node: Components, now: float, contacts: Sequence[Contact], initial: Standing) -> None:
    """Add this node to its own member list and contact its former peers."""
    context = node.context
    node.gossip.quiet_since = now
    node.local.enter(now)
    own = context.shared_view.rows.get(context.own_id)
    if own is not None:  # from an earlier run; it may have a higher incarnation if the disk was lost
        node.local.answer_claim(now, Claim(own.record))
    context.standing.start(now, initial, was_member=bool(contacts) or node.membership.live_count > 1)
    if context.standing.has_left:
        node.local.publish_standing(now)
        context.timers.disarm(Timer.GOSSIP)
        node.leave_sequence.drop_others(now)
    if node.membership.live_count > 1:
        node.prober.wake(now)
        node.watches.wake(now)
        node.anti_entropy.arm_slow_sync(now)
    node.reconnector.restore(now, contacts)
    node.keys.restore(contacts)
    if contacts and not (context.standing.has_left or context.standing.is_waiting):
        node.local.greet_contacts()
        node.reconnector.seek(now)


def rejoin(node: Components, now: float) -> None:
    """Become alive again after a leave, and contact the peers in the address book. Other nodes do nothing."""
    had_left = node.context.standing.has_left
    if not node.context.standing.apply(now, Input.JOIN):
        return
    if had_left:
        node.leave_sequence.cancel(now)
        node.membership.admission.record_heal(now)  # its member list may be stale and full of departed members
        node.local.publish_standing(now)
    node.events.record_join(now)
    _seek_former_peers(node, now)
    if had_left:
        node.gossip.arm(now)


def meet_peer(node: Components, now: float) -> None:
    """Handle a live member. A node that had left competes for a seat from now on, even without a join."""
    standing = node.context.standing
    was_waiting = standing.is_waiting
    if standing.apply(now, Input.MET_PEER) and standing.at(now) is RETURNED:
        node.membership.admission.record_heal(now)  # it must list every member, to see whether there is a seat left
    if was_waiting:
        _seek_former_peers(node, now)


def _seek_former_peers(node: Components, now: float) -> None:
    node.context.persist_first(PersistPresence(left=False))
    node.reconnector.seek(now)


def finish_join(node: Components, now: float) -> None:
    """Once no join is in progress, check whether this node may stay. It may be revoked or have lost its seat."""
    if node.streams.is_joining:
        return
    revocation = node.membership.revocations.get(node.context.own_id)
    if revocation is not None and revocation.revoked and not node.standing.has_left:  # it was invited by mistake
        node.leave_sequence.handle_revoked(now, node.context.own_id)
    node.seat_conflict.end_join(now)
