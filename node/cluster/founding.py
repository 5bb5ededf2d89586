"""Keeps new nodes from starting a second cluster beside the one that rejects them.

`Seeds` sees to that while a node is alone. But two hosts with the same retired key admit each other, so a join does not
show that a node has found its cluster. A node that joins through seeds is therefore *provisional* until, after its
first sync, one of these holds:

    a peer is established       it does not say that it awaits anything, as every provisional node does
    nobody is rejected          this node and its live peers have tried all of their seeds, and no member was rejected

A provisional node is not ready, denies nothing, and stores no member list, so that a restart does not establish it.
"""

from collections.abc import Iterator
from contextlib import suppress
from enum import Enum

from shoal.node.cluster.seeds import Seeds
from shoal.node.transport.driver import Driver, MembersChanged
from shoal.node.view.fact_count import Doubt
from shoal.node.view.peer_feed import PeerFeed
from shoal.protocol.bounded import put_bounded
from shoal.protocol.error import InvalidRequest
from shoal.protocol.swim.effects import FactMerged, Synced
from shoal.protocol.swim.facts.pacer import Priority
from shoal.protocol.swim.members.fact_digest import IN_DOUBT_KEY, REJECTED_KEY
from shoal.protocol.swim.members.member import Member
from shoal.protocol.swim.peer_table import LIVE, PRESENT, FirstSync
from shoal.protocol.ulid import MemberId


class _Rejection(Enum):
    """Whether a seed rejects a provisional node. It publishes the value, because its peers may have other seeds."""

    NONE = b""
    RECEIVED = b"\x01"
    POSSIBLE = b"\x02"
    """Some seeds still have time to respond."""


class Founding:
    """Decides when a provisional node is established."""

    def __init__(self, driver: Driver, seeds: Seeds, peer_feed: PeerFeed) -> None:
        self._driver = driver
        self._membership = driver.engine.membership
        self._peers = driver.engine.context.peers
        self._seeds = seeds
        self._peer_feed = peer_feed
        self._rejected: dict[MemberId, None] = {}
        """The peers whose last word was that a seed rejects them."""
        driver.subscribe(lambda _: self.update(), MembersChanged, Synced)
        driver.subscribe(self._on_fact, FactMerged)

    @property
    def obstacle(self) -> str:
        """The rejection that keeps this node provisional, or an empty string."""
        if not self._peers.is_provisional:
            return ""
        if rejection := self._seeds.rejections.reason:
            return f"not joined yet: {rejection}"
        if peer := next(self._rejected_peers(), None):
            return f"not joined yet: found only new nodes, and a seed of {peer.name} rejects that node"
        return ""

    def update(self) -> None:
        """Establish this node if it may be, and tell its peers whether it is rejected."""
        if self._peers.is_provisional and self._may_establish():
            self._peer_feed.establish()
        if self._driver.engine.standing.has_left:  # the peers that stay still need the evidence
            return
        value = self._own_rejection().value
        if value != self._value(self._membership.own_id, REJECTED_KEY):
            with suppress(InvalidRequest):  # the quota of facts is used up, so peers go by their own seeds
                self._driver.publish(REJECTED_KEY, value or None, priority=Priority.IMMEDIATE)

    def _own_rejection(self) -> _Rejection:
        if not self._peers.is_provisional:
            return _Rejection.NONE
        if self._seeds.rejections.reason:
            return _Rejection.RECEIVED
        return _Rejection.NONE if self._seeds.has_tried_all else _Rejection.POSSIBLE

    def _may_establish(self) -> bool:
        if self._peers.first_sync is not FirstSync.DONE:
            were_seeds_removed = self._seeds.has_tried_all and not self._seeds.seeds
            return self._seeds.is_first or were_seeds_removed
        if any(map(self._is_established, self._peers.ids(LIVE))):
            return True
        may_be_rejected = any(self._value(id, REJECTED_KEY) for id in self._peers.ids(*PRESENT))
        return self._seeds.has_tried_all and not (may_be_rejected or self.obstacle)

    def _is_established(self, id: MemberId) -> bool:
        return self._value(id, IN_DOUBT_KEY) != Doubt.AWAITING.value and not self._value(id, REJECTED_KEY)

    def _rejected_peers(self) -> Iterator[Member]:
        """Yield those that have failed or left too, since the cluster that rejected them still exists."""
        for id in list(self._rejected):
            member = self._membership.get(id)
            if member is not None and self._value(id, REJECTED_KEY) == _Rejection.RECEIVED.value:
                yield member

    def _value(self, id: MemberId, key: bytes) -> bytes:
        fact = self._membership.facts.get(id, key)
        return b"" if fact is None else fact.value

    def _on_fact(self, effect: FactMerged) -> None:
        fact = effect.fact
        if fact is None or fact.key not in (IN_DOUBT_KEY, REJECTED_KEY):
            return
        if fact.key == REJECTED_KEY and fact.owner != self._membership.own_id:
            self._rejected.pop(fact.owner, None)
            if fact.value == _Rejection.RECEIVED.value:
                put_bounded(self._rejected, fact.owner, None, self._membership.settings.members_max)
        if self._peers.is_provisional:
            self.update()
