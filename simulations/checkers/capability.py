"""Checks that no member receives a message for which it lacks the capability."""

from typing import get_args

from shoal.protocol.swim.effects import Send
from shoal.protocol.ulid import MemberId
from shoal.protocol.wire.message import Heartbeat
from shoal.protocol.wire.relay import FactBatch, FactRequest
from shoal.protocol.wire.segment import SegmentMessage
from shoal.protocol.wire.statement import CAN_EVENTS, CAN_TRANSFERS, READS_HEARTBEATS, RELAYS_FACTS
from shoal.protocol.wire.transfer import Fragment, FragmentAck
from shoal.simulations.checkers.checker import Checker
from shoal.simulations.world import Step

CAPABILITY_OF: dict[type, int] = dict.fromkeys(get_args(SegmentMessage), CAN_EVENTS) | {
    Fragment: CAN_TRANSFERS,
    FragmentAck: CAN_TRANSFERS,
    FactBatch: RELAYS_FACTS,
    FactRequest: RELAYS_FACTS,
    Heartbeat: READS_HEARTBEATS,
}


class CapabilityRespected(Checker):
    """Optional messages are sent only to members whose record announces support for them."""

    name = "capability-respected"

    def see_step(self, step: Step, touched: tuple[MemberId, ...]) -> None:
        """Compare each message with the record that the node has of its receiver."""
        for effect in step.effects:
            if type(effect) is not Send:
                continue
            for message in effect.packet.messages:
                needed = CAPABILITY_OF.get(type(message))
                if needed is None or (member := step.node.engine.membership.get(effect.to)) is None:
                    continue
                if not member.record.capabilities & needed:
                    text = f"sent {type(message).__name__} to {member.record.name}, which does not support it"
                    self.violate(step.at, step.node, text)
