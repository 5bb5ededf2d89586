"""Encodes a service's instances node by node, so that a change rebuilds only the entries of its own node.

The entries of the other nodes are copied from the previous body. Only their positions are kept beside it, so that they
are not in memory twice.
"""

from collections.abc import Callable, Iterable, Mapping
from io import BytesIO
from typing import Any, Final

import msgspec

from shoal.api.consul.catalog.directory import Directory
from shoal.api.consul.query_options import Options
from shoal.api.facade import service_health
from shoal.api.facade.by_node import NodePart, read_by_node
from shoal.api.facade.catalog import CatalogView
from shoal.api.facade.lookup import Lookup
from shoal.api.facade.service_health import Instance
from shoal.api.http.encoding import JsonList, encode_list_end, encode_list_entry
from shoal.node.runtime.scheduler import Steps, gather

NODE_SIZE: Final = 160
"""Approximate bytes of memory for the position of each node, even if none of its instances was selected."""


class _Fragment(msgspec.Struct, frozen=True, gc=False):
    """The entries of one node, separated by commas."""

    repeated_count: int = 0
    """What they count toward `REPEATED_MAX`."""
    start: int = 0
    end: int = 0
    encoded: bytes = b""
    """Set only until they are in a body, from `start` to `end`."""


class EncodedList(msgspec.Struct, frozen=True):
    """A body, and where the entries of each node are in it."""

    body: bytes = b""
    parts: Iterable[NodePart[_Fragment]] = ()
    overhead: int = 0
    """Approximate bytes of memory, apart from the body."""


class InstanceList(msgspec.Struct, frozen=True):
    """Describes a list of a service's instances."""

    lookup: Lookup
    options: Options
    serialize: Callable[[list[Instance]], Iterable[Mapping[str, Any]]]
    with_checks: bool

    def build(self, directory: Directory) -> Steps[JsonList]:
        """Build the whole list from scratch."""
        instances = yield from directory.instances(self.lookup, with_checks=self.with_checks)
        return JsonList(self.serialize(instances), self.options.keep)

    def narrow(self, instances: list[Instance]) -> Steps[list[Instance]]:
        """Return the instances that pass `node-meta` and `filter`."""
        options = self.options

        def is_sent(instance: Instance) -> bool:
            return options.wants(instance.node) and any(map(options.keep, self.serialize([instance])))

        return gather(instances, is_sent)

    def encode(self, catalog: CatalogView, previous: EncodedList) -> Steps[EncodedList | None]:
        """Encode what `build` returns, reusing an earlier result of the same request.

        Returns None if the entries of one node depend on the others: with `near`, and beyond `REPEATED_MAX`.
        """
        if self.options.near:
            return None
        new_repeated_count = 0

        def render(instances: list[Instance]) -> Steps[_Fragment]:
            nonlocal new_repeated_count
            if not instances or not self.options.wants(instances[0].node):
                return _Fragment()
            repeated_count = len(instances) * len(instances[0].node_checks.of_node)
            new_repeated_count += repeated_count
            if new_repeated_count > service_health.REPEATED_MAX:  # the result will be discarded
                return _Fragment(repeated_count)
            return _Fragment(repeated_count, encoded=(yield from self._encode_entries(instances)))

        parts = yield from read_by_node(catalog, self.lookup, render, previous.parts, with_checks=self.with_checks)
        if sum(part.value.repeated_count for part in parts) > service_health.REPEATED_MAX:
            return None
        return (yield from self._join(parts, previous.body))

    def _encode_entries(self, instances: list[Instance]) -> Steps[bytes]:
        entries = []
        for shape in self.serialize(instances):
            if self.options.keep(shape):
                entries.append(encode_list_entry(shape, self.options.is_pretty))
            yield
        return b",".join(entries)

    def _join(self, parts: list[NodePart[_Fragment]], previous_body: bytes) -> Steps[EncodedList]:
        out = BytesIO()
        out.write(b"[")
        comma = b""
        placed = []
        for part in parts:
            fragment = part.value
            entries = fragment.encoded or previous_body[fragment.start : fragment.end]
            if entries:
                out.write(comma)
                comma = b","
            start = out.tell()
            out.write(entries)
            placed.append(NodePart(part.id, part.version, _Fragment(fragment.repeated_count, start, out.tell())))
            yield
        out.write(encode_list_end(is_empty=not comma, is_pretty=self.options.is_pretty))
        return EncodedList(out.getvalue(), placed, NODE_SIZE * len(placed))
