"""The asking end of queries: selects the members, and streams their acks and responses."""

import math
from collections.abc import Callable, Iterable, Sequence
from functools import partial

from shoal.node.messaging.filters import Matcher
from shoal.node.messaging.mailbox import Mailbox
from shoal.node.messaging.values import (
    QueryAck,
    QueryResponse,
    QueryResult,
    QuerySummary,
    TooManyQueries,
    check_seconds,
    identify,
)
from shoal.node.runtime.regexp import SlowRegexp
from shoal.node.transport.driver import Driver
from shoal.protocol.error import InvalidRequest
from shoal.protocol.member_names import find_by_id
from shoal.protocol.swim.members.member import Member
from shoal.protocol.swim.members.membership import Membership
from shoal.protocol.swim.values.delivery import QueryAcked, QueryEnded, QueryResponded
from shoal.protocol.ulid import MemberId
from shoal.protocol.wire.statement import CAN_TRANSFERS
from shoal.protocol.wire.transfer import TIMEOUT_S_MAX
from shoal.protocol.wire.user_event import EventFilter

OPEN_QUERIES_MAX = 256
TIMEOUT_MULTIPLIER = 16
"""The default timeout is Serf's: gossip interval * 16 * ceil(log10(members + 1))."""


class RunningQuery(Mailbox[QueryResult]):
    """An async iterator of acks and responses as they arrive, followed by one `QuerySummary`.

    It buffers at most one ack and one response per member. Closing it, or leaving its `with` block, cancels the query.

    Attributes:
        addressed: The names of the members that the query selected.
        timeout: The time limit in seconds.
    """

    def __init__(
        self,
        members: dict[MemberId, tuple[str, str]],
        skipped: QuerySummary,
        timeout: float,
        cancel: Callable[[], None],
    ) -> None:
        """`members` maps the IDs that were asked to their names and formatted IDs. `skipped` names the others."""
        super().__init__()
        self.addressed = tuple(sorted((*(name for name, _ in members.values()), *skipped.no_response)))
        self.timeout = timeout
        self._members = members
        self._skipped = skipped
        self._cancel = cancel
        self._acked: set[MemberId] = set()
        self._responded: list[MemberId] = []

    def handle(self, effect: QueryAcked | QueryResponded | QueryEnded) -> None:
        """Queue the result that one of the engine's effects reports."""
        if isinstance(effect, QueryAcked):
            self._put_ack(effect.member)
        elif isinstance(effect, QueryResponded):
            self._responded.append(effect.member)
            self._put(QueryResponse(*self._members[effect.member], effect.payload))
        else:
            for id in effect.declined:  # this node declines from within a handler, which overtakes its own ack
                self._put_ack(id)
            responded, declined, unfinished = (
                tuple(sorted(self._members[id][0] for id in ids))
                for ids in (self._responded, effect.declined, effect.unfinished)
            )
            unfinished = tuple(sorted(unfinished + self._skipped.unfinished))
            self._put(QuerySummary(responded, declined, unfinished, self._skipped.unsupported))
            super().close()

    def _put_ack(self, id: MemberId) -> None:
        if id not in self._acked:
            self._acked.add(id)
            self._put(QueryAck(*self._members[id]))

    def close(self) -> None:
        """Cancel the query if it is still running. Idempotent."""
        self._cancel()
        super().close()


class Asker:
    """This node's open queries."""

    def __init__(self, driver: Driver) -> None:
        self._driver = driver
        self.open: dict[int, RunningQuery] = {}
        driver.subscribe(self._on_result, QueryAcked, QueryResponded, QueryEnded)

    def start(self, name: str, payload: bytes, filter: EventFilter, timeout: float | None) -> RunningQuery:
        """Start a query. `Messaging.query` documents the contract."""
        engine = self._driver.engine
        if timeout is None:
            scale = max(1, math.ceil(math.log10(engine.membership.live_count + 1)))
            timeout = engine.context.settings.gossip_interval_s * TIMEOUT_MULTIPLIER * scale
        check_seconds("timeout", timeout, TIMEOUT_S_MAX)
        if len(self.open) >= OPEN_QUERIES_MAX:
            raise TooManyQueries(f"{OPEN_QUERIES_MAX} queries are open, which is the limit: wait for one to end")
        members, skipped = self._select(filter)
        id, effects = engine.start_query(self._driver.now, tuple(members), name, payload, timeout)
        self.open[id] = query = RunningQuery(members, skipped, timeout, partial(self._cancel, id))
        self._driver.perform(effects)
        return query

    def _select(self, filter: EventFilter) -> tuple[dict[MemberId, tuple[str, str]], QuerySummary]:
        """Return the live members to ask, and a summary of those that were selected but cannot be asked."""
        membership = self._driver.engine.membership
        matcher = Matcher(filter)
        members = {}
        unsupported = []
        absent = set(filter.nodes)
        for member in _candidates(membership, filter.nodes):
            if not member.is_live:
                continue
            names = identify(membership, member.id)
            absent -= {*names, member.record.name}
            try:
                if not matcher.matches_member(member, names[0]):
                    continue
            except SlowRegexp:
                raise InvalidRequest("the tag filters take too long to evaluate: use simpler patterns") from None
            if member.record.capabilities & CAN_TRANSFERS:
                members[member.id] = names
            else:
                unsupported.append(names[0])
        return members, QuerySummary(unfinished=tuple(absent), unsupported=tuple(sorted(unsupported)))

    def _on_result(self, effect: QueryAcked | QueryResponded | QueryEnded) -> None:
        query = self.open.get(effect.id)
        if query is None:
            return
        if isinstance(effect, QueryEnded):
            del self.open[effect.id]
        query.handle(effect)

    def _cancel(self, id: int) -> None:
        if self.open.pop(id, None) is not None:
            self._driver.perform(self._driver.engine.cancel_query(self._driver.now, id))


def _candidates(membership: Membership, nodes: Sequence[str]) -> Iterable[Member]:
    """Return the members that a filter's `nodes` can select. A list of IDs needs no scan of the whole cluster."""
    found = {}
    for text in nodes:
        member = find_by_id(text, membership.get)
        is_also_a_name = membership.names.holder(text) is not None
        if member is None or is_also_a_name:
            return membership
        found[member.id] = member
    return found.values() if nodes else membership
