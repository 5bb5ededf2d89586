"""The members as all threads of a program read them, kept current by the engine's thread."""

import threading
from collections.abc import Callable
from dataclasses import replace
from weakref import WeakSet

from shoal.node.embedding.change import HELD_MAX, MemberChange, Subscription
from shoal.node.embedding.member import Member, read_member
from shoal.node.events.bus import EventBus
from shoal.node.events.event import CATALOG, MEMBERS, ChangeBatch, Kinds
from shoal.node.node import Node
from shoal.protocol.status import Status
from shoal.protocol.swim.effects import Change, ChangeKind
from shoal.protocol.ulid import MemberId


class MembersView:
    """A copy of the member list, and who follows its changes."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._members: dict[MemberId, Member] = {}
        self._generation = 0
        """The generation of the member list that the copy reflects."""
        self._subscriptions: WeakSet[Subscription] = WeakSet()
        """A reader that nobody holds any more is gone with its subscription."""
        self._is_over = False
        self.held_max = HELD_MAX
        """How many changes each new subscription buffers."""

    def members(self) -> list[Member]:
        """Return all members, by id. It takes no lock, so a signal handler that interrupts it can stop the node."""
        return sorted(self._members.copy().values(), key=lambda member: member.id)

    def subscribe(self, wake: Callable[[], None], kinds: Kinds = MEMBERS) -> Subscription:
        """Return the changes from now on."""
        subscription = Subscription(wake, self.held_max, kinds)
        with self._lock:
            subscription.is_over = self._is_over
            self._subscriptions.add(subscription)
        return subscription

    # --- in the engine's thread -----------------------------------------------------------------

    def read(self, node: Node) -> None:
        """Read all members."""
        members = {member.id: read_member(node, member) for member in node.membership}
        with self._lock:
            self._members = members
        self._generation = node.membership.generation

    def apply(self, node: Node, batch: ChangeBatch) -> None:
        """Apply a batch of member events, and pass them on."""
        if batch.gap:
            self.read(node)
            for subscription in self._readers(MEMBERS):
                subscription.lose(1)
            return
        reported = (entry.change for entry in batch.entries if isinstance(entry.change, Change))
        changes = [self._change(node, change.kind, change.id) for change in reported]
        self.correct(node)  # first, so that a subscriber that wakes up reads a complete list
        for subscription in self._readers(MEMBERS):
            for change in changes:
                if change.old is not None or change.new is not None:  # else it came and went since the last batch
                    subscription.add(change)

    def forward(self, events: EventBus, index: int) -> None:
        """Pass the service and check events after `index` to the readers that asked for them."""
        for subscription in self._readers(CATALOG):
            batch = events.since(index, kinds=subscription.kinds & CATALOG)
            if batch.gap:
                subscription.lose(1)
                continue
            for entry in batch.entries:
                assert not isinstance(entry.change, Change)
                subscription.add(entry.change)

    def correct(self, node: Node) -> None:
        """Read every member that changed since the last call. Some changes raise no event."""
        changed = node.membership.changed_since(self._generation)
        if changed is None:
            self.read(node)
            return
        self._generation = node.membership.generation
        with self._lock:
            old = self._members[node.local.id]
            for id in changed:
                member = node.membership.get(id)
                self._put(id, None if member is None else read_member(node, member))
            new = self._members[node.local.id]
        if old.is_live != new.is_live:
            for subscription in self._readers(MEMBERS):
                if subscription.includes_local:
                    subscription.add(MemberChange(ChangeKind.JOIN if new.is_live else ChangeKind.LEAVE, old, new))

    def _change(self, node: Node, kind: ChangeKind, id: MemberId) -> MemberChange:
        member = node.membership.get(id)
        with self._lock:
            old = self._members.get(id)
            new = None if member is None else read_member(node, member)
            if member is None and old is not None and kind is not ChangeKind.REAP:  # it left, and went at once
                new = replace(old, status=Status.LEFT)
            self._put(id, new)
        return MemberChange(kind, old, new)

    def _put(self, id: MemberId, new: Member | None) -> None:
        if new is None:
            self._members.pop(id, None)
        else:
            self._members[id] = new

    def end(self) -> None:
        """End all subscriptions."""
        self._is_over = True
        for subscription in self._readers(MEMBERS | CATALOG):
            subscription.end()

    def _readers(self, kinds: Kinds) -> list[Subscription]:
        with self._lock:
            return [subscription for subscription in self._subscriptions if subscription.kinds & kinds]
