"""The services and checks of this node: registered, stored, published and run.

Each change is planned (`node.services.inventory`) and then applied: first the disk, then memory, the publisher and what
runs. A change that the disk refuses has not happened.
"""

import logging
import time
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from functools import partial
from random import Random

import trio

from shoal.node.config.config import Definitions
from shoal.node.process.log import log_event
from shoal.node.process.periodic import sleep_until_due
from shoal.node.services.checks.alias import Aliases
from shoal.node.services.checks.result import CheckResult
from shoal.node.services.checks.runner import CheckRunner, Perform, perform
from shoal.node.services.checks.ttl import TtlStates
from shoal.node.services.inventory import HeldCheck, Inventory
from shoal.node.services.publisher import Publish, ServicePublisher
from shoal.node.services.timers import Timers
from shoal.node.storage.error import StoreError
from shoal.node.storage.services import CONFIGURED, Edit, Registered, ServiceStore
from shoal.protocol.catalog.check import Check, CheckKind, CheckStatus, clip_text, maintenance_check, maintenance_id
from shoal.protocol.catalog.definition import CheckDefinition, NotTtl, check_definition, name_checks
from shoal.protocol.catalog.duration import SECOND, format_duration
from shoal.protocol.catalog.service import Service, name_service
from shoal.protocol.error import InvalidRequest

REAP_EVERY_S = 30.0
STEPS_AT_ONCE = 32
"""Of a change, before other tasks run: a thousand services at once would else stop the engine for half a second."""

_log = logging.getLogger("shoal.service")


