"""The journal's types for front ends, which search it through `Facade.journal`."""

from shoal.node.journal.actions import current_requester, requested_via
from shoal.node.journal.entry import Search

__all__ = ["Search", "current_requester", "requested_via"]
