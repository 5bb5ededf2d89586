"""The agreement count shown to operators. Gossip in flight does not count as disagreement."""

import pytest

from shoal.protocol.swim.members.view_hash import ViewHash
from shoal.protocol.swim.settings import Settings
from shoal.simulations.world import World
from shoal.simulations.world.object_transport import ObjectTransport

ODD_HINT = 1


@pytest.mark.slow
def test_all_agree_soon_after_a_crash() -> None:
    """Among 60 members, every node counts full agreement 30 s after a crash, before it has probed all the others."""
    world = World(1, Settings.lan(), transport=ObjectTransport)
    nodes = world.cluster(60)
    world.crash(nodes.pop())
    world.run(30.0)
    assert {node.engine.membership.live_count for node in nodes} == {59}
    assert {node.engine.context.agreeing_count() for node in nodes} == {59}


def test_permanently_divergent_member_is_counted(monkeypatch: pytest.MonkeyPatch) -> None:
    """A member that always shows another view agrees with nobody, and the others agree with each other."""
    world = World(1, Settings.lan(), transport=ObjectTransport)
    nodes = world.cluster(5)
    odd, read = nodes[0].engine.membership.hash, vars(ViewHash)["hint"].fget
    monkeypatch.setattr(ViewHash, "hint", property(lambda held: ODD_HINT if held is odd else read(held)))
    world.run(120.0)
    assert [node.engine.context.agreeing_count() for node in nodes] == [1, 4, 4, 4, 4]
