"""Blocking queries: an answer that waits until it has changed, or its time is up.

A request that waits costs its connection, its tasks and an event; nothing polls. While it waits it releases its slot
among the requests in service, and takes one again before it answers, so that ten thousand that wake at once are
answered 64 at a time. The server knows the cancel scopes of waiting requests, and cancels them when it stops.
"""

import random
from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from math import inf
from typing import Final

import trio

from shoal.api.facade.catalog import CatalogView, TopicWatch
from shoal.api.http.fast_path import CLOSING, SLOT, MustWait, RawRequest
from shoal.api.http.middleware import WAITING, ConcurrencySlot
from shoal.api.http.responses import Problem, is_native

WAIT_DEFAULT_S: Final = 300.0
WAIT_MAX_S: Final = 600.0
"""Both as in Consul."""
JITTER_SHARE: Final = 16
"""A wait is longer by up to this share of it, so that requests begun together do not all return together."""

FOREIGN_WAIT_MAX_S: Final = 10.0
"""Seconds that a request waits at most with an index that this node returned for another answer, never for this one.

A Consul waits the whole time, for there one number counts everywhere. Here the index may also be of another node that
started at about the same time: what changed before its client switched would not be seen for minutes. An immediate
answer would let a client spin that waits for one answer with the index of another.
"""

SYNC_WAIT_S: Final = 3.0
"""How long a cluster-wide read waits for the node's first sync; shorter than the 5 s timeout of common clients."""
NO_LEADER: Final = "No cluster leader"
"""The error of Consul and Nomad for a read that they cannot serve yet. Their clients retry it."""


def require_sync(request: RawRequest, catalog: CatalogView) -> None:
    """Return if a cluster-wide read may be served. Call it before any cache lookup or index comparison.

    `?stale` is no exception: a Consul or Nomad client without servers fails those reads too, and an empty catalog is
    not an old one.

    Raises:
        MustWait: the node has not synced its catalog, and the request has waited less than `SYNC_WAIT_S`.
        Problem: it still has not, or is shutting down: 503 on the native routes, 500 in the dialects.
    """
    reason = catalog.sync.unreadable_reason
    if not reason:
        return
    if request.waited_s < SYNC_WAIT_S:
        raise MustWait(partial(_wait_for_sync, request, catalog))
    if is_native(request.scope["path"]):
        raise Problem(503, "CATALOG_UNAVAILABLE", reason, {"Retry-After": "1"})
    raise Problem(500, "CATALOG_UNAVAILABLE", NO_LEADER)


async def await_sync(request: RawRequest, catalog: CatalogView) -> None:
    """Like `require_sync`, for a handler that waits by itself instead of raising `MustWait`."""
    try:
        require_sync(request, catalog)
    except MustWait as pending:
        await pending.wait()
        require_sync(request, catalog)


async def _wait_for_sync(request: RawRequest, catalog: CatalogView) -> None:
    await _wait_aside(request, SYNC_WAIT_S - request.waited_s, catalog.sync.wait_readable)
    if catalog.sync.unreadable_reason:
        request.waited_s = inf


def bound_wait_s(wanted_s: float) -> float:
    """Return for how many seconds a request waits at most that asks for a time; 0 or less: for the default."""
    return min(wanted_s, WAIT_MAX_S) if wanted_s > 0 else WAIT_DEFAULT_S


def index_of(catalog: CatalogView, watches: Sequence[TopicWatch]) -> int:
    """Return the index of an answer that shows all of these: the largest; 1 if it shows nothing, ever."""
    return max((1, *(catalog.index(watch) for watch in watches)))


def require_change(
    request: RawRequest, catalog: CatalogView, watches: Sequence[TopicWatch], index: int, wait_s: float
) -> None:
    """Return if the answer to a request with an index is due; without an index (0) it always is.

    Raises:
        MustWait: nothing changed after that index, and the request has not waited for `wait_s` yet.
    """
    if not index:
        return
    left_s = _allowed_wait_s(catalog, watches, index, wait_s) - request.waited_s
    if left_s > 0:
        raise MustWait(partial(_wait_for_change, request, catalog, watches, index, left_s))


def _allowed_wait_s(catalog: CatalogView, watches: Sequence[TopicWatch], index: int, wait_s: float) -> float:
    """Return how long an answer may wait for a change; 0: it is due at once.

    It is due where the answer has a larger index, and where this node never returned so large a one: it is of another
    node or of an earlier run, and a client that sees a smaller one starts over.
    """
    own = index_of(catalog, watches)
    if index < own or index > max(own, catalog.newest):
        return 0.0
    return wait_s if index == own else min(wait_s, FOREIGN_WAIT_MAX_S)


def require_rest(request: RawRequest, rest_s: float) -> None:
    """Return if the answer to a request that waited may be made now, or the server is about to stop.

    Raises:
        MustWait: it is to be made after `rest_s`.
    """
    if rest_s > 0 and request.waited_s < inf:
        raise MustWait(partial(_rest, request, rest_s))


async def _rest(request: RawRequest, rest_s: float) -> None:
    await _wait_aside(request, rest_s, trio.sleep_forever)


async def _wait_for_change(
    request: RawRequest, catalog: CatalogView, watches: Sequence[TopicWatch], index: int, left_s: float
) -> None:
    """Wait until an answer changes, the time is up, or the server stops; note in the request which it was."""
    left_s += random.uniform(0, left_s / JITTER_SHARE)
    if await _wait_aside(request, left_s, partial(wait_for_any, catalog, watches, index)):
        request.waited_s = inf


async def _wait_aside(request: RawRequest, left_s: float, wait: Callable[[], Awaitable[None]]) -> bool:
    """Wait without a slot among the requests in service; return whether the time is up, or the server stops."""
    state = request.scope.get("state", {})
    if CLOSING in state and state[CLOSING].is_set():
        request.waited_s = inf
        return True
    waiting: set[trio.CancelScope] = state.get(WAITING, set())
    slot: ConcurrencySlot = request.scope[SLOT]
    began = trio.current_time()
    scope = trio.CancelScope(deadline=began + left_s)
    waiting.add(scope)
    slot.counter.waiting += 1
    slot.release()
    try:
        with scope:
            await wait()
    finally:
        waiting.discard(scope)
        slot.counter.waiting -= 1
    request.waited_s += trio.current_time() - began
    await slot.acquire()
    return scope.cancelled_caught


async def wait_for_any(catalog: CatalogView, watches: Sequence[TopicWatch], index: int) -> None:
    """Return once the index of any of the watches is above `index`."""
    if not watches:
        await trio.sleep_forever()
    if len(watches) == 1:
        await catalog.wait(watches[0], index)
        return
    async with trio.open_nursery() as nursery:

        async def wait_for(watch: TopicWatch) -> None:
            await catalog.wait(watch, index)
            nursery.cancel_scope.cancel()

        for watch in watches:
            nursery.start_soon(wait_for, watch)
