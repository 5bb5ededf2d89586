"""The steps of a history that change the network."""

from itertools import product

from shoal.simulations.histories.history import MACHINE_NAMES, History, Operation, Step
from shoal.simulations.operations.links import Links


def change_links(links: Links, step: Step, history: History) -> None:
    """Apply a step whose names are those of machines."""
    match step.operation:
        case Operation.SPLIT:
            links.split(*step.names)
        case Operation.HEAL:
            links.heal(*step.names)
        case Operation.DROP:
            links.loss = step.amount / 100
        case Operation.CUT:
            for name in step.names[1:]:
                links.cut(step.names[0], name)
        case Operation.CUT_DC:
            near, far = _find_sides(step, history)
            links.cut_one_way(near, far)
            links.cut_one_way(far, near)
        case Operation.SLOW_DC:
            for one, another in product(*_find_sides(step, history)):
                links.slow(one, another, delay_s=step.amount / 1_000)
        case Operation.SLOW:
            for other in step.names[1:] or (None,):
                links.slow(step.names[0], other, delay_s=step.amount / 1_000)
        case Operation.MTU:
            for other in step.names[1:] or (None,):
                links.limit_mtu(step.names[0], other, size=step.amount)
        case _:
            for name in step.names:
                links.block(name, "tcp" if step.operation is Operation.BLOCK_TCP else "udp")


def _find_sides(step: Step, history: History) -> tuple[list[str], list[str]]:
    """Return the machines in the datacenter of a step's first machine, and those in the datacenters of the others."""
    near = history.datacenter_of(step.names[0])
    far = set(map(history.datacenter_of, step.names[1:])) - {near}
    near_names = [name for name in MACHINE_NAMES if history.datacenter_of(name) == near]
    far_names = [name for name in MACHINE_NAMES if history.datacenter_of(name) in far]
    return near_names, far_names
