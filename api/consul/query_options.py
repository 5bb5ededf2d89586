"""The query parameters that the catalog and health routes share."""

from dataclasses import dataclass, field, replace
from typing import Final

from shoal.api.consul.filters import read_filter
from shoal.api.consul.handlers import failed, is_pretty
from shoal.api.consul.serialize import node_meta
from shoal.api.facade.catalog import CatalogNode, CatalogView
from shoal.api.filter.filter import Filter, keep_all
from shoal.api.filter.schema import Schema
from shoal.api.http.blocking import WAIT_DEFAULT_S, bound_wait_s
from shoal.api.http.request import QueryParameters, parse_go_seconds, parse_index
from shoal.protocol.error import InvalidRequest

NEAR_SELF: Final = "_agent"


@dataclass(frozen=True, slots=True)
class Options:
    """What a request selects, how it is sorted, and how long it may block."""

    query: QueryParameters
    datacenter: str
    index: int = 0
    """Block until the result's index exceeds this; 0 does not block."""
    wait_s: float = WAIT_DEFAULT_S
    near: str = ""
    """The node to sort by distance from, or `_agent`. If empty, the order is by name."""
    node_meta: tuple[tuple[str, str], ...] = ()
    filter_text: str = ""
    keep: Filter = field(default=keep_all, compare=False)
    is_pretty: bool = False

    def wants(self, node: CatalogNode) -> bool:
        """Return whether a node is in the datacenter and has all the requested metadata."""
        if node.datacenter.lower() != self.datacenter.lower() or not self.node_meta:
            return node.datacenter.lower() == self.datacenter.lower()
        return set(self.node_meta) <= node_meta(node).items()


def read_options(catalog: CatalogView, schema: Schema | None, query: QueryParameters) -> Options:
    """Read all options. Without a schema, `filter` is ignored.

    Raises:
        InvalidRequest: for a malformed index or wait, or conflicting consistency modes.
        Problem: 500 for an unknown datacenter or a bad filter.
    """
    options = read_block_options(catalog, query)
    filter_text = "" if schema is None else query.first("filter") or ""
    return replace(
        options,
        near=query.first("near") or "",
        node_meta=tuple(text.partition(":")[::2] for text in query.every("node-meta")),
        filter_text=filter_text,
        keep=keep_all if schema is None else read_filter(filter_text, schema),
    )


def read_block_options(catalog: CatalogView, query: QueryParameters) -> Options:
    """Read only the options that every blocking query has.

    Raises:
        InvalidRequest: for a malformed index or wait, or conflicting consistency modes.
        Problem: 500 for an unknown datacenter.
    """
    index = query.read("index", parse_index, 0, "Invalid index")
    wait_s = read_wait_s(query)
    if query.first("stale") is not None and query.first("consistent") is not None:
        raise InvalidRequest("Cannot specify ?stale with ?consistent, conflicting semantics.")
    datacenter = read_datacenter(catalog, query)
    return Options(query=query, datacenter=datacenter, index=index, wait_s=wait_s, is_pretty=is_pretty(query))


def read_datacenter(catalog: CatalogView, query: QueryParameters) -> str:
    """Return the requested datacenter, validated by `check_datacenter`."""
    return check_datacenter(catalog, named_datacenter(query))


def named_datacenter(query: QueryParameters) -> str:
    """Return the datacenter that a query names, as `dc` or `datacenter`, or an empty string."""
    return query.first("dc") or query.first("datacenter") or ""


def check_datacenter(catalog: CatalogView, name: str) -> str:
    """Return the name of a datacenter, or this node's own for an empty name. Case is ignored, as in DNS.

    Raises:
        Problem: 500 if no node is in it.
    """
    wanted = name or catalog.datacenter
    if wanted != catalog.datacenter:
        wanted = next((known for known in catalog.datacenters() if known.lower() == name.lower()), "")
    if not wanted:
        raise failed("No path to datacenter")
    return wanted


def read_wait_s(query: QueryParameters) -> float:
    """Return how many seconds the request may block.

    Raises:
        InvalidRequest: if `wait` is not a duration.
    """
    return bound_wait_s(query.read("wait", parse_go_seconds, 0.0, "Invalid wait time"))
