"""The registry of this node's services and checks.

Each change is planned (`node.services.inventory`), queued for the disk, applied to memory, published and scheduled.
Only then does the caller wait for the write, so the disk decides the response and never the effect.
"""

import logging
from collections.abc import Awaitable, Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from functools import partial
from random import Random

import trio

from shoal.node.config.config import Definitions
from shoal.node.process.log import log_event
from shoal.node.process.periodic import sleep_until_due
from shoal.node.runtime.host import wall_time
from shoal.node.runtime.supervisor import Supervisor
from shoal.node.services.checks.alias import Aliases
from shoal.node.services.checks.result import CheckResult
from shoal.node.services.checks.runner import CheckRunner, Perform, perform
from shoal.node.services.checks.states import CheckStates, Report
from shoal.node.services.inventory import Inventory, LocalCheck
from shoal.node.services.publisher import Publish, ServicePublisher
from shoal.node.services.timers import Timers
from shoal.node.storage.services import CONFIGURED, Edit, Registered, ServiceStore
from shoal.protocol.catalog.check import (
    Check,
    CheckKind,
    CheckStatus,
    check_key,
    clip_text,
    maintenance_check,
    maintenance_id,
)
from shoal.protocol.catalog.definition import CheckDefinition, NotTtl, check_definition, name_each_check
from shoal.protocol.catalog.duration import SECOND, format_duration
from shoal.protocol.catalog.registration import OWN_SERVICE
from shoal.protocol.catalog.service import Service, name_service, service_key
from shoal.protocol.catalog.text import quote
from shoal.protocol.error import InvalidRequest

REAP_EVERY_S = 30.0
FINAL_CHECKS_S = 1.0
"""How long a stopping node waits for its checks. The port of a server that has exited rejects connections at once."""
FINAL_GOSSIP_S = 0.6
"""How long it then stays to spread a new status. That leaves the relay tree time to retransmit or fail over."""
STEPS_PER_ITERATION = 32
"""Yielding between steps keeps a reload of a thousand services from stalling the engine for half a second."""
REASONS_MAX = 3
"""How many different reasons are recorded while a check keeps its status.

One is too few: a starting server first refuses connections, and only then responds with the 401 that matters. Without a
limit, an error that includes a changing address would be recorded on every run.
"""
REPORTED_REASON = "reported by the application"

_log = logging.getLogger("shoal.service")


