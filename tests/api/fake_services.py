"""In-memory services and checks: satisfies `api.facade.services.ServicesView`."""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace

from shoal.api.http.responses import Problem
from shoal.protocol.catalog.check import Check, CheckKind, CheckStatus
from shoal.protocol.catalog.definition import CheckDefinition, NotTtl
from shoal.protocol.catalog.listed import ListedCheck
from shoal.protocol.catalog.service import NoSuchService, Service
from shoal.protocol.error import InvalidRequest

SERVICE_COUNT_MAX = 64
NODE = "n1"


class FakeServices:
    """The services of a fake node; `calls` records every change, `definitions` has every check as it was registered."""

    def __init__(self, calls: list[tuple[object, ...]], changed: Callable[[str], None]) -> None:
        """`changed` is called with the name of each service whose answers change."""
        self.result_count = 0
        self._calls = calls
        self._changed = changed
        self._services: dict[str, Service] = {}
        self._checks: dict[str, Check] = {}
        self.definitions: dict[str, CheckDefinition] = {}
        self.token_ids: list[str] = []
        """What each was registered with, in their order."""
        self.script_checks_enabled = True
        self.disk_is_full = False

    def services(self) -> Mapping[str, Service]:
        """Return all."""
        return self._services

    def service(self, service_id: str) -> Service | None:
        """Return one."""
        return self._services.get(service_id)

    def checks(self) -> Mapping[str, ListedCheck]:
        """Return all."""
        return {
            id: ListedCheck(check, NODE, self._services.get(check.service_id)) for id, check in self._checks.items()
        }

    def _begin(self, *call: object) -> None:
        if self.disk_is_full:
            raise Problem(500, "NOT_STORED", "state.db cannot be written: the disk is full")
        self._calls.append(call)

    async def register_service(
        self, service: Service, checks: Sequence[CheckDefinition], *, replace_checks: bool, token_id: str
    ) -> None:
        """Register; a script where scripts are not enabled, and a service beyond the limit, are refused."""
        if len(self._services) >= SERVICE_COUNT_MAX:
            raise InvalidRequest(f"{SERVICE_COUNT_MAX} services, that is all there may be")
        self._check_scripts(checks)
        self._begin("register_service", service, checks, replace_checks)
        self.token_ids.append(token_id)
        id = service.id or service.name
        self._services[id] = replace(service, id=id)
        names = set()
        for number, check in enumerate(checks, 1):
            made = f"service:{id}" if len(checks) == 1 else f"service:{id}:{number}"
            name = check.name or f"Service '{service.name}' check"
            names.add(check.id or made)
            self._put(replace(check, id=check.id or made, name=name, service_id=id))
        if replace_checks:
            for check_id in [one.id for one in self._checks.values() if one.service_id == id and one.id not in names]:
                del self._checks[check_id]
        self._changed(service.name)

    async def deregister_service(self, service_id: str) -> bool:
        """Remove with its checks."""
        self._begin("deregister_service", service_id)
        gone = self._services.pop(service_id, None)
        if gone is None:
            return False
        self._checks = {id: check for id, check in self._checks.items() if check.service_id != service_id}
        self._changed(gone.name)
        return True

    async def register_check(self, check: CheckDefinition, *, token_id: str) -> None:
        """Register."""
        if check.service_id and check.service_id not in self._services:
            raise NoSuchService(check.service_id)
        self._check_scripts((check,))
        self._begin("register_check", check)
        self.token_ids.append(token_id)
        self._put(replace(check, id=check.id or check.name))
        self._changed(self._name(check.service_id))

    async def deregister_check(self, check_id: str) -> bool:
        """Remove."""
        self._begin("deregister_check", check_id)
        gone = self._checks.pop(check_id, None)
        if gone is not None:
            self._changed(self._name(gone.service_id))
        return gone is not None

    async def update_ttl(self, check_id: str, status: CheckStatus, output: str) -> None:
        """Set the status."""
        held = self._checks.get(check_id)
        if held is None or held.kind is not CheckKind.TTL:
            raise NotTtl(check_id)
        self._begin("update_ttl", check_id, status, output)
        self._checks[check_id] = replace(held, status=status, output=output)
        self._changed(self._name(held.service_id))

    async def set_maintenance(self, service_id: str | None, *, enabled: bool, reason: str, token_id: str) -> None:
        """Add or remove the check of the maintenance."""
        if service_id is not None and service_id not in self._services:
            raise NoSuchService(service_id)
        self._begin("set_maintenance", service_id, enabled, reason)
        self.token_ids.append(token_id)
        id = "_node_maintenance" if service_id is None else f"_service_maintenance:{service_id}"
        name = "Node Maintenance Mode" if service_id is None else "Service Maintenance Mode"
        service_name = self._name(service_id or "")
        if not enabled:
            self._checks.pop(id, None)
        elif id not in self._checks:
            self._checks[id] = Check(id, name, notes=reason, service_id=service_id or "")
        self._changed(service_name)

    def _check_scripts(self, checks: Sequence[CheckDefinition]) -> None:
        if not self.script_checks_enabled and any(check.args for check in checks):
            raise InvalidRequest("Scripts are disabled on this agent")

    def _name(self, service_id: str) -> str:
        return self._services[service_id].name if service_id else ""

    def _put(self, definition: CheckDefinition) -> None:
        definition.checked()  # refuses a definition without a kind, or with two
        check, held = definition.begin(), self._checks.get(definition.id)
        self.definitions[check.id] = definition
        self._checks[check.id] = check if held is None else replace(check, status=held.status, output=held.output)
