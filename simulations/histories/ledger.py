"""Applies each operation and each view to the truth and to the records of all nodes."""

from collections.abc import Mapping
from math import inf

from shoal.simulations.histories import bounds
from shoal.simulations.histories.conditions import ConditionsLog
from shoal.simulations.histories.copies import Copies
from shoal.simulations.histories.expectations import Expectations
from shoal.simulations.histories.losses import LargeLosses
from shoal.simulations.histories.observer import Observer, Run
from shoal.simulations.histories.outages import Outages
from shoal.simulations.histories.truth import Member, State, Truth
from shoal.simulations.histories.view import Instance, View
from shoal.simulations.operations.machine import SHARED_SERVICE


class Ledger:
    """Everything that the oracle knows. Call `advance` before and after each change, and before each `record`."""

    def __init__(self, truth: Truth) -> None:
        self.truth = truth
        self.nodes: dict[Member, Observer] = {}
        self.losses: dict[Member, LargeLosses] = {}
        self.conditions = ConditionsLog(truth, self.nodes)
        self.copies = Copies(truth, self.conditions)
        self.expectations = Expectations(truth)
        self.outages = Outages(truth, self.expectations)
        self._before_step: dict[Member, tuple[Run, set[Member], set[Member]]] = {}
        """Each node's process, the members that it listed as live, and those of them that it had no doubt about."""

    def peers_of(self, node: Observer) -> list[Observer]:
        """Return the running nodes that are connected to one."""
        return [peer for peer in self.nodes.values() if peer.member in node.paths.connected]

    def advance(self, now: float) -> None:
        """Let time pass."""
        self.truth.advance(now)
        for member in self.truth.running:
            if member.disk_fault is not None and member.disk_fault.is_over(now):
                member.disk_fault = None
        nodes = [node for node in self.nodes.values() if node.member.has_process]
        for node in nodes:
            node.advance()
            self.losses[node.member].advance()
        for node in nodes:
            node.allow_verdicts(self.peers_of(node))
        self.conditions.record()
        self.copies.advance()
        self.outages.advance()

    def record(self, views: Mapping[Member, View]) -> None:
        """Record the views of all running nodes."""
        for member, view in views.items():
            member.id = view.id
        for member, view in views.items():
            node = self.nodes[member]
            is_newcomer = node.run.is_new and not node.run.was_live and node.run.complete_at < 0
            node.record(view, self.peers_of(node))
            if is_newcomer and node.run.was_live:
                self.copies.inherit(node)
        for member in views:
            peers = self.peers_of(self.nodes[member])
            self.losses[member].record([self.losses[peer.member] for peer in peers])
        self.conditions.record()
        for member in views:
            self.copies.deliver(self.nodes[member])
            self.expectations.deliver(self.nodes[member])

    # --- steps ----------------------------------------------------------------------------------

    def begin_step(self, *, may_interfere: bool) -> None:
        """Remember who was alive before an operation. One that `may_interfere` can keep news from arriving."""
        for member, node in self.nodes.items():
            run = node.run
            if may_interfere:
                run.forced.clear()
            if member.state is State.RUNNING or member not in self._before_step:
                steady = {one for one in run.live_since if one not in run.outages and node.status_of(one) == "alive"}
                durable_at = member.stored_until(self.truth.now)
                settled = {one for one in steady if run.live_since[one] <= durable_at}
                self._before_step[member] = (run, set(node.awaited) | node.known.keys() - run.listed, settled)

    def end_step(self) -> None:
        """Find the large losses that the operation has caused."""
        self.truth.stepped_at = self.truth.now
        restarted = {one for one, (run, *_) in self._before_step.items() if run is not self.nodes[one].run}
        for member, (_, alive, steady) in self._before_step.items():
            node = self.nodes[member]
            if member.state is not State.RUNNING:
                continue
            if member not in restarted:
                self.losses[member].require(steady - node.may_fail, alive, is_across_restart=False)
            elif node.paths.connected <= restarted:
                remembered = {one for one in steady if one in node.known and one not in node.may_fail}
                self.losses[member].require(remembered, alive, is_across_restart=True)

    # --- operations -----------------------------------------------------------------------------

    def add(self, member: Member) -> None:
        """Record a new identity, which replaces any other on its machine."""
        if replaced := self.truth.current.get(member.name):
            self._displace(replaced)
        self.truth.members.append(member)
        self.nodes[member] = Observer(member, self.truth)

    def on_restore(self, member: Member, stored: Observer) -> None:
        """Record that a member is back on its machine with an old disk. It replaces any later identity there."""
        if (current := self.truth.current[member.name]) is not member:
            self._displace(current)
            self.truth.members.remove(member)
            self.truth.members.append(member)
        self.nodes[member].adopt(stored)
        self.expectations.on_data_loss(member)
        self._before_step.pop(member, None)

    def on_start(self, member: Member, seeds: frozenset[str]) -> None:
        """Record a new process."""
        node = self.nodes[member]
        member.state = State.RUNNING
        member.seeds = seeds
        member.started_at = member.changed_at = self.truth.now
        member.announced_until = -inf
        node.run = Run(is_new=not node.was_in_cluster, follows_leave=member.has_left)
        member.has_left = False
        self.losses[member] = LargeLosses(node, self.truth, self.losses.get(member))
        for other in self.nodes.values():
            other.run.told.discard(member)

    def on_resume(self, member: Member) -> None:
        """Record the end of a pause, during which the node's timers did not fire."""
        member.state = State.RUNNING
        self.nodes[member].run.gone_since.clear()
        self.nodes[member].run.kept_since.clear()
        self.nodes[member].run.up_to_date.clear()  # gossip stops for a member that seems dead
        self._before_step.pop(member, None)
        self.losses[member].required = None
        self.losses[member].prolong()

    def on_stop(self, member: Member) -> None:
        """Record an announced stop."""
        timeouts = self.truth.timeouts
        member.announced_until = self.truth.now + max(timeouts.stop_grace_s, timeouts.restart_grace_s)
        self._forget_unsaved(member)
        self._announce(member)

    def on_leave(self, member: Member) -> None:
        """Record that a member and its cluster part with each other."""
        self._announce(member)
        self._allow_left(member)
        member.has_left = True
        self.nodes[member].on_leave(self.losses[member].doubted)
        self.expectations.on_data_loss(member)
        del self.losses[member]

    def on_crash(self, member: Member, state: State) -> None:
        """Record an exit without any announcement, or a loss of power."""
        if member.has_process:
            member.crash_count += 1
            self.nodes[member].on_crash()
            self._forget_unsaved(member)
        member.state = state

    def on_maintenance(self, member: Member, *, is_enabled: bool) -> None:
        """Record that a member's maintenance starts or ends."""
        member.is_in_maintenance = is_enabled
        member.may_seem_in_maintenance = True
        member.maintenance_changed_at = self.truth.now
        for node in self.nodes.values():
            node.saw_maintenance_at.pop(member, None)

    def on_rollback(self, member: Member, service: str, id: str, restored: Instance | None) -> None:
        """Record that a restart has undone the unsaved changes to an ID, which is left with `restored` or nothing."""
        registered = member.instances[service]
        for undone in [one for one in registered if one.id == id]:
            del registered[undone]
            member.removed_at[undone] = self.truth.now
            member.undeployed.add(undone)
        if restored is not None:
            registered[restored] = self.truth.now
            member.removed_at.pop(restored, None)
            member.successors.pop(restored, None)
        for node in self.nodes.values():
            node.run.answers.pop((service, member), None)
            # To the other nodes, its initial services are then as new as those of a member that has just joined.
            if service == SHARED_SERVICE and member in node.known:
                node.known[member] = self.truth.now + self.truth.seconds(bounds.SPREAD)

    def on_force_leave(self, issuer: Member, member: Member) -> None:
        """Record a force-leave that the issuer has accepted."""
        self.outages.on_removal(issuer, member)
        self._allow_left(member)
        self.nodes[issuer].run.forced.add(member)
        for node in self._audience(issuer):
            if member not in node.paths.connected:
                node.run.forced.add(member)

    def _forget_unsaved(self, member: Member) -> None:
        """A process that ends during a disk fault may lose whatever it has learned since that began."""
        if member.disk_fault is not None:
            self.nodes[member].on_crash()
            self.expectations.on_data_loss(member)

    def _announce(self, member: Member) -> None:
        for node in self._audience(member):
            node.run.told.add(member)
        member.state = State.EXITED

    def _audience(self, member: Member) -> list[Observer]:
        """Return the nodes that are sure to receive what a member gossips now."""
        if self.truth.is_lossy:
            return []
        speaker = self.nodes[member]

        def is_in_touch(one: Observer, other: Observer) -> bool:
            return one.status_of(other.member) == "alive" and other.member not in one.run.outages

        listeners = [node for node in self.peers_of(speaker) if self.truth.has_udp(member, node.member)]
        return [node for node in listeners if is_in_touch(node, speaker) and is_in_touch(speaker, node)]

    def _displace(self, member: Member) -> None:
        self._allow_left(member)
        member.state = State.OFF  # its port belongs to its successor

    def _allow_left(self, member: Member) -> None:
        for node in self.nodes.values():
            node.may_see_left.add(member)
            node.member.contacts.pop(member, None)
