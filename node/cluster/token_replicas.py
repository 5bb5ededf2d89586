"""Keeps the record of each cluster token in the facts of two live members, its *carriers*.

Facts disappear with their owner, and a copy on every member would make each node store N of them. So every node keeps
the records on disk, and publishes one only while it has too few carriers. Members volunteer in the order of their IDs,
in rounds that double in size, so that members that never publish (older releases) cost only a logarithmic delay.
Surplus carriers withdraw, highest ID first. Nothing is sent while the carriers are stable.

An expired token needs no carriers. Its revocation does, because the clock that reports the expiry may be wrong.
"""

from bisect import bisect_left
from collections.abc import Iterable
from contextlib import suppress
from math import inf

import trio

from shoal.node.runtime.host import wall_time
from shoal.node.runtime.scheduler import yield_if_busy
from shoal.node.transport.driver import Driver
from shoal.node.view.completeness import Completeness
from shoal.protocol.error import InvalidRequest
from shoal.protocol.license.cluster_token import TokenRecord
from shoal.protocol.swim.facts.pacer import Priority
from shoal.protocol.ulid import MemberId

CARRIERS = 2
"""With two, a node that joins while one carrier restarts still receives the record in its first sync."""
FIRST_ROUND_INTERVALS = 0.5
"""Probe intervals before the first member volunteers, so that facts in transit can arrive. Later rounds take one."""


class TokenReplicas:
    """Decides which records this node publishes."""

    def __init__(self, driver: Driver, sync: Completeness) -> None:
        self._driver = driver
        self._sync = sync
        self._membership = driver.engine.membership
        self.owners: set[MemberId] = set()
        """The members that have published a valid record. Only their facts are searched for carriers."""
        self._short_since: dict[bytes, float] = {}
        """By key, since when a record has had too few carriers."""

    def publish(self, record: TokenRecord) -> None:
        """Carry a record now, or raise InvalidRequest if this node's quota of facts is used up."""
        self.owners.add(self._membership.own_id)
        self._driver.publish(record.key, record.encode(), priority=Priority.IMMEDIATE)

    def withdraw(self, record: TokenRecord) -> None:
        """Stop carrying a record, if this node does."""
        self._short_since.pop(record.key, None)
        fact = self._membership.facts.get(self._membership.own_id, record.key)
        if fact is not None and fact.value:
            self._driver.publish(record.key, None, priority=Priority.IMMEDIATE)

    async def reconcile(self, records: Iterable[TokenRecord]) -> float:
        """Publish and withdraw records as needed. Return the seconds until a record is due, or infinity."""
        self.owners = {id for id in self.owners if self._membership.get(id) is not None}
        live_ids = sorted(self._membership.live_ids())
        due_at = inf
        for record in records:
            due_at = min(due_at, self._reconcile(record, live_ids))
            await yield_if_busy()
        return max(0.0, due_at - trio.current_time())

    def _reconcile(self, record: TokenRecord, live_ids: list[MemberId]) -> float:
        """Reconcile one record, and return when to check it again."""
        membership = self._membership
        now = trio.current_time()
        own_id = membership.own_id
        interval_s = self._driver.engine.context.settings.probe_interval_s
        if self._driver.engine.local.has_left:
            return inf
        if not record.is_revoked and record.grant.expires_ms <= wall_time() * 1000:
            self.withdraw(record)
            return inf
        carriers = self._find_carriers(record)
        lower_count = sum(id < own_id for id in carriers)
        if own_id in carriers and lower_count < CARRIERS:
            self._short_since.pop(record.key, None)
            return inf
        if len(carriers) >= CARRIERS:
            self.withdraw(record)
            return inf
        if len(live_ids) == 1 and self._sync.is_partial:  # or every node would publish everything at each start
            self._short_since.pop(record.key, None)
            return now + interval_s
        rank = max(0, bisect_left(live_ids, own_id) - lower_count)
        rounds = (rank // (CARRIERS - len(carriers))).bit_length()
        is_outdated = (own := membership.facts.get(own_id, record.key)) is not None and bool(own.value)
        delay_s = 0.0 if is_outdated or len(live_ids) == 1 else (FIRST_ROUND_INTERVALS + rounds) * interval_s
        due_at = self._short_since.setdefault(record.key, now) + delay_s
        if now < due_at:
            return due_at
        with suppress(InvalidRequest):  # the quota of facts is used up, so a later round takes over
            self.publish(record)
        return inf

    def _find_carriers(self, record: TokenRecord) -> list[MemberId]:
        """Return the live members that publish exactly this record."""
        value = record.encode()
        is_live = self._membership.is_live
        facts = (self._membership.facts.get(id, record.key) for id in self.owners if is_live(id))
        return [fact.owner for fact in facts if fact is not None and fact.value == value]
