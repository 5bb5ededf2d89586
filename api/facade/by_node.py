"""Builds the result of a lookup node by node, so that the next build reads only the nodes that have changed.

A service's index moves whenever any of its instances changes, which makes every cached response for it outdated. With
1,000 instances whose checks publish new output every five minutes, that happens three times a second, and reading them
all takes tens of milliseconds each time.

A front end therefore keeps what each node has contributed to its response, with the node's version, and passes these
parts to the next build. What a part holds is up to the front end: JSON for HTTP, and addresses for DNS.
"""

from collections.abc import Callable, Hashable, Iterable

import msgspec

from shoal.api.facade.catalog import CatalogView
from shoal.api.facade.lookup import Lookup, filter_offers
from shoal.api.facade.service_health import Instance
from shoal.node.runtime.scheduler import Steps
from shoal.protocol.ulid import MemberId


class NodePart[T](msgspec.Struct, frozen=True, gc=False):
    """What one node contributes to a result. Its value must not refer back to it, as the collector ignores it."""

    id: MemberId
    version: Hashable
    value: T


def read_by_node[T](
    catalog: CatalogView,
    lookup: Lookup,
    render: Callable[[list[Instance]], Steps[T]],
    previous: Iterable[NodePart[T]],
    *,
    with_checks: bool = True,
) -> Steps[list[NodePart[T]]]:
    """Return a part for each node that a lookup covers and that offers its service, in name order.

    Failover is left to the caller.

    Args:
        render: Makes the value of a part from those instances of one node that the lookup selects, which may be none.
        previous: The parts of an earlier call with the same arguments. Those of unchanged nodes are reused.
        with_checks: As for `find`.
    """
    known = {part.id: part for part in previous}
    # Parts for the nodes of other datacenters would be empty, but each datacenter's result would keep all of them.
    only_datacenter = "" if lookup.fails_over else lookup.datacenter
    parts = []
    for id, version in catalog.node_versions(lookup.service):
        yield
        if only_datacenter and not catalog.is_in(id, only_datacenter):
            continue
        part = known.get(id)
        if part is None or part.version != version:
            offer = catalog.offer(lookup.service, id)
            offers = () if offer is None else (offer,)
            instances = yield from filter_offers(catalog, lookup, offers, with_checks=with_checks)
            part = NodePart(id, version, (yield from render(instances)))
        parts.append(part)
    return parts
