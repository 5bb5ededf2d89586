"""Which members have each write to an external entry: those that must have it, and those that may.

A member must have a write if it accepted or has served it, or has been connected for long enough to a member of the
entry's datacenter that has it on disk. It may have any write to which some chain of links has ever led.
The oracle does not know which members store or publish an entry in the product.
"""

from collections import defaultdict
from collections.abc import Iterable
from dataclasses import dataclass, field
from math import inf

from shoal.simulations.histories import bounds
from shoal.simulations.histories.allowance import Allowances
from shoal.simulations.histories.conditions import ConditionsLog
from shoal.simulations.histories.entries import Entry, Write
from shoal.simulations.histories.observer import Observer
from shoal.simulations.histories.truth import Member, State, Truth


@dataclass(slots=True)
class Holdings:
    """The writes of one member, or of a snapshot of its disk."""

    stored_at: dict[Write, float] = field(default_factory=dict)
    """Those that it must have, with the time from which they are on its disk."""
    possible: set[Write] = field(default_factory=set)
    """Those that it may have."""

    def on_disk(self, now: float) -> Holdings:
        """Return what a power cut would leave."""
        return Holdings({write: at for write, at in self.stored_at.items() if at <= now}, set(self.possible))

    def receive(self, writes: Iterable[Write], stored_at: float) -> None:
        """Add writes. Each one also stands for those that it replaces."""
        for write in writes:
            for one in (write, *write.replaces):
                self.stored_at[one] = min(stored_at, self.stored_at.get(one, inf))


class Copies:
    """The holdings of all members, past and present."""

    def __init__(self, truth: Truth, conditions: ConditionsLog) -> None:
        self.holdings: defaultdict[Member, Holdings] = defaultdict(Holdings)
        self._writers: dict[Write, Member] = {}
        """The member that acknowledged each write."""
        self._truth = truth
        self._allowances = Allowances(truth, conditions)

    def required(self, member: Member, entry: Entry) -> set[Write]:
        """Return the writes to an entry that a member must have."""
        return {write for write in self.holdings[member].stored_at if write.entry == entry}

    def possible(self, member: Member, entry: Entry) -> set[Write]:
        """Return the writes to an entry that a member may have."""
        return {write for write in self.holdings[member].possible if write.entry == entry}

    def has_lasting_copy(self, write: Write, members: Iterable[Member]) -> bool:
        """Return whether one of these members is in the entry's datacenter, and has a write on its disk."""
        at_home = (member for member in members if member.datacenter == write.entry.datacenter)
        return any(self.holdings[member].stored_at.get(write, inf) <= self._truth.now for member in at_home)

    # --- writes ---------------------------------------------------------------------------------

    def begin_write(self, member: Member, entry: Entry, address: str) -> Write:
        """Record a request before it is sent. Others may serve the write before its response arrives."""
        stored = self.holdings[member].on_disk(self._truth.now + bounds.STORED_S).stored_at
        replaces = frozenset(write for write in stored if write.entry == entry)
        write = Write(entry, address, self._truth.now, replaces)
        self.holdings[member].possible.add(write)
        self._spread_possible()
        return write

    def end_write(self, member: Member, write: Write, *, is_accepted: bool) -> None:
        """Record the response. A rejected write changes nothing."""
        if is_accepted:
            self._writers[write] = member
            self.holdings[member].receive([write], self._truth.now)
            return
        for holdings in self.holdings.values():
            holdings.possible.discard(write)

    # --- time passes ----------------------------------------------------------------------------

    def advance(self) -> None:
        """Forget what stopped nodes had not stored, and what was theirs only as a cache of another datacenter."""
        if not self._writers:
            return
        for member, holdings in self.holdings.items():
            if member.state is not State.RUNNING:
                holdings.stored_at = holdings.on_disk(self._truth.now).stored_at
            if not member.has_process:
                stored = holdings.stored_at.items()
                holdings.stored_at = {one: at for one, at in stored if one.entry.datacenter == member.datacenter}
        self._spread_possible()

    def _spread_possible(self) -> None:
        # A paused node still has datagrams in its queue, and reads them later.
        members = [member for member in self._truth.members if member.has_process]
        for member in members:
            for other in self._truth.find_group(member, members):
                self.holdings[other].possible |= self.holdings[member].possible

    def deliver(self, node: Observer) -> None:
        """Give a running node the writes that are due there."""
        truth = self._truth
        holdings = self.holdings[node.member]
        for write, writer in self._writers.items():
            if write not in holdings.stored_at:
                due_at = min(self._due_from_writer(node, write, writer), self._due_from_sync(node, write))
                if due_at < truth.now:
                    holdings.receive([write], due_at + bounds.STORED_S)

    def _due_from_writer(self, node: Observer, write: Write, writer: Member) -> float:
        has_write = write in self.holdings[writer].stored_at
        if not has_write or writer not in node.run.up_to_date:
            return inf
        allowance = self._allowances.of(writer, node.member, write.at)
        return inf if allowance is None else write.at + max(bounds.WRITE_S, allowance.seconds)

    def _due_from_sync(self, node: Observer, write: Write) -> float:
        due_at = inf
        for member, deadline in node.run.must_know.items():
            if self.has_lasting_copy(write, [member]):
                stored_at = self.holdings[member].stored_at[write]
                due_at = min(due_at, max(deadline.at, stored_at + deadline.bound_s))
        return due_at

    def inherit(self, node: Observer) -> None:
        """Give a new node that has just joined what all its peers have, whichever of them it syncs with."""
        truth = self._truth
        peers = node.paths.connected
        for write in self._writers:
            is_common = all(self.holdings[peer].stored_at.get(write, inf) <= truth.now for peer in peers)
            if is_common and self.has_lasting_copy(write, peers):
                self.holdings[node.member].receive([write], truth.now + truth.seconds(bounds.RECOVERY))