class ServiceRegistry:
    """Registers, stores, publishes and runs services and checks. `node.services.restore` loads the stored ones.

    A method that changes something raises StoreError if the write fails or hangs. The change is in effect all the same,
    and the node keeps trying to store it. A repeat of the call raises too, until that has succeeded.
    """

    def __init__(
        self,
        store: ServiceStore,
        rng: Random,
        *,
        scripts_enabled: bool,
        local_scripts_enabled: bool = False,
        check_update_interval_s: float = 0.0,
        unix_time: Callable[[], float] = wall_time,
        perform: Perform = perform,
        publish: Publish = lambda *_: None,
        publish_output: Publish | None = None,
        aliases: Aliases | None = None,
        require_large_values: Callable[[str], None] = lambda _: None,
        require_unused_keys: Callable[[Iterable[bytes]], None] = lambda _: None,
        on_edit: Callable[[Edit], None] = lambda _: None,
        on_new_reason: Callable[[Check, str], None] = lambda _check, _reason: None,
        retire_lost: Callable[[str], Awaitable[bool]] | None = None,
        retire_unconfigured: Callable[[Iterable[Service]], list[str]] = lambda _: [],
        supervisor: Supervisor | None = None,
    ) -> None:
        self._supervisor = supervisor or Supervisor()
        self.scripts_enabled = scripts_enabled
        """Whether any caller may register a check that runs a program."""
        self._local_scripts_enabled = local_scripts_enabled or scripts_enabled
        """Whether configuration files may define one."""
        self.result_count = 0
        """How often the status or output of a check has changed."""
        self._require_large_values = require_large_values
        """Raises InvalidRequest if a member cannot read a large service. At startup, no member is known yet."""
        self._require_unused_keys = require_unused_keys
        """Raises InvalidRequest if one of the keys holds a raw value."""
        self.permits: Callable[[Edit, set[str]], bool] = lambda _edit, _service_ids: True
        """Given the services that a caller's edit affects, returns False to ignore the edit, or raises to reject it."""
        self.on_check_defined: Callable[[Check], None] = lambda _: None
        """Called for each check that a registration or a reload adds or changes."""
        self._on_edit = on_edit
        """Called for each change, just before it takes effect."""
        self._on_new_reason = on_new_reason
        """Called for a failing result that is worth recording although the check already had that status."""
        self._retire_lost = retire_lost
        self._retire_unconfigured = retire_unconfigured
        self.store = store
        self._inventory = Inventory()
        self._publisher = ServicePublisher(publish, unix_time, publish_output, check_update_interval_s)
        self._has_published = False
        self._ttls = Timers()
        self._states = CheckStates(store, unix_time)
        self._runner = CheckRunner(self._handle_result, rng, perform, aliases, self._supervisor)
        self._lock = trio.Lock()

    # --- reading --------------------------------------------------------------------------------

    def publish_all(self) -> None:
        """Publish all services and checks again."""
        self._publisher.publish_all()
        self._has_published = True

    def services(self) -> Mapping[str, Service]:
        """Return the services by ID, in order of registration."""
        return dict(self._inventory.services)

    def service(self, id: str) -> Service | None:
        """Return a service, or None if it is unknown."""
        return self._inventory.services.get(id)

    def large_services(self) -> list[str]:
        """Return the IDs of the services that older releases cannot read."""
        return [id for id, service in self._inventory.services.items() if service.describe_excess()]

    def checks(self) -> Mapping[str, Check]:
        """Return the checks by ID, including maintenance, with their full output."""
        return {id: local.check for id, local in self._inventory.checks.items()}

    def check(self, id: str) -> Check | None:
        """Return a check with its full output, or None if it is unknown."""
        local = self._inventory.checks.get(id)
        return None if local is None else local.check

    def reason(self, check: Check) -> str:
        """Return why a check is failing, or an empty string if it no longer has the status of this copy."""
        local = self._inventory.checks.get(check.id)
        return local.reason if local is not None and local.check.status is check.status else ""

    # --- registering ----------------------------------------------------------------------------

    async def register_service(
        self,
        service: Service,
        checks: Sequence[CheckDefinition] = (),
        *,
        replace_checks: bool = False,
        token_id: str = "",
    ) -> None:
        """Register or replace a service and its checks. An existing check keeps its status and output.

        `replace_checks` removes the service's other checks, except for maintenance. `token_id` identifies the token
        that authorized the request, if any. It is stored but never published.

        Raises:
            InvalidRequest: a limit is exceeded, or a check runs a program without `enable_script_checks`.
        """
        named_service = name_service(service)
        by_id = {}
        for number, definition in enumerate(name_each_check(named_service, checks), 1):
            by_id[definition.id] = definition
            if number % STEPS_PER_ITERATION == 0:
                await trio.lowlevel.checkpoint()
        named_checks = list(by_id.values())
        self.check_scripts(named_checks)
        async with self._lock:
            edit = self._inventory.plan_service(
                named_service, named_checks, replace_checks=replace_checks, token_id=token_id
            )
            if len(named_checks) > STEPS_PER_ITERATION:
                await trio.lowlevel.checkpoint()
            if await self._apply_if_permitted(edit):
                self._restart_timers(named_checks)
        await self.store.flush(("services", named_service.id), f"service {quote(named_service.id)} is registered")

    async def register_check(self, definition: CheckDefinition, *, token_id: str = "") -> None:
        """Register or replace a service check or node check. An existing check keeps its status and output.

        Raises:
            NoSuchService: its service is not registered.
            InvalidRequest: as `register_service`.
        """
        named = check_definition(replace(definition, notes=clip_text(definition.notes)))
        self.check_scripts([named])
        async with self._lock:
            if await self._apply_if_permitted(self._inventory.plan_check(named, token_id=token_id)):
                self._restart_timers([named])
        await self.store.flush(("checks", named.id), f"check {quote(named.id)} is registered")

    async def configure(self, definitions: Definitions) -> tuple[str, ...]:
        """Apply the definitions from configuration files, and return a line describing each change.

        Services and checks that the files no longer define are removed. Those registered through the API stay, unless a
        file uses the same ID. Checks keep their status, and unchanged ones also keep their schedule and TTL. Like any
        registration, this restarts the deregistration timer.

        This does not wait for the disk, because every start reads the files again.

        Raises:
            InvalidRequest: the quota is exceeded, or script checks are disabled; enabling them takes a restart.
        """
        self.check_scripts(definitions.checks, is_configured=True)
        async with self._lock:
            edit = self._inventory.plan_configured(definitions.services, definitions.checks)
            changes = tuple(self._inventory.describe(edit))
            await self._apply(edit)
            for definition in definitions.checks:
                self._restart_deregistration(definition)
            retired = self._retire_unconfigured(definitions.services)
        return (*changes, *(f"service {name}: retired" for name in retired))

    async def deregister_service(self, service_id: str) -> bool:
        """Remove a service and its checks, or else retire a lost service. Return whether there was either."""
        async with self._lock:
            edit = self._inventory.plan_removal(service_id)
            if edit:
                await self._apply_if_permitted(edit)
        await self.store.flush(("services", service_id), f"service {quote(service_id)} is deregistered")
        return bool(edit) or await self.retire_lost_service(service_id)

    async def retire_lost_service(self, name: str) -> bool:
        """Retire a lost service, and return whether there was one. This never removes an instance."""
        await trio.lowlevel.checkpoint()
        return self._retire_lost is not None and await self._retire_lost(name)

    async def deregister_check(self, check_id: str) -> bool:
        """Remove a check, which may be a maintenance check, and return whether it existed."""
        async with self._lock:
            edit = self._inventory.plan_check_removal([check_id])
            await self._apply_if_permitted(edit)
        await self.store.flush(("checks", check_id), f"check {quote(check_id)} is deregistered")
        return bool(edit)

    async def set_maintenance(self, service_id: str | None, *, enabled: bool, reason: str, token_id: str = "") -> None:
        """Enable or disable maintenance for a service, or for the node with None.

        The reason is truncated to 4,096 bytes. Enabling it again keeps the first reason.

        Raises:
            NoSuchService: the service is not registered.
            InvalidRequest: there are too many checks.
        """
        async with self._lock:
            await self._apply_if_permitted(
                self._inventory.plan_maintenance(service_id, enabled=enabled, reason=reason, token_id=token_id)
            )
        subject = "the node" if service_id is None else f"service {quote(service_id)}"
        done = f"{subject} is in maintenance" if enabled else f"{subject} is out of maintenance"
        await self.store.flush(("checks", maintenance_id(service_id)), done)

    async def update_ttl(self, check_id: str, status: CheckStatus, output: str) -> None:
        """Like `update_ttls`, for one check."""
        await self.update_ttls([check_id], status, output)

    async def update_ttls(self, check_ids: Sequence[str], status: CheckStatus, output: str) -> None:
        """Set the status of TTL checks and restart their TTLs (`node.services.checks.states` says when it is stored).

        The output is truncated to each check's limit.

        Raises:
            NotTtl: a check does not exist, or is not a TTL check.
            StoreError: the write failed. The status is still set and published.
        """
        await trio.lowlevel.cancel_shielded_checkpoint()  # lets other tasks run even if nothing is written
        reports = []
        for check_id in check_ids:
            local = self._inventory.checks.get(check_id)
            if local is None or local.definition is None or local.definition.kind is not CheckKind.TTL:
                raise NotTtl(check_id)
            if self.permits(Edit(), {local.check.service_id}):
                local.last_output = clip_text(output, local.definition.output_size)
                self._set_state(local, CheckResult(status, local.last_output, REPORTED_REASON))
                self._ttls.arm(check_id, trio.current_time() + local.definition.ttl_s)
                reports.append(Report(check_id, local.definition.ttl_s, status, local.last_output))
        await self._states.save(reports)

    def check_scripts(self, definitions: Iterable[CheckDefinition], *, is_configured: bool = False) -> None:
        """Raise InvalidRequest if a check may not run its program. `is_configured` means that a file defines it."""
        is_allowed = self._local_scripts_enabled if is_configured else self.scripts_enabled
        if is_allowed or not any(definition.runs_programs for definition in definitions):
            return
        if is_configured:
            raise InvalidRequest("script checks require a restart with enable_local_script_checks")
        if self._local_scripts_enabled:
            raise InvalidRequest(
                "Scripts are disabled on this agent from remote calls; define the check in a configuration file, "
                "or configure 'enable_script_checks'"
            )
        raise InvalidRequest("Scripts are disabled on this agent; to enable, configure 'enable_script_checks'")

    # --- applying -------------------------------------------------------------------------------

    async def _apply_if_permitted(self, edit: Edit) -> bool:
        """Queue and apply a caller's edit, and return False if it was ignored instead."""
        is_permitted = self.permits(edit, self._inventory.affected_services(edit))
        if is_permitted:
            await self._apply(edit)
        return is_permitted

    async def _apply(self, edit: Edit) -> bool:
        """Queue and apply an edit, and return whether it changed anything."""
        if not edit:
            return False
        for id, service in edit.services.items():
            if service is not None and service != self.service(id) and (excess := service.describe_excess()):
                self._require_large_values(excess)
        self._require_unused_keys(_published_keys(edit))
        edit.states |= {id: None for id, one in edit.checks.items() if one and self._invalidates_result(one)}
        self.store.put(edit, self._inventory.affected_services(edit))
        with trio.CancelScope(shield=True):  # what is queued must also be in memory
            self._on_edit(edit)
            self.add_token_ids({("services", id): edit.token_id for id in edit.services})
            self.add_token_ids({("checks", id): edit.token_id for id in edit.checks})
            for number, step in enumerate(self._steps(edit), 1):
                step()
                if number % STEPS_PER_ITERATION == 0:
                    await trio.lowlevel.checkpoint()
        return True

    def _invalidates_result(self, definition: CheckDefinition) -> bool:
        """Return whether a definition replaces one that checked something else."""
        local = self._inventory.checks.get(definition.id)
        before = None if local is None else local.definition
        return before is not None and not (before.ttl_s and definition.ttl_s) and not definition.runs_like(before)

    def _steps(self, edit: Edit) -> Iterator[Callable[[], None]]:
        """Yield the steps that apply an edit, in order."""
        for definition in filter(None, edit.checks.values()):
            yield partial(self._put_check, definition)
        for service_id, reason in edit.maintenance.items():
            if reason is not None:
                yield partial(self.add_check, maintenance_check(service_id or None, reason), None)
        is_logged = edit.token_id != CONFIGURED  # configuration changes are logged by the caller
        added = list(filter(None, edit.services.values()))
        removed = [id for id, service in edit.services.items() if service is None]
        for service in added:
            yield partial(self._put_service, service, is_logged=is_logged)
        if added and removed:  # a reload may replace an instance, which must not leave its service empty meanwhile
            yield from self._publisher.flush()
        for id in removed:
            yield partial(self._drop_service, id, is_logged=is_logged)
        dropped = [id for id, definition in edit.checks.items() if definition is None]
        ended = [maintenance_id(id or None) for id, reason in edit.maintenance.items() if reason is None]
        for id in dropped + ended:
            yield partial(self._drop_check, id)
        yield from self._publisher.flush()

    def _put_service(self, service: Service, *, is_logged: bool) -> None:
        before = self.service(service.id)
        self.add_service(service)
        if (before is None or before.name != service.name) and not service.has_dns_name:
            _log.warning(
                "service %s cannot be looked up in DNS, because its name has a dot or is longer than 63 bytes",
                ascii(service.name),
            )
        if before is None and service.name.lower() == OWN_SERVICE:
            _log.warning("instance %s is hidden from lookups of consul, which list only agents", ascii(service.id))
        if before is None and is_logged:
            log_event(_log, logging.INFO, "service-registered", name=service.name, id=service.id)

    def _put_check(self, definition: CheckDefinition) -> None:
        local = self._inventory.checks.get(definition.id)
        check = definition.initial_check()
        if local is not None:
            check = replace(check, status=local.check.status, output=local.check.output)
        self.add_check(check, definition)
        self.on_check_defined(check)

    def _drop_service(self, id: str, *, is_logged: bool) -> None:
        service = self._inventory.drop_service(id)
        self._publisher.drop_service(id)
        if is_logged:
            log_event(_log, logging.INFO, "service-deregistered", name=service.name, id=id)

    def _drop_check(self, id: str) -> None:
        self._inventory.drop_check(id)
        self._unschedule(id)
        self._publisher.drop_check(id)

    def _restart_timers(self, definitions: Iterable[CheckDefinition]) -> None:
        """Restart the TTL and the deregistration timer of checks that were registered, even if nothing changed."""
        for definition in definitions:
            if definition.kind is CheckKind.TTL:
                local = self._inventory.checks[definition.id]
                local.last_output = ""
                local.critical_since = None
                self._ttls.arm(definition.id, trio.current_time() + definition.ttl_s)
            else:
                self._restart_deregistration(definition)

    def _restart_deregistration(self, definition: CheckDefinition) -> None:
        """Count from the check's next critical result; from now for an alias or expired TTL, which do not repeat it."""
        local = self._inventory.checks[definition.id]
        if local.critical_since is not None:
            local.critical_since = trio.current_time() if definition.is_awaited else None

    def add_token_ids(self, token_ids: Mapping[Registered, str]) -> None:
        """Record the tokens of services and checks that are stored or queued."""
        self._inventory.put_token_ids(token_ids)

    def add_service(self, service: Service) -> None:
        """Add a service that is stored or queued. It is published at the end of the change, or by `publish_all`."""
        self._inventory.put_service(service)
        self._publisher.put_service(service)

    def add_check(self, check: Check, definition: CheckDefinition | None, last_output: str = "") -> None:
        """Add, publish and schedule a check that is stored or queued."""
        before = self._inventory.checks.get(check.id)
        local = LocalCheck(check, definition, last_output=last_output)
        if before is not None and definition is not None and not self._invalidates_result(definition):
            local.has_result = before.has_result
            local.reason = before.reason
            local.recorded_reasons = before.recorded_reasons
        self._inventory.put_check(local)
        if definition is not None:
            self._schedule(definition, None if before is None else before.definition)
        self._publisher.put_check(check)

    def _schedule(self, definition: CheckDefinition, before: CheckDefinition | None) -> None:
        if before is not None and before.kind is not definition.kind:
            self._unschedule(definition.id)
        if definition.kind is CheckKind.TTL:
            self._ttls.arm(definition.id, trio.current_time() + definition.ttl_s)
        elif before is None or not definition.runs_like(before) or definition.kind is CheckKind.ALIAS:
            self._states.forget(definition.id)
            self._runner.start(definition)  # an unchanged check keeps its schedule, or it might never run

    def _unschedule(self, id: str) -> None:
        self._runner.stop(id)
        self._ttls.disarm(id)
        self._states.forget(id)

    # --- running --------------------------------------------------------------------------------

    async def resume(self, restored: Mapping[str, CheckStatus], wait_s: float) -> None:
        """Make all checks due at startup, and wait up to `wait_s` for their results. Call this before `run`."""
        if wait_s:
            with trio.move_on_after(wait_s):
                await self._runner.run_each_once()
        self._runner.resume(restored)

    async def run(self) -> None:
        """Run checks and publish changes until canceled."""
        if not self._has_published:
            self.publish_all()
        async with trio.open_nursery() as nursery:
            # After an error in these two, a check could keep passing, so it ends the node.
            nursery.start_soon(self._publisher.run)
            nursery.start_soon(self._expire_ttls)
            for task in (self._runner.run, self._states.run, self._reap):
                self._supervisor.start(nursery, task)

    async def run_final_checks(self) -> None:
        """Run the checks once more before the node stops, and give any new status time to reach the members.

        When a host shuts down, its servers usually exit just before its agent. Members would otherwise list them for
        the whole stop grace period. A check that does not finish in time keeps its status.
        """
        before = self._statuses()
        with trio.move_on_after(FINAL_CHECKS_S):
            await self._runner.run_each_once()
        if self._statuses() != before:
            await trio.sleep(FINAL_GOSSIP_S)

    def _statuses(self) -> dict[str, CheckStatus]:
        return {id: local.check.status for id, local in self._inventory.checks.items()}

    def _handle_result(self, id: str, result: CheckResult) -> None:
        self._set_state(self._inventory.checks[id], result)
        self._states.record(id, result.status, result.output)

    async def _expire_ttls(self) -> None:
        while True:
            local = self._inventory.checks[await self._ttls.next_due()]
            self._set_state(local, _expired(local))
            self._supervisor.call(self._states.expire, local.check.id)

    def _set_state(self, local: LocalCheck, result: CheckResult) -> None:
        """Apply a result: a run, a report or the expiry of a TTL."""
        status = result.status
        if status is not CheckStatus.CRITICAL:
            local.critical_since = None
        elif local.critical_since is None:
            local.critical_since = trio.current_time()
        is_first_result = not local.has_result
        local.has_result = True
        local.reason = "" if status is CheckStatus.PASSING else result.reason
        before = local.check
        if (before.status, before.output) != (status, result.output):
            local.check = replace(before, status=status, output=result.output)
            self.result_count += 1
            self._publisher.put_check(local.check, is_first_result=is_first_result)
        if status is not before.status:
            local.recorded_reasons = (local.reason,)
            _log_status(local.check, local.reason)
        elif status is not CheckStatus.PASSING:
            self._record_reason_if_new(local)

    def _record_reason_if_new(self, local: LocalCheck) -> None:
        """Record a failure that changes no status, such as the first one of a check that began as critical."""
        if local.reason in local.recorded_reasons or len(local.recorded_reasons) >= REASONS_MAX:
            return
        local.recorded_reasons += (local.reason,)
        _log_status(local.check, local.reason)
        self._supervisor.call(self._on_new_reason, local.check, local.reason)

    async def _reap(self) -> None:
        """Deregister services whose checks have been critical for longer than they allow."""
        while True:
            await sleep_until_due(REAP_EVERY_S)
            for id in [id for id, local in self._inventory.checks.items() if _is_overdue(local)]:
                async with self._lock:
                    await self._deregister_if_overdue(id)

    async def _deregister_if_overdue(self, check_id: str) -> None:
        """Deregister the service of a check, unless it recovered or was registered again while others were removed."""
        local = self._inventory.checks.get(check_id)
        if local is None or not _is_overdue(local):
            return
        name = ascii(local.check.service_id)
        duration = format_duration(round(local.critical_s) * SECOND)
        why = f": {local.reason!a}" if local.reason else ""
        if await self._apply(self._inventory.plan_reaping(local.check.service_id, local.reason)):
            _log.info("deregistered service %s: check %s critical for %s%s", name, ascii(check_id), duration, why)


