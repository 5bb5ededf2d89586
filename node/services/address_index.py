"""Finds nodes and service instances by IP address, for reverse DNS lookups.

The index is a sorted list, so that a binary search finds both an address and any address in a network.
"""

from bisect import bisect_left, bisect_right, insort
from collections.abc import Iterator, Mapping
from functools import lru_cache
from typing import NamedTuple

from shoal.protocol.address import pack_host
from shoal.protocol.catalog.dns import lan_addresses
from shoal.protocol.ulid import MemberId

PACKED_HOSTS_MAX = 1_024
"""Addresses whose packed form is cached. The instances of a node tend to share one, and parsing it is slow."""

_pack_host = lru_cache(PACKED_HOSTS_MAX)(pack_host)


class Holder(NamedTuple):
    """A node or an instance at one address. Nodes sort before instances, and shorter names before longer ones."""

    size: int
    """Of the packed address."""
    digits: str
    """The address in hexadecimal."""
    is_service: bool
    name_length: int
    name: str
    """The name of the node or service."""
    owner: MemberId
    service_id: str


class AddressIndex:
    """The IP addresses of all nodes and instances, including those that are not listed."""

    def __init__(self) -> None:
        self._sorted: list[Holder] = []
        self._entries: dict[tuple[MemberId, str], tuple[Holder, ...]] = {}

    def put(self, owner: MemberId, service_id: str, name: str, address: str, tagged: Mapping[str, str]) -> None:
        """Replace the addresses of an instance, or of the node itself if `service_id` is empty."""
        self.remove(owner, service_id)
        if not (address or tagged):
            return
        packed = {_pack_host(address) if address else b"", *lan_addresses(tagged).values()} - {b""}
        holders = tuple(
            Holder(len(one), one.hex(), bool(service_id), len(name), name, owner, service_id) for one in packed
        )
        for holder in holders:
            insort(self._sorted, holder)
        if holders:
            self._entries[owner, service_id] = holders

    def remove(self, owner: MemberId, service_id: str) -> None:
        """Remove what `put` added, if anything."""
        for holder in self._entries.pop((owner, service_id), ()):
            del self._sorted[bisect_left(self._sorted, holder)]

    def find(self, size: int, digits: str) -> Iterator[Holder]:
        """Yield the holders of the addresses that start with some hex digits. The index may change between two."""
        at = bisect_left(self._sorted, (size, digits))
        while at < len(self._sorted) and (holder := self._sorted[at]).size == size and holder.digits.startswith(digits):
            yield holder
            at = bisect_right(self._sorted, holder)
