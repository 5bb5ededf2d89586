"""`shoal` as the minimal member of docs/protocol.md, for `test_minimal_member`: `python minimal_agent.py agent ...`.

Its record has no capabilities. It spreads facts by gossip, and signs neither a count nor a digest of them. A message
that needs a capability counts in `shoal_unknown_messages_total`, and has no other effect.
"""

from dataclasses import replace

from shoal.cli import main
from shoal.node import startup
from shoal.node.transport import driver
from shoal.node.view.fact_count import FactCounts
from shoal.protocol.swim.facts.publisher import FactPublisher
from shoal.protocol.swim.relay.fallback import Fallback
from shoal.protocol.swim.relay.tree import FactTree
from shoal.protocol.wire.message import Claim, Packet, Unknown
from shoal.protocol.wire.packet import decode_packet, encode_message
from shoal.simulations.checkers.capability import CAPABILITY_OF

GOSSIPED_SIZE_MAX = 1_000
"""A larger fact may not fit in a datagram, and is left to the syncs."""

compose_profile = startup._compose_profile


def compose_minimal(*given):
    return replace(compose_profile(*given), capabilities=0)


def gossip_fact(tree, now, fact):
    if len(fact.raw) <= GOSSIPED_SIZE_MAX:
        tree._gossip.broadcast(now, Claim(fact))


def decode_minimal(*given):
    packet = decode_packet(*given)
    messages = (Unknown(encode_message(one)[0]) if type(one) in CAPABILITY_OF else one for one in packet.messages)
    return Packet(tuple(messages), packet.claims)


def override(target, **replacements):
    """Replace attributes, and fail if one has been renamed."""
    for name, replacement in replacements.items():
        assert hasattr(target, name), name
        setattr(target, name, replacement)


if __name__ == "__main__":
    override(startup, _compose_profile=compose_minimal, EXPORTS_CATALOG=0)
    override(driver, decode_packet=decode_minimal)
    override(FactTree, submit=gossip_fact)
    override(Fallback, _request=lambda *_: None)
    override(FactPublisher, _digest_after=lambda *_: None)
    override(FactCounts, publish_count=lambda _: None, handle_fact=lambda *_: False)
    main()
