"""Several machines start at once from an image that contains a node identity."""

import pytest

from shoal.protocol.address import Address
from shoal.protocol.swim.settings import Settings
from shoal.simulations.faults.joining import keep_joining
from shoal.simulations.world import World
from shoal.simulations.world.object_transport import ObjectTransport
from shoal.simulations.world.sealed_transport import SealedTransport
from tests.simulations.playbook import all_alive
from tests.support.effort import long_cases


@pytest.mark.slow
@pytest.mark.parametrize("transport", [ObjectTransport, SealedTransport], ids=["objects", "sealed"])
@pytest.mark.parametrize("seed", [1, 2, 3, *long_cases(*range(4, 9))])
def test_only_one_of_many_simultaneous_copies_survives(
    seed: int, transport: type[ObjectTransport] | type[SealedTransport]
) -> None:
    """Each joins through a different member, before any of them can be probed."""
    world = World(seed, Settings.lan(), transport=transport)
    *others, image = world.cluster(6)
    world.crash(image)
    world.run(60.0 * (seed % 2))  # the original is either already failed or not yet suspected
    copies = []
    for number in range(3 + seed % 4):
        copies.append(world.twin(image, Address(f"10.9.9.{number + 1}", 7_000)))
        keep_joining(world, copies[-1], number % 5)
        world.run(0.3 * (seed % 3 == 0))
    world.run(60.0)
    (survivor,) = [copy for copy in copies if copy.running]
    assert all_alive([*others, survivor])
    held = [node.engine.membership.get(survivor.id) for node in others]
    assert {member.address for member in held if member is not None} == {survivor.address}
