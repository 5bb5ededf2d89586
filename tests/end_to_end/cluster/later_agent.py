"""`shoal` as the next protocol version might have it, for `test_rolling_upgrade`: `python later_agent.py agent ...`.

Its records have more fields and a later range of versions, its packets a message that nobody knows yet, and it
publishes a fact of a new kind. The simulator's scenario `rolling_upgrade` has the same additions.
"""

from dataclasses import replace

from shoal.cli import main
from shoal.node import startup
from shoal.node.node import Node
from shoal.node.transport import driver
from shoal.protocol.swim.own_record import Profile
from shoal.simulations.world.later_version import LATER, LATER_FACT, LATER_FIELDS, add_message

compose_profile, make_node, encode_packet = startup._compose_profile, startup._make_node, vars(driver)["encode_packet"]


def compose_later(*given: object) -> Profile:
    """Return the profile with the range and the fields of the next version."""
    return replace(compose_profile(*given), protocol_range=LATER, later_fields=LATER_FIELDS)  # type: ignore[arg-type]


async def make_later(*given: object) -> Node:
    """Make the node, and publish what the next version does."""
    node = await make_node(*given)  # type: ignore[arg-type]
    node.publish(LATER_FACT, node.local.record.name.encode())
    return node


if __name__ == "__main__":
    vars(startup).update(_compose_profile=compose_later, _make_node=make_later)
    vars(driver).update(encode_packet=lambda packet: encode_packet(add_message(packet)))
    main()
