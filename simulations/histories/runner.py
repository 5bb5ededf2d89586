"""Performs a history on machines, keeps the truth up to date, and shows the oracle what the nodes say."""

import re
from collections import Counter
from collections.abc import Awaitable, Callable, Iterable, Sequence
from dataclasses import replace
from functools import partial
from hashlib import blake2b
from http import HTTPStatus
from math import inf
from typing import Any, NamedTuple, Protocol, runtime_checkable

import trio

from shoal.simulations.histories import aliases, bounds
from shoal.simulations.histories.alarms import read_paged, read_verdicts
from shoal.simulations.histories.attempts import Kind
from shoal.simulations.histories.chatter import Chatter
from shoal.simulations.histories.deploys import Deploys
from shoal.simulations.histories.disk_steps import DiskSteps, Request
from shoal.simulations.histories.drill import Drill
from shoal.simulations.histories.entries import Entry
from shoal.simulations.histories.entry_reads import watch_entry
from shoal.simulations.histories.history import (
    DECLARATIONS,
    NEED_WORKING_DISK,
    NODES_MAX,
    ROUTER_OPERATIONS,
    SHARED_SEED_COUNT,
    WRITES,
    History,
    Operation,
    Step,
)
from shoal.simulations.histories.ledger import Ledger
from shoal.simulations.histories.link_steps import change_links
from shoal.simulations.histories.old_disks import OldDisks
from shoal.simulations.histories.oracle import Oracle
from shoal.simulations.histories.paging_steps import Paging
from shoal.simulations.histories.ranks import rank
from shoal.simulations.histories.server_lists import ServerLists
from shoal.simulations.histories.truth import Member, State, Truth
from shoal.simulations.histories.turnover_steps import Turnover
from shoal.simulations.histories.view import TAG, Answer, Lookup, View, show_lookup
from shoal.simulations.operations.front_ends import HttpReply
from shoal.simulations.operations.links import Links
from shoal.simulations.operations.machine import (
    CHANGING_SERVICE,
    CHECK_TTL,
    EXTERNAL_SERVICE,
    SERVICE_PORT,
    SHARED_SERVICE,
    WATCHED_SERVICES,
    Machine,
    Seed,
)
from shoal.simulations.result import Moment

FIRST_SAMPLE_S = 0.2
"""The time between observations starts at this after each step, and doubles up to one probe interval."""
QUIET_SHARE = 0.5
"""While nothing is due, it grows further: to this share of the time since the last step or change of a view."""
WARM_UP_INTERVALS = (2, 6)
"""For the cluster to form, and then for the nodes to store what they know."""
STATUS_WAIT_INTERVALS = 5
"""Status is requested after waits of at least this length. It takes time, which would distort a shorter one."""
ENDING_INTERVALS_MAX = 400
"""More than any chain of the oracle's deadlines."""
SCRAPE_INTERVALS = 5
"""The least time between two reads of the exported verdicts, in a history with a bystander."""
BOOT_S = 3.0
LINGER_S = 0.3
"""How long the agent of `stop-then-leave` runs on after it has announced its stop, as one with listeners does."""
HOUR_S = 3_600
DAY_S = 86_400
JOURNAL_PAGE_MAX = 1_000
DIRECTORY = re.compile(r"(?<= )/\S+/(?=\w+\.db)")
"""The directory of a database in a finding. It is temporary, and would make the timelines of two runs differ."""


class _Address(NamedTuple):
    address: str


class Operable(Protocol):
    """The part of `Machine` that a history uses."""

    @property
    def address(self) -> str: ...
    @property
    def is_running(self) -> bool: ...
    async def start(self, join: Iterable[Seed]) -> None: ...
    async def stop(self) -> None: ...
    async def leave(self) -> None: ...
    async def crash(self) -> None: ...
    async def lose(self) -> None: ...
    async def pause(self) -> None: ...
    def resume(self) -> None: ...
    def wipe(self) -> None: ...
    def renumber(self) -> None: ...
    def add_sidecar(self) -> None: ...
    async def http(self, target: str, method: str = "GET", body: object = None) -> HttpReply: ...
    async def status(self) -> Any: ...
    async def force_leave(self, member: str) -> HttpReply: ...


