"""The next protocol version as an upgrade might bring it: fields of a record, a kind of message, a kind of fact.

Nodes of today's version carry all of it. docs/protocol.md ("Compatibility") has the rules.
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
"""Its key; the value is the name of its owner."""


def change_version(node: Node, *, later: bool) -> None:
    """Have a node that is about to start publish what the next version does, or this one again."""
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
    """Return a packet as a node of the next version sends it; one that may be full of claims stays as it is."""
    return packet if packet.claims else Packet((LATER_MESSAGE, *packet.messages))
