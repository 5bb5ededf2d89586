"""Caches the responses about services in memory that follows the size of the catalog.

Traefik requests every service in turn, every 15 seconds. An LRU cache of a fixed size is useless for that as soon as
the responses exceed it: each entry is evicted just before it is needed again. A larger one would only move that point,
and any client could fill it by varying its query.

So each service has one *slot* per route and datacenter, which holds one response and never expires. All other
responses share an LRU cache of a fixed size.

* Only a service that exists has slots, and clients choose only which response is in one. The slots therefore never
  hold more than one plain request for each service would put there.
* A plain request, which selects all instances, always gets the slot. Another gets it if it is vacant or idle. A client
  that polls with a filter is thus served as well, unless another polls the same route with different options.
* When an instance is withdrawn, the responses of its service move to the LRU cache. Memory is thus released with the
  catalog, even if no request follows.
"""

from collections.abc import Hashable
from typing import Final

import msgspec
import trio

from shoal.api.facade.catalog import CatalogView
from shoal.api.facade.response_cache import ResponseCache
from shoal.api.http.request import Request

IDLE_S: Final = 120.0
"""A response that nobody has requested for this long gives up its slot to another. Clients poll at least once a
minute."""
QUERY_SIZE_MAX: Final = 256
"""A key grows with the query, so a longer one gets no slot. Traefik's has about 100 bytes."""


class Slot(msgspec.Struct, frozen=True):
    """The slot that a response may take."""

    service: str
    """In lowercase."""
    route: Hashable
    datacenter: str
    """In lowercase, or empty for a route that covers all of them."""
    is_plain: bool
    """Whether the response has all instances. That must be so for only one key per slot."""


class _Entry[T](msgspec.Struct):
    key: Hashable
    value: T
    size: int
    used_at: float


def may_take_slot(request: Request, *, is_pretty: bool) -> bool:
    """Return whether an entry would be no larger than that of a plain request."""
    return not is_pretty and len(request.raw_query) <= QUERY_SIZE_MAX


class ServiceCache[T]:
    """Holds the latest value of each key. It may be outdated, which the caller must check."""

    def __init__(self, catalog: CatalogView) -> None:
        self._catalog = catalog
        self._shared: ResponseCache[T] = ResponseCache()
        self._slots: dict[str, dict[Hashable, _Entry[T]]] = {}
        """By service, and then by route and datacenter."""
        self._by_key: dict[Hashable, _Entry[T]] = {}
        """The entries that are in slots."""
        catalog.on_withdrawal(self._vacate)

    def find(self, key: Hashable) -> T | None:
        """Return the value of a key, or None."""
        entry = self._by_key.get(key)
        if entry is None:
            return self._shared.find(key, None)
        entry.used_at = trio.current_time()
        return entry.value

    def keep(self, key: Hashable, value: T, size: int, slot: Slot | None = None) -> None:
        """Replace the key's entry with a value of `size` bytes."""
        if (entry := self._by_key.get(key)) is not None:
            entry.value = value
            entry.size = size
        elif slot is not None and self._is_available(slot):
            self._shared.drop(key)
            self._occupy(slot, _Entry(key, value, size, trio.current_time()))
        else:
            self._shared.keep(key, None, value, size)

    def _is_available(self, slot: Slot) -> bool:
        holder = self._slots.get(slot.service, {}).get((slot.route, slot.datacenter))
        if holder is None:
            return self._catalog.is_offered(slot.service, slot.datacenter)
        return slot.is_plain or trio.current_time() >= holder.used_at + IDLE_S

    def _occupy(self, slot: Slot, entry: _Entry[T]) -> None:
        slots = self._slots.setdefault(slot.service, {})
        if (holder := slots.get((slot.route, slot.datacenter))) is not None:
            self._demote(holder)
        slots[slot.route, slot.datacenter] = entry
        self._by_key[entry.key] = entry

    def _vacate(self, service: str) -> None:
        for entry in self._slots.pop(service, {}).values():
            self._demote(entry)

    def _demote(self, entry: _Entry[T]) -> None:
        del self._by_key[entry.key]
        self._shared.keep(entry.key, None, entry.value, entry.size)
