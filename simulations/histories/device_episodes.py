"""Puts some machines of a generated history behind NAT, and adds the faults of their routers.

The additions come from a random stream of their own, and leave the other steps as they are and in their order.
"""

from dataclasses import replace
from random import Random

from shoal.simulations.histories.history import ROUTER_OPERATIONS, SHARED_SEED_COUNT, History, Operation, Step

DEVICE_SHARE = 0.27
"""Of the histories that have a machine to spare."""
FAULT_COUNTS = (1, 4)


def add_devices(history: History, seed: int) -> History:
    """Return a history with the seed's dial-only members, if the seed has any."""
    rng = Random(f"devices {seed}")
    # Nobody would list a device as a seed.
    seed_count = SHARED_SEED_COUNT if history.shares_seeds else 1
    count = history.nodes + sum(step.operation is Operation.ADD for step in history.steps)
    names = [f"n{number + 1}" for number in range(seed_count, count)]
    if rng.random() >= DEVICE_SHARE or not names:
        return history
    chosen = rng.sample(names, rng.randint(1, min(len(names), (count + 1) // 2)))
    devices = tuple(name for name in names if name in chosen)

    steps = list(history.steps)
    for _ in range(rng.randint(*FAULT_COUNTS)):
        victims = rng.choice((devices, (rng.choice(devices),)))
        steps.insert(rng.randint(0, len(steps)), Step(rng.choice(ROUTER_OPERATIONS), victims))
    return replace(history, steps=tuple(steps), devices=devices)
