"""Boots the disk of a host that was replaced under its name, and checks what users were promised about that.

A host that had left, or was off for five minutes, and then finds a running, newer stranger with its name, stays out:

    replaced/name      DNS at another node names the old machine, for the node or for one of its services.
    replaced/listed    Another node lists the old member as live, however briefly.
    replaced/ready     The old machine is ready, or has no process.
    replaced/unnamed   Its status or its /readyz does not name the replacement.

All of that holds again at its next boot. The old machine never becomes a member, so every other rule applies as if it
did not exist.
"""

from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import NamedTuple

from shoal.simulations.histories.ledger import Ledger
from shoal.simulations.histories.oracle import Oracle
from shoal.simulations.histories.truth import Member
from shoal.simulations.operations.machine import SHARED_SERVICE, Machine

OFF_S = 300.0
"""The five minutes of the manual."""
RUN_INTERVALS = 6
"""How long the old machine runs after each boot."""
JOURNAL_PAGE_MAX = 1_000


class _OldDisk(NamedTuple):
    path: Path
    member: Member
    replacement: Member
    replaced_at: float
    """On the clock of its machine. The old member had no process from then on."""


class OldDisks:
    """Keeps the disk that each machine last gave up. `watch` lets the history's time pass."""

    def __init__(
        self,
        ledger: Ledger,
        oracle: Oracle,
        machine: Callable[[str], Machine],
        add_member: Callable[[], Member | None],
        watch: Callable[[float], Awaitable[None]],
    ) -> None:
        self._ledger = ledger
        self._truth = ledger.truth
        self._oracle = oracle
        self._machine = machine
        self._add_member = add_member
        self._watch = watch
        self._disks: dict[str, _OldDisk] = {}

    def keep(self, path: Path, member: Member, replacement: Member) -> None:
        """Record that a machine has got an empty disk in place of a member's."""
        self._disks[member.name] = _OldDisk(path, member, replacement, self._clock_of(member))

    def _clock_of(self, member: Member) -> float:
        return self._truth.now + self._machine(member.name).clock_offset_s

    def _must_yield(self, disk: _OldDisk) -> bool:
        """Return whether the promise applies, and no network fault could hide the replacement."""
        truth, running = self._truth, self._truth.running
        was_away = disk.member.has_left or self._clock_of(disk.member) - disk.replaced_at >= OFF_S
        is_replaced = bool(disk.member.id) and disk.replacement in running and disk.replacement.id > disk.member.id
        others = [one for one in running if one is not disk.replacement]
        is_known = all(self._ledger.nodes[one].status_of(disk.replacement) == "alive" for one in others)
        has_links = all(truth.has_both(one, disk.replacement) for one in others) and not truth.is_lossy
        has_seed = any(not one.is_device for one in running)
        return was_away and is_replaced and is_known and has_links and has_seed

    async def boot(self, member: Member) -> None:
        """Boot a machine's old disk twice on a new machine, which ends up off and empty."""
        disk = self._disks.get(member.name)
        if disk is None or not self._must_yield(disk) or (spare := self._add_member()) is None:
            return
        old, new = self._machine(spare.name), self._machine(member.name)
        own_settings, old.settings = old.settings, dict(new.settings)
        old.clock_offset_s = new.clock_offset_s
        old.restore(disk.path)
        for _ in range(2):
            if not await self._run_once(old, disk):
                break
        old.settings = own_settings
        old.wipe()

    async def _run_once(self, old: Machine, disk: _OldDisk) -> bool:
        """Return whether the other nodes were left undisturbed."""
        nodes = {one: self._machine(one.name) for one in self._truth.running}
        joins_before = {one: await _count_joins(machine, disk.member) for one, machine in nodes.items()}
        self._oracle.counts["boots of a replaced host"] += 1
        await old.start(machine for machine in nodes.values() if not machine.is_behind_nat)
        datacenter = disk.member.datacenter
        names = [f"{disk.member.name}.node", f"{disk.member.service}.service", f"{SHARED_SERVICE}.service"]
        is_undisturbed = True
        for _ in range(RUN_INTERVALS):
            await self._watch(self._truth.seconds(1))
            for one, machine in nodes.items():
                for name in names:
                    if old.address in (await machine.dig(f"{name}.{datacenter}.consul")).records:
                        self._oracle.report(one, [("replaced/name", f"{name}.consul names the replaced machine")])
        for one, machine in nodes.items():
            if await _count_joins(machine, disk.member) > joins_before[one]:
                self._oracle.report(one, [("replaced/listed", f"the replaced {disk.member.name} has joined")])
                is_undisturbed = False
        await self._check_old_machine(old, disk)
        await old.lose()
        return is_undisturbed

    async def _check_old_machine(self, old: Machine, disk: _OldDisk) -> None:
        if not old.is_running or await old.is_ready():
            self._oracle.report(disk.member, [("replaced/ready", "the replaced machine is ready, or has exited")])
            return
        texts = {"/readyz": (await old.http("/readyz")).body.decode(), "status": str((await old.status())["findings"])}
        for source, text in texts.items():
            if disk.replacement.id not in text:
                self._oracle.report(disk.member, [("replaced/unnamed", f"{source} does not name the replacement")])


async def _count_joins(machine: Machine, member: Member) -> int:
    """Count a member's joins in a node's journal, which also has those that end between two samples."""
    entries = await machine.journal(f"kind=member&limit={JOURNAL_PAGE_MAX}")
    return sum(entry["event"] == "member-join" and entry.get("id") == member.id for entry in entries)
