"""Blocking queries: requests that wait until their result changes or their time is up.

Each `require_` function returns if the response is due and raises `MustWait` otherwise. A waiting request costs its
connection, three tasks and an event; nothing polls.
"""

import random
from collections.abc import Hashable, Sequence
from functools import partial
from math import inf
from typing import Final, NoReturn, TypeVar

import trio

from shoal.api.facade.catalog import CatalogView, TopicWatch
from shoal.api.http.errors import NO_LEADER
from shoal.api.http.pipeline import MustWait
from shoal.api.http.request import Request
from shoal.api.http.responses import Problem, is_native
from shoal.node.runtime.scheduler import Backoff, Steps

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

T = TypeVar("T")


def require_sync(request: Request, catalog: CatalogView) -> None:
    """Return if a cluster-wide read may be served. Call it before any cache lookup or index comparison.

    `?stale` is no exception: a Consul or Nomad client without servers fails those reads too, and an empty catalog is
    not an old one.

    Raises:
        MustWait: the node is loading its catalog, or is about to.
        Problem: it cannot sync, or is shutting down: 503 on the native routes, 500 in the dialects.
    """
    wait_for_sync(request, catalog)
    if reason := catalog.completeness.unreadable_reason:
        raise _unavailable(request, reason)


def wait_for_sync(request: Request, catalog: CatalogView) -> None:
    """Raise `MustWait` as `require_sync` does, but return in place of an error."""
    if catalog.completeness.unreadable_reason and catalog.completeness.hold_s and request.waited_s < inf:
        raise MustWait(partial(_wait_for_load, request, catalog), inf)


def require_contact(request: Request, catalog: CatalogView, datacenter: str | None = None) -> None:
    """Return if an empty result can be trusted. Call it before reporting that something does not exist.

    Args:
        datacenter: the only one that the result covers, or None if it covers all.

    Raises:
        MustWait: the node is about to learn the facts of a member that has just returned.
        Problem: the node is cut off from its cluster: 503 on the native routes, 500 in the dialects.
    """
    require_certainty(request, catalog, catalog.completeness.partial_reason(datacenter))


def require_listable(request: Request, catalog: CatalogView, datacenter: str | None = None) -> None:
    """Like `require_contact`, for a list of services or an empty result of the Consul and Nomad APIs.

    `?stale` and `?cached` are no exceptions. A Consul client without servers fails a stale read too. It serves a cached
    result only if it has one from before the outage, which is what the caller already has.
    """
    if reason := catalog.completeness.unlistable_reason(datacenter):
        wait_or_fail(request, catalog, reason)


def require_certainty(request: Request, catalog: CatalogView, reason: str) -> None:
    """Like `require_contact`, given the `partial_reason` of a lookup."""
    if reason:
        wait_or_fail(request, catalog, f"{reason}, and nothing in its partial view matches")


def wait_or_fail(request: Request, catalog: CatalogView, reason: str) -> NoReturn:
    """Raise as `require_contact` does."""
    wait_for_returned_peers(request, catalog)
    raise _unavailable(request, reason)


def wait_for_returned_peers(request: Request, catalog: CatalogView) -> None:
    """Raise `MustWait` if the facts of a member that has just returned are about to arrive. Call it before failing."""
    wait_s = catalog.completeness.lookup_wait_s
    if wait_s and request.waited_s < inf:
        raise MustWait(catalog.completeness.wait_for_returned_peers, wait_s)


def _unavailable(request: Request, reason: str) -> Problem:
    if is_native(request.path):
        return Problem(503, "CATALOG_UNAVAILABLE", reason, {"Retry-After": "1"})
    return Problem(500, "CATALOG_UNAVAILABLE", f"{NO_LEADER}: {reason}")


async def _wait_for_load(request: Request, catalog: CatalogView) -> None:
    await catalog.completeness.wait_for_load()
    if catalog.completeness.unreadable_reason:  # the load has stalled, or the node is shutting down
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


def build_with_backoff(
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