class Site(Protocol):
    """Where a history runs: in the simulation, or on real processes."""

    links: Links

    def create(self) -> Operable:
        """Add the next machine."""

    def apply_links(self) -> None:
        """Put a change of `links` into effect."""

    async def observe(self, names: Sequence[str], services: Sequence[str], *, is_thorough: bool) -> dict[str, View]:
        """Read the views of the nodes that still run. Unless `is_thorough`, one that seems unchanged may be reused."""


@runtime_checkable
class SimulatedSite(Site, Protocol):
    """What only the simulation offers."""

    strays: Counter[tuple[str, str]]
    """The packets to the private address of a device, by sender and address."""

    def distribute_key(self, name: str) -> None:
        """Copy a node's key file to all machines, present and future, for their next start."""

    def give_key(self, name: str, *, is_retired: bool) -> None:
        """Give a machine the cluster's first key file, or the latest."""

    async def register_external(self, name: str) -> HttpReply:
        """Register an external node that offers `EXTERNAL_SERVICE`, through a node and in its datacenter."""

    async def watch(self, name: str, service: str, on_answer: Callable[[Answer], None]) -> None:
        """Block on a service at a node's current process, and pass on every answer."""

    def machine(self, name: str) -> Machine:
        """Return a machine with all its verbs."""

    def server_lists(self, name: str) -> ServerLists:
        """Return the load balancers that a machine's handlers maintain."""

    def skip_time(self, seconds: float) -> None:
        """Advance the clocks of all machines, present and future."""


