"""Reports of visible changes to services and checks, anywhere in the cluster.

A report compares the listings with what they showed before the current loop iteration. Intermediate states that no
reader could see are therefore never reported, such as a placeholder check between two facts of one datagram. When a
node disappears from the listings, its services are reported as deregistered and its checks as removed. A failed member
stays listed, so its failure is reported as a change of its serfHealth check.
"""

from collections.abc import Callable, Iterator
from functools import lru_cache

import trio

from shoal.node.events.event import CheckChange, ServiceChange, ServiceChangeKind
from shoal.node.services.listings import Listings
from shoal.protocol.ulid import format_ulid

REPORTS_PER_ITERATION = 128
FORMATTED_IDS_MAX = 256
"""Node IDs whose text is cached, so that the events of one node share it."""

_format_id = lru_cache(FORMATTED_IDS_MAX)(format_ulid)

OnChange = Callable[[ServiceChange | CheckChange], None]


async def report_changes(listings: Listings, on_change: OnChange) -> None:
    """Call `on_change` for each change, until canceled."""
    while True:
        await listings.changed.wait()
        listings.changed = trio.Event()
        for count, change in enumerate(pop_changes(listings), 1):
            on_change(change)
            if count % REPORTS_PER_ITERATION == 0:
                await trio.lowlevel.checkpoint()


def pop_changes(listings: Listings) -> Iterator[ServiceChange | CheckChange]:
    """Yield the changes that have not been reported, services before checks."""
    while listings.services_before or listings.checks_before:
        if change := _pop_service(listings) if listings.services_before else _pop_check(listings):
            yield change


def _pop_service(listings: Listings) -> ServiceChange | None:
    (owner, id), before = listings.services_before.popitem(last=False)
    now = listings.listed_service(owner, id)
    if now is None:
        return None if before is None else ServiceChange(ServiceChangeKind.DEREGISTERED, _format_id(owner), *before)
    if before is None:
        return ServiceChange(ServiceChangeKind.REGISTERED, _format_id(owner), *now)
    return None if before[1] == now[1] else ServiceChange(ServiceChangeKind.UPDATED, _format_id(owner), *now)


def _pop_check(listings: Listings) -> CheckChange | None:
    (owner, id), before = listings.checks_before.popitem(last=False)
    now = listings.listed_check(owner, id)
    previous = None if before is None else before.check.status
    status = None if now is None else now.check.status
    last = now or before
    if last is None or previous is status:
        return None
    return CheckChange(_format_id(owner), last.node, last.service, last.check, previous, status)
