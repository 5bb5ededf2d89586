"""Starts, breaks and repairs instances. A node notices through its own checks, with their intervals and thresholds."""

from shoal.node.runtime.host import running_on
from shoal.node.storage.services import Edit
from shoal.protocol.catalog.check import Check, CheckKind, CheckStatus
from shoal.protocol.error import InvalidRequest
from shoal.simulations.operations.machine import Machine
from shoal.simulations.scripting.truth import Instance, tests_instance


def find_instances(machine: Machine, service: str) -> list[Instance]:
    """Return a running machine's instances with this name or ID. Raises `InvalidRequest` if one has no check."""
    found = []
    for id, one in machine.node.services.services().items():
        instance = Instance(machine.name, one.name.lower(), id)
        if instance.matches(service):
            if not _checks_of(machine, id):
                example = 'check={"tcp": "127.0.0.1:80", "interval": "10s"}'
                raise InvalidRequest(f"{id} on {machine.name} has no check: register it with one, such as {example}")
            found.append(instance)
    return found


async def set_broken(machine: Machine, id: str, *, is_broken: bool) -> None:
    """Decide the results of an instance's checks from now on. Nothing runs a TTL check, so it is set at once."""
    status = CheckStatus.CRITICAL if is_broken else CheckStatus.PASSING
    machine.broken_services.discard(id)
    with running_on(machine.host):
        while late := [one for one in _checks_of(machine, id) if one.kind is CheckKind.TTL and one.status != status]:
            await machine.node.services.update_ttl(late[0].id, status, "set by the simulation")
    if is_broken:
        machine.broken_services.add(id)


async def load_definitions(machine: Machine) -> None:
    """Register a running machine's configured services, and run their checks once."""
    with running_on(machine.host):
        await machine.node.services.configure(machine.definitions)
        await machine.node.services.run_final_checks()


def install(machine: Machine) -> None:
    """Make a machine's nodes ignore the heartbeats that a program sends for a broken instance."""
    machine.on_start.append(lambda: _filter_heartbeats(machine))
    if machine.is_running:
        _filter_heartbeats(machine)


def _filter_heartbeats(machine: Machine) -> None:
    registry = machine.node.facade.services
    permits = registry.permits

    def permits_unless_broken(edit: Edit, service_ids: set[str]) -> bool:
        is_heartbeat = not edit
        if is_heartbeat and service_ids & machine.broken_services:
            return False
        return permits(edit, service_ids)

    registry.permits = permits_unless_broken


def _checks_of(machine: Machine, id: str) -> list[Check]:
    return [check for check in machine.node.services.checks().values() if tests_instance(check, id)]
