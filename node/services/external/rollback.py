"""Chooses the external entries that a release up to 0.6.0 finds in the data directory after a rollback.

Every node stores all external entries of the cluster. Such a release, however, publishes all that it finds as its own,
and rejects writes if that is more than its limit. Suppose that A, B and C each store the same 1,500 entries, and are
rolled back. Each would be over its limit if it found them all, yet every entry must be found by at least one of them.

A node cannot know which release will start next, so it arranges its rows whenever it stops. It leaves in place the
entries that no live member publishes, and those for which it is the *first carrier*: the first in rank among the live
members that publish them. It adds others while there is capacity, which in a small cluster is all of them. The rest are
set aside where older releases do not look, and this release finds them again.
"""

from collections import defaultdict
from contextlib import suppress
from typing import Final

import trio

from shoal.node.records.ranking import precedence
from shoal.node.services.external.entries import ExternalEntries, entry_size
from shoal.node.storage.error import StoreError
from shoal.node.storage.external import ExternalStore
from shoal.protocol.catalog.external import ExternalKey
from shoal.protocol.swim.members.membership import Membership

ENTRIES_MAX: Final = 900
SIZE_MAX: Final = 340 * 1_024
"""A little less than the limits of those releases, so that they still accept some registrations."""
TOMBSTONES_MAX: Final = 1_000
"""The number of tombstones that those releases keep."""
SPARE_TOTAL_MAX: Final = 8_192
"""The additional copies of all members together: an eighth of the catalog."""


async def prepare_rollback(store: ExternalStore, entries: ExternalEntries, membership: Membership) -> None:
    """Wait until canceled, and then arrange the rows. After a crash, an older release may find more than it needs."""
    try:
        await trio.sleep_forever()
    finally:
        if entries:
            stored = {key: entry for key, entry in entries.items() if not entries.awaits_checks(key)}
            with suppress(StoreError):
                store.arrange(stored, _choose_keys(entries, membership))


def _choose_keys(entries: ExternalEntries, membership: Membership) -> set[ExternalKey]:
    """Return the keys of the entries to leave where older releases read them."""
    spare_max = min(ENTRIES_MAX, SPARE_TOTAL_MAX // max(1, len(membership)))
    needed: set[ExternalKey] = set()
    spare: defaultdict[ExternalKey, list[ExternalKey]] = defaultdict(list)
    tombstones = []
    for key, entry in entries.items():
        is_needed = _is_first_carrier(entries, membership, key)
        if not entry.body:
            tombstones.append((is_needed, entry.written_at, key))
        elif is_needed:
            needed.add(key)
        else:
            spare[key.node_key].append(key)

    size = sum(entry_size(key, entries.body(key)) for key in needed)
    for keys in spare.values():  # a node at a time, so that no service is left without its checks
        added_size = sum(entry_size(key, entries.body(key)) for key in keys)
        if len(needed) + len(keys) <= spare_max and size + added_size <= SIZE_MAX:
            needed.update(keys)
            size += added_size

    tombstones.sort(key=lambda item: item[:2], reverse=True)
    for number, (is_needed, _, key) in enumerate(tombstones[:TOMBSTONES_MAX]):
        if is_needed or number < spare_max:
            needed.add(key)
    return needed


def _is_first_carrier(entries: ExternalEntries, membership: Membership, key: ExternalKey) -> bool:
    carriers = list(filter(membership.is_live, entries.holders(key)))
    if membership.own_id not in carriers or len(carriers) == 1:
        return carriers in ([], [membership.own_id])
    placement = entries.placement(key)
    return min(carriers, key=lambda id: precedence(membership, id, placement)) == membership.own_id
