"""The gossip that survivors send while a rack is down."""

import pytest

from shoal.protocol.swim.effects import Send
from shoal.protocol.swim.settings import Settings
from shoal.protocol.wire.statement import statement_subject
from shoal.simulations.world import Node, Step, World
from shoal.simulations.world.object_transport import ObjectTransport
from tests.simulations.playbook import failures


class GossipCount:
    """Counts the claims about third parties, and those of them that go to a member that is already accused."""

    def __init__(self) -> None:
        self.total = self.wasted = 0

    def see_step(self, step: Step) -> None:
        """Count the claims in a step's datagrams."""
        for send in step.effects:
            if isinstance(send, Send) and (member := step.node.engine.membership.get(send.to)):
                count = sum(statement_subject(claim.statement) != send.to for claim in send.packet.claims)
                self.total += count
                if member.entry.accusations and member.since < step.at:
                    self.wasted += count

    def see_event(self, at: float, kind: str, node: Node | None, text: str) -> None:
        """Ignore faults."""


@pytest.mark.slow
def test_no_gossip_is_sent_to_a_dead_rack() -> None:
    world = World(1, Settings.lan(), transport=ObjectTransport)
    nodes = world.settled(32)
    rack, survivors = nodes[:8], nodes[8:]
    world.run(2.0)
    world.watch(gossip := GossipCount())
    for node in rack:
        world.crash(node, host=True)
    world.run(45.0)
    assert len(failures(survivors)) == len(rack) * len(survivors)
    assert gossip.total > 0
    assert gossip.wasted == 0
