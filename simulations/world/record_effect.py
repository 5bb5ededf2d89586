"""Handles the effects that do not use the network: disk writes and published changes."""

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
from shoal.simulations.world.node import Disk, Node


def record_effect(node: Node, effect: Effect) -> None:  # noqa: PLR0912  # one branch per kind
    """Store what a real node would write to disk or publish.

    Raises:
        TypeError: the effect is for a transport or a program.
    """
    match effect:
        case Changed(change):
            node.changes.append(change)
        case JoinEnded():
            node.joins.append(effect)
        case PersistReserve(incarnation):
            node.disk.reserve = incarnation
        case PersistContact(contact):
            node.disk.contacts[contact.id] = contact
        case ForgetContact(id):
            node.disk.contacts.pop(id, None)
        case PersistPresence(left):
            node.disk.left = left
        case RestartAnnounced():
            pass  # the Stop fault polls the engine
        case PersistJoinTime(at):
            node.disk.events_from = at
        case LeaveEnded():
            node.leave_ended = True
        case Cloned():
            node.cloned = True
        case RevocationMerged() | RevocationDropped():
            _store_revocation(node.disk, effect)
        case Expelled() | SteppedDown():
            node.refusals.append(effect)
        case (
            FactMerged()
            | FactDropped()
            | FactsMissing()
            | OthersDropped()
            | Synced()
            | Traced()
            | DuplicateFound()
            | DatagramsBlocked()
            | PathChanged()
            | Refuted()
        ):
            pass  # the member list reflects the first four, the next are only logged, and only faults change addresses
        case (
            Send()
            | Dial()
            | StreamVerdict()
            | StreamSend()
            | StreamClose()
            | KeyChangeReceived()
            | StartRaised()
            | EventsDelivered()
            | EventsLost()
            | CursorDropped()
            | MessageReceived()
            | MessageEnded()
            | QueryReceived()
            | QueryAcked()
            | QueryResponded()
            | QueryEnded()
        ):
            raise TypeError(f"{type(effect).__name__} must be handled by a transport or a program")
        case _:
            assert_never(effect)


def _store_revocation(disk: Disk, effect: RevocationMerged | RevocationDropped) -> None:
    if isinstance(effect, RevocationDropped):
        disk.revocations.pop(effect.id, None)
        disk.former_members.pop(effect.id, None)
        return
    disk.revocations[effect.revocation.subject] = effect.revocation
    if effect.member_s is not None:
        disk.former_members[effect.revocation.subject] = effect.member_s
