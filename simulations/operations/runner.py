"""Performs a history on machines, keeps the truth up to date, and shows the oracle what the nodes say."""

from collections.abc import Awaitable, Callable, Iterable, Sequence
from hashlib import blake2b
from http import HTTPStatus
from typing import Any, Protocol

import trio

from shoal.simulations.operations.front_ends import HttpReply
from shoal.simulations.operations.history import NODES_MAX, PROFILES, History, Operation, Step
from shoal.simulations.operations.links import Links
from shoal.simulations.operations.machine import SHARED_SERVICE, own_service
from shoal.simulations.operations.oracle import Oracle
from shoal.simulations.operations.truth import Member, State, Truth
from shoal.simulations.operations.view import View
from shoal.simulations.result import Moment

FIRST_SAMPLE_S = 0.05
"""The time between observations starts at this after each step, and doubles up to one probe interval."""
WARM_UP_INTERVALS = 5
STATUS_WAIT_INTERVALS = 5
"""Status is requested after waits of at least this length. It takes time, which would distort a shorter one."""
BOOT_S = 3.0


class Operable(Protocol):
    """The part of `Machine` that a history uses."""

    @property
    def address(self) -> str: ...
    @property
    def is_running(self) -> bool: ...
    async def start(self, join: Iterable[Any]) -> None: ...
    async def stop(self) -> None: ...
    async def leave(self) -> None: ...
    async def crash(self) -> None: ...
    async def lose(self) -> None: ...
    async def pause(self) -> None: ...
    def resume(self) -> None: ...
    def wipe(self) -> None: ...
    def renumber(self) -> None: ...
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


