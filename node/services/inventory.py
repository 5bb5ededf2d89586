"""The services and checks of this node in memory, and the plan of each change to them.

`plan_*` check a change against the quota and return it as an edit, without any effect. The registry stores the edit,
then applies it.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Literal, NamedTuple

import trio

from shoal.node.storage.services import CONFIGURED, NODE, Edit, Registered, encode_definition
from shoal.protocol.catalog.check import Check, CheckKind, check_key, clip_text, maintenance_check, maintenance_id
from shoal.protocol.catalog.definition import CheckDefinition
from shoal.protocol.catalog.service import NoSuchService, Service, service_key
from shoal.protocol.error import InvalidRequest

SERVICES_MAX = 2_048
CHECKS_MAX = 4_096
"""Maintenance counts. Services and checks leave as many facts again for the tombstones of removed ones."""
PUBLISHED_SIZE_MAX = 3_500 * 1_024
"""Bytes of their facts; a node publishes at most 4 MiB of facts of all kinds."""
FACT_OVERHEAD = 128
"""Bytes of a fact beside key and value: owner, version, signature, metadata, heads."""
DEFINITION_SIZE_MAX = 16 * 1_024
"""Bytes of a check's definition as JSON: its arguments and headers stay on this node."""
DEFINITIONS_SIZE_MAX = 16 * 1_024 * 1_024


class Need(NamedTuple):
    """What one service or check uses, in the order of `_LIMITS`."""

    services: int
    checks: int
    facts_size: int
    definitions_size: int


NOTHING = Need(0, 0, 0, 0)
_LIMITS = (
    ("services", SERVICES_MAX),
    ("checks", CHECKS_MAX),
    ("bytes of services and checks", PUBLISHED_SIZE_MAX),
    ("bytes of definitions of checks", DEFINITIONS_SIZE_MAX),
)


@dataclass(slots=True)
class HeldCheck:
    """A check of this node."""

    check: Check
    definition: CheckDefinition | None
    """None: nothing runs it (maintenance)."""
    critical_since: float | None = None
    """When the current series of critical results began, on Trio's clock. None if there has been no such result since
    the check was registered or last recovered: being critical before the first result does not count."""
    last_output: str = ""
    """Of a TTL check: as its owner sent it, since it was registered."""

    @property
    def critical_s(self) -> float:
        """Seconds since `critical_since`, or 0."""
        return 0.0 if self.critical_since is None else trio.current_time() - self.critical_since


