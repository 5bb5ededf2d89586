"""Warns about members that cannot see this node's large tags and services.

A change is rejected while such a member is listed. This covers the rest: what was configured or stored before any
member was known, and members that join later.
"""

import logging
from collections.abc import Callable

from shoal.protocol.swim.effects import Change
from shoal.protocol.swim.engine import Engine
from shoal.protocol.swim.members.large_values import NAMES_SHOWN_MAX, lacks_large_values

_log = logging.getLogger("shoal.node")


def warn_if_older(
    engine: Engine, large_services: Callable[[], list[str]], large_nodes: Callable[[], list[str]], change: Change
) -> None:
    """Log what a member that has just joined or restarted cannot see."""
    member = engine.membership.get(change.id)
    if member is None or not lacks_large_values(member):
        return
    hidden = [f"tag {key!a}" for key in engine.local.large_tags]
    hidden += [f"service {id!a}" for id in large_services()]
    hidden += [f"entries for external node {name!a}" for name in large_nodes()]
    if hidden:
        more = len(hidden) - NAMES_SHOWN_MAX
        _log.warning(
            "member %s runs an older release with lower size limits and cannot see this node's %s: upgrade it",
            change.name,
            ", ".join(hidden[:NAMES_SHOWN_MAX]) + (f" and {more} more" if more > 0 else ""),
        )
