"""Which member a dial-only node tries next as its gateway, and when.

Two malicious gateways could drop everything, and make this node look failed. An insider can create any number of fake
identities, so seeds and long-lived peers come first, even if an attempt at one of them has failed before.
"""

from collections import OrderedDict
from collections.abc import Container
from math import inf
from typing import NamedTuple

from shoal.node.transport.driver import Driver
from shoal.protocol.bounded import back_off, put_bounded
from shoal.protocol.status import Status
from shoal.protocol.swim.effects import JoinEnded
from shoal.protocol.swim.members.long_lived_peers import LONG_LIVED_MIN_S
from shoal.protocol.ulid import MemberId
from shoal.protocol.wire.statement import CAN_FORWARD, Record

RETRY_FIRST_INTERVALS = 0.125
RETRY_URGENT_INTERVALS = 2
RETRY_LONGEST_INTERVALS = 30
"""The time between two attempts at one candidate doubles up to this, or up to the urgent limit without any link."""
REMEMBERED_MAX = 1_024
"""Seeds, and candidates whose attempts have failed."""


class _Retry(NamedTuple):
    dialed_at: float
    failures: int


class Candidates:
    """Ranks the members that can be gateways, and keeps a backoff for each."""

    def __init__(self, driver: Driver) -> None:
        self._driver = driver
        self._context = driver.engine.context
        self._interval_s = self._context.settings.probe_interval_s
        self._retries: OrderedDict[MemberId, _Retry] = OrderedDict()
        self._seeds: OrderedDict[MemberId, None] = OrderedDict()

    def handle_join_ended(self, ended: JoinEnded) -> None:
        """Remember a seed."""
        if ended.peer is not None:
            put_bounded(self._seeds, ended.peer, None, REMEMBERED_MAX)

    def is_trusted(self, id: MemberId) -> bool:
        """Return whether a member is a seed or a long-lived peer, and so unlikely to be a fake identity."""
        known_s = self._context.member_s(self._driver.now, id) or 0.0
        return id in self._seeds or known_s >= LONG_LIVED_MIN_S

    def best_first(self, taken: Container[MemberId], *, has_link: bool) -> list[Record]:
        """Return the live members that can be gateways. A node without any link also tries those that seem down."""
        membership = self._context.membership
        members = [one for one in membership if one.is_live or (not has_link and one.status is Status.FAILED)]
        members += [entry.member for entry in membership.remembered if entry.status is not Status.LEFT]
        records = (one.record for one in members if one.id not in taken)
        capable = (one for one in records if one.capabilities & CAN_FORWARD and one.address.is_dialable)
        return sorted((one for one in capable if not membership.revocations.is_revoked(one.id)), key=self._rank)

    def _rank(self, record: Record) -> tuple[object, ...]:
        id = record.id
        context = self._context
        return (
            not context.membership.is_available(id),
            not self.is_trusted(id),
            self._retries[id].failures if id in self._retries else 0,
            id not in self._driver.engine.local.profile.address.gateways,
            record.is_ephemeral,
            context.datacenters.is_remote(id),
            context.rng.random(),
        )

    def retry_at(self, id: MemberId, *, has_link: bool) -> float:
        """Return when a candidate may be dialed."""
        if (retry := self._retries.get(id)) is None:
            return -inf
        longest = RETRY_LONGEST_INTERVALS if has_link else RETRY_URGENT_INTERVALS
        return retry.dialed_at + back_off(RETRY_FIRST_INTERVALS, longest, retry.failures) * self._interval_s

    def record_end(self, id: MemberId, dialed_at: float, *, has_worked: bool) -> None:
        """Record the end of an attempt or a link. A short link counts as a failure, or it would be dialed in a loop."""
        has_lasted = self._driver.now - dialed_at > RETRY_URGENT_INTERVALS * self._interval_s
        retry = self._retries.pop(id, _Retry(dialed_at, 0))
        if not (has_worked and has_lasted):
            put_bounded(self._retries, id, _Retry(dialed_at, retry.failures + 1), REMEMBERED_MAX)

    def excuse_all_but(self, id: MemberId) -> None:
        """Shorten the other backoffs after an outage, because those failures were probably this node's own."""
        self._retries.update({one: _Retry(retry.dialed_at, 1) for one, retry in self._retries.items() if one != id})