class ServiceRegistry:
    """The services and checks of this node. Made by `node.services.restore.open_services`.

    Raises, wherever something is changed:
        StoreError: the disk does not take it; nothing changed.
    """

    def __init__(
        self,
        store: ServiceStore,
        rng: Random,
        *,
        scripts_enabled: bool,
        unix_time: Callable[[], float] = time.time,
        perform: Perform = perform,
    ) -> None:
        self.scripts_enabled = scripts_enabled
        self.result_count = 0
        """How often the status or output of a check has changed."""
        self._store = store
        self._inventory = Inventory()
        self._publisher = ServicePublisher(unix_time)
        self._ttls = Timers()
        self._ttl_states = TtlStates(store, unix_time)
        self._runner = CheckRunner(self._handle_result, rng, perform)
        self._turn = trio.Lock()

    # --- asking ---------------------------------------------------------------------------------

    @property
    def publish(self) -> Publish:
        """Where changes are published; does nothing until it is set. `run` begins with all that stands."""
        return self._publisher.publish

    @publish.setter
    def publish(self, publish: Publish) -> None:
        self._publisher.publish = publish

    def mirror_from(self, aliases: Aliases) -> None:
        """Set where alias checks find the services that they mirror; until then they stay as they are."""
        self._runner.aliases = aliases

    def publish_all(self) -> None:
        """Publish everything that stands, published before or not."""
        self._publisher.publish_all()

    def services(self) -> Mapping[str, Service]:
        """Return the services by id, in the order they were registered."""
        return dict(self._inventory.services)

    def service(self, id: str) -> Service | None:
        """Return one service; None: there is none."""
        return self._inventory.services.get(id)

    def checks(self) -> Mapping[str, Check]:
        """Return the checks by id with their outputs in full, maintenance among them."""
        return {id: held.check for id, held in self._inventory.checks.items()}

    def check(self, id: str) -> Check | None:
        """Return one check with its output in full; None: there is none."""
        held = self._inventory.checks.get(id)
        return None if held is None else held.check

    # --- registering ----------------------------------------------------------------------------

    async def register_service(
        self,
        service: Service,
        checks: Sequence[CheckDefinition] = (),
        *,
        replace_checks: bool = False,
        token_id: str = "",
    ) -> None:
        """Register a service with its checks, or replace it; checks of the same id keep status and output.

        With `replace_checks` its other checks are removed; its maintenance stays. `token_id` is the id of the token
        that authorized it, empty where none was required: stored beside it, and never published.

        Raises:
            InvalidRequest: out of bounds, or a program is to be run and scripts are not enabled.
        """
        named_service = name_service(service)
        named_checks = name_checks(named_service, checks)
        self.check_scripts(named_checks)
        async with self._turn:
            edit = self._inventory.plan_service(
                named_service, named_checks, replace_checks=replace_checks, token_id=token_id
            )
            await self._apply(edit)
            self._restart_timers(named_checks)

    async def register_check(self, definition: CheckDefinition, *, token_id: str = "") -> None:
        """Register a check of a service or of the node, or replace it; it keeps status and output.

        Raises:
            NoSuchService: its service_id names none.
            InvalidRequest: as `register_service`.
        """
        named = check_definition(replace(definition, notes=clip_text(definition.notes)))
        self.check_scripts([named])
        async with self._turn:
            await self._apply(self._inventory.plan_check(named, token_id=token_id))
            self._restart_timers([named])

    async def configure(self, definitions: Definitions) -> tuple[str, ...]:
        """Register what the configuration's files define, and remove what only they defined before.

        What was registered over HTTP stays, unless a file has the same id. Checks keep their status; those that are
        defined as before also keep their schedule and their TTL, but like any registration this restarts the time until
        their service is deregistered. Return a line for each change.

        Raises:
            InvalidRequest: too many, or programs are to be run since `enable_script_checks` was set after the start.
        """
        if not self.scripts_enabled and any(check.runs_programs for check in definitions.checks):
            raise InvalidRequest("checks that run programs take a restart with enable_script_checks")
        async with self._turn:
            edit = self._inventory.plan_configured(definitions.services, definitions.checks)
            changes = tuple(self._inventory.describe(edit))
            await self._apply(edit)
            for definition in definitions.checks:
                self._restart_deregistration(definition)
        return changes

    async def deregister_service(self, service_id: str) -> bool:
        """Remove a service with all its checks; False: there is none."""
        async with self._turn:
            return await self._apply(self._inventory.plan_removal(service_id))

    async def deregister_check(self, check_id: str) -> bool:
        """Remove a check, also a maintenance; False: there is none."""
        async with self._turn:
            return await self._apply(self._inventory.plan_check_removal([check_id]))

    async def set_maintenance(self, service_id: str | None, *, enabled: bool, reason: str, token_id: str = "") -> None:
        """Put a service, or with None the node, into maintenance or out of it; a second enable keeps the first reason.

        Of the reason 4,096 bytes are kept.

        Raises:
            NoSuchService: there is no service of that id.
            InvalidRequest: there are too many checks.
        """
        async with self._turn:
            await self._apply(
                self._inventory.plan_maintenance(service_id, enabled=enabled, reason=reason, token_id=token_id)
            )

    async def update_ttl(self, check_id: str, status: CheckStatus, output: str) -> None:
        """Set the status of a TTL check, and restart its time.

        A new status is in the kernel's hands when this returns (a kill -9 does not lose it, a power cut may), a
        repeated one a second later at most. Of the output 4,096 bytes are kept, or as many as the definition allows.

        Raises:
            NotTtl: there is no check of that id, or it is no TTL check.
            StoreError: the disk does not take it; unlike elsewhere the status is set and published all the same.
        """
        await trio.lowlevel.cancel_shielded_checkpoint()  # the disk has all of it already
        held = self._inventory.checks.get(check_id)
        if held is None or held.definition is None or held.definition.kind is not CheckKind.TTL:
            raise NotTtl(check_id)
        held.last_output = clip_text(output, held.definition.output_size)
        self._set_state(held, status, held.last_output)
        self._ttls.arm(check_id, trio.current_time() + held.definition.ttl_s)
        await self._ttl_states.save(check_id, held.definition.ttl_s, status, held.last_output)

    def check_scripts(self, definitions: Iterable[CheckDefinition]) -> None:
        """Refuse programs where they are not to be run.

        Raises:
            InvalidRequest: one would run, and scripts are not enabled.
        """
        if not self.scripts_enabled and any(definition.runs_programs for definition in definitions):
            raise InvalidRequest("Scripts are disabled on this agent; to enable, configure 'enable_script_checks'")

    # --- applying -------------------------------------------------------------------------------

    async def _apply(self, edit: Edit) -> bool:
        """Store an edit; then publish and run what it changes. Return whether it changes anything."""
        if not edit:
            return False
        with trio.CancelScope(shield=True):  # else it would be on the disk, and not here
            await self._store.save(edit)
            self.hold_token_ids({("services", id): edit.token_id for id in edit.services})
            self.hold_token_ids({("checks", id): edit.token_id for id in edit.checks})
            for number, step in enumerate(self._steps(edit), 1):
                step()
                if number % STEPS_AT_ONCE == 0:
                    await trio.lowlevel.checkpoint()
        return True

    def _steps(self, edit: Edit) -> Iterator[Callable[[], None]]:
        """Yield what changes memory, publisher and runner, in order."""
        for definition in filter(None, edit.checks.values()):
            yield partial(self._put_check, definition)
        for service_id, reason in edit.maintenance.items():
            if reason is not None:
                yield partial(self.hold_check, maintenance_check(service_id or None, reason), None)
        is_logged = edit.token_id != CONFIGURED  # else as a change of the configuration
        for id, service in edit.services.items():
            if service is None:
                yield partial(self._drop_service, id, is_logged=is_logged)
            else:
                yield partial(self._put_service, service, is_logged=is_logged)
        dropped = [id for id, definition in edit.checks.items() if definition is None]
        ended = [maintenance_id(id or None) for id, reason in edit.maintenance.items() if reason is None]
        for id in dropped + ended:
            yield partial(self._drop_check, id)
        yield from self._publisher.flush()

    def _put_service(self, service: Service, *, is_logged: bool) -> None:
        is_new = service.id not in self._inventory.services
        self.hold_service(service)
        if is_new and is_logged:
            log_event(_log, logging.INFO, "service-registered", name=service.name, id=service.id)

    def _put_check(self, definition: CheckDefinition) -> None:
        held = self._inventory.checks.get(definition.id)
        check = definition.begin()
        if held is not None:
            check = replace(check, status=held.check.status, output=held.check.output)
        self.hold_check(check, definition)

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
                held = self._inventory.checks[definition.id]
                held.last_output, held.critical_since = "", None
                self._ttls.arm(definition.id, trio.current_time() + definition.ttl_s)
            else:
                self._restart_deregistration(definition)

    def _restart_deregistration(self, definition: CheckDefinition) -> None:
        """Count from the check's next critical result; from now for an alias or expired TTL, which do not repeat it."""
        held = self._inventory.checks[definition.id]
        if held.critical_since is not None:
            held.critical_since = trio.current_time() if definition.is_awaited else None

    def hold_token_ids(self, token_ids: Mapping[Registered, str]) -> None:
        """Store in memory with which tokens services and checks that are on the disk were registered."""
        self._inventory.put_token_ids(token_ids)

    def hold_service(self, service: Service) -> None:
        """Add a service that is on the disk; it is published at the end of the change, or by `publish_all`."""
        self._inventory.put_service(service)
        self._publisher.put_service(service)

    def hold_check(self, check: Check, definition: CheckDefinition | None, last_output: str = "") -> None:
        """Publish a check that is on the disk, and run it from now on."""
        before = self._inventory.checks.get(check.id)
        self._inventory.put_check(HeldCheck(check, definition, last_output=last_output))
        if definition is not None:
            self._schedule(definition, None if before is None else before.definition)
        self._publisher.put_check(check)

    def _schedule(self, definition: CheckDefinition, before: CheckDefinition | None) -> None:
        if before is not None and before.kind is not definition.kind:
            self._unschedule(definition.id)
        if definition.kind is CheckKind.TTL:
            self._ttls.arm(definition.id, trio.current_time() + definition.ttl_s)
        elif before is None or not definition.runs_like(before) or definition.kind is CheckKind.ALIAS:
            self._runner.start(definition)  # an unchanged check keeps its schedule, or it might never run

    def _unschedule(self, id: str) -> None:
        self._runner.stop(id)
        self._ttls.disarm(id)
        self._ttl_states.forget(id)

    # --- running --------------------------------------------------------------------------------

    async def run(self) -> None:
        """Run the checks and publish what changes, until cancelled; then write the states of TTL checks."""
        self.publish_all()
        async with trio.open_nursery() as nursery:
            for task in (self._runner.run, self._ttl_states.run, self._publisher.run, self._expire_ttls, self._reap):
                nursery.start_soon(task)

    def _handle_result(self, id: str, result: CheckResult) -> None:
        self._set_state(self._inventory.checks[id], result.status, result.output)

    async def _expire_ttls(self) -> None:
        while True:
            held = self._inventory.checks[await self._ttls.next_due()]
            self._ttl_states.expire(held.check.id)
            output = f"TTL expired (last output before timeout follows): {held.last_output}"
            self._set_state(held, CheckStatus.CRITICAL, output if held.last_output else "TTL expired")

    def _set_state(self, held: HeldCheck, status: CheckStatus, output: str) -> None:
        """Apply a result: a run, a report or the expiry of a TTL."""
        if status is not CheckStatus.CRITICAL:
            held.critical_since = None
        elif held.critical_since is None:
            held.critical_since = trio.current_time()
        check = held.check
        if (check.status, check.output) == (status, output):
            return
        held.check = replace(check, status=status, output=output)
        self.result_count += 1
        self._publisher.put_check(held.check)
        if status is not check.status:
            level = logging.WARNING if status is CheckStatus.CRITICAL else logging.INFO
            log_event(_log, level, f"check-{status.value}", name=check.name, id=check.id, service=check.service_id)

    async def _reap(self) -> None:
        """Deregister services that were critical for too long, where their checks want it, until cancelled."""
        while True:
            await sleep_until_due(REAP_EVERY_S)
            for id in [id for id, held in self._inventory.checks.items() if _is_overdue(held)]:
                async with self._turn:
                    await self._deregister_if_overdue(id)

    async def _deregister_if_overdue(self, check_id: str) -> None:
        """Deregister the service of a check, unless it recovered or was registered again while others were removed."""
        held = self._inventory.checks.get(check_id)
        if held is None or not _is_overdue(held):
            return
        name, duration = ascii(held.check.service_id), format_duration(round(held.critical_s) * SECOND)
        try:
            if await self._apply(self._inventory.plan_removal(held.check.service_id)):
                _log.info("deregistered service %s: check %s critical for %s", name, ascii(check_id), duration)
        except StoreError as error:
            _log.warning("service %s cannot be deregistered: %s", name, error)


def _is_overdue(held: HeldCheck) -> bool:
    """Return whether a check has been critical for so long that its service is to be deregistered."""
    if held.definition is None or not held.check.service_id:
        return False
    return 0 < held.definition.deregister_after_s < held.critical_s
