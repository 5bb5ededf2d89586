"""Collects the members' reports with one query, and caches them.

Each member tests its paths to a few peers before it responds, and then gets one full-size ping. An idle cluster sends
only small datagrams, so nothing else would reveal a small MTU.
"""

from collections.abc import Callable
from contextlib import suppress
from math import inf
from typing import Final

import msgspec
import trio

from shoal.api.facade.status.report import Report, decode_report
from shoal.node.messaging.responding import RESERVED_QUERY_PREFIX
from shoal.node.messaging.values import QueryResponse, QuerySummary, identify
from shoal.node.node import Node
from shoal.node.runtime.host import wall_time
from shoal.node.transport.path_check import PathCheck
from shoal.protocol.error import MalformedMessage
from shoal.protocol.swim.values.delivery import QueryReceived
from shoal.protocol.ulid import MemberId, parse_ulid

QUERY_NAME: Final = f"{RESERVED_QUERY_PREFIX}shoal_status"
"""Older members hide this prefix from their handlers, and decline the query."""
TIMEOUT_S: Final = 1.5
TIMEOUT_PER_MEMBER_S: Final = 0.001
TIMEOUT_S_MAX: Final = 8.0
"""The timeout grows with the cluster and the probe timeout, but stays below the client's."""
PATH_CHECK_SHARE: Final = 0.5
"""The part of the timeout that a member may spend on testing its paths."""
CACHE_S: Final = 5.0
CACHE_PER_MEMBER_S: Final = 0.1
"""Even if every node is polled constantly, a member gets at most ten of these queries per second."""
POLL_S: Final = 0.02


def cache_time_s(member_count: int) -> float:
    """Return how long the reports of this many members are reused."""
    return max(CACHE_S, CACHE_PER_MEMBER_S * member_count)


class Survey(msgspec.Struct):
    """The outcome of one query, by member ID."""

    asked: dict[str, int] = msgspec.field(default_factory=dict)
    """The incarnation at which each member's process had started. The outcome says nothing about a later process."""
    reports: dict[str, Report] = msgspec.field(default_factory=dict)
    offsets: dict[str, tuple[float, float]] = msgspec.field(default_factory=dict)
    """The least and the most seconds by which a member's clock can be ahead of this node's."""
    outdated: set[str] = msgspec.field(default_factory=set)
    """Members whose version cannot report."""


class Surveyor:
    """Answers other members' surveys, and runs this node's."""

    def __init__(self, node: Node, paths: PathCheck, report: Callable[[], Report]) -> None:
        self.latest = Survey()
        self._node = node
        self._paths = paths
        self._report = report
        self._fresh_until = -inf
        self._lock = trio.Lock()
        node.messaging.responders.built_in[QUERY_NAME] = self._respond

    def _respond(self, query: QueryReceived) -> None:
        timeout_s = PATH_CHECK_SHARE * min(query.deadline - self._node.driver.now, TIMEOUT_S_MAX)
        self._paths.refresh(timeout_s, lambda: self._node.messaging.responders.finish(query, self._report().encode()))

    @property
    def is_stale(self) -> bool:
        """Whether `refresh` would ask the members again."""
        return trio.current_time() >= self._fresh_until

    async def refresh(self) -> None:
        """Update `latest` if it is stale. Concurrent callers share one query.

        Raises:
            TooManyQueries: this node cannot start another query.
        """
        async with self._lock:
            if self.is_stale:
                with trio.CancelScope(shield=True):  # or clients that hang up would bypass the cache
                    self.latest = await self._ask()
                self._fresh_until = trio.current_time() + cache_time_s(len(self.latest.asked))

    async def _ask(self) -> Survey:
        node = self._node
        survey = Survey()
        ids = {}
        for member in node.membership:
            if member.is_live:
                name, id = identify(node.membership, member.id)
                ids[name] = id
                survey.asked[id] = member.record.begun
        needed_s = max(TIMEOUT_S, TIMEOUT_PER_MEMBER_S * len(ids), node.engine.context.settings.probe_timeout_s)
        timeout_s = min(needed_s, TIMEOUT_S_MAX)
        sent_at = wall_time()
        # The outer limit only applies if the engine has stopped, or has postponed its timers after a stall.
        with trio.move_on_after(TIMEOUT_S_MAX + 1), node.query(QUERY_NAME, timeout=timeout_s) as results:
            deadline = trio.current_time() + timeout_s
            unverified = []
            async for result in results:
                if isinstance(result, QueryResponse):
                    unverified.append(result.member_id)
                    self._verify_paths(unverified)
                    with suppress(MalformedMessage):  # the member then counts as unresponsive
                        report = survey.reports[result.member_id] = decode_report(result.payload)
                        survey.offsets[result.member_id] = (report.time - wall_time(), report.time - sent_at)
                elif isinstance(result, QuerySummary):
                    survey.outdated = {ids[name] for name in (*result.declined, *result.unsupported)}
            while (unverified or node.engine.datagram_check.is_busy) and trio.current_time() < deadline:
                self._verify_paths(unverified)
                await trio.sleep(POLL_S)
        return survey

    def _verify_paths(self, ids: list[str]) -> None:
        """Remove as many members from the list as the engine can ping now."""
        driver = self._node.driver
        while ids and driver.engine.datagram_check.can_verify:
            driver.perform(driver.engine.verify_path(driver.now, MemberId(parse_ulid(ids.pop()))))