class Runner:
    """One run of a history. Afterward, `oracle` has the violations and `timeline` has the steps and the views."""

    def __init__(self, history: History, site: Site) -> None:
        self._history = history
        self._site = site
        self._truth = Truth(history.timeouts, site.links, history.catalog_limit)
        self._ledger = Ledger(self._truth)
        self._deploys = Deploys(self._clock, self._change)
        self._chatter = Chatter(self._change, self._send)
        self._watchers: trio.Nursery
        self._key_issuer: Member | None = None
        """The member that last rotated the key."""
        self._machines: dict[str, Operable] = {}
        self._shared_seeds: list[Seed] = []
        self._began = trio.current_time()
        self._shown: dict[str, str] = {}
        self._shown_at = 0.0
        self._scraped_at = -inf
        self._clocks_set_back: set[str] = set()
        self.oracle = Oracle(self._ledger, is_skewed=history.has_wrong_clocks)
        self._turnover = Turnover(self._ledger, self.oracle, self._simulated_machine, self._advance)
        self._old_disks = OldDisks(self._ledger, self.oracle, self._simulated_machine, self._add_member, self._watch)
        self._paging = Paging(
            self._ledger, self.oracle, self._simulated_machine, self._change, has_wrong_clocks=history.has_wrong_clocks
        )
        self._disks = DiskSteps(self._ledger, self.oracle, self._deploys, self._simulated_machine, self._clock)
        self.timeline: list[Moment] = []

    @property
    def elapsed_s(self) -> float:
        return self._truth.now

    @property
    def digest(self) -> str:
        """A hash of the timeline and the members' IDs."""
        text = repr((self.timeline, [member.id for member in self._truth.members]))
        return blake2b(text.encode(), digest_size=16).hexdigest()

    async def run(self, until_rule: str = "") -> None:
        """Form the cluster, perform the steps, and let it settle. A violation of `until_rule` ends the run early."""
        async with trio.open_nursery() as self._watchers:
            try:
                await self._run(until_rule)
                self._check_strays()
            finally:
                self._watchers.cancel_scope.cancel()
                for member in self._truth.members:
                    if member.state is State.PAUSED:  # its watchers are paused too, and could not exit
                        self._machines[member.name].resume()

    async def _run(self, until_rule: str) -> None:
        truth = self._truth
        if self._history.shares_seeds:
            self._shared_seeds = [_Address(self._create().address) for _ in range(SHARED_SEED_COUNT)]
        for _ in range(self._history.nodes):
            await self._add()
        for intervals in WARM_UP_INTERVALS:
            await trio.sleep(truth.seconds(intervals))
            await self._observe()
        ranks = rank(truth.members)
        for written in self._history.steps:
            step = replace(written, names=tuple(ranks.get(name, name) for name in written.names))
            await self._take_step(step)
            if until_rule in self.oracle.violations:
                return
        await self._settle(until_rule)
        if self._history.has_drill and until_rule not in self.oracle.violations:
            drill = Drill(self._ledger, self.oracle, self._simulated_machine, self._take_step, self._watch)
            await drill.run(self._add_witness)

    async def _take_step(self, step: Step) -> None:
        self.timeline.append(Moment(self._truth.now, "", "step", str(step)))
        await (self._wait(step.seconds) if step.operation is Operation.WAIT else self._perform(step))

    async def _settle(self, until_rule: str) -> None:
        truth = self._truth
        await self._watch(truth.stepped_at + truth.seconds(bounds.RECOVERY) + FIRST_SAMPLE_S - truth.now)
        # Whatever is still wrong must either come right or miss its deadline.
        for _ in range(ENDING_INTERVALS_MAX):
            if not self.oracle.is_waiting or until_rule in self.oracle.violations:
                break
            await self._watch(truth.seconds(1), gap_s=truth.seconds(1))
        await self._check_status()

    # --- observing ------------------------------------------------------------------------------

    def _clock(self) -> float:
        return trio.current_time() - self._began

    def _advance(self) -> None:
        self._ledger.advance(self._clock())

    def _on_answer(self, member: Member, answer: Answer) -> None:
        if member.state is State.RUNNING:
            self._truth.now = self._clock()
            self.oracle.check_watched(member, answer)

    def _on_lookup(self, member: Member, entry: Entry, found: Lookup) -> None:
        if member.state is State.RUNNING:
            self._truth.now = self._clock()
            self.oracle.check_watched_entry(member, entry, found)

    async def _wait(self, seconds: float) -> None:
        await self._watch(seconds)
        if seconds >= self._truth.seconds(STATUS_WAIT_INTERVALS):
            await self._check_status()

    async def _watch(self, seconds: float, gap_s: float = FIRST_SAMPLE_S) -> None:
        truth, until = self._truth, trio.current_time() + seconds
        while trio.current_time() < until:
            await trio.sleep_until(min(until, trio.current_time() + gap_s))
            await self._observe()
            quiet_s = 0 if self.oracle.is_waiting else truth.now - max(truth.stepped_at, self._shown_at)
            gap_s = min(2 * gap_s, max(truth.seconds(1), QUIET_SHARE * quiet_s))

    async def _observe(self, *, is_thorough: bool = False) -> dict[Member, View]:
        truth = self._truth
        services = [SHARED_SERVICE, CHANGING_SERVICE, *(member.service for member in truth.current.values())]
        found = await self._site.observe([one.name for one in truth.running], services, is_thorough=is_thorough)
        for member in truth.running:
            if member.name not in found:  # a node exits if all its seeds reject it, for example for its name
                self.timeline.append(Moment(truth.now, member.name, "view", "exited"))
                if member.has_joined:
                    self.oracle.report(member, [("seeds/exit", "the node exited by itself")])
                self._ledger.on_crash(member, State.EXITED)
        self._advance()
        views = {member: found[member.name] for member in truth.running}
        self.oracle.check(views)
        for name, view in found.items():
            if self._shown.get(name) != (text := _describe(view)):
                self._shown[name] = text
                self._shown_at = truth.now
                self.timeline.append(Moment(truth.now, name, "view", text))
        if self._history.bystanders and truth.now >= self._scraped_at + truth.seconds(SCRAPE_INTERVALS):
            await self._scrape()
        return views

    async def _scrape(self) -> None:
        self._scraped_at = self._truth.now
        for member in self._truth.running:
            if not member.is_bystander:
                self.oracle.check_exported(member, await read_verdicts(self._machines[member.name]))

    async def _check_status(self) -> None:
        before, reports = await self._observe(is_thorough=True), {}
        asked_at = self._truth.now

        async def ask(member: Member) -> None:
            machine = self._machines[member.name]
            reports[member] = status = await machine.status()
            if member.disk_fault is not None and self._clock() - asked_at > bounds.DISK_NOTICE_S:
                self.oracle.report(member, [("disk/status", "status waits for the disk")])
            if self._history.bystanders:
                paged = await read_paged(machine, status)
                self._truth.now = self._clock()
                self.oracle.check_findings(member, status, paged, asked_at)

        await _for_each(ask, before)
        for member, view in (await self._observe()).items():
            summaries = [DIRECTORY.sub("", finding["summary"]) for finding in reports[member]["findings"]]
            self.timeline.append(Moment(self._truth.now, member.name, "status", " ".join(summaries) or "healthy"))
            if view == before[member]:
                self.oracle.check_status(member, reports[member], asked_at)
        await self._check_journals()
        if self._history.link_timeout_s:
            await self._check_verdicts()

    async def _check_verdicts(self) -> None:
        """Look for verdicts between the samples. Those at the end of an outage are refuted within a round trip."""
        for member in self._members_with_journals():
            reply = await self._machines[member.name].http(f"/v1/cluster/journal?kind=member&limit={JOURNAL_PAGE_MAX}")
            self.oracle.check_verdicts(member, reply.json()["entries"])

    async def _check_journals(self) -> None:
        """Look for suspicions since the cluster has recovered. They are refuted too soon for a sample to see them."""
        truth = self._truth
        quiet_s = int(truth.now - truth.stepped_at - truth.seconds(bounds.RECOVERY))
        # Once a clock has been set back, the old entries of its journal pass for recent ones.
        members = [member for member in self._members_with_journals() if member.name not in self._clocks_set_back]
        for member in members if quiet_s > 0 else ():
            reply = await self._machines[member.name].http(f"/v1/cluster/journal?kind=member&since={quiet_s}s")
            self.oracle.check_journal(member, reply.json()["entries"])

    def _check_strays(self) -> None:
        for name, address in self._site.strays if isinstance(self._site, SimulatedSite) else ():
            self.oracle.report(self._truth.current[name], [("private/dialed", f"the node has sent to {address}")])

    def _members_with_journals(self) -> list[Member]:
        return [member for member in self._truth.running if member.disk_fault is None]

    # --- operating ------------------------------------------------------------------------------

    async def _perform(self, step: Step) -> None:
        truth, operation = self._truth, step.operation
        members = [truth.current[name] for name in step.names if name in truth.current]
        if operation is Operation.COLD_START:
            members = [member for member in truth.members if member.has_process]
        if operation in NEED_WORKING_DISK:
            members = [member for member in members if member.disk_fault is None]
        if operation is Operation.RESTORE:
            members = list(filter(self._turnover.can_restore, members))
        self._ledger.begin_step(may_interfere=operation is not Operation.FORCE_LEAVE)
        self._ledger.outages.on_step(step)
        actions: dict[Operation, tuple[Callable[[Member], Awaitable[None]], ...]] = {
            Operation.START: (self._start,),
            Operation.STOP: (self._stop,),
            Operation.RESTART: (self._stop, self._start),
            Operation.CRASH: (self._crash,),
            Operation.REBOOT: (self._lose, self._boot, self._start),
            Operation.COLD_START: (self._lose, self._boot, self._start),
            Operation.RENUMBER: (self._stop, self._renumber, self._start),
            Operation.REBUILD: (self._lose, self._wipe, self._boot, self._start),
            Operation.RECREATE: (self._stop, self._wipe, self._start),
            Operation.RESTORE: (self._stop, self._disks.forget_attempts, self._turnover.restore, self._start),
            Operation.SNAPSHOT: (partial(self._turnover.save, is_backup=False),),
            Operation.BACKUP: (partial(self._turnover.save, is_backup=True),),
            Operation.BOOT_OLD: (self._old_disks.boot,),
            Operation.PRUNE: (self._turnover.prune,),
            Operation.LEAVE: (self._leave, self._disks.forget_attempts),
            Operation.SCALE_DOWN: (self._stop, self._lose),
            Operation.LOSE: (self._lose,),
            Operation.FORCE_LEAVE: (self._force_leave,),
            Operation.PAUSE: (self._pause,),
            Operation.RESUME: (self._resume,),
            Operation.SIDECAR: (self._add_sidecar,),
            Operation.REGISTER: (self._register,),
            Operation.DEREGISTER: (self._deregister,),
            Operation.DEREGISTER_ALL: (self._deregister, self._deregister_initial_services),
            Operation.CLOCK_AHEAD: (partial(self._shift_clock, hours=step.amount),),
            Operation.CLOCK_BEHIND: (partial(self._shift_clock, hours=-step.amount),),
            Operation.EXTERNAL: (self._register_external,),
            Operation.ALIAS: (self._register_alias,),
            Operation.FAIL_CHECK: (partial(self._set_check, status="critical"),),
            Operation.PASS_CHECK: (partial(self._set_check, status="passing"),),
            Operation.TAG: (self._tag,),
            Operation.DEPLOY: (partial(self._deploys.deploy, size=step.amount, reuses_ids=False),),
            Operation.DEPLOY_LARGE: (partial(self._deploys.deploy, size=step.amount, reuses_ids=False, is_large=True),),
            Operation.REDEPLOY: (partial(self._deploys.deploy, size=step.amount, reuses_ids=True),),
            Operation.UNDEPLOY: (partial(self._deploys.deploy, size=0, reuses_ids=True),),
            Operation.ENLARGE: (self._deploys.enlarge,),
            Operation.ROLL: (partial(self._deploys.roll, times=step.amount),),
            Operation.CHATTER: (partial(self._chatter.start, check_count=step.amount, nursery=self._watchers),),
            Operation.HUSH: (self._chatter.hush,),
            Operation.ENTER_MAINTENANCE: (partial(self._paging.set_maintenance, is_enabled=True),),
            Operation.EXIT_MAINTENANCE: (partial(self._paging.set_maintenance, is_enabled=False),),
            Operation.FILL_DISK: (self._disks.fill,),
            Operation.HANG_DISK: (partial(self._disks.hang, nursery=self._watchers),),
            Operation.PAUSE_DISK: (partial(self._disks.pause, nursery=self._watchers, seconds=step.amount / 1_000),),
            Operation.TRY_TAG: (partial(self._disks.attempt, kind=Kind.TAG),),
            Operation.TRY_TOKEN: (partial(self._disks.attempt, kind=Kind.TOKEN),),
            Operation.TRY_EXTERNAL: (partial(self._disks.attempt, kind=Kind.EXTERNAL_NODE),),
            Operation.REPAIR_DISK: (self._disks.repair,),
            Operation.REPEAT: (self._disks.repeat,),
            Operation.STALL_HANDLERS: (partial(self._stall_handlers, seconds=step.amount),),
            Operation.RETAG_HANDLERS: (self._retag_handlers,),
            **dict.fromkeys(DECLARATIONS, (partial(self._paging.declare, step=step),)),
            **dict.fromkeys(ROUTER_OPERATIONS, (partial(self._upset_router, operation=operation),)),
        }
        whole_steps: dict[Operation, Callable[[], Awaitable[None]]] = {
            Operation.ADD: self._add,
            Operation.TRY_OLD_KEY: self._try_old_key,
            Operation.STOP_THEN_LEAVE: partial(self._stop_then_leave, members),
        }
        if operation in actions:
            for action in actions[operation]:
                await _for_each(action, [truth.current[member.name] for member in members])
                self._advance()
        elif operation in whole_steps:
            await whole_steps[operation]()
        elif operation is Operation.REPLACE:
            for member in members:
                await self._replace(member)
        elif operation in WRITES:
            await self._write_entry(step)
        elif operation is Operation.SKIP_DAYS:
            assert isinstance(self._site, SimulatedSite)
            self._site.skip_time(step.amount * DAY_S)
            truth.clock_jumped_at = truth.now
        elif operation is Operation.ROTATE_KEY:
            for member in members:
                await self._rotate_key(member)
        else:
            change_links(self._site.links, step, self._history)
            self._site.apply_links()
        self._advance()
        self._ledger.end_step()
        self.oracle.counts[operation.value] += 1
        await self._observe()

    def _create(self) -> Operable:
        machine = self._site.create()
        self._machines[f"n{len(self._machines) + 1}"] = machine
        return machine

    def _simulated_machine(self, name: str) -> Machine:
        assert isinstance(self._site, SimulatedSite)
        return self._site.machine(name)

    def _server_lists(self, member: Member) -> ServerLists:
        assert isinstance(self._site, SimulatedSite)
        return self._site.server_lists(member.name)

    async def _add(self) -> None:
        if member := self._add_member():
            await self._start(member)

    async def _replace(self, member: Member) -> None:
        """Start a new machine at the address of another. That one is powered off, and would return at a new address."""
        await self._lose(member)
        if successor := self._add_member():
            if member.is_device == successor.is_device:  # otherwise they are on different networks
                successor.host = member.host
                await self._renumber(member)
                self._simulated_machine(successor.name).renumber(successor.host)
            await self._start(successor)

    def _add_member(self, *, is_witness: bool = False) -> Member | None:
        if (count := len(self._truth.current)) == NODES_MAX:
            return None
        name = f"n{count + 1}"
        machine = self._machines.get(name) or self._create()
        return self._add_identity(name, machine.address, is_witness=is_witness)

    def _add_identity(self, name: str, host: str, *, is_witness: bool = False) -> Member:
        member = Member(name, host, self._history.datacenter_of(name))
        member.is_bystander = name in self._history.bystanders
        member.is_ephemeral = name in self._history.ephemeral
        member.is_device = name in self._history.devices
        if member.is_bystander or is_witness or name in self._history.without_services:
            member.instances[SHARED_SERVICE].clear()
            self._simulated_machine(name).services = []
        self._ledger.add(member)
        return member

    async def _add_witness(self) -> None:
        """Start a machine without services for the drill. The seeds that the history would give it may be gone."""
        seeds = [self._machines[member.name] for member in self._truth.running if not member.is_device]
        self._ledger.begin_step(may_interfere=True)
        if member := self._add_member(is_witness=True):
            self.timeline.append(Moment(self._truth.now, "", "step", f"add {member.name} as a witness"))
            await self._start(member, seeds)
        self._ledger.end_step()
        await self._observe()

    def _seeds_of(self, member: Member) -> Sequence[Seed]:
        if self._history.shares_seeds:
            return self._shared_seeds
        if self._history.has_first_seed:
            return [] if member.name == "n1" else [self._machines["n1"]]
        if member.has_joined and not self._history.is_seeded:
            return []
        servers = [name for name, one in self._truth.current.items() if not one.is_device]
        return [self._machines[name] for name in servers if name != member.name]

    async def _start(self, member: Member, seeds: Sequence[Seed] = ()) -> None:
        if member.has_process:
            return
        seeds = seeds or self._seeds_of(member)
        member.state = State.EXITED  # the host is up before the process listens
        self._advance()
        if member.disk_fault is None:
            await self._machines[member.name].start(seeds)
        else:
            self._server_lists(member).clear()  # the agent may have been unable to store what its handlers were told
            await self._disks.start(member, seeds)
        self._advance()
        self._ledger.on_start(member, frozenset(seed.address for seed in seeds))
        self._advance()
        if isinstance(self._site, SimulatedSite):
            for service in WATCHED_SERVICES:
                self._watchers.start_soon(self._site.watch, member.name, service, partial(self._on_answer, member))
            for entry in self._history.entries:
                watch_entry(self._site.machine(member.name), entry, partial(self._on_lookup, member, entry))
        self._disks.check_attempts(member)
        if member.check is not None:  # a crash may have lost the last heartbeat, so the service repeats it
            await self._set_check(member, member.check)

    async def _stop(self, member: Member) -> None:
        if member.state is State.RUNNING:
            self._ledger.on_stop(member)
            self._advance()
            self._disks.end_hang_soon(member)
            await self._machines[member.name].stop()
        await self._crash(member)  # a paused process ignores SIGTERM, so its service manager kills it

    async def _leave(self, member: Member) -> None:
        if member.state is State.RUNNING:
            self._ledger.on_leave(member)
            self._advance()
            await self._machines[member.name].leave()

    async def _stop_then_leave(self, members: Sequence[Member]) -> None:
        """Stop the first member, and have the others leave while its process is still there to hear of it."""
        if not members or members[0].state is not State.RUNNING:
            return
        first, *others = members
        self._ledger.on_stop(first)
        self._advance()
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._simulated_machine(first.name).stop, LINGER_S)
            await trio.sleep(LINGER_S / 2)
            self._advance()
            await _for_each(self._leave, others)
        await _for_each(self._disks.forget_attempts, others)

    async def _stall_handlers(self, member: Member, seconds: float) -> None:
        self._server_lists(member).stall(seconds)

    async def _retag_handlers(self, member: Member) -> None:
        if member.state is not State.PAUSED:
            self._server_lists(member).retag()

    async def _crash(self, member: Member) -> None:
        if member.has_process:
            self._ledger.on_crash(member, State.EXITED)
            self._advance()
            await self._machines[member.name].crash()

    async def _lose(self, member: Member) -> None:
        self._ledger.on_crash(member, State.OFF)
        self._advance()
        await self._machines[member.name].lose()

    async def _boot(self, _: Member) -> None:
        await trio.sleep(BOOT_S)

    async def _wipe(self, member: Member) -> None:
        await self._disks.repair(member)
        is_simulated = isinstance(self._site, SimulatedSite)
        old_disk = self._simulated_machine(member.name).data_dir if is_simulated else None
        self._machines[member.name].wipe()
        if self._key_issuer is not None:  # the machine may have been down when the key files were replaced
            assert isinstance(self._site, SimulatedSite)
            self._site.give_key(member.name, is_retired=False)
        successor = self._add_identity(member.name, member.host)
        successor.has_sidecar = member.has_sidecar
        if old_disk is not None:
            self._old_disks.keep(old_disk, member, successor)

    async def _renumber(self, member: Member) -> None:
        self._machines[member.name].renumber()
        member.host = self._machines[member.name].address

    async def _upset_router(self, member: Member, operation: Operation) -> None:
        if not member.is_device:
            return
        self._advance()
        self._truth.uplinks[member].cut()
        machine = self._simulated_machine(member.name)
        if operation is Operation.NAT_RENUMBER:
            machine.change_public_address()
        else:
            machine.lose_mappings(is_silent=operation is Operation.NAT_DROP)

    async def _pause(self, member: Member) -> None:
        if member.state is State.RUNNING:
            member.state = State.PAUSED
            await self._machines[member.name].pause()

    async def _resume(self, member: Member) -> None:
        if member.state is State.PAUSED:
            self._ledger.on_resume(member)
            self._machines[member.name].resume()

    async def _shift_clock(self, member: Member, hours: int) -> None:
        self._simulated_machine(member.name).shift_clock(hours * HOUR_S)
        if hours < 0:
            self._clocks_set_back.add(member.name)
        self._truth.clock_jumped_at = self._truth.now

    async def _add_sidecar(self, member: Member) -> None:
        self._machines[member.name].add_sidecar()
        member.has_sidecar = True

    async def _register(self, member: Member) -> None:
        service = {"name": CHANGING_SERVICE, "port": SERVICE_PORT, "checks": [{"ttl": CHECK_TTL}]}
        if await self._change(member, "PUT", "/v1/cluster/registrations", service):
            member.set_check("critical", self._truth.now)
            await self._set_check(member, "passing")

    async def _register_external(self, member: Member) -> None:
        assert isinstance(self._site, SimulatedSite)
        if member.state is not State.RUNNING:
            return
        reply = await self._site.register_external(member.name)
        if reply.status != HTTPStatus.OK:
            self.oracle.report(member, [("changes/rejected", f"registering an external node returns {reply.status}")])

    async def _register_alias(self, member: Member) -> None:
        if member.state is not State.RUNNING or member.datacenter != aliases.HOME:
            return
        reply = await self._simulated_machine(member.name).consul("/v1/catalog/register", "PUT", aliases.REGISTRATION)
        if reply.status != HTTPStatus.OK:
            self.oracle.report(member, [("changes/rejected", f"registering the alias returns {reply.status}")])

    async def _write_entry(self, step: Step) -> None:
        member = self._truth.current.get(step.names[0])
        if member is not None and member.disk_fault is None:
            entry = Entry(step.amount, self._history.datacenter_of(step.names[-1]))
            await self._turnover.write(member, entry, is_removal=step.operation is Operation.DELETE_ENTRY)

    async def _deregister(self, member: Member) -> None:
        if member.check and await self._change(member, "DELETE", f"/v1/cluster/registrations/{CHANGING_SERVICE}"):
            member.set_check(None, self._truth.now)

    async def _deregister_initial_services(self, member: Member) -> None:
        if member.state is not State.RUNNING or not member.has_initial_services:
            return
        # The truth changes first, because a watcher may be faster than the response.
        instances = member.instances[SHARED_SERVICE]
        member.removed_at |= dict.fromkeys(instances, self._clock())
        member.undeployed.update(instances)
        instances.clear()
        for service in (SHARED_SERVICE, member.service):
            await self._change(member, "DELETE", f"/v1/cluster/registrations/{service}")

    async def _set_check(self, member: Member, status: str) -> None:
        target = f"/v1/cluster/heartbeats/{CHANGING_SERVICE}"
        if member.check and await self._change(member, "PUT", target, {"status": status}):
            member.set_check(status, self._truth.now)

    async def _tag(self, member: Member) -> None:
        value = str(int(member.tag or 0) + 1)
        if await self._change(member, "PUT", "/v1/cluster/tags", {"set": {TAG: value}}):
            member.tag = value

    async def _change(self, member: Member, method: str, target: str, body: object = None) -> bool:
        """Send a write to a node if it is running. Return whether it must have taken effect."""
        if member.state is not State.RUNNING:
            return False
        is_accepted = await self._send(member, method, target, body)
        self._advance()
        member.changed_at = self._truth.now
        return is_accepted

    async def _send(self, member: Member, method: str, target: str, body: object) -> bool:
        if member.disk_fault is not None:
            await self._disks.send(member, Request(method, target, body))
            return True
        reply = await self._machines[member.name].http(target, method, body)
        if reply.status != HTTPStatus.OK:
            self.oracle.report(member, [("changes/rejected", f"{method} {target} returns {reply.status}")])
        return reply.status == HTTPStatus.OK

    async def _rotate_key(self, member: Member) -> None:
        """Rotate the key, and replace the key files of the running machines. It may fail if nobody confirms it."""
        assert isinstance(self._site, SimulatedSite)
        if member.state is not State.RUNNING:
            return
        replies = []

        async def rotate() -> None:
            replies.append(await self._machines[member.name].http("/v1/cluster/keys/rotate", "POST"))

        async with trio.open_nursery() as nursery:
            nursery.start_soon(rotate)
            while not replies:
                await self._watch(self._truth.seconds(1), gap_s=self._truth.seconds(1))
        if replies[0].status == HTTPStatus.OK:
            self._site.distribute_key(member.name)
            self._key_issuer = member

    async def _try_old_key(self) -> None:
        """Boot a new machine with the retired key. It never becomes a member, and ends up off with an empty disk."""
        site, issuer = self._site, self._key_issuer
        assert isinstance(site, SimulatedSite)
        member = self._add_member()
        self._advance()
        if not (member and issuer and issuer.state is State.RUNNING and self._truth.has_tcp(member, issuer)):
            return
        if issuer.is_device:  # it can be nobody's seed
            return
        machine = self._machines[member.name]
        site.give_key(member.name, is_retired=True)
        await machine.start([machine, self._machines[issuer.name]])
        await self._watch(bounds.NEW_NODE_S)
        if views := await site.observe([member.name], [member.service, issuer.service], is_thorough=True):
            self.oracle.check_rejected(member, views[member.name], await machine.status())
        else:
            self.oracle.report(member, [("rejected/own", "the node exited")])
        await machine.lose()
        machine.wipe()
        site.give_key(member.name, is_retired=False)

    async def _force_leave(self, issuer: Member) -> None:
        """Remove every member that the node shows as failed or missing, and that is really out of its reach."""
        if (view := (await self._observe()).get(issuer)) is None:
            return
        failed = {id for id, listed in view.members.items() if listed.status == "failed"}
        wanted = failed | (view.missing.keys() - view.live)
        for member in self._truth.members:
            if member.id in wanted and member not in self._truth.paths[issuer].connected:
                reply = await self._machines[issuer.name].force_leave(member.id)
                if reply.status == HTTPStatus.OK:
                    self._ledger.on_force_leave(issuer, member)
                else:
                    text = f"force-leave of {member.name} returns {reply.status}"
                    self.oracle.report(issuer, [("left/force-leave", text)])


