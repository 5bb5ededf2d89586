"""Publishes two facts about this node that its peers need in order to judge their own views.

The *count* is the number of this node's facts. If A has no services of B, either B has none or they have not arrived
yet. B publishes its first count after it has restored its services, so A knows that a copy without the count is
incomplete (`protocol.swim.members.coverage`). Later changes are verified by the digest in each fact. Members of 0.4.0
do not read digests, so the count is kept current while one of them is listed.

The *doubt* says that this node's own view is incomplete. Suppose that A and B restart together, and sync with each
other before either has heard from C. Without B's doubt, A could conclude from that sync that C has been removed.
"""

from contextlib import suppress
from enum import Enum
from math import inf
from typing import Final

from shoal.node.transport.driver import Driver, MembersChanged
from shoal.protocol.error import InvalidRequest
from shoal.protocol.swim.effects import FactMerged
from shoal.protocol.swim.facts.pacer import Priority
from shoal.protocol.swim.members.coverage import COUNT_SIZE, count_facts
from shoal.protocol.swim.members.fact_digest import COUNT_KEY, IN_DOUBT_KEY
from shoal.protocol.swim.members.member import Member
from shoal.protocol.ulid import MemberId
from shoal.protocol.wire.fact import Fact
from shoal.protocol.wire.statement import COUNTS_FACTS, RELAYS_FACTS

RECOUNT: Final = b"\x01"
"""The metadata of a count that follows a refutation, rather than facts that are still in flight."""
RELEASES_WITHOUT_DOUBT: Final = ("0.1.", "0.2.")
"""They never publish `IN_DOUBT_KEY`, so its absence says nothing about their view."""


class Doubt(Enum):
    """Why a member's view is incomplete. The value is that of its fact, which 0.3.0 only tests for being present."""

    NONE = b""
    AWAITING = b"\x01"
    LARGE_LOSS = b"\x02"


class FactCounts:
    """Publishes this node's count and doubt, and reads the doubt of other members."""

    def __init__(self, driver: Driver) -> None:
        self.next_deadline = inf
        """When to call `publish_count`."""
        self._driver = driver
        self._facts = driver.engine.membership.facts
        self._own_id = driver.engine.context.own_id
        self._recounted = b""
        """The count that the last recount announced."""
        self._membership = driver.engine.membership
        self._readers: set[MemberId] = set()
        """The members of 0.4.0, which need the count to follow every change. That adds a quarter to the cost of a
        deploy, so it is not done without them."""
        driver.subscribe(self._on_members_changed, MembersChanged)

    # --- other members --------------------------------------------------------------------------

    def is_complete(self, member: Member) -> bool:
        """Return whether a member says that its view is complete."""
        can_say = not member.record.version.startswith(RELEASES_WITHOUT_DOUBT)
        return can_say and not self._doubt_of(member.id)

    def doubts_loss(self, member: Member) -> bool:
        """Return whether a member doubts a large loss."""
        return self._doubt_of(member.id) == Doubt.LARGE_LOSS.value

    def _doubt_of(self, id: MemberId) -> bytes:
        fact = self._facts.get(id, IN_DOUBT_KEY)
        return b"" if fact is None else fact.value

    # --- this node ------------------------------------------------------------------------------

    def handle_fact(self, effect: FactMerged) -> bool:
        """Schedule a new count after a change to this node's facts. Return whether `next_deadline` has moved."""
        if effect.owner != self._own_id or self.next_deadline != inf or not self._needs_count():
            return False
        # A burst of registrations shares one update. Until then, the new facts are in flight anyway.
        self.next_deadline = self._driver.now + self._driver.engine.context.settings.probe_interval_s
        return True

    def _on_members_changed(self, effect: MembersChanged) -> None:
        had_readers = bool(self._readers)
        for id in (*self._readers, *self._membership.live_ids()) if effect.ids is None else effect.ids:
            member = self._membership.get(id)
            if member is not None and counts_facts(member) and not member.record.capabilities & RELAYS_FACTS:
                self._readers.add(id)
            else:
                self._readers.discard(id)
        if self._readers and not had_readers:
            self.publish_count()

    def _needs_count(self) -> bool:
        has_no_digest = self._facts.digest(self._own_id).signed is None
        return (bool(self._readers) or has_no_digest) and not self._is_count_current()

    def _is_count_current(self) -> bool:
        signed = self._facts.get(self._own_id, COUNT_KEY)
        return signed is not None and signed.value == self._encode_count()

    def _encode_count(self) -> bytes:
        return count_facts(self._facts, self._own_id).to_bytes(COUNT_SIZE)

    def publish_count(self) -> None:
        """Publish the number of this node's facts."""
        if not self._is_count_current():
            self._publish(COUNT_KEY, self._encode_count())
        self.next_deadline = inf

    def recount(self) -> None:
        """Publish the count again after a refutation. Nodes of 0.4.0 do not read the fact version in a record."""
        count = self._encode_count()
        if self._readers and count != self._recounted:
            self._recounted = count
            self._publish(COUNT_KEY, count, RECOUNT)

    def publish_doubt(self, doubt: Doubt) -> bool:
        """Publish why this node's view is incomplete, and return whether that has changed."""
        if doubt.value == self._doubt_of(self._own_id):
            return False
        own = self._facts.of(self._own_id)
        live_count = sum(bool(fact.value) for key, fact in own.items() if key != IN_DOUBT_KEY)  # as 0.3.0 expects
        self._publish(IN_DOUBT_KEY, doubt.value or None, live_count.to_bytes(COUNT_SIZE))
        return True

    def _publish(self, key: bytes, value: bytes | None, metadata: bytes = b"") -> None:
        with suppress(InvalidRequest):  # the quota of facts is used up, so peers must sync with this node itself
            self._driver.publish(key, value, metadata, Priority.IMMEDIATE)


def counts_facts(member: Member) -> bool:
    """Return whether a member's release publishes a count."""
    return bool(member.record.capabilities & COUNTS_FACTS)


def is_recount(fact: Fact | None) -> bool:
    """Return whether a fact is a count that its owner has repeated after a refutation."""
    return fact is not None and fact.key == COUNT_KEY and fact.metadata == RECOUNT
