"""Making catalog changes on whole nodes, and timing how long they take to become visible."""

from itertools import count
from math import inf

import trio

from shoal.node.runtime.host import running_on
from shoal.protocol.catalog.check import CheckStatus
from shoal.protocol.swim.relay.ring import position_of

POLL_S = 0.01
VISIBLE_MAX_S = 20.0

_numbers = count()


def in_ring_order(machines):
    """Return the machines in the order of the relay tree's ring. The first of a datacenter is its root."""
    return sorted(machines, key=lambda machine: position_of(machine.node.engine.local.record))


async def register(machine, service, id, **fields):
    with running_on(machine.host):
        await machine.node.register(service, 80, id=id, **fields)


async def deregister(machine, id):
    with running_on(machine.host):
        await machine.node.services.deregister_service(id)


async def heartbeat(machine, id, status, output=""):
    with running_on(machine.host):
        await machine.node.services.update_ttl(id, CheckStatus(status), output)


def listed(machine, service, owner):
    """Return the IDs of an owner's instances that a machine lists."""
    return [one.value.id for one in machine.node.catalog.instances(service, owner.node.local.id)]


def listed_check(machine, owner, id):
    return machine.node.catalog.of(owner.node.local.id).checks[id].value


async def seconds_until(condition, timeout_s=VISIBLE_MAX_S):
    """Return how long a condition takes to hold, or infinity."""
    began = trio.current_time()
    with trio.move_on_after(timeout_s):
        while not condition():  # virtual time
            await trio.sleep(POLL_S)
        return trio.current_time() - began
    return inf


async def time_deploy(owner, readers):
    """Replace an owner's instance of `app`, and return the seconds until every reader lists only the new one."""
    id = f"app-{next(_numbers)}"
    old_ids = [one.id for one in owner.node.services.services().values() if one.name == "app"]
    await register(owner, "app", id)
    for old_id in old_ids:
        await deregister(owner, old_id)
    return await seconds_until(lambda: all(listed(reader, "app", owner) == [id] for reader in readers))


async def findings(machine):
    """Return the summary of each finding in a machine's status, by kind."""
    return {one["kind"]: one["summary"] for one in (await machine.status())["findings"]}
