"""The world: production engines, a virtual clock, and a network with fault injection.

Read `schedule` (time), `node` (a process and its disk), `network` (delays, losses, cuts), `transport` with
`object_transport` and `stream` (messages travel as objects), then `world`, which ties them together. `signature_oracle`
knows which statements are genuine; `digest` hashes a whole run. `sealed_transport`, `sealed_stream` and `sealed_key`
use the real wire format instead. `messaging` plays the programs that use events, queries and direct messages.
`cpu` optionally makes the nodes compete for cores. `shared_view` and `overlay_dict` let them share a member list.
"""

from shoal.simulations.world.network import Latency, Network
from shoal.simulations.world.node import Clock, Disk, Node
from shoal.simulations.world.object_transport import ObjectTransport
from shoal.simulations.world.schedule import Schedule
from shoal.simulations.world.step import Step, Watcher
from shoal.simulations.world.world import EPOCH_MS, World

__all__ = [
    "EPOCH_MS",
    "Clock",
    "Disk",
    "Latency",
    "Network",
    "Node",
    "ObjectTransport",
    "Schedule",
    "Step",
    "Watcher",
    "World",
]