async def _for_each(action: Callable[[Member], Awaitable[None]], members: Iterable[Member]) -> None:
    async with trio.open_nursery() as nursery:
        for member in members:
            nursery.start_soon(action, member)


def _describe(view: View) -> str:
    """Summarize a view in a line."""
    parts = [" ".join(sorted(f"{member.name}={member.status}" for member in view.members.values()))]
    if view.is_partial:
        state = "isolated" if view.is_isolated else "partial"
        parts.append(f"{state}, missing {' '.join(sorted(view.missing.values())) or 'nobody'}")
    if tags := sorted(f"{member.name}={member.tag}" for member in view.members.values() if member.tag):
        parts.append(f"tags {' '.join(tags)}")
    if hosts := view.lookups[CHANGING_SERVICE]["DNS"]:
        parts.append(f"{CHANGING_SERVICE} at {' '.join(sorted(hosts))}")
    if view.external is not None:
        parts.append(f"{EXTERNAL_SERVICE} fails over to {show_lookup(view.external.failover['DNS'])}")
    for entry, found in view.entries.items():
        if found["DNS"] != frozenset():
            parts.append(f"{entry.service} has {show_lookup(found['DNS'])}")
    if deployed := view.deployed.get("embedding"):
        releases = sorted(Counter(instance.port for instance in deployed).items())
        parts.append(", ".join(f"{count} of release {release}" for release, count in releases))
    if not view.is_ready:
        parts.append("not ready")
    for label, result in (("SERVFAIL", None), ("NXDOMAIN", frozenset[str]())):
        if services := [service for service, found in view.lookups.items() if found["DNS"] == result]:
            parts.append(f"{label} {' '.join(services)}")
    return "; ".join(parts)
