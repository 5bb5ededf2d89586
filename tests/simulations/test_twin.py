"""An image with an identity in it, from which several machines start at once."""

import pytest

from shoal.protocol.address import Address
from shoal.protocol.swim.settings import Settings
from shoal.simulations.faults.joining import keep_joining
from shoal.simulations.world import World
from shoal.simulations.world.object_transport import ObjectTransport
from shoal.simulations.world.sealed_transport import SealedTransport
from tests.simulations.playbook import all_alive
from tests.support.effort import long_cases


@pytest.mark.parametrize("transport", [ObjectTransport, SealedTransport], ids=["objects", "sealed"])
@pytest.mark.parametrize("seed", [1, 2, 3, *long_cases(*range(4, 9))])
def test_of_many_copies_that_start_at_once_one_stays(
    seed: int, transport: type[ObjectTransport] | type[SealedTransport]
) -> None:
    """Each comes in through another member, where none of them can be asked about yet; all end but one."""
    world = World(seed, Settings.lan(), transport=transport)
    *others, image = world.cluster(6)
    world.crash(image)
    world.run(60.0 * (seed % 2))  # the node that the image was made of was found failed, or not missed yet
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
