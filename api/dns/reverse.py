"""Reverse lookups, which read the catalog's index of addresses."""

import re
from typing import Final

from shoal.api.dns.records import Labels, encode_name
from shoal.api.facade.catalog import CatalogView, TopicWatch
from shoal.node.runtime.scheduler import Steps

REVERSE_ZONES: Final = (("in-addr", "arpa"), ("ip6", "arpa"))
REVERSE_WATCHES: Final = (TopicWatch("nodes"), TopicWatch("services"), TopicWatch("checks"))
"""A node that fails changes only its checks."""

_OCTET: Final = re.compile(r"25[0-5]|2[0-4][0-9]|1[0-9][0-9]|[1-9]?[0-9]")
_NIBBLE: Final = re.compile(r"[0-9a-f]")


def find_pointer(catalog: CatalogView, name: Labels, domain: Labels) -> Steps[bytes | None]:
    """Return a name's PTR target. It is empty for a network with known addresses, and None for an unknown name.

    Among several names, prefer a live node to a failed one, then a node to a service, then this datacenter. A
    dial-only member comes last, except on itself, because its address may also be another host's.
    """
    labels = name[:-2][::-1]
    if not labels:
        return b""
    if name[-2:] == REVERSE_ZONES[0] and all(map(_OCTET.fullmatch, labels)):
        size, digits = 4, bytes(map(int, labels)).hex()
    elif name[-2:] == REVERSE_ZONES[1] and all(map(_NIBBLE.fullmatch, labels)):
        size, digits = 16, "".join(labels)
    else:
        return None
    best: bytes | None = None
    best_rank = (True, True, True, True)
    for node, holder in catalog.at_address(size, digits):
        if best_rank <= (False, False, holder.is_service, False):  # nodes come first, so nothing better can follow
            break
        named = (holder.name, "service") if holder.is_service else (*holder.name.split("."), "node")
        if target := encode_name((*named, node.datacenter, *domain)):
            if digits != holder.digits:
                return b""
            is_remote = node.datacenter.lower() != catalog.datacenter.lower()
            rank = (not catalog.is_known_by_address(node), node.is_failed, holder.is_service, is_remote)
            if best is None or rank < best_rank:
                best, best_rank = target, rank
        yield
    return best
