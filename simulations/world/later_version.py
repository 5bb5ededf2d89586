"""A hypothetical next protocol version, with new record fields, a new message type and a new kind of fact.

Nodes of the current version must carry all of these. See "Compatibility" in docs/protocol.md.
"""

from dataclasses import replace

from shoal.protocol.swim.own_record import Profile
from shoal.protocol.version import PROTOCOL, ProtocolRange
from shoal.protocol.wire.message import Packet, Unknown
from shoal.simulations.world.node import Node

LATER = ProtocolRange(PROTOCOL.lowest, PROTOCOL.highest + 1, PROTOCOL.highest + 1)
LATER_FIELDS = ("later", 7, (b"x", (True, None)))
LATER_MESSAGE = Unknown(200)
LATER_FACT = b"\xfflater"
"""The key of the new fact. Its value is the owner's name."""


def change_version(node: Node, *, later: bool) -> None:
    """Switch a node that is about to start to the next version, or back to the current one."""
    if later:
        node.profile = replace(node.profile, protocol_range=LATER, later_fields=LATER_FIELDS)
        node.disk.facts[LATER_FACT] = node.name.encode()
    else:
        node.profile = replace(node.profile, protocol_range=PROTOCOL, later_fields=())
        node.disk.facts.pop(LATER_FACT, None)


def is_later(profile: Profile) -> bool:
    """Return whether a node runs the next version."""
    return profile.protocol_range is LATER


def add_message(packet: Packet) -> Packet:
    """Add the next version's message to a packet, unless the packet may already be full of claims."""
    return packet if packet.claims else Packet((LATER_MESSAGE, *packet.messages))