class Inventory:
    """Services and checks by id, the tokens that they were registered with, and the quota that they use."""

    def __init__(self) -> None:
        self.services: dict[str, Service] = {}
        self.checks: dict[str, HeldCheck] = {}
        self._token_ids: dict[Registered, str] = {}
        self._needs: dict[bytes, Need] = {}
        self._used = NOTHING

    # --- planning -------------------------------------------------------------------------------

    def plan_service(
        self, service: Service, checks: Sequence[CheckDefinition], *, replace_checks: bool, token_id: str
    ) -> Edit:
        """Plan the registration of a service with its checks; with `replace_checks` its others go, but maintenance.

        Raises:
            InvalidRequest: the quota does not allow it.
        """
        named = {definition.id for definition in checks}
        dropped = [
            id
            for id in self._checks_of(service.id)
            if replace_checks and self.checks[id].definition is not None and id not in named
        ]
        edit = self._plan_checks(checks, dropped, token_id, {service_key(service.id): _service_need(service)})
        if self.services.get(service.id) != service or self._token_id("services", service.id) != token_id:
            edit.services[service.id] = service
        return edit

    def plan_check(self, definition: CheckDefinition, *, token_id: str) -> Edit:
        """Plan the registration of one check.

        Raises:
            NoSuchService: its service is not registered.
            InvalidRequest: the quota does not allow it.
        """
        self._require_service(definition.service_id or None)
        return self._plan_checks([definition], (), token_id, {})

    def _plan_checks(
        self,
        checks: Sequence[CheckDefinition],
        dropped: Sequence[str],
        token_id: str,
        needs: Mapping[bytes, Need],
    ) -> Edit:
        """Return what changes: a check that stands as it is, registered with the same token, does not."""
        check_needs = {check_key(one.id): _check_need(one.begin(), one) for one in checks}
        self._check_quota({**check_needs, **{check_key(id): NOTHING for id in dropped}, **needs})
        changed = {
            one.id: one
            for one in checks
            if self._definition(one.id) != one or self._token_id("checks", one.id) != token_id
        }
        stale = [id for id, one in changed.items() if not (one.kind is CheckKind.TTL and self._is_ttl(id))]
        return Edit({}, {**changed, **dict.fromkeys(dropped)}, dict.fromkeys(stale), token_id=token_id)

    def plan_configured(self, services: Iterable[Service], checks: Sequence[CheckDefinition]) -> Edit:
        """Plan that the configuration defines exactly these; what it defined before and does not now is removed.

        What others registered stays, but for the same ids, which the configuration takes over, and checks of a service
        that is removed.

        Raises:
            InvalidRequest: the quota does not allow it.
        """
        wanted, defined = {service.id: service for service in services}, {check.id for check in checks}
        configured = (id for id in self.services if self._token_id("services", id) == CONFIGURED)
        gone = dict.fromkeys(id for id in configured if id not in wanted)
        removal = self.plan_check_removal(
            id
            for id, held in self.checks.items()
            if id not in defined and (held.check.service_id in gone or self._token_id("checks", id) == CONFIGURED)
        )
        needs = {service_key(id): _service_need(service) for id, service in wanted.items()}
        edit = self._plan_checks(
            checks, list(removal.checks), CONFIGURED, needs | {service_key(id): NOTHING for id in gone}
        )
        edit.maintenance = removal.maintenance
        edit.services = gone | {
            id: service
            for id, service in wanted.items()
            if self.services.get(id) != service or self._token_id("services", id) != CONFIGURED
        }
        return edit

    def describe(self, edit: Edit) -> Iterator[str]:
        """Yield a line for each service that an edit adds, changes or removes, and each check of the others."""
        whole = {id for id, service in edit.services.items() if service is None or id not in self.services}
        for id, service in edit.services.items():
            if service != (held := self.services.get(id)):
                yield f"service {id}: {_describe(held, service)}"
        for id, definition in edit.checks.items():
            service_id = (self.checks[id].check if definition is None else definition).service_id
            if service_id not in whole and definition != (before := self._definition(id)):
                yield f"check {id}: {_describe(before, definition)}"

    def plan_maintenance(self, service_id: str | None, *, enabled: bool, reason: str, token_id: str) -> Edit:
        """Plan the begin or the end of maintenance, of the node with None; empty where it is so already.

        Raises:
            NoSuchService: there is no service of that id.
            InvalidRequest: there are too many checks.
        """
        self._require_service(service_id)
        id = maintenance_id(service_id)
        if enabled == (id in self.checks):
            return Edit()
        if not enabled:
            return Edit(maintenance={service_id or NODE: None})
        check = maintenance_check(service_id, clip_text(reason))
        if service_id is not None:  # the node's own has no quota: an operator can always set it
            self._check_quota({check_key(id): _check_need(check, None)})
        return Edit(maintenance={service_id or NODE: check.notes}, token_id=token_id)

    def plan_removal(self, service_id: str) -> Edit:
        """Plan the removal of a service with all its checks; empty: there is none."""
        if service_id not in self.services:
            return Edit()
        edit = self.plan_check_removal(self._checks_of(service_id))
        edit.services[service_id] = None
        return edit

    def plan_check_removal(self, ids: Iterable[str]) -> Edit:
        """Plan the removal of checks, maintenance too; an unknown id is left out."""
        edit = Edit()
        for held in (self.checks[id] for id in ids if id in self.checks):
            if held.definition is None:
                edit.maintenance[held.check.service_id or NODE] = None
            else:
                edit.checks[held.check.id] = None
        return edit

    def _check_quota(self, wanted: Mapping[bytes, Need]) -> None:
        """Check that some needs fit in place of what the same keys use now.

        Raises:
            InvalidRequest: one sentence, which limit is exceeded; what only shrinks is never refused.
        """
        for number, (what, most) in enumerate(_LIMITS):
            grown = sum(need[number] - self._needs.get(key, NOTHING)[number] for key, need in wanted.items())
            if grown > 0 and self._used[number] + grown > most:
                raise InvalidRequest(f"this node would have {self._used[number] + grown} {what}, at most {most}")

    def _require_service(self, id: str | None) -> None:
        if id is not None and id not in self.services:
            raise NoSuchService(id)

    def _checks_of(self, service_id: str) -> list[str]:
        return [id for id, held in self.checks.items() if held.check.service_id == service_id]

    def _definition(self, id: str) -> CheckDefinition | None:
        held = self.checks.get(id)
        return None if held is None else held.definition

    def _is_ttl(self, id: str) -> bool:
        definition = self._definition(id)
        return definition is not None and definition.kind is CheckKind.TTL

    def _token_id(self, table: Literal["services", "checks"], id: str) -> str:
        return self._token_ids.get((table, id), "")

    # --- holding --------------------------------------------------------------------------------

    def put_token_ids(self, token_ids: Mapping[Registered, str]) -> None:
        """Store with which tokens services and checks were registered."""
        self._token_ids.update(token_ids)

    def put_service(self, service: Service) -> None:
        """Add a service, or replace it."""
        self.services[service.id] = service
        self._set_need(service_key(service.id), _service_need(service))

    def put_check(self, held: HeldCheck) -> None:
        """Add a check, or replace it."""
        self.checks[held.check.id] = held
        self._set_need(check_key(held.check.id), _check_need(held.check, held.definition))

    def drop_service(self, id: str) -> Service:
        """Remove a service, and return it."""
        self._token_ids.pop(("services", id), None)
        self._set_need(service_key(id), NOTHING)
        return self.services.pop(id)

    def drop_check(self, id: str) -> None:
        """Remove a check."""
        self._token_ids.pop(("checks", id), None)
        self._set_need(check_key(id), NOTHING)
        del self.checks[id]

    def _set_need(self, key: bytes, need: Need) -> None:
        """Set what a key uses from now on; `NOTHING`: it is removed."""
        before = self._needs.pop(key, NOTHING)
        if need != NOTHING:
            self._needs[key] = need
        self._used = Need(*(taken - old + new for taken, old, new in zip(self._used, before, need, strict=True)))


def _service_need(service: Service) -> Need:
    """Return what a service uses."""
    return Need(1, 0, len(service_key(service.id)) + len(service.encode()) + FACT_OVERHEAD, 0)


def _check_need(check: Check, definition: CheckDefinition | None) -> Need:
    """Return what a check uses, with the longest output that is published.

    Raises:
        InvalidRequest: its definition is too large.
    """
    size = 0 if definition is None else len(encode_definition(definition))
    if size > DEFINITION_SIZE_MAX:
        raise InvalidRequest(f"check {check.id!r} has a definition of {size} bytes, at most {DEFINITION_SIZE_MAX}")
    return Need(0, 1, len(check_key(check.id)) + check.size_max + FACT_OVERHEAD, size)


def _describe(before: object, after: object) -> str:
    if after is None:
        return "removed"
    return "added" if before is None else "changed"