def _expired(local: LocalCheck) -> CheckResult:
    """Return the result of a TTL check whose application did not report in time."""
    assert local.definition is not None
    output = "TTL expired"
    if local.last_output:
        output += f" (last output before timeout follows): {local.last_output}"
    ttl = format_duration(round(local.definition.ttl_s * SECOND))
    return CheckResult(CheckStatus.CRITICAL, output, f"TTL of {ttl} expired")


def _log_status(check: Check, reason: str) -> None:
    level = logging.WARNING if check.status is CheckStatus.CRITICAL else logging.INFO
    fields = {"name": check.name, "id": check.id, "service": check.service_id}
    if reason:
        fields["reason"] = reason
    log_event(_log, level, f"check-{check.status.value}", **fields)


def _published_keys(edit: Edit) -> Iterator[bytes]:
    """Yield the keys of the facts that an edit adds or replaces."""
    yield from (service_key(id) for id, service in edit.services.items() if service is not None)
    yield from (check_key(id) for id, definition in edit.checks.items() if definition is not None)
    for service_id, reason in edit.maintenance.items():
        if reason is not None:
            yield check_key(maintenance_id(service_id or None))


def _is_overdue(local: LocalCheck) -> bool:
    """Return whether a check has been critical for so long that its service is to be deregistered."""
    if local.definition is None or not local.check.service_id:
        return False
    return 0 < local.definition.deregister_after_s < local.critical_s
