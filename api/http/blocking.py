"""Blocking queries: requests that wait until their result changes or their time is up.

Each `require_` function returns if the response is due and raises `MustWait` otherwise. A waiting request costs its
connection, three tasks and an event; nothing polls.
"""

import random
from collections.abc import Hashable, Sequence
from functools import partial
from math import inf
from typing import Final

import trio

from shoal.api.facade.catalog import CatalogView, TopicWatch
from shoal.api.http.errors import NO_LEADER
from shoal.api.http.pipeline import MustWait
from shoal.api.http.request import Request
from shoal.api.http.responses import Problem, is_native
from shoal.node.runtime.scheduler import Backoff, Steps
from shoal.protocol.catalog.read_policy import Api, Decision, Outcome, ReadState, Result, decide

WAIT_DEFAULT_S: Final = 300.0
WAIT_MAX_S: Final = 600.0
"""Both as in Consul."""
JITTER_SHARE: Final = 16
"""A wait is extended by up to a sixteenth, so that requests that began together do not all return together."""

FOREIGN_WAIT_MAX_S: Final = 10.0
"""The longest wait for an index that this node returned for a different result.

Consul waits the full time, because its indexes are cluster-wide. Here the index may come from another node that started
at about the same time, and changes made before the client switched nodes would go unnoticed for minutes. Responding at
once is no better: a client that watches one result with the index of another would spin.
"""


def require_sync(request: Request, catalog: CatalogView) -> None:
    """Return if a cluster-wide read may be served at all. Call it before any cache lookup or index comparison.

    Raises:
        MustWait: the node is loading its catalog, or is about to.
        Problem: it cannot sync, or is shutting down.
    """
    if not catalog.completeness.is_readable:
        require_servable(request, catalog, Result.ORDINARY)


def require_servable(
    request: Request, catalog: CatalogView, result: Result, state: ReadState | None = None
) -> Decision:
    """Return if a result may be sent. The decision says whether to mark it as partial.

    `?stale` and `?cached` are no exceptions. A Consul client without servers fails a stale read too. It serves a cached
    result only if it has one from before the outage, which is what the caller already has.

    Args:
        state: that of the result's datacenters, if it does not cover them all.

    Raises:
        MustWait: the node is loading its catalog, or is about to learn the facts of a member that has just returned.
        Problem: the result may be wrong: 503 on the native routes, 500 in the dialects.
    """
    decision = decide(_api_of(request), result, state or catalog.completeness.state())
    if not decision.error:
        return decision
    wait_as_decided(request, catalog, decision)
    suffix = ", and nothing in its partial view matches" if result is Result.NOTHING else ""
    raise _unavailable(request, decision.error + suffix)


def wait_as_decided(request: Request, catalog: CatalogView, decision: Decision) -> None:
    """Raise `MustWait` if a decision is to wait, unless the request has already waited in vain."""
    if request.waited_s == inf:
        return
    if decision.outcome is Outcome.HOLD:
        raise MustWait(partial(_wait_for_load, request, catalog), inf)
    if decision.outcome is Outcome.WAIT:
        raise MustWait(catalog.completeness.wait_for_returned_peers, catalog.completeness.lookup_wait_s)


def _api_of(request: Request) -> Api:
    return Api.NATIVE if is_native(request.path) else Api.DIALECT


def _unavailable(request: Request, reason: str) -> Problem:
    if _api_of(request) is Api.NATIVE:
        return Problem(503, "CATALOG_UNAVAILABLE", reason, {"Retry-After": "1"})
    return Problem(500, "CATALOG_UNAVAILABLE", f"{NO_LEADER}: {reason}")


async def _wait_for_load(request: Request, catalog: CatalogView) -> None:
    await catalog.completeness.wait_for_load()
    if not catalog.completeness.is_readable:  # the load has stalled, or the node is shutting down
        request.waited_s = inf


def bound_wait_s(wanted_s: float) -> float:
    """Limit the wait that a client asked for. Zero or less selects the default."""
    return min(wanted_s, WAIT_MAX_S) if wanted_s > 0 else WAIT_DEFAULT_S


def index_of(catalog: CatalogView, watches: Sequence[TopicWatch]) -> int:
    """Return the index of a result that depends on these watches: their maximum, and at least 1."""
    return max((1, *(catalog.index(watch) for watch in watches)))


def require_change(
    request: Request, catalog: CatalogView, watches: Sequence[TopicWatch], index: int, wait_s: float
) -> None:
    """Return if the result has changed since `index`, the request has waited for `wait_s`, or the index is 0.

    An index above any that this node has returned comes from another node or an earlier run. The response is then due
    at once, and its lower index makes the client start over.
    """
    if not index:
        return
    own = index_of(catalog, watches)
    if index < own or index > max(own, catalog.newest):
        return
    left_s = (wait_s if index == own else min(wait_s, FOREIGN_WAIT_MAX_S)) - request.waited_s
    if left_s > 0:
        jitter_s = random.uniform(0, left_s / JITTER_SHARE)
        raise MustWait(partial(catalog.wait_any, watches, index), left_s + jitter_s)


def require_delay(request: Request, delay_s: float) -> None:
    """Delay the response, unless the request's time is up or the server is shutting down."""
    if delay_s > 0 and request.waited_s < inf:
        raise MustWait(partial(trio.sleep, delay_s), inf)


def build_with_backoff[T](
    request: Request, backoff: Backoff, key: Hashable, version: object, wait_s: float, steps: Steps[T]
) -> Steps[T]:
    """Build a version of a result, after a delay if the previous version was expensive.

    `wait_s` is how long the request may wait in total; 0 if it is not a blocking query.
    """
    delay_s = backoff.remaining_s(key, version)
    if delay_s > 0 and not request.has_backed_off:  # only once, because other requests' builds extend the backoff
        request.has_backed_off = True
        require_delay(request, min(delay_s, wait_s - request.waited_s))
    return backoff.measure(key, version, steps)
