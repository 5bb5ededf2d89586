"""Caches the encoded instances of a service by node, so that a change rebuilds only the entries of its own node."""

from collections.abc import Hashable, Iterable, Mapping
from typing import Any, Final, NamedTuple

import msgspec

from shoal.api.consul.catalog.directory import Directory
from shoal.api.consul.query_options import Options
from shoal.api.consul.serialize import entry_shapes
from shoal.api.facade import service_health
from shoal.api.facade.catalog import CatalogView
from shoal.api.facade.lookup import Lookup
from shoal.api.facade.response_cache import ResponseCache
from shoal.api.http.encoding import JsonList, Keep, encode_json
from shoal.node.runtime.scheduler import Steps
from shoal.protocol.catalog.registration import OWN_SERVICE
from shoal.protocol.ulid import MemberId

NODE_OVERHEAD: Final = 256
"""Bytes charged for each cached node, even if none of its instances was selected."""


class _Fragment(NamedTuple):
    """One node's part of a response."""

    version: Hashable
    entries: list[msgspec.Raw]
    size: int
    repeated_count: int
    """What it counts toward `REPEATED_MAX`."""


class InstanceCache:
    """Builds lists of a service's instances with their checks."""

    def __init__(self, catalog: CatalogView) -> None:
        self._catalog = catalog
        self._cache: ResponseCache[dict[MemberId, _Fragment]] = ResponseCache()

    def build(self, directory: Directory, lookup: Lookup, options: Options, *, is_redacted: bool) -> Steps[JsonList]:
        """List the instances that a lookup finds."""
        # Distances change without a new version, and the catalog does not index `consul`.
        is_cacheable = not options.near and lookup.service.lower() != OWN_SERVICE
        if is_cacheable and not directory.is_narrowed:
            entries = yield from self._build_by_node(directory, lookup, options, is_redacted)
            if entries is not None:
                return JsonList(entries)
        instances = yield from directory.instances(lookup, with_checks=True)
        return JsonList(entry_shapes(instances, is_redacted), options.keep)

    def _build_by_node(
        self, directory: Directory, lookup: Lookup, options: Options, is_redacted: bool
    ) -> Steps[list[msgspec.Raw] | None]:
        """Return the entries, or None beyond `REPEATED_MAX`, where those of one node depend on all the others."""
        key = (lookup, is_redacted, options.node_meta, options.filter_text)
        previous = self._cache.find(key, None) or {}
        fragments = {}
        entries = []
        size = len(options.filter_text)
        repeated_count = 0
        for id, version in self._catalog.node_versions(lookup.service):
            fragment = previous.get(id)
            if fragment is None or fragment.version != version:
                instances = yield from directory.node_instances(lookup, id)
                count = sum(len(one.node_checks.of_node) for one in instances)
                if repeated_count + count > service_health.REPEATED_MAX:
                    return None
                encoded = yield from _encode(entry_shapes(instances, is_redacted), options.keep)
                fragment = _Fragment(version, encoded, NODE_OVERHEAD + sum(map(len, encoded)), count)
            fragments[id] = fragment
            entries += fragment.entries
            size += fragment.size
            repeated_count += fragment.repeated_count
            yield
        self._cache.keep(key, None, fragments, size)
        return entries if repeated_count <= service_health.REPEATED_MAX else None


def _encode(shapes: Iterable[Mapping[str, Any]], keep: Keep | None) -> Steps[list[msgspec.Raw]]:
    encoded = []
    for shape in shapes:
        if keep is None or keep(shape):
            encoded.append(msgspec.Raw(encode_json(shape)))
        yield
    return encoded
