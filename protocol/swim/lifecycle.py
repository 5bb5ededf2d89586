"""Transitions of the local node that involve many components: starting, rejoining and finishing a join.

Leaving takes several round trips and has its own state machine, in `leave`.
"""

from collections.abc import Sequence

from shoal.protocol.swim.components import Components
from shoal.protocol.swim.effects import Contact, PersistPresence
from shoal.protocol.swim.timers import Timer
from shoal.protocol.wire.message import Claim


def start(node: Components, now: float, contacts: Sequence[Contact], *, left: bool, stays_out: bool) -> None:
    """Add this node to its own member list and contact its former peers. See `Engine.start` for the arguments."""
    node.gossip.quiet_since = now
    node.local.enter(now)
    own = node.context.shared_view.rows.get(node.context.own_id)
    if own is not None:  # from an earlier run; it may have a higher incarnation if the disk was lost
        node.local.answer_claim(now, Claim(own.record))
    if stays_out or node.membership.revocations.is_revoked(node.context.own_id):
        node.local.publish_leave(now)
        node.context.silent = True
        node.context.timers.disarm(Timer.GOSSIP)
        node.leave_sequence.drop_others(now)
    if node.context.membership.live_count > 1:
        node.prober.wake(now)
        node.watches.wake(now)
        node.anti_entropy.arm_slow_sync(now)
    node.reconnector.waits = left and not node.local.has_left
    node.reconnector.restore(contacts)
    if left:
        node.membership.admission.record_return()
    elif contacts or node.membership.live_count > 1:
        node.membership.admission.record_restart()
    node.keys.restore(contacts)
    if contacts and not node.context.silent and not left:
        node.local.greet_contacts()
        node.reconnector.seek(now)


def rejoin(node: Components, now: float) -> None:
    """Become alive again after a leave, and contact the peers in the address book."""
    node.leave_sequence.cancel(now)
    node.context.silent = False
    node.membership.admission.record_heal(now)  # its member list may be stale and full of departed members
    node.membership.admission.record_return()
    node.local.publish_return(now)
    node.context.persist_first(PersistPresence(left=False))
    node.events.record_join(now)
    node.reconnector.waits = False
    node.reconnector.seek(now)
    node.gossip.arm(now)


def finish_join(node: Components, now: float) -> None:
    """Once no join is in progress, check whether this node may stay. It may be revoked or have lost its seat."""
    if node.streams.is_joining:
        return
    revocation = node.membership.revocations.get(node.context.own_id)
    if revocation is not None and revocation.revoked and not node.local.has_left:  # it was invited by mistake
        node.leave_sequence.handle_revoked(now, node.context.own_id)
    node.seat_conflict.end_join(now)