class Runner:
    """One run of a history. Afterward, `oracle` has the violations and `timeline` has the steps and the views."""

    def __init__(self, history: History, site: Site) -> None:
        self._history = history
        self._site = site
        self._truth = Truth(PROFILES[history.profile], site.links)
        self._machines: dict[str, Operable] = {}
        self._began = trio.current_time()
        self._shown: dict[str, str] = {}
        self.oracle = Oracle(self._truth)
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
        truth = self._truth
        for _ in range(self._history.nodes):
            await self._add()
        await trio.sleep(WARM_UP_INTERVALS * self._history.interval_s / 2)
        await self._observe()
        await trio.sleep(WARM_UP_INTERVALS * self._history.interval_s / 2)
        truth.changed_at = -truth.settle_s
        await self._observe()
        for step in self._history.steps:
            self.timeline.append(Moment(truth.now, "", "step", str(step)))
            await (self._wait(step.seconds) if step.operation is Operation.WAIT else self._perform(step))
            if until_rule in self.oracle.violations:
                return
        await self._wait(truth.changed_at + truth.settle_s + FIRST_SAMPLE_S - truth.now, is_last=True)

    # --- observing ------------------------------------------------------------------------------

    def _advance(self) -> None:
        self._truth.advance(trio.current_time() - self._began)

    async def _wait(self, seconds: float, *, is_last: bool = False) -> None:
        until, gap_s = trio.current_time() + seconds, FIRST_SAMPLE_S
        while trio.current_time() < until:
            await trio.sleep_until(min(until, trio.current_time() + gap_s))
            await self._observe()
            gap_s = min(2 * gap_s, self._history.interval_s)
        if is_last or seconds >= STATUS_WAIT_INTERVALS * self._history.interval_s:
            await self._check_status(is_thorough=is_last)

    async def _observe(self, *, is_thorough: bool = False) -> dict[Member, View]:
        truth, services = self._truth, [SHARED_SERVICE, *map(own_service, self._machines)]
        found = await self._site.observe([one.name for one in truth.running], services, is_thorough=is_thorough)
        for member in truth.running:
            if member.name not in found:  # a node exits if all its seeds reject it, for example for its name
                self.timeline.append(Moment(truth.now, member.name, "view", "exited"))
                if member.has_joined:
                    self.oracle.report(member, [("no-lasting-doubt/exit", "the node exited by itself")])
                truth.on_exit(member, State.EXITED, is_announced=False)
        self._advance()
        views = {member: found[member.name] for member in truth.running}
        self.oracle.check(views)
        for name, view in found.items():
            if self._shown.get(name) != (text := _describe(view)):
                self._shown[name] = text
                self.timeline.append(Moment(truth.now, name, "view", text))
        return views

    async def _check_status(self, *, is_thorough: bool) -> None:
        before, reports = await self._observe(is_thorough=is_thorough), {}
        was_settled = self._truth.is_settled

        async def ask(member: Member) -> None:
            reports[member] = await self._machines[member.name].status()

        await _for_each(ask, before)
        for member, view in (await self._observe()).items():
            summaries = [finding["summary"] for finding in reports[member]["findings"]]
            self.timeline.append(Moment(self._truth.now, member.name, "status", " ".join(summaries) or "healthy"))
            if view == before[member] and was_settled == self._truth.is_settled:
                self.oracle.check_status(member, view, reports[member])

    # --- operating ------------------------------------------------------------------------------

    async def _perform(self, step: Step) -> None:
        truth, operation = self._truth, step.operation
        members = [truth.current[name] for name in step.names if name in truth.current]
        if operation is Operation.COLD_START:
            members = [member for member in truth.members if member.has_process]
        if operation is not Operation.FORCE_LEAVE:
            truth.on_interference()
        actions: dict[Operation, tuple[Callable[[Member], Awaitable[None]], ...]] = {
            Operation.START: (self._start,),
            Operation.STOP: (self._stop,),
            Operation.RESTART: (self._stop, self._start),
            Operation.CRASH: (self._crash,),
            Operation.REBOOT: (self._lose, self._boot, self._start),
            Operation.COLD_START: (self._lose, self._boot, self._start),
            Operation.RENUMBER: (self._stop, self._renumber, self._start),
            Operation.REBUILD: (self._lose, self._wipe, self._boot, self._start),
            Operation.LEAVE: (self._leave,),
            Operation.SCALE_DOWN: (self._stop, self._lose),
            Operation.LOSE: (self._lose,),
            Operation.FORCE_LEAVE: (self._force_leave,),
            Operation.PAUSE: (self._pause,),
            Operation.RESUME: (self._resume,),
        }
        if operation in actions:
            for action in actions[operation]:
                await _for_each(action, [truth.current[member.name] for member in members])
                self._advance()
        elif operation is Operation.ADD:
            await self._add()
        else:
            self._change_links(step)
        self._advance()
        truth.changed_at = truth.now
        self.oracle.counts[operation.value] += 1
        await self._observe()

    def _change_links(self, step: Step) -> None:
        links = self._site.links
        match step.operation:
            case Operation.SPLIT:
                links.split(*step.names)
            case Operation.HEAL:
                links.heal(*step.names)
            case Operation.CUT:
                for name in step.names[1:]:
                    links.cut(step.names[0], name)
            case _:
                for name in step.names:
                    links.block(name, "tcp" if step.operation is Operation.BLOCK_TCP else "udp")
        self._site.apply_links()

    async def _add(self) -> None:
        if len(self._machines) < NODES_MAX:
            name, machine = f"n{len(self._machines) + 1}", self._site.create()
            self._machines[name] = machine
            self._truth.members.append(member := Member(name, host=machine.address))
            await self._start(member)

    async def _start(self, member: Member) -> None:
        if member.has_process:
            return
        needs_seeds = self._history.is_seeded or not member.has_joined
        seeds = [one for one in self._truth.current.values() if needs_seeds and one is not member]
        member.state = State.EXITED  # the host is up before the process listens
        self._advance()
        await self._machines[member.name].start([self._machines[seed.name] for seed in seeds])
        self._advance()
        self._truth.on_start(member, seeds)

    async def _stop(self, member: Member) -> None:
        if member.state is State.RUNNING:
            self._truth.on_exit(member, State.EXITED, is_announced=True)
            await self._machines[member.name].stop()
        await self._crash(member)  # a paused process ignores SIGTERM, so its service manager kills it

    async def _leave(self, member: Member) -> None:
        if member.state is State.RUNNING:
            self._truth.on_exit(member, State.EXITED, is_announced=True)
            self._truth.on_leave(member)
            await self._machines[member.name].leave()

    async def _crash(self, member: Member) -> None:
        if member.has_process:
            self._truth.on_exit(member, State.EXITED, is_announced=False)
            await self._machines[member.name].crash()

    async def _lose(self, member: Member) -> None:
        self._truth.on_exit(member, State.OFF, is_announced=False)
        await self._machines[member.name].lose()

    async def _boot(self, _: Member) -> None:
        await trio.sleep(BOOT_S)

    async def _wipe(self, member: Member) -> None:
        self._machines[member.name].wipe()
        self._truth.members.append(Member(member.name, host=member.host))

    async def _renumber(self, member: Member) -> None:
        self._machines[member.name].renumber()
        member.host = self._machines[member.name].address

    async def _pause(self, member: Member) -> None:
        if member.state is State.RUNNING:
            member.state = State.PAUSED
            await self._machines[member.name].pause()

    async def _resume(self, member: Member) -> None:
        if member.state is State.PAUSED:
            member.state = State.RUNNING
            self._machines[member.name].resume()

    async def _force_leave(self, issuer: Member) -> None:
        """Remove every member that the node shows as failed or missing, and that is really out of its reach."""
        if (view := (await self._observe()).get(issuer)) is None:
            return
        failed = {id for id, listed in view.members.items() if listed.status == "failed"}
        wanted = failed | (view.missing.keys() - view.live)
        for member in self._truth.members:
            if member.id in wanted and member not in self._truth.group_of(issuer):
                reply = await self._machines[issuer.name].force_leave(member.id)
                if reply.status == HTTPStatus.OK:
                    self._truth.on_force_leave(issuer, member)
                else:
                    text = f"force-leave of {member.name} returns {reply.status}"
                    self.oracle.report(issuer, [("one-story/force-leave", text)])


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
    if not view.is_ready:
        parts.append("not ready")
    for label, result in (("SERVFAIL", None), ("NXDOMAIN", frozenset[str]())):
        if services := [service for service, found in view.lookups.items() if found["DNS"] == result]:
            parts.append(f"{label} {' '.join(services)}")
    return "; ".join(parts)
