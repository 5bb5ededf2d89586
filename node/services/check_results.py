"""Keeps the status of this node's checks up to date.

A result comes from a run of the check, from an application's report to a TTL check, or from the expiry of a TTL. Each
one updates the check in the inventory, and is passed on to the publisher, the log and `node.services.checks.states`.
Results never add or remove a check, so they do not wait for the registry's lock.
"""

import logging
from collections.abc import Callable, Iterable, Mapping
from dataclasses import replace
from random import Random

import trio

from shoal.node.process.log import log_event
from shoal.node.runtime.supervisor import Supervisor
from shoal.node.services.checks.alias import Aliases
from shoal.node.services.checks.result import CheckResult
from shoal.node.services.checks.runner import CheckRunner, Perform
from shoal.node.services.checks.states import CheckStates, Report
from shoal.node.services.inventory import Inventory, LocalCheck
from shoal.node.services.publisher import ServicePublisher
from shoal.node.services.timers import Timers
from shoal.protocol.catalog.check import Check, CheckKind, CheckStatus, clip_text
from shoal.protocol.catalog.definition import CheckDefinition
from shoal.protocol.catalog.duration import SECOND, format_duration

FINAL_CHECKS_S = 1.0
"""How long a stopping node waits for its checks. The port of a server that has exited rejects connections at once."""
FINAL_GOSSIP_S = 0.6
"""How long it then stays to spread a new status. That leaves the relay tree time to retransmit or fail over."""
REASONS_MAX = 3
"""How many different reasons are recorded while a check keeps its status.

One is too few: a starting server first refuses connections, and only then responds with the 401 that matters. Without a
limit, an error that includes a changing address would be recorded on every run.
"""
REPORTED_REASON = "reported by the application"

_log = logging.getLogger("shoal.service")


class CheckResults:
    """Schedules checks and applies their results.

    `on_new_reason` is called for a failing result that is worth recording although the check already had that status.
    """

    def __init__(
        self,
        inventory: Inventory,
        publisher: ServicePublisher,
        states: CheckStates,
        rng: Random,
        supervisor: Supervisor,
        *,
        perform: Perform,
        aliases: Aliases | None,
        on_new_reason: Callable[[Check, str], None],
    ) -> None:
        self._inventory = inventory
        self._publisher = publisher
        self._states = states
        self._supervisor = supervisor
        self._on_new_reason = on_new_reason
        self._ttls = Timers()
        self._runner = CheckRunner(self._handle_result, rng, perform, aliases, supervisor, self._is_critical)
        self.change_count = 0
        """How often the status or output of a check has changed."""

    # --- scheduling -----------------------------------------------------------------------------

    def schedule(self, definition: CheckDefinition, before: CheckDefinition | None) -> None:
        """Start the runs or the TTL of a check. `before` is the definition that this one replaces."""
        if before is not None and before.kind is not definition.kind:
            self.unschedule(definition.id)
        if definition.kind is CheckKind.TTL:
            self._ttls.arm(definition.id, trio.current_time() + definition.ttl_s)
        elif not self._runner.is_running(definition) or definition.kind is CheckKind.ALIAS:
            self._states.forget(definition.id)
            self._runner.start(definition)  # an unchanged check keeps its schedule, or it might never run

    def unschedule(self, id: str) -> None:
        """Stop the runs or the TTL of a check, and forget its state."""
        self._runner.stop(id)
        self._ttls.disarm(id)
        self._states.forget(id)

    def restart_timers(self, definitions: Iterable[CheckDefinition]) -> None:
        """Restart the TTL and the deregistration timer of checks that were registered, even if nothing changed."""
        for definition in definitions:
            if definition.kind is CheckKind.TTL:
                local = self._inventory.checks[definition.id]
                local.last_output = ""
                local.critical_since = None
                self._ttls.arm(definition.id, trio.current_time() + definition.ttl_s)
            else:
                self.restart_deregistration(definition)

    def restart_deregistration(self, definition: CheckDefinition) -> None:
        """Count from the check's next critical result; from now for an alias or expired TTL, which do not repeat it."""
        local = self._inventory.checks[definition.id]
        if local.critical_since is not None:
            local.critical_since = trio.current_time() if definition.is_awaited else None

    # --- running --------------------------------------------------------------------------------

    async def resume(self, restored: Mapping[str, CheckStatus], wait_s: float) -> None:
        """Make all checks due at startup, and wait up to `wait_s` for their results. Call this before `start`."""
        if wait_s:
            with trio.move_on_after(wait_s):
                await self._runner.run_each_once()
        self._runner.resume(restored)

    def start(self, nursery: trio.Nursery) -> None:
        """Start the tasks that expire TTLs, run checks and store their states."""
        # After an error in this task, a check could keep passing, so it ends the node.
        nursery.start_soon(self._expire_ttls)
        self._supervisor.start(nursery, self._runner.run)
        self._supervisor.start(nursery, self._states.run)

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

    # --- results --------------------------------------------------------------------------------

    def apply_report(self, local: LocalCheck, status: CheckStatus, output: str) -> Report:
        """Set the status of a TTL check and restart its TTL. The caller passes the report on to `save_reports`."""
        definition = local.definition
        assert definition is not None
        local.last_output = clip_text(output, definition.output_size)
        self._set_state(local, CheckResult(status, local.last_output, REPORTED_REASON))
        self._ttls.arm(definition.id, trio.current_time() + definition.ttl_s)
        return Report(definition.id, definition.ttl_s, status, local.last_output)

    async def save_reports(self, reports: Iterable[Report]) -> None:
        """Store reports as `CheckStates.save` does. Raises StoreError if the write fails."""
        await self._states.save(reports)

    def _is_critical(self, id: str) -> bool:
        return self._inventory.checks[id].check.status is CheckStatus.CRITICAL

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
            self.change_count += 1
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
